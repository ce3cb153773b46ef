//! Durable state in files: a segmented write-ahead log, snapshots, and a small control record.
//!
//! | file | content |
//! |---|---|
//! | `control` | the epochs, the voters, a flag for possible data loss, and the start of the log |
//! | `log-<number>` | a log segment: a header, then records that are chained by their checksums |
//! | `snapshot-<zxid>` | a complete snapshot, with a checksum for each block and one for the whole file |
//! | `snapshot-<zxid>.received` | a snapshot from a leader that is not part of the history yet |
//! | `conflict` | explains why this history contradicts that of the quorum; the storage cannot be recovered until a person removes this file |
//! | `removed-<zxid>-<zxid>` | entries that were removed from the log because a leader did not have them; the last eight files are kept |
//! | `acknowledged` | how far each voter has acknowledged; shows that the end of the log is lost, but may be missing |
//! | `last-stop` | the hashes of the host's machines at a recent zxid; only with machines, and may be missing |
//! | `skipped` | the transactions that an operator has kept from the host's machines; usually missing |
//! | `snapshot.new`, `control.new`, `skipped.new` | unfinished files |
//! | `*.format-1` | the files of 0.1.0, kept after their conversion and no longer read |
//! | `*.converted`, `control.converting` | files of an unfinished conversion |
//! | `reserve` | takes up space that the log can use when the disk is full |
//! | `lock` | locked while the storage is open |
//!
//! Updates of `control` alternate between two slots, and each slot is stored twice. Appending a batch of entries
//! usually costs one write and one sync of the log. `control` is written and synced if a batch changes an epoch or the
//! voters, commits without appending, or begins a further segment. Every read verifies checksums. Files are not mapped into memory, and the
//! storage does not cache their contents. On Linux, logs and snapshots are evicted from the page cache soon after they
//! are written.

mod control;
mod core;
mod format_1;
mod hints;
mod index;
mod log;
mod missing;
mod options;
mod owner;
mod record;
mod recovery;
mod release;
mod removed;
mod reserve;
mod scan;
mod segment;
mod skipped;
mod snapshot;
mod survey;
mod unchecked;
mod version;

use std::io;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, mpsc};
use std::thread;

use async_trait::async_trait;
use bytes::Bytes;
use futures::channel::oneshot;

use self::core::Core;
use self::release::Pace;
use super::fs::{FileSystem, OsFileSystem};
use super::{Storage, StorageError};
use crate::types::{LogEntry, LogOp, Recovered, SnapshotChunk, WriteBatch, Zxid};

pub(crate) use self::core::lock_directory;
pub(crate) use format_1::has_format_1;
#[cfg(feature = "tokio-no-provider")]
pub(crate) use missing::REPLICA_FILE;
pub use options::{FileStorageOptions, IfEmpty, RecoveryPolicy};
pub(crate) use owner::owner;
pub use removed::removed_entries_file_name;
pub(crate) use scan::complete_records;
pub use skipped::skip_transaction;

/// A [`Storage`] in a directory of files.
///
/// Writes, snapshots, reads and purges each have a dedicated thread, so no call blocks the executor, and no append
/// waits for a snapshot. A storage opened with [`open_inline`](Self::open_inline) has no threads and does the work on
/// the caller's thread, as a simulator requires. An operation that has started is completed even if its future is
/// dropped. Closing or dropping the storage cancels purges.
///
/// Dropping the storage never blocks, even if the disk hangs. The directory is unlocked when the last operation has
/// finished. If [`close`](Storage::close) has already completed, dropping the storage unlocks the directory at once.
pub struct FileStorage {
    core: Arc<Core>,
    pace: Arc<Pace>,
    threads: Option<Threads>,
    /// Whether the check of the [`unchecked`] segments has to be started, or resumed.
    is_check_due: Arc<AtomicBool>,
    /// The last result of [`Core::lacks_files`].
    lacks_files: Arc<AtomicBool>,
}

type Job = Box<dyn FnOnce() + Send>;

#[derive(Clone, Copy)]
enum Worker {
    Writes,
    Snapshots,
    Reads,
    Purges,
}

/// One thread per queue. A thread ends when the sender is dropped and all its jobs are done.
struct Threads {
    queues: [mpsc::Sender<Job>; 4],
}

impl FileStorage {
    /// Prepares `dir` for a server of a new ensemble, which then votes although it has no data. Creates the directory if it does not exist.
    ///
    /// A first start needs no such step with [`IfEmpty::SyncBeforeVoting`] and
    /// [`set_founds_when_all_are_new`](crate::peer::PeerConfig::set_founds_when_all_are_new), which is safer.
    ///
    /// Call this function when the ensemble is set up, for instance in an operator's command or behind a flag that is given once.
    /// Do not call it at every start: a server that lost its disk must not start as a new one and vote.
    ///
    /// ```
    /// use quorate::storage::{FileStorage, FileStorageOptions, IfEmpty, StorageError};
    /// use quorate::{ClusterId, ServerId};
    ///
    /// # let dir = std::env::temp_dir().join(format!("quorate-format-{}", std::process::id()));
    /// let options = FileStorageOptions::new(ClusterId::new(42), ServerId::new(1), IfEmpty::Refuse);
    /// FileStorage::format(&dir, &options)?;
    /// assert!(matches!(FileStorage::format(&dir, &options), Err(StorageError::NotEmpty(_))));
    /// let storage = FileStorage::open(&dir, options)?;
    /// # drop(storage);
    /// # std::fs::remove_dir_all(dir).unwrap();
    /// # Ok::<(), StorageError>(())
    /// ```
    ///
    /// # Errors
    ///
    /// Returns [`NotEmpty`](StorageError::NotEmpty) if the directory contains a server's data, and
    /// [`Locked`](StorageError::Locked) if it is in use. In both cases nothing was changed. Otherwise returns the error
    /// of the operating system; the call can be repeated.
    pub fn format(dir: impl Into<PathBuf>, options: &FileStorageOptions) -> Result<(), StorageError> {
        Self::format_on(os_file_system(dir.into())?, options)
    }

    /// Like [`format`](Self::format), on any file system.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`format`](Self::format).
    pub fn format_on(fs: Arc<dyn FileSystem>, options: &FileStorageOptions) -> Result<(), StorageError> {
        Core::open(fs, options.clone())?.format()
    }

    /// Opens and locks the directory at `dir`. Creates it if it does not exist. Its data is read and validated later,
    /// by [`recover`](Storage::recover). That call also converts the files of 0.1.0, and keeps the old ones.
    ///
    /// # Errors
    ///
    /// Returns [`Locked`](StorageError::Locked) if another process or another `FileStorage` has the directory open.
    /// Otherwise returns the error of the operating system. Nothing was changed.
    pub fn open(dir: impl Into<PathBuf>, options: FileStorageOptions) -> Result<Self, StorageError> {
        Self::open_on(os_file_system(dir.into())?, options)
    }

    /// Like [`open`](Self::open), on any file system.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`open`](Self::open).
    pub fn open_on(fs: Arc<dyn FileSystem>, options: FileStorageOptions) -> Result<Self, StorageError> {
        let mut storage = Self::open_inline(fs, options)?;
        storage.threads = Some(Threads::start()?);
        Ok(storage)
    }

    /// Like [`open_on`](Self::open_on), but without threads: each operation is done on the caller's thread, before
    /// its future is ready.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`open`](Self::open).
    pub fn open_inline(fs: Arc<dyn FileSystem>, options: FileStorageOptions) -> Result<Self, StorageError> {
        Ok(Self {
            core: Arc::new(Core::open(fs, options)?),
            pace: Arc::default(),
            threads: None,
            is_check_due: Arc::new(AtomicBool::new(true)),
            lacks_files: Arc::default(),
        })
    }

    /// Starts the check of the [`unchecked`] segments, if it is due. It pauses while another call waits for its thread.
    fn check_segments(&self) -> Result<(), StorageError> {
        if !self.is_check_due.swap(false, Ordering::Relaxed) {
            return Ok(());
        }
        let check = self.core.segment_check()?;
        let pace = self.pace.clone();
        let is_due = self.is_check_due.clone();
        let job = move || is_due.store(!check.all_while(|| !pace.is_hurried()), Ordering::Relaxed);
        let Some(threads) = &self.threads else {
            job();
            return Ok(());
        };
        threads.post(Worker::Purges, Box::new(job))
    }

    async fn run<T: Send + 'static>(
        &self,
        worker: Worker,
        work: impl FnOnce(&Core) -> Result<T, StorageError> + Send + 'static,
    ) -> Result<T, StorageError> {
        let Some(threads) = &self.threads else { return work(&self.core) };
        let core = self.core.clone();
        let (done, result) = oneshot::channel();
        threads.post(
            worker,
            Box::new(move || {
                let result = work(&core);
                // Dropped before the result is sent: the receiver may drop the storage and open the directory again.
                drop(core);
                // Sending fails only if the future was dropped, in which case nobody needs the result.
                let _ = done.send(result);
            }),
        )?;
        result.await.unwrap_or_else(|_| Err(ended()))
    }
}

#[async_trait]
impl Storage for FileStorage {
    async fn recover(&self) -> Result<Recovered, StorageError> {
        let uses_threads = self.threads.is_some();
        self.run(Worker::Writes, move |core| core.recover(uses_threads)).await
    }

    async fn write(&self, batch: WriteBatch) -> Result<(), StorageError> {
        for op in &batch.ops {
            if let LogOp::Append(entries) = op {
                self.pace.record_write(entries.iter().map(|entry| entry.payload.len()).sum());
            }
        }
        let purge = self.run(Worker::Writes, |core| core.write(batch)).await?;
        // The first write shows that the server has started, so the check no longer delays that.
        self.check_segments()?;
        match (purge, &self.threads) {
            (None, _) => Ok(()),
            (Some(zxid), None) => self.core.purge(zxid, None),
            (Some(zxid), Some(threads)) => {
                // A purge verifies snapshots, which may take long, so the write does not wait for it. If the purge
                // fails, the storage is poisoned, and the next call returns the reason.
                let core = self.core.clone();
                let pace = self.pace.clone();
                let hurry = self.pace.hurry();
                let purge = move || {
                    // While this purge was queued, `hurry` made earlier purges skip their pauses. Drop the guard now, so that
                    // this purge frees space at the normal pace.
                    drop(hurry);
                    drop(core.purge(zxid, Some(&pace)));
                };
                threads.post(Worker::Purges, Box::new(purge))
            }
        }
    }

    async fn read_log(&self, after: Zxid, limit: usize) -> Result<Vec<LogEntry>, StorageError> {
        self.run(Worker::Reads, move |core| core.read_log(after, limit)).await
    }

    async fn save_snapshot(&self, chunk: SnapshotChunk) -> Result<(), StorageError> {
        self.pace.record_write(chunk.bytes.len());
        self.run(Worker::Snapshots, move |core| core.save_snapshot(&chunk)).await
    }

    async fn read_snapshot(
        &self,
        at: Zxid,
        offset: u64,
        limit: usize,
    ) -> Result<SnapshotChunk, StorageError> {
        self.run(Worker::Reads, move |core| core.read_snapshot(at, offset, limit)).await
    }

    async fn save_acknowledged(&self, record: Bytes) -> Result<(), StorageError> {
        self.run(Worker::Snapshots, move |core| core.save_acknowledged(&record)).await
    }

    async fn acknowledged(&self) -> Option<Bytes> {
        self.run(Worker::Reads, |core| Ok(core.acknowledged())).await.ok()?
    }

    async fn save_last_stop(&self, record: Bytes) -> Result<(), StorageError> {
        self.run(Worker::Snapshots, move |core| core.save_last_stop(&record)).await
    }

    async fn last_stop(&self) -> Option<Bytes> {
        self.run(Worker::Reads, |core| Ok(core.last_stop())).await.ok()?
    }

    async fn skipped(&self) -> Result<Vec<Zxid>, StorageError> {
        self.run(Worker::Reads, |core| skipped::load(core.fs())).await
    }

    fn is_full(&self) -> bool {
        self.core.is_full()
    }

    async fn free_space(&self) -> Result<(), StorageError> {
        let _hurry = self.pace.hurry();
        self.run(Worker::Purges, Core::free_space).await
    }

    async fn close(&self) {
        self.core.cancel_purges();
        let _hurry = self.pace.hurry();
        for worker in [Worker::Writes, Worker::Snapshots, Worker::Reads, Worker::Purges] {
            // An error means that the thread has ended, so there is nothing to wait for.
            let _ = self.run(worker, |_| Ok(())).await;
        }
    }

    fn free_bytes(&self) -> Option<u64> {
        let reserve = self.core.reserve.clone();
        match &self.threads {
            // The caller must not wait for a disk that hangs, so it gets the result of the call before.
            Some(threads) => threads.post(Worker::Reads, Box::new(move || reserve.measure())).ok()?,
            None => reserve.measure(),
        }
        self.core.reserve.measured()
    }

    fn disk_size(&self) -> Option<u64> {
        self.core.reserve.measured_size()
    }

    fn has_deleted_files(&self) -> bool {
        // As in `free_bytes`, the caller gets the result of the call before. Without threads, a look could block it.
        // After `close`, a look would keep the directory locked.
        if let Some(threads) = &self.threads
            && !self.core.is_closing()
        {
            let core = Arc::downgrade(&self.core);
            let result = Arc::clone(&self.lacks_files);
            let look =
                move || result.store(core.upgrade().is_some_and(|it| it.lacks_files()), Ordering::Relaxed);
            drop(threads.post(Worker::Reads, Box::new(look)));
        }
        self.lacks_files.load(Ordering::Relaxed)
    }

    fn location(&self) -> String {
        self.core.location()
    }
}

impl Drop for FileStorage {
    fn drop(&mut self) {
        self.core.cancel_purges();
        if let Some(threads) = &self.threads {
            // A running purge keeps the directory locked, so make the purge skip its pauses. The job posted below keeps the
            // `hurry` guard alive until all earlier purges have finished. An error means that the thread has already ended.
            let hurry = self.pace.hurry();
            let _ = threads.post(Worker::Purges, Box::new(move || drop(hurry)));
        }
    }
}

impl std::fmt::Debug for FileStorage {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("FileStorage").field("threads", &self.threads.is_some()).finish_non_exhaustive()
    }
}

impl Threads {
    fn start() -> Result<Self, StorageError> {
        let start = |name: &str| {
            let (sender, jobs) = mpsc::channel::<Job>();
            thread::Builder::new()
                .name(name.to_owned())
                .spawn(move || {
                    for job in jobs {
                        job();
                    }
                })
                .map_err(io_error(|| format!("starting the thread {name}")))?;
            Ok(sender)
        };
        let queues = [
            start("quorate-log")?,
            start("quorate-snapshots")?,
            start("quorate-reads")?,
            start("quorate-purges")?,
        ];
        Ok(Self { queues })
    }

    fn post(&self, worker: Worker, job: Job) -> Result<(), StorageError> {
        let sender = self.queues.get(worker as usize).ok_or_else(ended)?;
        sender.send(job).map_err(|_| ended())
    }
}

fn os_file_system(dir: PathBuf) -> Result<Arc<dyn FileSystem>, StorageError> {
    let shown = dir.display().to_string();
    Ok(Arc::new(OsFileSystem::new(dir).map_err(io_error(|| format!("opening {shown}")))?))
}

/// Returns whether a directory with these files has the data of a server, or has had it.
#[cfg(feature = "tokio-no-provider")]
pub(crate) fn has_data(names: &[String]) -> bool {
    names.iter().any(|name| {
        name == control::CONTROL
            || segment::segment_number(name).is_some()
            || snapshot::snapshot_zxid(name).is_some()
    })
}

fn ended() -> StorageError {
    StorageError::Poisoned("a storage thread has exited".to_owned())
}

/// Converts an I/O error. `operation` describes the operation that failed.
pub(crate) fn io_error(operation: impl Fn() -> String) -> impl Fn(io::Error) -> StorageError {
    move |error| match error.kind() {
        _ if is_out_of_files(&error) => StorageError::TooManyFiles { operation: operation() },
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => {
            StorageError::Full { operation: operation() }
        }
        _ => StorageError::Io { operation: operation(), cause: error.to_string() },
    }
}

/// Returns whether the process, or the whole system, has no file descriptor left.
fn is_out_of_files(error: &io::Error) -> bool {
    const ENFILE: i32 = 23;
    const EMFILE: i32 = 24;
    cfg!(unix) && matches!(error.raw_os_error(), Some(ENFILE | EMFILE))
}
