use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use async_trait::async_trait;
use bytes::{Bytes, BytesMut};
use parking_lot::Mutex;

use super::outline::Outline;
use super::{Storage, StorageError};
use crate::types::{DiskState, LogEntry, LogOp, Membership, Recovered, SnapshotChunk, WriteBatch, Zxid};

/// A [`Storage`] in memory, for tests and for ensembles that may lose their state.
///
/// Clones share their data: a server that is restarted with a clone finds the data that it wrote before the restart.
/// The storage has no I/O errors, and it keeps no entry or snapshot longer than necessary. Only one server may use it
/// at a time.
#[derive(Clone, Debug)]
pub struct MemoryStorage {
    store: Arc<Mutex<Store>>,
}

#[derive(Debug)]
struct Store {
    outline: Outline,
    membership: Membership,
    disk_state: DiskState,
    log: VecDeque<LogEntry>,
    snapshots: BTreeMap<Zxid, Bytes>,
    unfinished: Option<(Zxid, BytesMut)>,
    conflict: Option<String>,
    acknowledged: Option<Bytes>,
}

impl MemoryStorage {
    /// Creates the empty storage of a new server.
    #[must_use]
    pub fn new() -> Self {
        Self::with_disk_state(DiskState::Intact)
    }

    /// Creates the empty storage of a server that lost its data. The server does not vote until a leader has
    /// synchronised it.
    #[must_use]
    pub fn with_lost_data() -> Self {
        Self::with_disk_state(DiskState::MaybeLost(
            "the storage is empty, and its data may have been lost".to_owned(),
        ))
    }

    fn with_disk_state(disk_state: DiskState) -> Self {
        Self {
            store: Arc::new(Mutex::new(Store {
                outline: Outline::default(),
                membership: Membership::default(),
                disk_state,
                log: VecDeque::new(),
                snapshots: BTreeMap::new(),
                unfinished: None,
                conflict: None,
                acknowledged: None,
            })),
        }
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
        if let Some(what) = &store.conflict {
            return Err(StorageError::Conflict(what.clone()));
        }
        Ok(store.recover())
    }

    async fn write(&self, batch: WriteBatch) -> Result<(), StorageError> {
        self.store.lock().write(batch)
    }

    async fn read_log(&self, after: Zxid, limit: usize) -> Result<Vec<LogEntry>, StorageError> {
        self.store.lock().read_log(after, limit)
    }

    async fn save_snapshot(&self, chunk: SnapshotChunk) -> Result<(), StorageError> {
        self.store.lock().save_snapshot(&chunk)
    }

    async fn read_snapshot(
        &self,
        at: Zxid,
        offset: u64,
        limit: usize,
    ) -> Result<SnapshotChunk, StorageError> {
        self.store.lock().read_snapshot(at, offset, limit)
    }

    async fn save_acknowledged(&self, record: Bytes) -> Result<(), StorageError> {
        self.store.lock().acknowledged = Some(record);
        Ok(())
    }

    async fn acknowledged(&self) -> Option<Bytes> {
        self.store.lock().acknowledged.clone()
    }
}

impl Store {
    fn recover(&mut self) -> Recovered {
        self.unfinished = None;
        let strays: Vec<Zxid> = self.outline.snapshots().filter(|at| !self.outline.contains(*at)).collect();
        for stray in strays {
            self.outline.drop_snapshot(stray);
        }
        self.drop_obsolete();
        let snapshot = self.outline.newest_snapshot();
        let after = snapshot.unwrap_or(Zxid::ZERO);
        Recovered {
            accepted_epoch: self.outline.accepted,
            current_epoch: self.outline.current,
            membership: self.membership.clone(),
            committed: self.outline.committed(),
            epoch_ends: Vec::new(),
            snapshot,
            log_start: self.outline.start(),
            log: self.log.iter().filter(|entry| entry.zxid > after).cloned().collect(),
            disk_state: self.disk_state.clone(),
        }
    }

    fn write(&mut self, batch: WriteBatch) -> Result<(), StorageError> {
        let mut checked = self.outline.clone();
        for op in &batch.ops {
            checked.apply(op).map_err(StorageError::Refused)?;
        }
        for op in batch.ops {
            self.outline.apply(&op).map_err(StorageError::Refused)?;
            match op {
                LogOp::Append(entries) => self.log.extend(entries),
                LogOp::CurrentEpoch(_) => self.disk_state = DiskState::Intact,
                LogOp::Membership(membership) => self.membership = membership,
                LogOp::AcceptedEpoch(_) | LogOp::Committed(_) | LogOp::BackUpAfter(_) => {}
                LogOp::Conflict(what) => self.conflict = Some(what),
                LogOp::TruncateAfter(at) => {
                    self.unfinished.take_if(|(zxid, _)| *zxid > at);
                    self.drop_obsolete();
                }
                LogOp::ResetTo(_) => {
                    self.unfinished = None;
                    self.drop_obsolete();
                }
                LogOp::PurgeUpTo(_) => self.drop_obsolete(),
            }
        }
        Ok(())
    }

    fn drop_obsolete(&mut self) {
        let (start, tip) = (self.outline.start(), self.outline.tip());
        while self.log.back().is_some_and(|entry| entry.zxid > tip) {
            self.log.pop_back();
        }
        while self.log.front().is_some_and(|entry| entry.zxid <= start) {
            self.log.pop_front();
        }
        self.snapshots.retain(|at, _| self.outline.has_snapshot(*at));
    }

    fn read_log(&self, after: Zxid, limit: usize) -> Result<Vec<LogEntry>, StorageError> {
        if !self.outline.contains(after) {
            return Err(StorageError::NotFound(format!("the log after {after}")));
        }
        let first = self.log.partition_point(|entry| entry.zxid <= after);
        let mut remaining = limit;
        let mut entries = Vec::new();
        for entry in self.log.range(first..) {
            if !entries.is_empty() && entry.payload.len() > remaining {
                break;
            }
            remaining = remaining.saturating_sub(entry.payload.len());
            entries.push(entry.clone());
        }
        Ok(entries)
    }

    fn save_snapshot(&mut self, chunk: &SnapshotChunk) -> Result<(), StorageError> {
        if chunk.offset == 0 {
            self.unfinished = Some((chunk.zxid, BytesMut::new()));
        }
        let bytes = match &mut self.unfinished {
            Some((zxid, bytes)) if *zxid == chunk.zxid && bytes.len() as u64 == chunk.offset => bytes,
            _ => return Err(chunk_refused(chunk)),
        };
        bytes.extend_from_slice(&chunk.bytes);
        if chunk.last {
            let bytes = std::mem::take(bytes).freeze();
            self.unfinished = None;
            self.snapshots.insert(chunk.zxid, bytes);
            self.outline.add_snapshot(chunk.zxid);
        }
        Ok(())
    }

    fn read_snapshot(&self, at: Zxid, offset: u64, limit: usize) -> Result<SnapshotChunk, StorageError> {
        let not_found = || StorageError::NotFound(format!("byte {offset} of the snapshot of {at}"));
        let bytes = self.snapshots.get(&at).ok_or_else(not_found)?;
        let begin = usize::try_from(offset).map_err(|_| not_found())?;
        if begin > bytes.len() {
            return Err(not_found());
        }
        let end = bytes.len().min(begin.saturating_add(limit));
        Ok(SnapshotChunk { zxid: at, offset, bytes: bytes.slice(begin..end), last: end == bytes.len() })
    }
}

/// Returns the error for a chunk that does not continue the unfinished snapshot.
pub(super) fn chunk_refused(chunk: &SnapshotChunk) -> StorageError {
    StorageError::Refused(format!(
        "the chunk at byte {} does not continue the snapshot of {}; start again at byte 0",
        chunk.offset, chunk.zxid
    ))
}

#[cfg(test)]
mod tests {
    use super::super::conformance;
    use super::*;

    #[test]
    fn memory_storage_passes_the_conformance_suite() {
        conformance::check(&|| {
            let storage = MemoryStorage::new();
            Box::new(move || Box::new(storage.clone()) as Box<dyn Storage>)
        });
    }
}
