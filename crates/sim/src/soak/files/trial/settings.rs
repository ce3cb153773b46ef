//! The optional settings of the servers of a trial, and a slow disk.

use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use quorate::Zxid;
use quorate::storage::{Storage, StorageError};
use quorate::types::{LogEntry, Recovered, SnapshotChunk, WriteBatch};

use crate::World;

/// What distinguishes one server of a trial from the others.
#[derive(Clone, Copy, Debug)]
pub(in super::super) struct Settings {
    pub(in super::super) keeps_clients: bool,
    pub(in super::super) answers_before_local_sync: bool,
    /// How long its disk takes to write a batch.
    pub(in super::super) sync_time: Duration,
}

impl Settings {
    pub(in super::super) const DEFAULT: Self =
        Self { keeps_clients: false, answers_before_local_sync: false, sync_time: Duration::ZERO };

    /// Returns `storage`, on a slow disk if the server has one.
    pub(super) fn wrap(self, world: &World, storage: Box<dyn Storage>) -> Box<dyn Storage> {
        if self.sync_time.is_zero() {
            return storage;
        }
        Box::new(SlowStorage { inner: storage, world: world.clone(), sync_time: self.sync_time })
    }
}

/// A storage that delays each batch. If its server is killed meanwhile, the batch is lost, as in a power cut.
struct SlowStorage {
    inner: Box<dyn Storage>,
    world: World,
    sync_time: Duration,
}

#[async_trait]
impl Storage for SlowStorage {
    async fn recover(&self) -> Result<Recovered, StorageError> {
        self.inner.recover().await
    }

    async fn write(&self, batch: WriteBatch) -> Result<(), StorageError> {
        self.world.sleep(self.sync_time).await;
        self.inner.write(batch).await
    }

    async fn read_log(&self, after: Zxid, limit: usize) -> Result<Vec<LogEntry>, StorageError> {
        self.inner.read_log(after, limit).await
    }

    async fn save_snapshot(&self, chunk: SnapshotChunk) -> Result<(), StorageError> {
        self.inner.save_snapshot(chunk).await
    }

    async fn read_snapshot(
        &self,
        at: Zxid,
        offset: u64,
        limit: usize,
    ) -> Result<SnapshotChunk, StorageError> {
        self.inner.read_snapshot(at, offset, limit).await
    }

    async fn save_acknowledged(&self, record: Bytes) -> Result<(), StorageError> {
        self.inner.save_acknowledged(record).await
    }

    async fn acknowledged(&self) -> Option<Bytes> {
        self.inner.acknowledged().await
    }

    fn wrapped(&self) -> Option<&dyn Storage> {
        Some(&*self.inner)
    }
}
