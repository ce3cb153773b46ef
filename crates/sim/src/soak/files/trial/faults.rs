//! The faults of a file or of a custom storage, and what each must leave for a rescue.

use std::collections::BTreeMap;
use std::io;

use async_trait::async_trait;
use quorate::Zxid;
use quorate::storage::fs::{DirLock, File, FileSystem};
use quorate::storage::{FileStorage, Storage, StorageError};
use quorate::types::{LogEntry, Recovered, SnapshotChunk, WriteBatch};

use crate::disk::SimDisk;

/// The files of a directory.
pub(in super::super) type Image = BTreeMap<String, Vec<u8>>;

const BLOCK_LEN: usize = 4_096;

#[derive(Clone, PartialEq, Eq, Debug)]
pub(in super::super) enum StorageFault {
    File(String, Damage),
    /// A custom storage returns only the first half of its log at the start.
    ShortScan,
    /// A custom storage leaves the last entries of an epoch out of its reads.
    MissingEndOfEpoch,
}

/// What happens to a file. A position is in thousandths of the bytes that it uses.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(in super::super) enum Damage {
    Removed,
    CutAt(usize),
    BlockZeroedAt(usize),
    /// One of three earlier versions takes its place, if the file existed then.
    Older(usize),
    Unreadable,
}

impl StorageFault {
    pub(super) fn apply(&self, files: &Image, older: &[Image]) -> Image {
        let mut files = files.clone();
        let Self::File(name, damage) = self else { return files };
        let Some(mut bytes) = files.remove(name) else { return files };
        let used = bytes.iter().rposition(|byte| *byte != 0).unwrap_or(0);
        match *damage {
            Damage::Removed => return files,
            Damage::CutAt(position) => bytes.truncate(used * position / 1_000),
            Damage::BlockZeroedAt(position) => {
                if let Some(block) = bytes.chunks_mut(BLOCK_LEN).nth(used * position / 1_000 / BLOCK_LEN) {
                    block.fill(0);
                }
            }
            Damage::Older(version) => {
                if let Some(old) = older.get(version).and_then(|files| files.get(name)) {
                    bytes.clone_from(old);
                }
            }
            Damage::Unreadable => {}
        }
        files.insert(name.clone(), bytes);
        files
    }

    /// Returns whether this can remove the end of the log without a trace in the log itself.
    pub(super) fn shortens_log(&self, files: &Image) -> bool {
        let Self::File(name, Damage::CutAt(_) | Damage::BlockZeroedAt(_) | Damage::Older(_)) = self else {
            return false;
        };
        segments(files).last().is_some_and(|(newest, _)| newest == name)
    }

    pub(super) fn wrap(&self, files: FileStorage) -> Box<dyn Storage> {
        match self {
            Self::File(..) => Box::new(files),
            _ => Box::new(WrongStorage(files, self.clone())),
        }
    }
}

/// Returns the name of each segment, and the zxid after which it begins.
fn segments(files: &Image) -> Vec<(String, Zxid)> {
    let start = |bytes: &[u8]| Some(Zxid::from_u64(u64::from_be_bytes(*bytes.get(44..)?.first_chunk()?)));
    let segments = files.iter().filter(|(name, _)| name.starts_with("log-"));
    segments.filter_map(|(name, bytes)| Some((name.clone(), start(bytes)?))).collect()
}

/// Returns the zxid of the newest snapshot other than the file `except`.
fn newest_snapshot(files: &Image, except: &str) -> Option<Zxid> {
    let zxid = |name: &String| u64::from_str_radix(name.strip_prefix("snapshot-")?, 16).ok();
    files.keys().filter(|name| *name != except).filter_map(zxid).max().map(Zxid::from_u64)
}

/// Returns whether a start uses this file, if nothing is damaged.
pub(super) fn is_needed(files: &Image, name: &str) -> bool {
    let snapshot = newest_snapshot(files, "");
    match name.split('-').next() {
        Some("snapshot") => newest_snapshot(files, name) != snapshot,
        Some("log") => {
            let next = segments(files).into_iter().find(|(other, _)| other.as_str() > name);
            next.is_none_or(|(_, start)| Some(start) > snapshot)
        }
        _ => true,
    }
}

/// Returns up to which zxid the files other than `damaged` have the history. With all files, that is `tip`.
pub(super) fn last_intact(files: &Image, damaged: &str, tip: Zxid) -> Zxid {
    let (segments, snapshot) = (segments(files), newest_snapshot(files, damaged).unwrap_or(Zxid::ZERO));
    if segments.first().is_some_and(|(_, start)| *start > snapshot) {
        return Zxid::ZERO;
    }
    match segments.iter().find(|(name, _)| name == damaged) {
        Some((_, start)) if is_needed(files, damaged) => snapshot.max(*start),
        _ => tip,
    }
}

/// A directory in which one file may be unreadable.
#[derive(Clone)]
pub(super) struct Directory {
    disk: SimDisk,
    unreadable: Option<String>,
}

impl Directory {
    pub(super) fn new(files: &Image, fault: Option<&StorageFault>) -> Self {
        let disk = SimDisk::new();
        for (name, bytes) in files.iter() {
            disk.put_file(name, bytes);
        }
        match fault {
            Some(StorageFault::File(name, Damage::Unreadable)) => {
                Self { disk, unreadable: Some(name.clone()) }
            }
            _ => Self { disk, unreadable: None },
        }
    }

    pub(super) fn files(&self) -> Image {
        let names = self.disk.files().into_iter().filter(|name| name != "lock");
        names.filter_map(|name| Some((name.clone(), self.disk.contents(&name)?))).collect()
    }
}

impl FileSystem for Directory {
    fn create_new(&self, name: &str) -> io::Result<Box<dyn File>> {
        self.disk.create_new(name)
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn File>> {
        let file = self.disk.open(name)?;
        Ok(if self.unreadable.as_deref() == Some(name) { Box::new(UnreadableFile(file)) } else { file })
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.disk.rename(from, to)
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.disk.remove(name)
    }

    fn list(&self) -> io::Result<Vec<String>> {
        self.disk.list()
    }

    fn sync_dir(&self) -> io::Result<()> {
        self.disk.sync_dir()
    }

    fn lock(&self, name: &str) -> io::Result<Box<dyn DirLock>> {
        self.disk.lock(name)
    }

    fn display(&self, name: &str) -> String {
        self.disk.display(name)
    }
}

struct UnreadableFile(Box<dyn File>);

impl File for UnreadableFile {
    fn read_at(&self, _: u64, _: &mut [u8]) -> io::Result<usize> {
        Err(io::Error::other("input/output error"))
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.0.write_at(offset, bytes)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.0.set_len(len)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.0.sync_data()
    }

    fn len(&self) -> io::Result<u64> {
        self.0.len()
    }
}

/// A custom storage with a fault. It also keeps no record of acknowledgements.
struct WrongStorage(FileStorage, StorageFault);

#[async_trait]
impl Storage for WrongStorage {
    async fn recover(&self) -> Result<Recovered, StorageError> {
        let mut found = self.0.recover().await?;
        if self.1 == StorageFault::ShortScan {
            found.epoch_ends.clear();
            found.log = self.0.read_log(found.prev_log_zxid(), usize::MAX).await?;
            // The loss of entries after the stored commit point would contradict nothing.
            if found.log.first().is_some_and(|first| first.zxid <= found.committed) {
                let committed = found.log.partition_point(|entry| entry.zxid <= found.committed);
                found.log.truncate(committed / 2);
            }
        }
        Ok(found)
    }

    async fn write(&self, batch: WriteBatch) -> Result<(), StorageError> {
        self.0.write(batch).await
    }

    async fn read_log(&self, after: Zxid, limit: usize) -> Result<Vec<LogEntry>, StorageError> {
        let mut entries = self.0.read_log(after, limit).await?;
        let of_first_epoch = entries.chunk_by(|one, next| one.zxid.epoch() == next.zxid.epoch()).next();
        if let Some(end) = of_first_epoch.map(<[_]>::len).filter(|end| *end < entries.len())
            && self.1 == StorageFault::MissingEndOfEpoch
        {
            entries.drain(end.saturating_sub(3)..end);
        }
        Ok(entries)
    }

    async fn save_snapshot(&self, chunk: SnapshotChunk) -> Result<(), StorageError> {
        self.0.save_snapshot(chunk).await
    }

    async fn read_snapshot(
        &self,
        at: Zxid,
        offset: u64,
        limit: usize,
    ) -> Result<SnapshotChunk, StorageError> {
        self.0.read_snapshot(at, offset, limit).await
    }

    async fn save_acknowledged(&self, _: bytes::Bytes) -> Result<(), StorageError> {
        Ok(())
    }

    async fn acknowledged(&self) -> Option<bytes::Bytes> {
        None
    }
}
