//! What a storage keeps beside the log, and what a start concludes from it.

use bytes::Bytes;

use crate::types::{DiskState, Recovered, ServerId, Zxid};

use super::acknowledged::lost_entry;
use super::other_voters;

/// Stands in for a record of acknowledgements that was missing, until the server has a new one.
const WAS_MISSING: &[u8] = b"missing";

/// The records that a storage keeps beside its log. With them, a start notices a log that has lost its end, and machines that replay
/// differently than they ran.
#[derive(Clone, Debug, Default)]
pub(crate) struct Records {
    pub(crate) acknowledged: Option<Bytes>,
    pub(crate) last_stop: Option<Bytes>,
    pub(crate) location: String,
}

/// The log of the only voter ends before a write that it has acknowledged.
#[derive(Debug)]
pub(crate) struct LostWrites {
    pub(crate) location: String,
    pub(crate) tip: Zxid,
    pub(crate) acknowledged: Zxid,
}

impl Records {
    /// Returns whether the storage has data, and the record of acknowledgements for that data is missing.
    ///
    /// A peer treats such data as restored from an older image. If it is elected before it has served, it takes its epoch from the wall clock,
    /// so that no fencing token repeats.
    pub(crate) fn lacks_acknowledged(&self, recovered: &Recovered) -> bool {
        recovered.tip() > Zxid::ZERO
            && self.acknowledged.as_deref().is_none_or(|record| record == WAS_MISSING)
    }

    /// Returns the record of acknowledgements to save at startup, if the storage has none.
    pub(crate) fn placeholder(&self, recovered: &Recovered) -> Option<Bytes> {
        let record = if self.lacks_acknowledged(recovered) { WAS_MISSING } else { &[] };
        self.acknowledged.is_none().then(|| Bytes::from_static(record))
    }

    /// Returns whether the log ends before an entry that `server` has acknowledged, and marks the data as possibly lost if so. The server then
    /// neither votes nor bootstraps an ensemble until a leader has synchronised it.
    ///
    /// Fails if it is the only voter and would otherwise serve. For an empty storage, `is_only_listed_voter` decides that.
    pub(crate) fn check_log(
        &self,
        server: ServerId,
        is_only_listed_voter: bool,
        recovered: &mut Recovered,
    ) -> Result<bool, LostWrites> {
        let Some(lost) = self.acknowledged.as_ref().and_then(|record| lost_entry(record, server, recovered))
        else {
            return Ok(false);
        };
        let location = &self.location;
        let tip = recovered.tip();
        let is_empty = recovered.membership.ensemble.is_none();
        let is_alone = if is_empty {
            is_only_listed_voter
        } else {
            other_voters(server, &recovered.membership).is_empty()
        };
        let is_reported = recovered.possible_loss().is_some();
        if is_alone && !is_reported {
            return Err(LostWrites { location: location.clone(), tip, acknowledged: lost });
        }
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
        Ok(true)
    }
}
