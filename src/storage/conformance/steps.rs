use bytes::Bytes;

use super::Harness;
use crate::storage::{Storage, StorageError};
use crate::types::{Epoch, LeadershipId, LogEntry, LogOp, Recovered, SnapshotChunk, WriteBatch, Zxid};

pub(super) type CaseResult = Result<(), Finding>;

/// Why a case has not passed.
pub(super) enum Finding {
    Wrong(String),
    Skipped(&'static str),
}

impl From<StorageError> for Finding {
    fn from(error: StorageError) -> Self {
        Self::Wrong(error.to_string())
    }
}

/// The contents of a store, for a comparison after a restart.
#[derive(PartialEq, Debug)]
pub(super) struct StoredState {
    pub(super) accepted: u32,
    pub(super) current: u32,
    pub(super) snapshot: Option<Zxid>,
    pub(super) log: Vec<LogEntry>,
}

pub(super) async fn open_and_recover(harness: &dyn Harness) -> Result<Box<dyn Storage>, Finding> {
    let storage = harness.open();
    recover(&*storage).await?;
    Ok(storage)
}

/// Closes the storage, cuts the power and opens the storage again, without a recovery.
pub(super) async fn restart(harness: &dyn Harness, storage: Box<dyn Storage>) -> Box<dyn Storage> {
    storage.close().await;
    drop(storage);
    harness.power_cut();
    harness.open()
}

pub(super) async fn recover(storage: &dyn Storage) -> Result<Recovered, Finding> {
    storage.recover().await.map_err(Finding::from)
}

pub(super) async fn read_tip(storage: &dyn Storage) -> Result<Zxid, Finding> {
    let log = read_all(storage, Zxid::ZERO).await?;
    Ok(log.last().map_or(Zxid::ZERO, |entry| entry.zxid))
}

pub(super) async fn write(storage: &dyn Storage, ops: Vec<LogOp>) -> CaseResult {
    storage.write(WriteBatch { ops }).await.map_err(Finding::from)
}

pub(super) async fn expect_refused(storage: &dyn Storage, ops: Vec<LogOp>) -> CaseResult {
    let shown = format!("{ops:?}");
    match storage.write(WriteBatch { ops }).await {
        Err(StorageError::Refused(_)) => Ok(()),
        other => Err(Finding::Wrong(format!("{shown} must be refused, but the result was {other:?}"))),
    }
}

pub(super) fn expect_not_found<T: std::fmt::Debug>(answer: Result<T, StorageError>) -> CaseResult {
    match answer {
        Err(StorageError::NotFound(_)) => Ok(()),
        other => Err(Finding::Wrong(format!("expected `NotFound`, but the result was {other:?}"))),
    }
}

pub(super) fn expect_chunk_refused(answer: Result<(), StorageError>) -> CaseResult {
    match answer {
        Err(StorageError::Refused(_)) => Ok(()),
        other => Err(Finding::Wrong(format!(
            "a chunk that does not continue the snapshot must be refused, but the result was {other:?}"
        ))),
    }
}

pub(super) async fn save(storage: &dyn Storage, at: Zxid, bytes: &[u8], chunk_len: usize) -> CaseResult {
    let mut offset = 0;
    loop {
        let end = bytes.len().min(offset + chunk_len);
        let part = bytes.get(offset..end).unwrap_or_default();
        let last = end == bytes.len();
        storage.save_snapshot(snapshot_chunk(at, offset as u64, part, last)).await?;
        if last {
            return Ok(());
        }
        offset = end;
    }
}

pub(super) async fn read_snapshot(storage: &dyn Storage, at: Zxid, limit: usize) -> Result<Vec<u8>, Finding> {
    let mut bytes = Vec::new();
    loop {
        let chunk = storage.read_snapshot(at, bytes.len() as u64, limit).await?;
        if chunk.zxid != at || chunk.offset != bytes.len() as u64 || chunk.bytes.len() > limit {
            return Err(Finding::Wrong(format!("asked for {at} at byte {}, got {chunk:?}", bytes.len())));
        }
        if chunk.bytes.is_empty() && !chunk.last {
            return Err(Finding::Wrong("an empty chunk that is not the last one".to_owned()));
        }
        bytes.extend_from_slice(&chunk.bytes);
        if chunk.last {
            return Ok(bytes);
        }
    }
}

/// Reads with a small limit, to test the boundaries between reads too.
pub(super) async fn read_all(storage: &dyn Storage, after: Zxid) -> Result<Vec<LogEntry>, Finding> {
    let mut log: Vec<LogEntry> = Vec::new();
    loop {
        let from = log.last().map_or(after, |entry| entry.zxid);
        let more = storage.read_log(from, 40).await?;
        if more.is_empty() {
            return Ok(log);
        }
        if more.iter().any(|entry| entry.zxid <= from) {
            return Err(Finding::Wrong(format!("the entries after {from} include it, or an earlier one")));
        }
        log.extend(more);
    }
}

pub(super) fn expect_eq<T: PartialEq + std::fmt::Debug>(what: &str, found: &T, expected: &T) -> CaseResult {
    if found == expected {
        return Ok(());
    }
    Err(Finding::Wrong(format!("{what}: found {found:?}, expected {expected:?}")))
}

pub(super) fn stored_state(found: &Recovered) -> StoredState {
    StoredState {
        accepted: found.accepted_epoch.number(),
        current: found.current_epoch.number(),
        snapshot: found.snapshot,
        log: found.log.clone(),
    }
}

pub(super) fn zxid(epoch: u32, counter: u32) -> Zxid {
    Zxid::new(Epoch::new(epoch), counter)
}

pub(super) fn zxid_or_zero(epoch: u32, counter: u32) -> Zxid {
    if counter == 0 { Zxid::ZERO } else { zxid(epoch, counter) }
}

pub(super) fn entry(epoch: u32, counter: u32) -> LogEntry {
    filled_entry(epoch, counter, counter as usize % 40, counter as u8)
}

pub(super) fn entries(epoch: u32, counters: std::ops::RangeInclusive<u32>) -> Vec<LogEntry> {
    counters.map(|counter| entry(epoch, counter)).collect()
}

pub(super) fn filled_entry(epoch: u32, counter: u32, len: usize, fill: u8) -> LogEntry {
    LogEntry {
        zxid: zxid(epoch, counter),
        leadership: LeadershipId::new(u64::MAX - u64::from(epoch)),
        payload: Bytes::from(vec![fill; len]),
    }
}

pub(super) fn snapshot_bytes(len: usize) -> Vec<u8> {
    (0..len).map(|at| (at % 251) as u8).collect()
}

pub(super) fn snapshot_chunk(at: Zxid, offset: u64, bytes: &[u8], last: bool) -> SnapshotChunk {
    SnapshotChunk { zxid: at, offset, bytes: Bytes::copy_from_slice(bytes), last }
}
