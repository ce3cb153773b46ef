//! Checks the settings of the builder that concern replicas.

use std::net::Ipv6Addr;
use std::time::Duration;

use super::autopilot::Settings;
use crate::backup::{BackupError, FoundingOptions};
use crate::consensus::Founders;
use crate::peer::PeerConfig;
use crate::server::{MAX_VOTERS, ReplicaError, ServerBuilder, StartError};
use crate::types::HostPort;
use crate::types::address::AddressParts;

/// The default of `replace_after`.
const REPLACE_AFTER: Duration = Duration::from_secs(60);

/// The longest name of an ensemble or a zone, in bytes.
const MAX_NAME_LEN: usize = 256;

pub(in crate::server) fn settings_of(
    builder: &ServerBuilder,
    peer: &PeerConfig,
) -> Result<Settings, StartError> {
    let (Some(address), Some(seeds)) = (&builder.address, &builder.seeds) else {
        return Err(no_members());
    };
    let address = &with_brackets(address.trim());
    let own = HostPort::parse(address).ok_or_else(|| malformed("address", address))?;
    if own.is_wildcard() {
        let problem = format!(
            "other replicas cannot reach this replica at the wildcard address {address}; pass that to `listen` instead, and set \
             `address` to one that they can reach"
        );
        return Err(StartError::Settings(problem));
    }
    // A list that was split at commas may end with an empty entry.
    let seeds: Vec<_> =
        seeds.iter().map(|seed| with_brackets(seed.trim())).filter(|seed| !seed.is_empty()).collect();
    if let Some(seed) = seeds.iter().find(|seed| HostPort::parse(seed).is_none()) {
        return Err(malformed("seed", seed));
    }
    match builder.min_epoch {
        Some(_) if builder.backup.is_none() => {
            return Err(StartError::Settings(
                "`min_epoch` needs `found_from`; set both, or neither".to_owned(),
            ));
        }
        Some(epoch) if epoch > FoundingOptions::MAX_MIN_EPOCH => {
            return Err(BackupError::MinEpoch(epoch).into());
        }
        _ => {}
    }
    Ok(Settings {
        address: own.to_string(),
        seeds,
        name: checked_name("name", builder.name.as_deref())?,
        zone: checked_name("zone", builder.zone.as_deref())?,
        voters: checked_voters(builder.voters.unwrap_or(3))?,
        may_found: peer.chosen_founders != Some(Founders::Nobody),
        replace_after: builder.replace_after.unwrap_or(Some(REPLACE_AFTER)),
        stop_timeout: builder.stop_timeout,
        old_leases: builder.backup.as_ref().map(|_| peer.timing.session_max),
    })
}

pub(in crate::server) fn no_members() -> StartError {
    StartError::Settings("set `address` and `seeds`, or else `members`".to_owned())
}

pub(in crate::server) fn malformed(what: &str, address: &str) -> StartError {
    StartError::Settings(format!(
        "the {what} {address:?} is not of the form host:port with a port from 1 to 65535"
    ))
}

pub(super) fn checked_voters(voters: usize) -> Result<usize, ReplicaError> {
    if (1..=MAX_VOTERS).contains(&voters) { Ok(voters) } else { Err(ReplicaError::VoterCount(voters)) }
}

/// Puts brackets around an IPv6 host that has none. A template such as `$(POD_IP):8080` cannot add them for only one family.
fn with_brackets(address: &str) -> String {
    match AddressParts::of(address) {
        AddressParts { host, port: Some(port) } if host.parse::<Ipv6Addr>().is_ok() => {
            format!("[{host}]:{port}")
        }
        _ => address.to_owned(),
    }
}

/// Removes what editors and shells put around a name. An empty one, as from a variable that is not set, counts as none.
fn checked_name(setting: &str, name: Option<&str>) -> Result<Option<String>, StartError> {
    match name.unwrap_or_default().trim_start_matches('\u{feff}').trim() {
        "" => Ok(None),
        name if name.len() <= MAX_NAME_LEN => Ok(Some(name.to_owned())),
        name => Err(StartError::Settings(format!(
            "the `{setting}` has {} bytes; the limit is {MAX_NAME_LEN}",
            name.len()
        ))),
    }
}
