//! The content of the znode `/zookeeper/config`.

use std::collections::BTreeMap;
use std::fmt::{self, Write as _};
use std::sync::Arc;

use crate::types::hash::xxh3;
use crate::types::{EnsembleId, Epoch, ServerId, Zxid};

use super::Ensemble;

/// The comment in `/zookeeper/config` that precedes the hashes of the servers' configured lists.
const LISTS: &str = "# lists in the servers' own configurations:";

/// The comment in `/zookeeper/config` that precedes the fingerprints of outdated lists.
const OUTDATED: &str = "# outdated lists:";

/// The comment in `/zookeeper/config` that precedes the id of a restored ensemble.
const ENSEMBLE: &str = "# ensemble: ";

/// The content of `/zookeeper/config`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(in crate::peer) struct Configuration {
    pub(in crate::peer) members: Arc<Ensemble>,
    /// A hash of the list in each server's own configuration, at the time of the last change. A list can be adopted
    /// only if it was edited since then.
    pub(in crate::peer) lists: BTreeMap<ServerId, u64>,
    /// The [fingerprints](fingerprint) of earlier member lists that must not be adopted, oldest first. A server reads
    /// its configuration only when it starts. So a list that an operator wrote there before the last change may be
    /// missing from `lists`, and would count as edited after the next restart.
    pub(in crate::peer) outdated: Vec<u64>,
    pub(in crate::peer) version: Zxid,
    /// The ensemble that has written the list, if that was founded from a copy. Releases up to 0.1.2 name none.
    pub(in crate::peer) ensemble: Option<EnsembleId>,
}

impl Configuration {
    /// Parses the content of the node, which was written `writes` times. Returns `None` if the text is malformed.
    pub(in crate::peer) fn parse(text: &str, writes: i32) -> Option<Self> {
        let version = text.lines().find_map(|line| line.strip_prefix("version="))?;
        let words = |comment| {
            text.lines().find_map(|line| line.strip_prefix(comment)).unwrap_or_default().split_whitespace()
        };
        let hash = |entry: &str| {
            let (server, hash) = entry.split_once('=')?;
            Some((ServerId::new(server.parse().ok()?), u64::from_str_radix(hash, 16).ok()?))
        };
        let mut members = Ensemble::from_stored(text).ok()?;
        // Earlier releases mark no address as overridable. The first list that they store is a configured one.
        if writes == 1 && members.members().all(|(server, _)| !members.is_overridable(server)) {
            members = members.with_overridable(|_| true);
        }
        Some(Self {
            members: Arc::new(members),
            lists: words(LISTS).filter_map(hash).collect(),
            outdated: words(OUTDATED).filter_map(|word| u64::from_str_radix(word, 16).ok()).collect(),
            version: Zxid::from_u64(u64::from_str_radix(version, 16).ok()?),
            ensemble: words(ENSEMBLE)
                .find_map(|word| u64::from_str_radix(word, 16).ok())
                .map(EnsembleId::new),
        })
    }

    /// Returns whether this list came with restored data. It then lists the old ensemble, whose servers may still run at those
    /// addresses. `own` is the ensemble of this server, and `accepted` its epoch.
    pub(in crate::peer) fn is_restored(&self, own: Option<EnsembleId>, accepted: Epoch) -> bool {
        let Some(own) = own.filter(|own| own.origin().is_some()) else { return false };
        self.ensemble.map_or_else(|| own.is_copy() || self.least_epoch() <= accepted, |writer| writer != own)
    }

    /// Returns the lowest epoch for an ensemble that is founded from data with this list. A list that names no ensemble is
    /// recognised as restored only by its distance from that epoch.
    pub(in crate::peer) fn least_epoch(&self) -> Epoch {
        if self.ensemble.is_some() { Epoch::ZERO } else { self.version.epoch().after_restore() }
    }

    /// Returns whether `list` is an earlier member list that must not be adopted.
    pub(in crate::peer) fn is_outdated(&self, list: &Ensemble) -> bool {
        !self.outdated.is_empty() && self.outdated.contains(&fingerprint(list))
    }
}

/// Prints the content of the node. The version is the last line, without a line break, as in ZooKeeper.
impl fmt::Display for Configuration {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut hashes = String::new();
        for (server, hash) in &self.lists {
            write!(hashes, " {server}={hash:x}")?;
        }
        if !self.outdated.is_empty() {
            write!(hashes, "\n{OUTDATED}")?;
            self.outdated.iter().try_for_each(|fingerprint| write!(hashes, " {fingerprint:x}"))?;
        }
        if let Some(ensemble) = self.ensemble {
            write!(hashes, "\n{ENSEMBLE}{:x}", ensemble.number())?;
        }
        write!(f, "{}\n{LISTS}{hashes}\nversion={:x}", self.members.to_stored(), self.version.as_u64())
    }
}

/// Returns the hash of a server's configured member list, used to detect whether the list was edited.
pub(in crate::peer) fn hash_of(list: &Ensemble) -> u64 {
    xxh3(list.to_hashed().as_bytes())
}

/// Returns a hash of the members, their roles, and the addresses at which they reach each other. Unlike [`hash_of`], it
/// ignores the other ports, because a command and a configuration file often differ in those.
pub(in crate::peer) fn fingerprint(list: &Ensemble) -> u64 {
    let lines = addresses(list).into_iter().map(|(server, address)| format!("\n{server}={address}"));
    xxh3((list.without_addresses().to_hashed() + &lines.collect::<String>()).as_bytes())
}

pub(in crate::peer) fn addresses(ensemble: &Ensemble) -> BTreeMap<ServerId, String> {
    let address = |server| Some((server, ensemble.address(server)?.quorum.to_string()));
    ensemble.members().filter_map(|(server, _)| address(server)).collect()
}
