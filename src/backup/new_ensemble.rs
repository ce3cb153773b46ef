use std::io::Read;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use futures::FutureExt as _;

use super::copy::{CopyWriter, OldSessions, check_min_epoch, is_unused};
use super::disk::DiskThread;
use super::old_leases::OldLeases;
use super::record::{self, RecordReader};
use super::{BackupError, BackupFacts, FoundingOptions, check};

use crate::node::StatePart;
use crate::storage::fs::FileSystem;
use crate::storage::{FileStorage, FileStorageOptions, IfEmpty, Storage, StorageError, has_format_1};
use crate::types::{Epoch, LogEntry, Recovered, SnapshotChunk};

/// Restores a backup into an empty directory, for a server of a new ensemble.
///
/// `options` contains the ids of the server and its ensemble. They may differ from the old ids. Restore the backup
/// for one server, and start the others without data. The ensemble serves once a majority of its voters
/// runs, and none that they reach still has the old ensemble's data.
///
/// Stop the old servers first. The call then takes at least [a minute](FoundingOptions::session_max), until their clients have lost
/// their locks.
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
    restore_records(record::open(backup)?, into, options, founding)?;
    Ok(facts)
}

/// Like [`restore_with`], into a storage of your own. It does not block the executor.
///
/// The storage must be newly opened and empty, and must report [`MaybeLost`](crate::types::DiskState::MaybeLost). This function
/// closes it, so open it again for the server.
///
/// # Errors
///
/// Returns the errors of [`restore_with`].
pub async fn restore_into(
    backup: impl Into<PathBuf>,
    storage: &dyn Storage,
    founding: &FoundingOptions,
) -> Result<BackupFacts, BackupError> {
    let backup = backup.into();
    let restored = async {
        restore_recovered(backup, storage, &storage.recover().await?, founding, DiskThread::Dedicated).await
    }
    .await;
    storage.close().await;
    restored
}

/// Restores a backup into a storage that has reported `found`.
pub(crate) async fn restore_recovered(
    backup: PathBuf,
    storage: &dyn Storage,
    found: &Recovered,
    founding: &FoundingOptions,
    thread: DiskThread,
) -> Result<BackupFacts, BackupError> {
    check_min_epoch(founding)?;
    let refusal = if is_unused(found) { BackupError::Formatted } else { BackupError::NotEmpty };
    let mut copy = CopyWriter::begin(found, founding.resumes).ok_or_else(|| refusal(storage.location()))?;
    let old_leases = OldLeases::begin(founding)?;
    let (facts, mut records) =
        thread.run(async move { Ok((check(&backup)?, record::open(&backup)?)) }).await?;
    let machines = records.machines();
    while let (Some(part), rest) = thread.run(async move { Ok((records.next()?, records)) }).await? {
        records = rest;
        copy.add(storage, part).await?;
    }
    old_leases.wait().await;
    copy.finish_restore(storage, facts.epoch, &founding.clone().epoch_seen_at(facts.started), machines)
        .await?;
    Ok(facts)
}

/// Restores a backup while it is read.
fn restore_records(
    mut records: RecordReader<impl Read>,
    into: Arc<dyn FileSystem>,
    options: &FileStorageOptions,
    founding: &FoundingOptions,
) -> Result<(), BackupError> {
    let mut ensemble = NewEnsemble::open(into, options, founding.resumes)?;
    let old_leases = OldLeases::begin(founding)?;
    while let Some(part) = records.next()? {
        ensemble.add(part)?;
    }
    old_leases.block();
    let facts = records.facts();
    ensemble.finish_restore(facts.epoch, &founding.clone().epoch_seen_at(facts.started), records.machines())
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
    copy: CopyWriter,
}

impl NewEnsemble {
    /// Prepares the directory `into` for the server specified in `options`.
    ///
    /// # Errors
    ///
    /// Returns an error if the directory contains a server's data. In that case the directory is unchanged.
    pub fn begin(into: Arc<dyn FileSystem>, options: &FileStorageOptions) -> Result<Self, BackupError> {
        Self::open(into, options, false)
    }

    fn open(
        into: Arc<dyn FileSystem>,
        options: &FileStorageOptions,
        resumes: bool,
    ) -> Result<Self, BackupError> {
        let location = into.display("");
        // Opening the storage would convert such data.
        if has_format_1(&*into, options)? {
            return Err(BackupError::NotEmpty(location));
        }
        let options =
            FileStorageOptions { if_empty: IfEmpty::SyncBeforeVoting, reserve: 0, ..options.clone() };
        let storage = FileStorage::open_inline(into, options)?;
        let copy = CopyWriter::begin(&complete(storage.recover())?, resumes)
            .ok_or(BackupError::NotEmpty(location))?;
        Ok(Self { storage, copy })
    }

    /// Adds the next chunk of the snapshot with which the history begins.
    ///
    /// # Errors
    ///
    /// Returns an error if the chunk is not the next one, or cannot be written.
    pub fn add_snapshot(&mut self, chunk: SnapshotChunk) -> Result<(), BackupError> {
        self.add(StatePart::Snapshot(chunk))
    }

    /// Adds the next entries of the log.
    ///
    /// # Errors
    ///
    /// Returns an error if the entries do not continue the history that was added so far, or cannot be written.
    pub fn add_entries(&mut self, entries: Vec<LogEntry>) -> Result<(), BackupError> {
        self.add(StatePart::Entries(entries))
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

    /// Like [`finish`](Self::finish), with options for the new ensemble. Neither waits for the old sessions, so that imported ones can
    /// continue.
    ///
    /// # Errors
    ///
    /// Returns an error if the data cannot be written, or [`MinEpoch`](BackupError::MinEpoch).
    pub fn finish_with(self, epoch: Epoch, founding: &FoundingOptions) -> Result<(), BackupError> {
        let batch = self.copy.finish(&self.storage, epoch, founding, OldSessions::Continue)?;
        Ok(complete(self.storage.write(batch))?)
    }

    pub(super) fn finish_restore(
        self,
        epoch: Epoch,
        founding: &FoundingOptions,
        machines: Option<Bytes>,
    ) -> Result<(), BackupError> {
        complete(self.copy.finish_restore(&self.storage, epoch, founding, machines))
    }

    pub(super) fn add(&mut self, part: StatePart) -> Result<(), BackupError> {
        Ok(complete(self.copy.add(&self.storage, part))?)
    }
}

/// Returns the result of a storage call. The storage must have been opened with `open_inline`, so that the future is
/// ready at its first poll.
pub(super) fn complete<T, E: From<StorageError>>(call: impl Future<Output = Result<T, E>>) -> Result<T, E> {
    call.now_or_never()
        .unwrap_or_else(|| Err(StorageError::Refused("the storage has not answered".to_owned()).into()))
}
