//! What a host keeps beside the log, and what a start concludes from it.

use bytes::Bytes;

use crate::consensus::{lost_entry, other_voters};
use crate::types::{DiskState, Recovered, Zxid};

use super::{PeerConfig, PeerError};

/// Stands in for a record of acknowledgements that was missing, until the server has a new one.
const WAS_MISSING: &[u8] = b"missing";

/// The records that a storage keeps beside its log. With them, a start notices a log that has lost its end, and machines that replay
/// differently than they ran.
#[derive(Clone, Debug, Default)]
pub struct Records {
    pub(super) acknowledged: Option<Bytes>,
    pub(super) last_stop: Option<Bytes>,
    pub(super) location: String,
}

impl Records {
    /// Takes the last saved results of [`acknowledged`](super::Peer::acknowledged) and [`record_stop`](super::Peer::record_stop).
    /// `location` names the storage in messages.
    ///
    /// Data without `acknowledged` is treated as restored from an older image. If such a server is elected before it has served, it
    /// takes its epoch from the wall clock, so that no fencing token repeats.
    #[must_use]
    pub fn new(acknowledged: Option<Bytes>, last_stop: Option<Bytes>, location: String) -> Self {
        Self { acknowledged, last_stop, location }
    }

    /// Returns whether the storage has data, and the record of acknowledgements for that data is missing.
    pub(super) fn lacks_acknowledged(&self, recovered: &Recovered) -> bool {
        recovered.tip() > Zxid::ZERO
            && self.acknowledged.as_deref().is_none_or(|record| record == WAS_MISSING)
    }

    /// Returns the record of acknowledgements to save at startup, if the storage has none.
    pub(crate) fn first_acknowledged(&self, recovered: &Recovered) -> Option<Bytes> {
        let record = if self.lacks_acknowledged(recovered) { WAS_MISSING } else { &[] };
        self.acknowledged.is_none().then(|| Bytes::from_static(record))
    }

    /// Compares the log with what this server has acknowledged.
    pub(super) fn check_log(
        &self,
        config: &mut PeerConfig,
        recovered: &mut Recovered,
    ) -> Result<(), PeerError> {
        match self.acknowledged.as_ref().and_then(|record| lost_entry(record, config.server, recovered)) {
            Some(lost) => handle_lost_entry(lost, config, recovered, &self.location),
            None => Ok(()),
        }
    }
}

/// Handles a log that ends before an entry that the server has acknowledged. The server neither votes nor bootstraps an ensemble
/// until a leader has synchronised it. Fails if it is the only voter and would otherwise serve.
fn handle_lost_entry(
    lost: Zxid,
    config: &mut PeerConfig,
    recovered: &mut Recovered,
    location: &str,
) -> Result<(), PeerError> {
    let (server, tip) = (config.server, recovered.tip());
    let is_empty = recovered.membership.ensemble.is_none();
    let is_alone = if is_empty {
        config.ensemble.members().all(|(other, member)| other == server || !member.voting)
    } else {
        other_voters(server, &recovered.membership).is_empty()
    };
    let is_reported = recovered.possible_loss().is_some();
    if is_alone && !is_reported {
        return Err(PeerError::WritesLost { location: location.to_owned(), tip, acknowledged: lost });
    }
    config.founding.has_lost_writes = true;
    if is_empty {
        recovered.disk_state = DiskState::MaybeLost(format!(
            "the log in {location} is empty, but the file `acknowledged` shows writes up to {lost}. If no server has the data, \
             restore a backup or, to start without it, move the data directory of each server aside"
        ));
    } else if !is_reported {
        recovered.disk_state = DiskState::MaybeLost(format!(
            "the log in {location} ends at {tip}, but this server has acknowledged {lost}. If most voters were started from copies of \
             files, stop all voters, delete the file `acknowledged` of each, and start the one with the longest log first"
        ));
    }
    Ok(())
}
