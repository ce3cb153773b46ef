use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use parking_lot::Mutex;

use super::{Catalog, Edits, Storage, StorageError};
use crate::types::{LogEntry, Recovered, SnapshotChunk, WriteBatch, Zxid};

/// A [`Storage`] in memory, for tests and for ensembles that may lose their state.
///
/// Clones share their data: a server that is restarted with a clone finds the data that it wrote before the restart.
/// The storage has no I/O errors, and it keeps no entry or snapshot longer than necessary. Only one server may use it
/// at a time.
#[derive(Clone, Debug)]
pub struct MemoryStorage {
    store: Arc<Mutex<Store>>,
}

#[derive(Debug, Default)]
struct Store {
    catalog: Catalog,
    log: VecDeque<LogEntry>,
    snapshots: BTreeMap<u64, Vec<u8>>,
    acknowledged: Option<Bytes>,
    last_stop: Option<Bytes>,
}

impl MemoryStorage {
    /// Creates the empty storage of a new server.
    #[must_use]
    pub fn new() -> Self {
        Self { store: Arc::new(Mutex::new(Store { catalog: Catalog::of_new_server(), ..Store::default() })) }
    }

    /// Creates the empty storage of a server that lost its data. The server does not vote until a leader has
    /// synchronised it.
    #[must_use]
    pub fn with_lost_data() -> Self {
        Self { store: Arc::default() }
    }
}

impl Default for MemoryStorage {
    fn default() -> Self {
        Self::new()
    }
}

#[async_trait]
impl Storage for MemoryStorage {
    async fn recover(&self) -> Result<Recovered, StorageError> {
        let mut store = self.store.lock();
        let (recovered, edits) = store.catalog.recover()?;
        store.apply(edits);
        Ok(Recovered { log: store.entries_after(recovered.prev_log_zxid()).collect(), ..recovered })
    }

    async fn write(&self, batch: WriteBatch) -> Result<(), StorageError> {
        let mut store = self.store.lock();
        store.catalog.write(batch).map(|edits| store.apply(edits))
    }

    async fn read_log(&self, after: Zxid, limit: usize) -> Result<Vec<LogEntry>, StorageError> {
        let store = self.store.lock();
        store.catalog.read_log(after, limit, store.entries_after(after).map(Ok))
    }

    async fn save_snapshot(&self, chunk: SnapshotChunk) -> Result<(), StorageError> {
        let mut store = self.store.lock();
        store.catalog.save_snapshot(chunk).map(|edits| store.apply(edits))
    }

    async fn read_snapshot(
        &self,
        at: Zxid,
        offset: u64,
        limit: usize,
    ) -> Result<SnapshotChunk, StorageError> {
        let store = self.store.lock();
        let whole = store.snapshots.get(&store.catalog.read_snapshot(at, offset)?.key);
        let rest = whole.and_then(|whole| whole.get(offset as usize..)).unwrap_or_default();
        let bytes = Bytes::copy_from_slice(rest.get(..limit).unwrap_or(rest));
        Ok(SnapshotChunk { zxid: at, offset, bytes, last: rest.len() <= limit })
    }

    async fn save_acknowledged(&self, record: Bytes) -> Result<(), StorageError> {
        self.store.lock().acknowledged = Some(record);
        Ok(())
    }

    async fn acknowledged(&self) -> Option<Bytes> {
        self.store.lock().acknowledged.clone()
    }

    async fn save_last_stop(&self, record: Bytes) -> Result<(), StorageError> {
        self.store.lock().last_stop = Some(record);
        Ok(())
    }

    async fn last_stop(&self) -> Option<Bytes> {
        self.store.lock().last_stop.clone()
    }
}

impl Store {
    fn apply(&mut self, edits: Edits) {
        let (first, last) = edits.kept_entries.into_inner();
        self.log.truncate(self.log.partition_point(|entry| entry.zxid <= last));
        self.log.drain(..self.log.partition_point(|entry| entry.zxid < first));
        self.log.extend(edits.new_entries);
        self.snapshots.retain(|key, _| !edits.removed_snapshots.contains(key));
        if let Some((key, chunk)) = edits.new_chunk {
            self.snapshots.entry(key).or_default().extend_from_slice(&chunk.bytes);
        }
    }

    fn entries_after(&self, after: Zxid) -> impl Iterator<Item = LogEntry> {
        self.log.range(self.log.partition_point(|entry| entry.zxid <= after)..).cloned()
    }
}

#[cfg(test)]
mod tests {
    use super::super::conformance;
    use super::*;

    #[test]
    fn memory_storage_passes_the_conformance_suite() {
        conformance::check(&|| {
            let storage = MemoryStorage::with_lost_data();
            Box::new(move || Box::new(storage.clone()) as Box<dyn Storage>)
        });
    }
}
