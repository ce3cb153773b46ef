//! Writes old data into any empty storage, as the copy from which a new ensemble is bootstrapped.

use bytes::Bytes;

use super::lineage::LineageReader;
use super::{BackupError, FoundingOptions};

use crate::consensus::epoch_by_clock;
use crate::machine::LastStop;
use crate::node::StatePart;
use crate::storage::{Storage, StorageError};
use crate::types::hash::xxh3_seeded;
use crate::types::{
    DiskState, EnsembleId, EntryId, Epoch, LogEntry, LogOp, Membership, Recovered, VoterList, WallTime,
    WriteBatch, Zxid,
};

/// How many seconds an epoch may be ahead of the clock, and still count as following it. Clocks differ, and elections can come
/// in bursts.
const CLOCK_TOLERANCE: u32 = 60;

#[derive(Debug)]
pub(super) struct CopyWriter {
    tip: Zxid,
    /// Identifies the history up to `tip`. It is the leadership of the last entry, or else a hash of the snapshot.
    history: u64,
    lineage: LineageReader,
    /// `None` once this copy has caught up with an interrupted one.
    written: Option<Written>,
}

/// What becomes of the sessions in a copy.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum OldSessions {
    /// Their clients may resume them, as after an import.
    Continue,
    /// The first leader closes them, because the restore has waited out their timeouts.
    End,
}

/// What an interrupted copy has left.
#[derive(Clone, Copy, Debug)]
enum Written {
    /// A snapshot without entries. Only another snapshot replaces it.
    Snapshot,
    /// All up to this entry. Equal ids prove equal histories.
    UpTo(EntryId),
}

impl CopyWriter {
    /// Returns `None` unless the storage with this state is empty, or has an incomplete copy and this one `resumes`.
    ///
    /// A formatted storage is refused too, because its server may vote. If the restore were interrupted, that server could start a
    /// new, empty ensemble.
    pub(super) fn begin(found: &Recovered, resumes: bool) -> Option<Self> {
        let has_room = is_unused(found) || resumes && found.current_epoch == Epoch::ZERO;
        let last = found.log.last().map(LogEntry::id).or(found.epoch_ends.last().copied());
        let written = last.map(Written::UpTo).or((found.tip() > Zxid::ZERO).then_some(Written::Snapshot));
        (found.disk_state != DiskState::Intact && has_room).then_some(Self {
            tip: Zxid::ZERO,
            history: 0,
            lineage: LineageReader::default(),
            written,
        })
    }

    pub(super) async fn add(&mut self, storage: &dyn Storage, part: StatePart) -> Result<(), StorageError> {
        self.lineage.add(&part);
        let Some(part) = self.skip_written(part) else { return Ok(()) };
        let op = match part {
            StatePart::Snapshot(chunk) => {
                let zxid = chunk.zxid;
                let is_last = chunk.last;
                self.history = xxh3_seeded(self.history, &chunk.bytes);
                storage.save_snapshot(chunk).await?;
                if !is_last {
                    return Ok(());
                }
                self.tip = zxid;
                LogOp::ResetTo(zxid)
            }
            StatePart::Entries(entries) => {
                if let Some(last) = entries.last() {
                    self.tip = last.zxid;
                    self.history = last.leadership.number();
                }
                LogOp::Append(entries)
            }
        };
        storage.write(WriteBatch { ops: vec![op] }).await
    }

    /// Returns what the storage lacks of `part`.
    fn skip_written(&mut self, part: StatePart) -> Option<StatePart> {
        match (self.written, part) {
            (None, part) | (Some(Written::Snapshot), part @ StatePart::Snapshot(_)) => {
                self.written = None;
                Some(part)
            }
            (Some(Written::UpTo(last)), StatePart::Entries(mut entries)) => {
                let rest = entries.split_off(entries.iter().position(|entry| entry.id() == last)? + 1);
                self.tip = last.zxid;
                self.history = last.leadership.number();
                self.written = None;
                (!rest.is_empty()).then_some(StatePart::Entries(rest))
            }
            _ => None,
        }
    }

    /// Completes the copy of a backup or of a survivor. Its first start verifies the replay against the record `machines`.
    pub(super) async fn finish_restore(
        self,
        storage: &dyn Storage,
        epoch: Epoch,
        founding: &FoundingOptions,
        machines: Option<Bytes>,
    ) -> Result<(), BackupError> {
        let record = machines.and_then(|record| LastStop::for_copy(&record, self.id(OldSessions::End)));
        let batch = self.finish(storage, epoch, founding, OldSessions::End)?;
        if let Some(record) = record {
            storage.save_last_stop(record).await?;
        }
        Ok(storage.write(batch).await?)
    }

    /// Returns the batch that completes the copy. `epoch` is the last known epoch of the old ensemble.
    pub(super) fn finish(
        self,
        storage: &dyn Storage,
        epoch: Epoch,
        founding: &FoundingOptions,
        sessions: OldSessions,
    ) -> Result<WriteBatch, BackupError> {
        if self.written.is_some() {
            let advice = "retry with that backup, or start again with an empty directory and storage";
            let problem = format!("{} contains part of a different backup; {advice}", storage.location());
            return Err(StorageError::Refused(problem).into());
        }
        check_min_epoch(founding)?;
        let follows_clock =
            founding.epoch_seen_at.is_some_and(|time| follows_clock(epoch.max(self.tip.epoch()), time));
        let skip =
            |epoch: Epoch| if follows_clock { epoch.next().unwrap_or(epoch) } else { epoch.after_restore() };
        let current = skip(self.tip.epoch());
        // The founder starts the epoch after the accepted one, or a later one.
        let before_min = Epoch::new(founding.min_epoch.number().saturating_sub(1));
        let membership = Membership {
            ensemble: Some(self.id(sessions)),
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

    fn id(&self, sessions: OldSessions) -> EnsembleId {
        match (sessions, self.lineage.lineage().last()) {
            (OldSessions::End, Some(last)) => EnsembleId::of_restored(last),
            _ => EnsembleId::of_copy(xxh3_seeded(self.history, &self.tip.as_u64().to_be_bytes())),
        }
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

#[cfg(test)]
mod tests {
    use futures::executor::block_on;

    use super::*;
    use crate::storage::MemoryStorage;
    use crate::types::{LeadershipId, SnapshotChunk};

    /// Copies this many entries of one leader, and returns the batch that would complete the copy.
    fn copy(storage: &MemoryStorage, leadership: u64, count: u32) -> Result<WriteBatch, BackupError> {
        let epoch = Epoch::new(2);
        let leadership = LeadershipId::new(leadership);
        let entry = |counter| LogEntry { zxid: Zxid::new(epoch, counter), leadership, payload: "x".into() };
        let mut copy = CopyWriter::begin(&block_on(storage.recover())?, true).unwrap();
        block_on(copy.add(storage, StatePart::Entries((1..=count).map(entry).collect())))?;
        copy.finish(storage, epoch, &FoundingOptions::default(), OldSessions::End)
    }

    #[test]
    fn entries_never_follow_the_snapshot_of_another_backup() {
        let storage = MemoryStorage::with_lost_data();
        let zxid = Zxid::new(Epoch::new(1), 9);
        let mut first = CopyWriter::begin(&block_on(storage.recover()).unwrap(), true).unwrap();
        let chunk = SnapshotChunk { zxid, offset: 0, bytes: "state".into(), last: true };
        block_on(first.add(&storage, StatePart::Snapshot(chunk))).unwrap();
        assert!(copy(&storage, 7, 5).unwrap_err().to_string().contains("a different backup"));
        assert_eq!(block_on(storage.recover()).unwrap().tip(), zxid);
    }

    #[test]
    fn interrupted_copy_continues_only_with_the_same_history() {
        let [whole, resumed] = [(); 2].map(|()| MemoryStorage::with_lost_data());
        copy(&resumed, 7, 2).unwrap();
        assert!(copy(&resumed, 8, 5).unwrap_err().to_string().contains("a different backup"));
        assert_eq!(copy(&resumed, 7, 5).unwrap(), copy(&whole, 7, 5).unwrap());
        assert_eq!(block_on(resumed.recover()).unwrap().log, block_on(whole.recover()).unwrap().log);
    }
}
