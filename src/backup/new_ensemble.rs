use std::io::Read;
use std::path::Path;
use std::sync::Arc;

use futures::FutureExt as _;
use twox_hash::XxHash3_64;

use super::record::RecordReader;
use super::{BackupError, BackupFacts, FoundingOptions, check, file};

use crate::consensus::epoch_by_clock;
use crate::node::StatePart;
use crate::storage::fs::FileSystem;
use crate::storage::{FileStorage, FileStorageOptions, IfEmpty, Storage, StorageError, has_format_1};
use crate::types::{
    DiskState, EnsembleId, Epoch, LogEntry, LogOp, Membership, SnapshotChunk, VoterList, WallTime,
    WriteBatch, Zxid,
};

/// How many seconds an epoch may be ahead of the clock, and still count as following it. Clocks differ, and elections can come
/// in bursts.
const CLOCK_TOLERANCE: u32 = 60;

/// Restores a backup into an empty directory, for a server of a new ensemble.
///
/// `options` contains the ids of the server and its ensemble. They may differ from the old ids. Restore the same backup
/// for one server or for several, and start the others without data. The ensemble serves once a majority of its voters
/// runs, and none that they reach still has the old ensemble's data. If only observers get the backup, forbid the voters
/// to found an ensemble, as with `may_found(false)`: they do not wait for an observer that starts late.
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
    restore_with(backup, into, options, &FoundingOptions::default())
}

/// Like [`restore`], with options for the new ensemble.
///
/// # Errors
///
/// Returns the errors of [`restore`], or [`MinEpoch`](BackupError::MinEpoch).
pub fn restore_with(
    backup: impl AsRef<Path>,
    into: Arc<dyn FileSystem>,
    options: &FileStorageOptions,
    founding: &FoundingOptions,
) -> Result<BackupFacts, BackupError> {
    check_min_epoch(founding)?;
    let backup = backup.as_ref();
    let facts = check(backup)?;
    restore_records(file::open(backup)?, into, options, founding)?;
    Ok(facts)
}

/// Restores a backup while it is read.
fn restore_records(
    mut records: RecordReader<impl Read>,
    into: Arc<dyn FileSystem>,
    options: &FileStorageOptions,
    founding: &FoundingOptions,
) -> Result<(), BackupError> {
    let mut ensemble = NewEnsemble::begin(into, options)?;
    while let Some(part) = records.next()? {
        ensemble.add(part)?;
    }
    let facts = records.facts();
    ensemble.finish_with(facts.epoch, &founding.clone().epoch_seen_at(facts.started))
}

/// Like [`restore_with`], for a backup in memory. It is not checked in advance.
pub(crate) fn restore_from_bytes(
    backup: &[u8],
    into: Arc<dyn FileSystem>,
    options: &FileStorageOptions,
    founding: &FoundingOptions,
) -> Result<(), BackupError> {
    restore_records(RecordReader::new(backup)?, into, options, founding)
}

/// Fills an empty data directory for a server of a new ensemble. The data is a snapshot, log entries, or a snapshot
/// followed by log entries.
///
/// The result is a *copy*. Servers that were given the same data hold the same copy, and found one ensemble. Servers with
/// different copies never work together.
///
/// Until [`finish`](Self::finish) has completed, a server started on this directory does not vote. Remove the directory
/// if `finish` does not complete. All calls wait for the disk.
#[derive(Debug)]
pub struct NewEnsemble {
    storage: FileStorage,
    tip: Zxid,
    /// Identifies the history up to `tip`. It is the leadership of the last entry, or else a hash of the snapshot.
    history: u64,
}

impl NewEnsemble {
    /// Prepares the directory `into` for the server specified in `options`.
    ///
    /// # Errors
    ///
    /// Returns an error if the directory contains a server's data. In that case the directory is unchanged.
    pub fn begin(into: Arc<dyn FileSystem>, options: &FileStorageOptions) -> Result<Self, BackupError> {
        let location = into.display("");
        // Opening the storage would convert such data.
        if has_format_1(&*into, options)? {
            return Err(BackupError::NotEmpty(location));
        }
        let options =
            FileStorageOptions { if_empty: IfEmpty::SyncBeforeVoting, reserve: 0, ..options.clone() };
        let storage = FileStorage::open_inline(into, options)?;
        let found = complete(storage.recover())?;
        // Refuse a formatted directory too, even if it has no data. A server with a formatted directory is allowed to vote.
        // If the restore were interrupted, that server could start a new, empty ensemble.
        let is_new = found.disk_state != DiskState::Intact
            && (found.tip(), found.accepted_epoch) == (Zxid::ZERO, Epoch::ZERO);
        if !is_new {
            return Err(BackupError::NotEmpty(location));
        }
        Ok(Self { storage, tip: Zxid::ZERO, history: 0 })
    }

    /// Adds the next chunk of the snapshot with which the history begins.
    ///
    /// # Errors
    ///
    /// Returns an error if the chunk is not the next one, or cannot be written.
    pub fn add_snapshot(&mut self, chunk: SnapshotChunk) -> Result<(), BackupError> {
        let (zxid, is_last) = (chunk.zxid, chunk.last);
        self.history = XxHash3_64::oneshot_with_seed(self.history, &chunk.bytes);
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
        if let Some(last) = entries.last() {
            (self.tip, self.history) = (last.zxid, last.leadership.number());
        }
        self.write(vec![LogOp::Append(entries)])
    }

    /// Completes the copy. `epoch` is the last known epoch of the old ensemble. The new ensemble starts at a much later
    /// epoch, because clients may have seen epochs after `epoch`.
    ///
    /// # Errors
    ///
    /// Returns an error if the data cannot be written.
    pub fn finish(self, epoch: Epoch) -> Result<(), BackupError> {
        self.finish_with(epoch, &FoundingOptions::default())
    }

    /// Like [`finish`](Self::finish), with options for the new ensemble.
    ///
    /// # Errors
    ///
    /// Returns an error if the data cannot be written, or [`MinEpoch`](BackupError::MinEpoch).
    pub fn finish_with(self, epoch: Epoch, founding: &FoundingOptions) -> Result<(), BackupError> {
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
        self.write(vec![
            LogOp::Committed(self.tip),
            LogOp::AcceptedEpoch(current.max(skip(epoch)).max(before_min)),
            LogOp::Membership(membership),
            // This last step lets the server vote.
            LogOp::CurrentEpoch(current),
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

/// Returns the result of a storage call. The storage must have been opened with `open_inline`, so that the future is
/// ready at its first poll.
pub(super) fn complete<T>(call: impl Future<Output = Result<T, StorageError>>) -> Result<T, StorageError> {
    call.now_or_never()
        .unwrap_or_else(|| Err(StorageError::Refused("the storage has not answered".to_owned())))
}
