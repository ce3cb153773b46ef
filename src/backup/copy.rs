//! Writes old data into any empty storage, as the copy from which a new ensemble is bootstrapped.

use twox_hash::XxHash3_64;

use super::{BackupError, FoundingOptions};

use crate::consensus::epoch_by_clock;
use crate::node::StatePart;
use crate::storage::{Storage, StorageError};
use crate::types::{
    DiskState, EnsembleId, Epoch, LogOp, Membership, Recovered, VoterList, WallTime, WriteBatch, Zxid,
};

/// How many seconds an epoch may be ahead of the clock, and still count as following it. Clocks differ, and elections can come
/// in bursts.
const CLOCK_TOLERANCE: u32 = 60;

#[derive(Debug)]
pub(super) struct CopyWriter {
    tip: Zxid,
    /// Identifies the history up to `tip`. It is the leadership of the last entry, or else a hash of the snapshot.
    history: u64,
}

impl CopyWriter {
    /// Returns `None` unless the storage with this state is empty.
    ///
    /// A formatted storage is refused too, because its server may vote. If the restore were interrupted, that server could start a
    /// new, empty ensemble.
    pub(super) fn begin(found: &Recovered) -> Option<Self> {
        (found.disk_state != DiskState::Intact && is_unused(found))
            .then_some(Self { tip: Zxid::ZERO, history: 0 })
    }

    pub(super) async fn add(&mut self, storage: &dyn Storage, part: StatePart) -> Result<(), StorageError> {
        let op = match part {
            StatePart::Snapshot(chunk) => {
                let (zxid, is_last) = (chunk.zxid, chunk.last);
                self.history = XxHash3_64::oneshot_with_seed(self.history, &chunk.bytes);
                storage.save_snapshot(chunk).await?;
                if !is_last {
                    return Ok(());
                }
                self.tip = zxid;
                LogOp::ResetTo(zxid)
            }
            StatePart::Entries(entries) => {
                if let Some(last) = entries.last() {
                    (self.tip, self.history) = (last.zxid, last.leadership.number());
                }
                LogOp::Append(entries)
            }
        };
        storage.write(WriteBatch { ops: vec![op] }).await
    }

    /// Returns the batch that completes the copy. `epoch` is the last known epoch of the old ensemble.
    pub(super) fn finish(self, epoch: Epoch, founding: &FoundingOptions) -> Result<WriteBatch, BackupError> {
        check_min_epoch(founding)?;
        let hash = XxHash3_64::oneshot_with_seed(self.history, &self.tip.as_u64().to_be_bytes());
        let follows_clock =
            founding.epoch_seen_at.is_some_and(|time| follows_clock(epoch.max(self.tip.epoch()), time));
        let skip =
            |epoch: Epoch| if follows_clock { epoch.next().unwrap_or(epoch) } else { epoch.after_restore() };
        let current = skip(self.tip.epoch());
        // The founder starts the epoch after the accepted one, or a later one.
        let before_min = Epoch::new(founding.min_epoch.number().saturating_sub(1));
        let membership = Membership {
            ensemble: Some(EnsembleId::of_copy(hash)),
            voters: founding.voters.clone(),
            previous: Some(VoterList::default()),
            ..Membership::default()
        };
        let ops = vec![
            LogOp::Committed(self.tip),
            LogOp::AcceptedEpoch(current.max(skip(epoch)).max(before_min)),
            LogOp::Membership(membership),
            // This last step lets the server vote.
            LogOp::CurrentEpoch(current),
        ];
        Ok(WriteBatch { ops })
    }
}

/// Returns whether a storage has neither an entry nor a promise.
pub(crate) fn is_unused(found: &Recovered) -> bool {
    (found.tip(), found.accepted_epoch) == (Zxid::ZERO, Epoch::ZERO)
}

/// Returns whether an ensemble that had this epoch at that time was itself founded from a copy, in the epoch of the clock.
///
/// Its later epochs then stay behind the clock too, so the clock of the next founder is above them all, and nothing has to be
/// skipped. A skip would put the new ensemble ahead of the clock, and a further restore of the same data would repeat its epoch.
fn follows_clock(epoch: Epoch, time: WallTime) -> bool {
    epoch.is_after_restore() && epoch.number() <= epoch_by_clock(time).number() + CLOCK_TOLERANCE
}

pub(super) fn check_min_epoch(founding: &FoundingOptions) -> Result<(), BackupError> {
    let epoch = founding.min_epoch;
    if epoch > FoundingOptions::MAX_MIN_EPOCH { Err(BackupError::MinEpoch(epoch)) } else { Ok(()) }
}
