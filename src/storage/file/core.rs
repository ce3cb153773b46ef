use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use parking_lot::{Mutex, RwLock};

use super::hints::{ACKNOWLEDGED, HintFile, LAST_STOP};
use super::index::{Index, read_ranges};
use super::log::Log;
use super::record::MAX_PAYLOAD;
use super::release::Pace;
use super::reserve::{RESERVE, ReserveFileSystem};
use super::segment::segment_name;
use super::snapshot::{
    SnapshotIdentity, SnapshotReader, SnapshotWriter, UNFINISHED, received_name, snapshot_name, snapshot_zxid,
};
use super::unchecked::SegmentCheck;
use super::{FileStorageOptions, format_1, io_error, missing, recovery};
use crate::storage::catalog::chunk_refused;
use crate::storage::fs::{DirLock, File, FileSystem};
use crate::storage::{StorageError, outline::Outline};
use crate::types::{LogEntry, LogOp, Recovered, SnapshotChunk, WriteBatch, Zxid};

const LOCK: &str = "lock";

/// The synchronous part of the file storage, without the background threads. Each call does its work before it returns.
///
/// Locks are always taken in the order of the fields.
pub(super) struct Core {
    options: FileStorageOptions,
    fs: Arc<dyn FileSystem>,
    /// The same file system as `fs`, with the methods that manage the disk space reserve.
    pub(super) reserve: ReserveFileSystem,
    /// Set when the storage is closed or dropped, to cancel its purges. A purge may take minutes, and cancelling it is
    /// safe: the next purge removes the files that are left.
    closing: AtomicBool,
    /// Whether the directory had a [replica's file](missing::REPLICA_FILE) at the recovery.
    is_of_replica: AtomicBool,
    saving: Mutex<Option<SnapshotWriter>>,
    log: Mutex<Option<Log>>,
    /// The snapshots that the last purge kept. Their checksums have already been verified.
    verified: Mutex<Vec<Zxid>>,
    /// Locked shared while log files are read, and exclusively while entries are removed.
    truncation: RwLock<()>,
    index: Mutex<Option<Arc<Mutex<Index>>>>,
    failed: Mutex<Option<String>>,
    acknowledged: HintFile,
    last_stop: HintFile,
    _lock: Box<dyn DirLock>,
}

/// Locks a directory against all other servers.
pub(crate) fn lock_directory(fs: &dyn FileSystem) -> Result<Box<dyn DirLock>, StorageError> {
    fs.lock(LOCK).map_err(|error| match error.kind() {
        std::io::ErrorKind::WouldBlock => StorageError::Locked(fs.display(LOCK)),
        _ => io_error(|| format!("locking {}", fs.display(LOCK)))(error),
    })
}

impl Core {
    pub(super) fn open(fs: Arc<dyn FileSystem>, options: FileStorageOptions) -> Result<Self, StorageError> {
        let lock = lock_directory(&*fs)?;
        let reserve = ReserveFileSystem::new(fs, options.reserve);
        Ok(Self {
            options: options.clamped(),
            fs: Arc::new(reserve.clone()),
            reserve,
            closing: AtomicBool::new(false),
            is_of_replica: AtomicBool::new(false),
            saving: Mutex::new(None),
            log: Mutex::new(None),
            verified: Mutex::new(Vec::new()),
            truncation: RwLock::new(()),
            index: Mutex::new(None),
            failed: Mutex::new(None),
            acknowledged: HintFile::new(ACKNOWLEDGED),
            last_stop: HintFile::new(LAST_STOP),
            _lock: lock,
        })
    }

    pub(super) fn format(&self) -> Result<(), StorageError> {
        if format_1::has_format_1(&*self.fs, &self.options)? {
            return Err(StorageError::NotEmpty(self.location()));
        }
        recovery::format(self.fs.clone(), &self.options)
    }

    pub(super) fn recover(&self, uses_threads: bool) -> Result<Recovered, StorageError> {
        let mut log = self.log.lock();
        self.check()?;
        if log.is_some() {
            return Err(StorageError::Refused("the storage was already recovered".to_owned()));
        }
        self.poison_on_error(format_1::convert(&self.fs, &self.options))?;
        let (opened, recovered) =
            self.poison_on_error(recovery::recover(self.fs.clone(), &self.options, uses_threads))?;
        // Only a storage with threads looks for missing files.
        let is_of_replica = uses_threads && missing::has_replica_file(&*self.fs) == Some(true);
        self.is_of_replica.store(is_of_replica, Ordering::Relaxed);
        *self.index.lock() = Some(opened.index.clone());
        *log = Some(opened);
        self.restore_reserve()?;
        Ok(recovered)
    }

    /// Applies a batch. Returns the zxid up to which the log should be purged, if the batch contains a purge.
    pub(super) fn write(&self, batch: WriteBatch) -> Result<Option<Zxid>, StorageError> {
        let removes_entries =
            batch.ops.iter().any(|op| matches!(op, LogOp::TruncateAfter(_) | LogOp::ResetTo(_)));
        // Block the snapshot writer, so that it cannot complete a snapshot that includes the removed entries.
        let mut saving = removes_entries.then(|| self.saving.lock());
        let mut log = self.log.lock();
        let log = log.as_mut().ok_or_else(not_recovered)?;
        self.check()?;
        validate(&log.index.lock().outline, &batch)?;
        let _exclusive = removes_entries.then(|| self.truncation.write());
        if let Some(saving) = &mut saving
            && batch.ops.iter().any(|op| match op {
                LogOp::ResetTo(_) => true,
                LogOp::TruncateAfter(zxid) => saving.as_ref().is_some_and(|saved| saved.zxid() > *zxid),
                _ => false,
            })
            && saving.take().is_some()
        {
            self.poison_on_error(self.remove_unfinished())?;
        }
        let purge = self.poison_on_error(log.apply(batch.ops))?;
        // Only whole segments can be purged, so they shrink with the free space.
        if self.reserve.measured().is_some_and(|free| log.active.end > free / 2) {
            self.poison_on_error(log.roll_for_space())?;
        }
        Ok(purge)
    }

    pub(super) fn segment_check(&self) -> Result<SegmentCheck, StorageError> {
        Ok(SegmentCheck { index: self.index()?, options: self.options.clone(), location: self.location() })
    }

    pub(super) fn save_acknowledged(&self, record: &Bytes) -> Result<(), StorageError> {
        self.check()?;
        self.acknowledged.save(&*self.fs, record)
    }

    pub(super) fn acknowledged(&self) -> Option<Bytes> {
        self.acknowledged.load(&*self.fs)
    }

    pub(super) fn save_last_stop(&self, record: &Bytes) -> Result<(), StorageError> {
        self.check()?;
        self.last_stop.save(&*self.fs, record)
    }

    pub(super) fn last_stop(&self) -> Option<Bytes> {
        self.last_stop.load(&*self.fs)
    }

    /// Returns whether a file that the next start needs is gone or replaced.
    pub(super) fn lacks_files(&self) -> bool {
        let Ok(index) = self.index() else { return false };
        if self.is_of_replica.load(Ordering::Relaxed) && missing::has_replica_file(&*self.fs) == Some(false) {
            return true;
        }
        let _no_truncation = self.truncation.read();
        missing::lacks_files(&*self.fs, &index)
    }

    pub(super) fn fs(&self) -> &dyn FileSystem {
        &*self.fs
    }

    pub(super) fn is_full(&self) -> bool {
        self.reserve.is_used()
    }

    pub(super) fn is_closing(&self) -> bool {
        self.closing.load(Ordering::Relaxed)
    }

    /// Cancels running and waiting purges.
    pub(super) fn cancel_purges(&self) {
        self.closing.store(true, Ordering::Relaxed);
    }

    /// Keeps only the newest snapshot and the log after it. Then recreates the reserve file if there is enough space.
    pub(super) fn free_space(&self) -> Result<(), StorageError> {
        let index = self.index()?;
        if let Some(log) = self.log.lock().as_mut()
            && self.is_full()
        {
            self.check()?;
            self.poison_on_error(log.roll_for_space())?;
        }
        let has_more = {
            let Index { outline, segments } = &*index.lock();
            // The log starts after its first segment if one was found damaged.
            outline.usable_snapshots().count() > 1
                || segments.first().is_some_and(|first| first.start < outline.start())
                || segments
                    .get(1)
                    .is_some_and(|second| outline.usable_snapshots().any(|at| second.start <= at))
        };
        if has_more {
            self.purge_to(Zxid::from_u64(u64::MAX), 1)?;
        }
        self.restore_reserve()
    }

    fn restore_reserve(&self) -> Result<(), StorageError> {
        let to_error = io_error(|| format!("creating {}", self.fs.display(RESERVE)));
        self.poison_on_error(self.reserve.restore().map_err(to_error))
    }

    /// Keeps the newest `snapshots_kept` snapshots at or before `zxid`, and removes everything that is older. Frees the
    /// disk space gradually if `pace` is given, otherwise at once.
    pub(super) fn purge(&self, zxid: Zxid, pace: Option<&Pace>) -> Result<(), StorageError> {
        let removed = self.purge_to(zxid, self.options.snapshots_kept)?;
        if removed.is_empty() {
            return Ok(());
        }
        let Some(pace) = pace else { return Ok(()) };
        // Without the sync, a power cut could bring back a removed file after it has been partly truncated.
        let synced = self.fs.sync_dir().map_err(io_error(|| format!("syncing {}", self.location())));
        self.poison_on_read_error(synced)?;
        if let Err(error) = pace.release(removed) {
            tracing::warn!(
                directory = %self.location(), %error,
                "failed to shrink purged files gradually, so their disk space is freed in one step"
            );
        }
        Ok(())
    }

    /// Removes everything that is older than the newest `keep` snapshots at or before `zxid`. Only snapshots that this
    /// purge or an earlier one has verified count toward `keep`. Returns open handles of the removed files. The files
    /// occupy disk space until these handles are closed.
    fn purge_to(&self, zxid: Zxid, keep: usize) -> Result<Vec<Arc<dyn File>>, StorageError> {
        let index = self.index()?;
        let candidates: Vec<Zxid> =
            index.lock().outline.usable_snapshots().rev().filter(|at| *at <= zxid).collect();
        let verified = std::mem::take(&mut *self.verified.lock());
        let mut kept = Vec::new();
        for candidate in candidates {
            // The newest snapshot is always verified, because a recovery needs it. Older ones are verified only once:
            // reading all of them at every purge would cost several times as much I/O as writing a snapshot.
            let is_known = !kept.is_empty() && verified.contains(&candidate);
            if kept.len() < keep && (is_known || self.is_snapshot_intact(candidate)) {
                kept.push(candidate);
            }
        }
        if self.is_closing() {
            return Ok(Vec::new());
        }
        let mut log_guard = self.log.lock();
        let log = log_guard.as_mut().ok_or_else(not_recovered)?;
        self.check()?;
        // A truncation or a reset may have removed some of the `kept` snapshots in the meantime.
        let oldest = {
            let outline = &index.lock().outline;
            let newest = kept.first().copied();
            kept.retain(|at| outline.has_snapshot(*at) && outline.contains(*at));
            // Purge nothing if the newest snapshot was removed: only that snapshot was certain to be intact.
            if kept.first().copied() == newest { kept.last().copied() } else { None }
        };
        let Some(oldest) = oldest else { return Ok(Vec::new()) };
        *self.verified.lock() = kept;
        let segments = self.poison_on_error(log.purge(oldest))?;
        let snapshots = self.poison_on_error(self.forget_snapshots_before(oldest, &index))?;
        // Removing large files can take seconds. Writes must not wait for it.
        drop(log_guard);
        // Open the snapshots before removing them, so that the caller can free their space gradually. If a snapshot
        // cannot be opened, removing it frees its space at once.
        let opened = snapshots.iter().filter_map(|name| self.fs.open(name).ok());
        let mut removed: Vec<Arc<dyn File>> = opened.map(Arc::from).collect();
        let mut names = segments.iter().map(|segment| segment_name(segment.number)).chain(snapshots);
        self.poison_on_error(names.try_for_each(|name| self.remove(&name)))?;
        removed.extend(segments.into_iter().map(|segment| segment.file));
        Ok(removed)
    }

    pub(super) fn read_log(&self, after: Zxid, limit: usize) -> Result<Vec<LogEntry>, StorageError> {
        self.check()?;
        let index = self.index()?;
        let _no_truncation = self.truncation.read();
        let not_found = || StorageError::NotFound(format!("the log after {after}"));
        let ranges = {
            let index = index.lock();
            if !index.outline.contains(after) {
                return Err(not_found());
            }
            index.ranges(after)
        };
        // A segment is checked when the read reaches it. If it is damaged, the log then starts after it.
        let ranges = ranges.into_iter().map(|range| {
            if range.unchecked_to.is_none() {
                return Ok(range);
            }
            self.segment_check()?.one(range.number);
            index.lock().checked_range(range.number, after).ok_or_else(not_found)
        });
        self.poison_on_read_error(read_ranges(ranges, after, limit, &self.options))
    }

    pub(super) fn save_snapshot(&self, chunk: &SnapshotChunk) -> Result<(), StorageError> {
        let mut saving = self.saving.lock();
        self.check()?;
        let index = self.index()?;
        let outcome = self.add_chunk(&mut saving, chunk, &index);
        if let Err(StorageError::Full { .. } | StorageError::TooManyFiles { .. }) = outcome {
            // Only the snapshot is discarded: the log may still have space, and its file is already open.
            *saving = None;
            self.poison_on_error(self.remove_unfinished())?;
            return outcome;
        }
        self.poison_on_error(outcome)
    }

    pub(super) fn read_snapshot(
        &self,
        at: Zxid,
        offset: u64,
        limit: usize,
    ) -> Result<SnapshotChunk, StorageError> {
        self.check()?;
        let not_found = || StorageError::NotFound(format!("byte {offset} of the snapshot of {at}"));
        let index = self.index()?;
        if !index.lock().outline.has_snapshot(at) {
            return Err(not_found());
        }
        let chunk = match self.open_snapshot(at) {
            Ok(Some(reader)) if offset <= reader.len() => {
                reader.read(offset, limit).map_err(io_error(|| format!("reading {}", self.snapshot_path(at))))
            }
            Ok(Some(_)) => return Err(not_found()),
            Ok(None) => Ok(None),
            Err(error) => Err(error),
        };
        let damage = match chunk {
            Ok(Some(chunk)) => return Ok(chunk),
            Ok(None) => "it is corrupt".to_owned(),
            // Running out of file descriptors does not mean that the file is damaged.
            Err(error @ StorageError::TooManyFiles { .. }) => return Err(error),
            Err(error) => error.to_string(),
        };
        // Drop the unreadable snapshot from the outline (the in-memory summary of the stored zxids). If a purge or a
        // truncation has just removed it, there is nothing to warn about. A running server does not need the snapshot:
        // the server's state is in memory, and the next snapshot replaces this one. The file stays until a purge.
        if index.lock().outline.drop_snapshot(at) {
            tracing::warn!(file = %self.snapshot_path(at), offset, %damage, "a snapshot can no longer be read and is ignored");
        }
        Err(not_found())
    }

    fn add_chunk(
        &self,
        saving: &mut Option<SnapshotWriter>,
        chunk: &SnapshotChunk,
        index: &Mutex<Index>,
    ) -> Result<(), StorageError> {
        let to_error = io_error(|| format!("saving {}", self.snapshot_path(chunk.zxid)));
        if chunk.offset == 0 {
            if saving.take().is_some() {
                self.remove_unfinished()?;
            }
            let file = self.fs.create_new(UNFINISHED).map_err(&to_error)?;
            *saving = Some(SnapshotWriter::begin(file.into(), self.identity(chunk.zxid)).map_err(&to_error)?);
        }
        let writer = match saving {
            Some(writer) if writer.zxid() == chunk.zxid && writer.received() == chunk.offset => writer,
            _ => return Err(chunk_refused(chunk)),
        };
        writer.push(&chunk.bytes).map_err(&to_error)?;
        if !chunk.last {
            return Ok(());
        }
        if let Some(writer) = saving.take() {
            writer.finish().map_err(&to_error)?;
        }
        // A snapshot whose zxid is not in this log belongs to another history, until a `ResetTo` adopts it. Its file
        // gets a different name: if it had the usual name, a recovery would conclude that the log has lost entries.
        let is_own = index.lock().outline.contains(chunk.zxid);
        let name = if is_own { snapshot_name(chunk.zxid) } else { received_name(chunk.zxid) };
        self.fs.rename(UNFINISHED, &name).map_err(&to_error)?;
        self.fs.sync_dir().map_err(&to_error)?;
        index.lock().outline.add_snapshot(chunk.zxid);
        Ok(())
    }

    /// Removes the snapshots before `oldest`, intact or not, from the outline. Returns the names of their files.
    fn forget_snapshots_before(
        &self,
        oldest: Zxid,
        index: &Mutex<Index>,
    ) -> Result<Vec<String>, StorageError> {
        let mut names = self.fs.list().map_err(io_error(|| "listing the directory".to_owned()))?;
        names.retain(|name| snapshot_zxid(name).is_some_and(|zxid| zxid < oldest));
        let outline = &mut index.lock().outline;
        for zxid in names.iter().filter_map(|name| snapshot_zxid(name)) {
            outline.drop_snapshot(zxid);
        }
        Ok(names)
    }

    fn remove_unfinished(&self) -> Result<(), StorageError> {
        self.remove(UNFINISHED)
    }

    /// Removes a file, if it exists.
    fn remove(&self, name: &str) -> Result<(), StorageError> {
        match self.fs.remove(name) {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
                Err(io_error(|| format!("removing {}", self.fs.display(name)))(error))
            }
            _ => Ok(()),
        }
    }

    /// Returns whether all checksums of the snapshot match. If the snapshot cannot be read, it counts as damaged.
    fn is_snapshot_intact(&self, zxid: Zxid) -> bool {
        let is_wanted = || !self.is_closing();
        matches!(self.open_snapshot(zxid), Ok(Some(reader)) if reader.verify_while(is_wanted).unwrap_or(false))
    }

    fn open_snapshot(&self, zxid: Zxid) -> Result<Option<SnapshotReader>, StorageError> {
        let to_error = io_error(|| format!("opening {}", self.snapshot_path(zxid)));
        for name in [snapshot_name(zxid), received_name(zxid)] {
            match self.fs.open(&name) {
                Ok(file) => return SnapshotReader::open(file.into(), self.identity(zxid)).map_err(to_error),
                Err(error) if error.kind() == std::io::ErrorKind::NotFound => {}
                Err(error) => return Err(to_error(error)),
            }
        }
        Ok(None)
    }

    fn identity(&self, zxid: Zxid) -> SnapshotIdentity {
        SnapshotIdentity { cluster: self.options.cluster, server: self.options.server, zxid }
    }

    /// Returns the path of the directory, for messages.
    pub(super) fn location(&self) -> String {
        self.fs.display("")
    }

    fn snapshot_path(&self, snapshot: Zxid) -> String {
        self.fs.display(&snapshot_name(snapshot))
    }

    fn index(&self) -> Result<Arc<Mutex<Index>>, StorageError> {
        self.index.lock().clone().ok_or_else(not_recovered)
    }

    fn check(&self) -> Result<(), StorageError> {
        match &*self.failed.lock() {
            Some(error) => Err(StorageError::Poisoned(error.clone())),
            None => Ok(()),
        }
    }

    /// Like `poison_on_error`, for operations that change no file. Running out of file descriptors does not poison the
    /// storage here, because the state on disk is still known.
    fn poison_on_read_error<T>(&self, outcome: Result<T, StorageError>) -> Result<T, StorageError> {
        if let Err(StorageError::TooManyFiles { .. }) = outcome {
            outcome
        } else {
            self.poison_on_error(outcome)
        }
    }

    /// Poisons the storage if an operation failed and left the state on disk unknown.
    fn poison_on_error<T>(&self, outcome: Result<T, StorageError>) -> Result<T, StorageError> {
        if let Err(error) = &outcome
            && !matches!(error, StorageError::Refused(_) | StorageError::NotFound(_))
        {
            self.failed.lock().get_or_insert_with(|| error.to_string());
        }
        outcome
    }
}

/// Checks that every step of the batch is valid in the current state.
fn validate(outline: &Outline, batch: &WriteBatch) -> Result<(), StorageError> {
    let mut outline = outline.clone();
    for op in &batch.ops {
        if let LogOp::Append(entries) = op
            && let Some(entry) = entries.iter().find(|entry| entry.payload.len() > MAX_PAYLOAD)
        {
            return Err(StorageError::Refused(format!("the entry at {} is too long", entry.zxid)));
        }
        outline.apply(op).map_err(StorageError::Refused)?;
    }
    Ok(())
}

fn not_recovered() -> StorageError {
    StorageError::Refused("the storage has not been recovered yet".to_owned())
}
