use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use futures::FutureExt as _;

use super::{BackupError, BackupFacts, check, file};

use crate::codec;
use crate::node::{StatePart, entropy};
use crate::storage::fs::FileSystem;
use crate::storage::{FileStorage, FileStorageOptions, IfEmpty, Storage, StorageError};
use crate::types::{
    DiskState, EnsembleId, Epoch, LeadershipId, LogEntry, LogOp, LoggedTransaction, Membership, SeededRng,
    SessionId, SnapshotChunk, Transaction, Txn, VoterList, WallTime, WriteBatch, Zxid,
};

/// How many epochs a new ensemble skips. The old ensemble may have had more elections after the backup. The zxids of those
/// epochs are never reused, so servers can recognise a client that has seen lost transactions.
const SKIPPED_EPOCHS: u32 = 1 << 20;

/// The start of the year 2026, as the time since 1970.
const YEAR_2026: Duration = Duration::from_secs(1_767_225_600);

/// A clock that shows this many seconds since [`YEAR_2026`] is taken to be wrong. The limit keeps epochs far below 2³¹,
/// where zxids become negative for ZooKeeper's clients.
const MAX_SECONDS: u32 = 1 << 30;

/// Restores a backup into an empty directory, for the first server of a new ensemble.
///
/// `options` contains the ids of the server and its ensemble. They may differ from the old ids. At first this server
/// is the only voter. The other servers must start without data and without the right to vote
/// ([`IfEmpty::SyncBeforeVoting`]). They get the data from this server, and then vote if they are configured to. The
/// new ensemble refuses servers that still have the old ensemble's data.
///
/// If the restore is interrupted, the data is incomplete, and a server started on it does not vote. Remove the directory
/// and retry. Do not call this function on the thread of an async executor, because it waits for the disk.
///
/// # Errors
///
/// Returns an error if the backup is damaged, incomplete or not readable by this version, or if `into` contains a
/// server's data. In these cases nothing was changed.
pub fn restore(
    backup: impl AsRef<Path>,
    into: Arc<dyn FileSystem>,
    options: &FileStorageOptions,
) -> Result<BackupFacts, BackupError> {
    let backup = backup.as_ref();
    let facts = check(backup)?;
    let mut ensemble = NewEnsemble::begin(into, options)?;
    let mut records = file::open(backup)?;
    while let Some(part) = records.next()? {
        ensemble.add(part)?;
    }
    ensemble.finish(facts.epoch)?;
    Ok(facts)
}

/// Fills an empty data directory for the first server of a new ensemble. The data is a snapshot, log entries, or a snapshot
/// followed by log entries.
///
/// Until [`finish`](Self::finish) has completed, a server started on this directory does not vote. Remove the directory
/// if `finish` does not complete. All calls wait for the disk.
#[derive(Debug)]
pub struct NewEnsemble {
    storage: FileStorage,
    voters: VoterList,
    tip: Zxid,
}

impl NewEnsemble {
    /// Prepares the directory `into` for the server specified in `options`.
    ///
    /// # Errors
    ///
    /// Returns an error if the directory contains a server's data. In that case the directory is unchanged.
    pub fn begin(into: Arc<dyn FileSystem>, options: &FileStorageOptions) -> Result<Self, BackupError> {
        let location = into.display("");
        let options =
            FileStorageOptions { if_empty: IfEmpty::SyncBeforeVoting, reserve: 0, ..options.clone() };
        let voters = VoterList::equal([options.server]);
        let storage = FileStorage::open_inline(into, options)?;
        let found = complete(storage.recover())?;
        // Refuse a formatted directory too, even if it has no data. A server with a formatted directory is allowed to vote.
        // If the restore were interrupted, that server could start a new, empty ensemble.
        let is_new = found.disk_state != DiskState::Intact
            && (found.tip(), found.accepted_epoch) == (Zxid::ZERO, Epoch::ZERO);
        if !is_new {
            return Err(BackupError::NotEmpty(location));
        }
        Ok(Self { storage, voters, tip: Zxid::ZERO })
    }

    /// Adds the next chunk of the snapshot with which the history begins.
    ///
    /// # Errors
    ///
    /// Returns an error if the chunk is not the next one, or cannot be written.
    pub fn add_snapshot(&mut self, chunk: SnapshotChunk) -> Result<(), BackupError> {
        let (zxid, is_last) = (chunk.zxid, chunk.last);
        complete(self.storage.save_snapshot(chunk))?;
        if is_last {
            self.tip = zxid;
            self.write(vec![LogOp::ResetTo(zxid)])?;
        }
        Ok(())
    }

    /// Adds the next entries of the log.
    ///
    /// # Errors
    ///
    /// Returns an error if the entries do not continue the history that was added so far, or cannot be written.
    pub fn add_entries(&mut self, entries: Vec<LogEntry>) -> Result<(), BackupError> {
        self.tip = entries.last().map_or(self.tip, |last| last.zxid);
        self.write(vec![LogOp::Append(entries)])
    }

    /// Completes the new ensemble, with this server as its only voter. `epoch` is the last known epoch of the old
    /// ensemble. The new ensemble starts at a much later epoch, because clients may have seen epochs after `epoch`.
    ///
    /// # Errors
    ///
    /// Returns an error if the data cannot be written, or if the operating system provides no entropy.
    pub fn finish(self, epoch: Epoch) -> Result<(), BackupError> {
        let to_error = BackupError::io(|| "generating a random ensemble id".to_owned());
        let mut rng = SeededRng::new(entropy().map_err(to_error)?);
        let ensemble = Some(EnsembleId::new(rng.next_u64().max(1)));
        let membership =
            Membership { ensemble, voters: self.voters.clone(), previous: None, ..Membership::default() };
        #[expect(clippy::disallowed_methods, reason = "an operator restores data in real time")]
        let epoch = first_epoch(epoch.max(self.tip.epoch()), SystemTime::now());
        let first = first_entry(epoch, LeadershipId::new(rng.next_u64()))?;
        self.write(vec![
            LogOp::Committed(first.zxid),
            LogOp::Append(vec![first]),
            LogOp::AcceptedEpoch(epoch),
            LogOp::Membership(membership),
            // This last step lets the server vote.
            LogOp::CurrentEpoch(epoch),
        ])
    }

    pub(super) fn add(&mut self, part: StatePart) -> Result<(), BackupError> {
        match part {
            StatePart::Snapshot(chunk) => self.add_snapshot(chunk),
            StatePart::Entries(entries) => self.add_entries(entries),
        }
    }

    fn write(&self, ops: Vec<LogOp>) -> Result<(), BackupError> {
        Ok(complete(self.storage.write(WriteBatch { ops }))?)
    }
}

/// Returns the first epoch of a new ensemble, whose data ends in the epoch `last`.
///
/// The epoch is at least the number of seconds since 2026 began. Otherwise two restores of one backup would start in the
/// same epoch, and the second would repeat the zxids of the first, and so its fencing tokens. That can still happen if
/// the clock is wrong, or while `last + SKIPPED_EPOCHS` is ahead of the clock: 2²⁰ seconds are about twelve days.
fn first_epoch(last: Epoch, now: SystemTime) -> Epoch {
    let seconds = now.duration_since(UNIX_EPOCH + YEAR_2026).unwrap_or_default().as_secs();
    let seconds = u32::try_from(seconds).ok().filter(|seconds| *seconds < MAX_SECONDS).unwrap_or(0);
    Epoch::new(last.number().saturating_add(SKIPPED_EPOCHS).max(seconds))
}

/// Returns the first entry of the new epoch, a transaction that changes nothing. It raises the server's last zxid above
/// any zxid that a client has seen.
fn first_entry(epoch: Epoch, leadership: LeadershipId) -> Result<LogEntry, BackupError> {
    let transaction = Transaction {
        session: SessionId::NONE,
        time: WallTime::default(),
        origin: None,
        request: None,
        txn: Txn::Check,
    };
    let payload = codec::encode(&LoggedTransaction::V1(transaction))
        .map_err(|error| StorageError::Refused(error.to_string()))?;
    Ok(LogEntry { zxid: Zxid::new(epoch, 1), leadership, payload })
}

/// Returns the result of a storage call. The storage must have been opened with `open_inline`, so that the future is
/// ready at its first poll.
pub(super) fn complete<T>(call: impl Future<Output = Result<T, StorageError>>) -> Result<T, StorageError> {
    call.now_or_never()
        .unwrap_or_else(|| Err(StorageError::Refused("the storage has not answered".to_owned())))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn day(number: u32) -> SystemTime {
        UNIX_EPOCH + YEAR_2026 + Duration::from_secs(24 * 60 * 60) * number
    }

    #[test]
    fn later_restore_starts_in_a_later_epoch_even_from_an_older_backup() {
        assert!(first_epoch(Epoch::new(5), day(401)) > first_epoch(Epoch::new(5), day(400)));
        assert!(first_epoch(Epoch::new(4), day(401)) > first_epoch(Epoch::new(5), day(400)));
    }

    #[test]
    fn epochs_are_skipped_even_if_the_clock_is_wrong() {
        for now in [UNIX_EPOCH, day(100 * 365)] {
            assert_eq!(first_epoch(Epoch::new(5), now), Epoch::new(5 + SKIPPED_EPOCHS));
        }
    }
}
