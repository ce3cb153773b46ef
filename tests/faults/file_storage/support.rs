use std::sync::Arc;

use bytes::Bytes;
use futures::executor::block_on;

use quorate::storage::fs::FileSystem;
use quorate::storage::{FileStorage, FileStorageOptions, IfEmpty, Storage, StorageError};
use quorate::types::{
    ClusterId, Epoch, LeadershipId, LogEntry, LogOp, Recovered, ServerId, SnapshotChunk, WriteBatch, Zxid,
};
use quorate_sim::disk::SimDisk;

/// Small segments and little preallocation, so that short tests reach every boundary.
pub(super) fn options() -> FileStorageOptions {
    FileStorageOptions {
        segment_len: 4096,
        preallocate: 2048,
        reserve: 0,
        ..FileStorageOptions::new(ClusterId::new(77), ServerId::new(1), IfEmpty::Refuse)
    }
}

pub(super) fn zxid(epoch: u32, counter: u32) -> Zxid {
    Zxid::new(Epoch::new(epoch), counter)
}

pub(super) fn entry(epoch: u32, counter: u32, len: usize) -> LogEntry {
    let seed = epoch.wrapping_mul(31).wrapping_add(counter);
    let payload =
        (0..len).map(|at| (at as u32).wrapping_mul(7).wrapping_add(seed) as u8 | 1).collect::<Vec<_>>();
    LogEntry { zxid: zxid(epoch, counter), leadership: LeadershipId::new(1), payload: Bytes::from(payload) }
}

pub(super) fn entries(epoch: u32, counters: std::ops::RangeInclusive<u32>, len: usize) -> Vec<LogEntry> {
    counters.map(|counter| entry(epoch, counter, len)).collect()
}

/// Formats the directory, unless that has been done before.
pub(super) fn format_if_empty(
    fs: Arc<dyn FileSystem>,
    options: &FileStorageOptions,
) -> Result<(), StorageError> {
    match FileStorage::format_on(fs, options) {
        Err(StorageError::NotEmpty(_)) => Ok(()),
        other => other,
    }
}

/// A storage on a simulated disk, without threads or a runtime.
#[derive(Debug)]
pub(super) struct Driver(pub(super) FileStorage);

impl Driver {
    /// Opens the storage. Formats the disk first, if that has not been done.
    pub(super) fn open_with(
        disk: &SimDisk,
        options: FileStorageOptions,
    ) -> Result<(Self, Recovered), StorageError> {
        if options.if_empty == IfEmpty::Refuse {
            format_if_empty(Arc::new(disk.clone()), &options)?;
        }
        let storage = FileStorage::open_inline(Arc::new(disk.clone()), options)?;
        let recovered = block_on(storage.recover())?;
        Ok((Self(storage), recovered))
    }

    pub(super) fn open(disk: &SimDisk) -> (Self, Recovered) {
        Self::open_with(disk, options()).unwrap()
    }

    pub(super) fn write(&self, ops: Vec<LogOp>) -> Result<(), StorageError> {
        block_on(self.0.write(WriteBatch { ops }))
    }

    pub(super) fn append(&self, entries: Vec<LogEntry>) -> Result<(), StorageError> {
        self.write(vec![LogOp::Append(entries)])
    }

    pub(super) fn save(&self, at: Zxid, bytes: &[u8]) -> Result<(), StorageError> {
        let half = bytes.len() / 2;
        self.chunk(at, 0, bytes.get(..half).unwrap(), false)?;
        self.chunk(at, half as u64, bytes.get(half..).unwrap(), true)
    }

    pub(super) fn chunk(
        &self,
        zxid: Zxid,
        offset: u64,
        bytes: &[u8],
        last: bool,
    ) -> Result<(), StorageError> {
        let bytes = Bytes::copy_from_slice(bytes);
        block_on(self.0.save_snapshot(SnapshotChunk { zxid, offset, bytes, last }))
    }

    pub(super) fn read_snapshot(&self, at: Zxid) -> Result<Vec<u8>, StorageError> {
        block_on(self.0.read_snapshot(at, 0, usize::MAX)).map(|chunk| chunk.bytes.to_vec())
    }

    pub(super) fn read_log(&self, after: Zxid) -> Result<Vec<LogEntry>, StorageError> {
        block_on(self.0.read_log(after, usize::MAX))
    }
}
