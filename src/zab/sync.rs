use crate::types::{Lineage, Zxid};

use super::history::History;
use super::message::SyncMode;

/// When and how to synchronise a learner.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Decision {
    /// The learner can be synchronised now.
    Sync(SyncMode),
    /// The learner waits for a snapshot at or after this zxid, which the leader does not have yet.
    Wait(Zxid),
}

/// Decides how to synchronise a learner with the history `learner`.
///
/// Zxids alone do not show which entries two histories have in common (ZOOKEEPER-1154, ZOOKEEPER-2832): two entries with
/// the same zxid are equal only if the same leadership proposed them. Comparing the [`Lineage`] of both histories finds
/// the common part.
pub(super) fn decide(history: &History, learner: &Lineage, needs_snapshot: bool) -> Decision {
    let tip = learner.tip();
    let common = history.lineage().common_with(learner).filter(|common| *common >= history.sync_start());
    match common {
        Some(common) if !needs_snapshot => {
            if common == tip {
                Decision::Sync(SyncMode::Diff(tip))
            } else {
                Decision::Sync(SyncMode::Truncate(common))
            }
        }
        // The snapshot must lie at or after the last common entry. An older snapshot would remove acknowledged entries
        // from the learner's disk, and they would be missing until the leader has sent them again. If the leader's log
        // does not contain a common entry, the smaller of the two tips is a safe limit.
        common => {
            let at_least = common.unwrap_or_else(|| tip.min(history.tip()));
            match history.snapshot() {
                Some(snapshot) if snapshot >= at_least => Decision::Sync(SyncMode::Snapshot(snapshot)),
                _ => Decision::Wait(at_least),
            }
        }
    }
}

#[cfg(test)]
mod tests;
