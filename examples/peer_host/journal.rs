//! A storage in plain files. A `Catalog` has the rules, and each call that changes something appends one commit to a journal.
//!
//! | file | contents | how it is written |
//! |---|---|---|
//! | `checkpoint` | everything, as one commit | replaced at each start, and when the journal has grown |
//! | `journal` | the later commits | appended and synced |
//! | `acknowledged`, `last-stop` | the server's two records | replaced |
//!
//! The log and the snapshots are also kept in memory, so this suits a small state.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::ops::Bound::{Excluded, Unbounded};
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::sync::mpsc;
use std::thread::{self, JoinHandle};

use async_trait::async_trait;
use bytes::Bytes;
use futures::channel::oneshot;
use quorate::storage::{Catalog, Edits, Storage, StorageError};
use quorate::types::{LogEntry, Recovered, SnapshotChunk, WriteBatch};
use quorate::{Zxid, codec};
use serde::{Deserialize, Serialize};

type Result<T> = std::result::Result<T, StorageError>;

/// The journal may grow to the size of the checkpoint, or to this many bytes.
const MIN_JOURNAL_LIMIT: usize = 4 << 20;

/// A checkpoint stores a snapshot in pieces of this size, because the size of a frame is limited.
const PIECE_LEN: usize = 1 << 20;

/// Passes each call to a dedicated thread, because a storage must not block its caller.
pub struct Journal {
    dir: PathBuf,
    worker: Option<(mpsc::Sender<Job>, JoinHandle<()>)>,
}

/// The store is `None` before recovery, and after a failed write, because nobody knows what is on the disk then.
type Job = Box<dyn FnOnce(&mut Option<Store>) + Send>;

impl Journal {
    /// Creates the storage for an existing directory.
    pub fn new(dir: PathBuf) -> Self {
        let (jobs, queue) = mpsc::channel::<Job>();
        let thread = thread::spawn(move || {
            let mut store = None;
            for job in queue {
                job(&mut store);
            }
        });
        Self { dir, worker: Some((jobs, thread)) }
    }

    async fn run<T: Send + 'static>(
        &self,
        job: impl FnOnce(&mut Option<Store>) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let (answer, result) = oneshot::channel();
        if let Some((jobs, _)) = &self.worker {
            drop(jobs.send(Box::new(|store| drop(answer.send(job(store))))));
        }
        result.await.map_err(failed)?
    }

    async fn read<T: Send + 'static>(
        &self,
        read: impl FnOnce(&Store) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        self.run(|store| read(store.as_ref().ok_or_else(poisoned)?)).await
    }

    async fn edit(&self, edit: impl FnOnce(&mut Catalog) -> Result<Edits> + Send + 'static) -> Result<()> {
        self.run(|slot| {
            let store = slot.as_mut().ok_or_else(poisoned)?;
            // If the catalog rejects the call, nothing has changed, and the storage keeps working.
            let edits = edit(&mut store.contents.catalog)?;
            store.commit(edits).inspect_err(|_| *slot = None)
        })
        .await
    }

    async fn save_record(&self, name: &'static str, record: Bytes) -> Result<()> {
        let frame = codec::encode_frame(&record).map_err(failed)?;
        self.read(move |store| replace(&store.dir, name, &frame).map_err(failed)).await
    }

    /// Returns `None` only if the record was never saved. A corrupt one is empty.
    async fn record(&self, name: &'static str) -> Option<Bytes> {
        let file = self.read(move |store| read_if_present(&store.dir.join(name))).await;
        let frame = file.unwrap_or(Some(Vec::new()))?;
        Some(codec::decode_frame(&frame).unwrap_or_default())
    }
}

/// Waits for the running calls, so that the directory can be opened again.
impl Drop for Journal {
    fn drop(&mut self) {
        if let Some((jobs, thread)) = self.worker.take() {
            drop(jobs);
            drop(thread.join());
        }
    }
}

#[async_trait]
impl Storage for Journal {
    async fn recover(&self) -> Result<Recovered> {
        let dir = self.dir.clone();
        self.run(|slot| {
            let mut store = Store::open(dir)?;
            // An empty catalog reports that its data may have been lost.
            let (recovered, edits) = store.contents.catalog.recover()?;
            store.contents.apply(store.contents.records_of(edits));
            // This also removes a torn commit from the journal.
            store.save_checkpoint()?;
            let log = store.contents.read_log(recovered.prev_log_zxid(), usize::MAX)?;
            *slot = Some(store);
            Ok(Recovered { log, ..recovered })
        })
        .await
    }

    async fn write(&self, batch: WriteBatch) -> Result<()> {
        self.edit(|catalog| catalog.write(batch)).await
    }

    async fn read_log(&self, after: Zxid, limit: usize) -> Result<Vec<LogEntry>> {
        self.read(move |store| store.contents.read_log(after, limit)).await
    }

    async fn save_snapshot(&self, chunk: SnapshotChunk) -> Result<()> {
        self.edit(|catalog| catalog.save_snapshot(chunk)).await
    }

    async fn read_snapshot(&self, at: Zxid, offset: u64, limit: usize) -> Result<SnapshotChunk> {
        self.read(move |store| {
            let key = store.contents.catalog.read_snapshot(at, offset)?.key;
            let rest = &store.contents.snapshots[&key][offset as usize..];
            let bytes = Bytes::copy_from_slice(&rest[..limit.min(rest.len())]);
            Ok(SnapshotChunk { zxid: at, offset, last: bytes.len() == rest.len(), bytes })
        })
        .await
    }

    async fn save_acknowledged(&self, record: Bytes) -> Result<()> {
        self.save_record("acknowledged", record).await
    }

    async fn acknowledged(&self) -> Option<Bytes> {
        self.record("acknowledged").await
    }

    async fn save_last_stop(&self, record: Bytes) -> Result<()> {
        self.save_record("last-stop", record).await
    }

    async fn last_stop(&self) -> Option<Bytes> {
        self.record("last-stop").await
    }

    async fn close(&self) {
        let close = self.run(|store| {
            *store = None;
            Ok(())
        });
        drop(close.await);
    }

    fn location(&self) -> String {
        self.dir.display().to_string()
    }
}

/// The files.
struct Store {
    dir: PathBuf,
    /// Locked, so that no second process uses the directory.
    journal: File,
    /// How many more bytes the journal may take before the next checkpoint.
    room: usize,
    contents: Contents,
}

impl Store {
    fn open(dir: PathBuf) -> Result<Self> {
        let (checkpoint, path) = (dir.join("checkpoint"), dir.join("journal"));
        let mut journal = File::options()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .open(&path)
            .map_err(failed)?;
        journal.try_lock().map_err(failed)?;
        let mut contents = Contents::default();
        if let Some(bytes) = read_if_present(&checkpoint)? {
            contents.last_commit = frame_at(&bytes, 0).map_or(0, |(number, ..)| number.saturating_sub(1));
            // A checkpoint is never torn.
            let end = contents.replay(&bytes);
            if end == 0 || end < bytes.len() {
                return Err(damaged(&checkpoint, end));
            }
        }
        let mut bytes = Vec::new();
        io::copy(&mut journal, &mut bytes).map_err(failed)?;
        let end = contents.replay(&bytes);
        // A power cut can tear the last commit, which was then never reported as durable. But if a later one has begun, the unreadable one
        // was complete, and may have been acknowledged.
        let mut rest = (end..bytes.len()).filter_map(|at| frame_at(&bytes, at));
        if rest.any(|(number, ..)| number > contents.last_commit + 1) {
            return Err(damaged(&path, end));
        }
        Ok(Self { dir, journal, room: 0, contents })
    }

    fn commit(&mut self, edits: Edits) -> Result<()> {
        let records = self.contents.records_of(edits);
        let bytes = encode(self.contents.last_commit + 1, &records)?;
        self.contents.apply(records);
        let Some(room) = self.room.checked_sub(bytes.len()) else { return self.save_checkpoint() };
        self.room = room;
        self.journal.write_all(&bytes).and_then(|()| self.journal.sync_data()).map_err(failed)
    }

    fn save_checkpoint(&mut self) -> Result<()> {
        let bytes = encode(self.contents.last_commit, &self.contents.all_records())?;
        replace(&self.dir, "checkpoint", &bytes).map_err(failed)?;
        self.room = bytes.len().max(MIN_JOURNAL_LIMIT);
        self.empty_journal().map_err(failed)
    }

    fn empty_journal(&mut self) -> io::Result<()> {
        self.journal.set_len(0)?;
        io::Seek::rewind(&mut self.journal)?;
        self.journal.sync_data()
    }
}

/// A part of a commit. In a file, each is a frame that also has the number of its commit.
#[derive(Serialize, Deserialize)]
enum Record {
    KeepEntries(RangeInclusive<Zxid>),
    AddEntry(LogEntry),
    RemoveSnapshot(u64),
    ExtendSnapshot(u64, Bytes),
    /// The last record of each commit. The others take effect only with it.
    Catalog(Box<Catalog>),
}

/// The result of all commits so far.
#[derive(Default)]
struct Contents {
    last_commit: u64,
    catalog: Catalog,
    log: BTreeMap<Zxid, LogEntry>,
    snapshots: BTreeMap<u64, Vec<u8>>,
}

impl Contents {
    fn records_of(&self, edits: Edits) -> Vec<Record> {
        let mut records = vec![Record::KeepEntries(edits.kept_entries)];
        records.extend(edits.new_entries.into_iter().map(Record::AddEntry));
        records.extend(edits.removed_snapshots.into_iter().map(Record::RemoveSnapshot));
        records.extend(edits.new_chunk.map(|(key, chunk)| Record::ExtendSnapshot(key, chunk.bytes)));
        records.push(Record::Catalog(Box::new(self.catalog.clone())));
        records
    }

    fn all_records(&self) -> Vec<Record> {
        let mut records = Vec::from_iter(self.log.values().cloned().map(Record::AddEntry));
        for (&key, snapshot) in &self.snapshots {
            // An empty snapshot has no pieces.
            records.push(Record::ExtendSnapshot(key, Bytes::new()));
            for piece in snapshot.chunks(PIECE_LEN) {
                records.push(Record::ExtendSnapshot(key, Bytes::copy_from_slice(piece)));
            }
        }
        records.push(Record::Catalog(Box::new(self.catalog.clone())));
        records
    }

    fn apply(&mut self, commit: Vec<Record>) {
        self.last_commit += 1;
        for record in commit {
            match record {
                Record::KeepEntries(kept) => {
                    for _ in self.log.extract_if(..kept.start(), |_, _| true) {}
                    for _ in self.log.extract_if((Excluded(kept.end()), Unbounded), |_, _| true) {}
                }
                Record::AddEntry(entry) => drop(self.log.insert(entry.zxid, entry)),
                Record::RemoveSnapshot(key) => drop(self.snapshots.remove(&key)),
                Record::ExtendSnapshot(key, bytes) => self.snapshots.entry(key).or_default().extend(bytes),
                Record::Catalog(catalog) => self.catalog = *catalog,
            }
        }
    }

    /// Applies the complete commits that follow the last one. Returns the offset after them.
    ///
    /// If the process ended right after a checkpoint, the journal has only earlier commits, and nothing is applied.
    fn replay(&mut self, bytes: &[u8]) -> usize {
        let (mut commit, mut at, mut end) = (Vec::new(), 0, 0);
        while let Some((number, record, len)) = frame_at(bytes, at)
            && number == self.last_commit + 1
        {
            at += len;
            let is_last = matches!(record, Record::Catalog(_));
            commit.push(record);
            if is_last {
                self.apply(std::mem::take(&mut commit));
                end = at;
            }
        }
        end
    }

    fn read_log(&self, after: Zxid, limit: usize) -> Result<Vec<LogEntry>> {
        let stored = self.log.range((Excluded(after), Unbounded)).map(|(_, entry)| Ok(entry.clone()));
        self.catalog.read_log(after, limit, stored)
    }
}

fn encode(commit: u64, records: &[Record]) -> Result<Vec<u8>> {
    let mut bytes = Vec::new();
    for record in records {
        bytes.extend_from_slice(&codec::encode_frame(&(commit, record)).map_err(failed)?);
    }
    Ok(bytes)
}

/// Returns the intact frame at this offset: the number of its commit, its record and its length.
fn frame_at(bytes: &[u8], at: usize) -> Option<(u64, Record, usize)> {
    let len = codec::frame_len(&bytes[at..]).ok()?;
    let (commit, record) = codec::decode_frame(bytes.get(at..at + len)?).ok()?;
    Some((commit, record, len))
}

/// Replaces a file durably. After a power cut, it has either the old or the new bytes.
fn replace(dir: &Path, name: &str, bytes: &[u8]) -> io::Result<()> {
    let temporary = dir.join("temporary");
    let mut file = File::create(&temporary)?;
    file.write_all(bytes)?;
    file.sync_data()?;
    fs::rename(temporary, dir.join(name))?;
    sync_dir(dir)
}

/// Makes the names in a directory durable. Windows has no such call.
pub fn sync_dir(dir: &Path) -> io::Result<()> {
    if cfg!(unix) { File::open(dir)?.sync_all() } else { Ok(()) }
}

fn read_if_present(path: &Path) -> Result<Option<Vec<u8>>> {
    match fs::read(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        read => read.map(Some).map_err(failed),
    }
}

fn failed(cause: impl ToString) -> StorageError {
    StorageError::Io { operation: "using the journal".to_owned(), cause: cause.to_string() }
}

fn poisoned() -> StorageError {
    StorageError::Poisoned("the journal is not open".to_owned())
}

fn damaged(file: &Path, offset: usize) -> StorageError {
    let what = "a complete commit cannot be read".to_owned();
    StorageError::Damaged { file: file.display().to_string(), offset: offset as u64, what }
}
