use std::collections::BTreeMap;

use bytes::Bytes;
use quorate::types::{Epoch, LogEntry, Zxid};

use super::replica::Replica;
use super::search::Violation;

/// History variables: facts that no server observes, used to check properties.
#[derive(Clone, Hash, Default)]
pub(super) struct Ghost {
    /// All entries that any server has applied, in order.
    pub(super) committed: Vec<LogEntry>,
    pub(super) proposed: BTreeMap<Zxid, Bytes>,
    pub(super) leaders: BTreeMap<Epoch, u64>,
    /// The history at the start of each epoch.
    pub(super) initial: BTreeMap<Epoch, Vec<LogEntry>>,
}

impl Ghost {
    pub(super) fn record_applied(
        &mut self,
        server: u64,
        index: usize,
        entry: &LogEntry,
    ) -> Result<(), Violation> {
        let wrong = match self.committed.get(index) {
            Some(known) => known != entry,
            None => index != self.committed.len() || self.proposed.get(&entry.zxid) != Some(&entry.payload),
        };
        if wrong {
            let what = format!(
                "S{server} applies {entry:?} at index {index}, but the committed history is {:?}",
                self.committed
            );
            return Err(Violation::new("Agreement", what));
        }
        if index == self.committed.len() {
            self.committed.push(entry.clone());
        }
        Ok(())
    }

    pub(super) fn record_established(
        &mut self,
        server: u64,
        epoch: Epoch,
        replica: &Replica,
    ) -> Result<(), Violation> {
        if let Some(other) = self.leaders.insert(epoch, server) {
            let what = format!("S{other} and S{server} are both established in epoch {epoch}");
            return Err(Violation::new("OneLeaderPerEpoch", what));
        }
        // Only entries of earlier epochs are required. Delayed messages can establish a leader after a later epoch has
        // already committed entries. Such a leader may lack those entries, but it cannot commit anything.
        let earlier = self.committed.partition_point(|entry| entry.zxid.epoch() < epoch);
        let complete =
            replica.applied >= earlier && replica.log.get(..earlier) == self.committed.get(..earlier);
        let what = || format!("S{server} lacks some of {:?}", self.committed);
        complete.ok_or_else(|| Violation::new("LeadersAreComplete", what()))
    }

    pub(super) fn check_entered(
        &self,
        server: u64,
        epoch: Epoch,
        replica: &Replica,
    ) -> Result<(), Violation> {
        let complete = self.initial.get(&epoch).is_some_and(|initial| replica.log.starts_with(initial));
        let what = || format!("S{server} saved epoch {epoch} without its initial history: {:?}", replica.log);
        complete.ok_or_else(|| Violation::new("EpochsFollowHistory", what()))
    }
}
