//! A storage whose writes can fail or hang on request, for tests.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use async_trait::async_trait;
use bytes::Bytes;

use super::{MemoryStorage, Storage, StorageError};
use crate::types::{LogEntry, Recovered, SnapshotChunk, WriteBatch, Zxid};

/// A storage in memory. Clones share their data.
#[derive(Clone, Default)]
pub(crate) struct FaultyStorage {
    pub(crate) store: MemoryStorage,
    /// Every write fails while this is set.
    pub(crate) broken: Arc<AtomicBool>,
    /// A write that starts while this is set never finishes.
    pub(crate) hung: Arc<AtomicBool>,
    /// Writes wait while this is locked.
    pub(crate) gate: Arc<futures::lock::Mutex<()>>,
    /// No snapshot can be saved while this is set.
    pub(crate) lacks_descriptors: Arc<AtomicBool>,
}

/// Returns the error with which writes fail while `broken` is set.
pub(crate) fn disk_full() -> StorageError {
    StorageError::Full { operation: "appending to the log".to_owned() }
}

#[async_trait]
impl Storage for FaultyStorage {
    async fn recover(&self) -> Result<Recovered, StorageError> {
        self.store.recover().await
    }

    async fn write(&self, batch: WriteBatch) -> Result<(), StorageError> {
        if self.hung.load(Ordering::Relaxed) {
            return std::future::pending().await;
        }
        drop(self.gate.lock().await);
        if self.broken.load(Ordering::Relaxed) { Err(disk_full()) } else { self.store.write(batch).await }
    }

    async fn read_log(&self, after: Zxid, limit: usize) -> Result<Vec<LogEntry>, StorageError> {
        self.store.read_log(after, limit).await
    }

    async fn save_snapshot(&self, chunk: SnapshotChunk) -> Result<(), StorageError> {
        if self.lacks_descriptors.load(Ordering::Relaxed) {
            return Err(StorageError::TooManyFiles { operation: "saving a snapshot".to_owned() });
        }
        self.store.save_snapshot(chunk).await
    }

    async fn read_snapshot(
        &self,
        at: Zxid,
        offset: u64,
        limit: usize,
    ) -> Result<SnapshotChunk, StorageError> {
        self.store.read_snapshot(at, offset, limit).await
    }

    async fn save_acknowledged(&self, record: Bytes) -> Result<(), StorageError> {
        self.store.save_acknowledged(record).await
    }

    async fn acknowledged(&self) -> Option<Bytes> {
        self.store.acknowledged().await
    }

    fn wrapped(&self) -> Option<&dyn Storage> {
        Some(&self.store)
    }
}
