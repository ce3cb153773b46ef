//! The suite must find each of these planted bugs, and none in the storage without one.

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use parking_lot::Mutex;
use strum::VariantArray;

use super::*;
use crate::storage::{MemoryStorage, StorageError};
use crate::types::{DiskState, LeadershipId, LogEntry, LogOp, Recovered, SnapshotChunk, WriteBatch, Zxid};

#[derive(Clone, Copy, PartialEq, Eq, Debug, VariantArray)]
enum Bug {
    AppendsAreNotSynced,
    PromisesAreNotSynced,
    EpochsAreNotSynced,
    VotersAreNotSynced,
    TruncationsAreNotSynced,
    ResetsAreNotSynced,
    SnapshotsAreNotSynced,
    ResetKeepsLaterEntries,
    ForgetsDiskIds,
    ForgetsLeaderships,
    CutsLongEntries,
    ScansOnePage,
    SortsByLittleEndianKeys,
    SortsByHexadecimalKeys,
    ForgetsCommitPointBeforeEntries,
    TakesEmptyForNew,
    ReadsBeyondTheLimit,
    ReportsLossOnlyOnce,
    AnyEntryEndsLoss,
    LossNeverEnds,
    ContinuesAfterError,
    InventsAcknowledgements,
    ForgetsAcknowledgements,
    InventsLastStop,
}

#[derive(Clone)]
enum Record {
    Start,
    Batch(WriteBatch),
    Chunk(SnapshotChunk),
}

#[derive(Default)]
struct Disk {
    records: Vec<Record>,
    synced: usize,
    is_failing: bool,
    has_failed: bool,
    acknowledged: Option<Bytes>,
    last_stop: Option<Bytes>,
}

/// A journal that is synced when it is closed, like many databases.
#[derive(Clone)]
struct Journal {
    bug: Option<Bug>,
    disk: Arc<Mutex<Disk>>,
    state: MemoryStorage,
}

impl Journal {
    fn add(&self, record: Record, unsynced_with: Option<Bug>) {
        let mut disk = self.disk.lock();
        disk.records.push(record);
        if self.bug.is_none() || self.bug != unsynced_with {
            disk.synced = disk.records.len();
        }
    }

    fn state(&self) -> Result<&MemoryStorage, StorageError> {
        let mut disk = self.disk.lock();
        disk.has_failed = disk.is_failing || disk.has_failed && self.bug != Some(Bug::ContinuesAfterError);
        if disk.has_failed { Err(StorageError::Poisoned("the disk".to_owned())) } else { Ok(&self.state) }
    }
}

impl Harness for Journal {
    fn open(&self) -> Box<dyn Storage> {
        self.disk.lock().has_failed = false;
        Box::new(Self { state: MemoryStorage::with_lost_data(), ..self.clone() })
    }

    fn cut_power_while_open(&self) -> bool {
        let Disk { records, synced, .. } = &mut *self.disk.lock();
        records.truncate(*synced);
        true
    }

    fn set_failing(&self, is_failing: bool) -> bool {
        self.disk.lock().is_failing = is_failing;
        true
    }
}

#[async_trait]
impl Storage for Journal {
    async fn recover(&self) -> Result<Recovered, StorageError> {
        let records = self.disk.lock().records.clone();
        let mut kept = Vec::new();
        let has_run = !records.is_empty();
        for record in records {
            match record {
                Record::Start => drop(self.state.recover().await?),
                Record::Chunk(chunk) => self.state.save_snapshot(chunk).await?,
                Record::Batch(mut batch) => {
                    if let [LogOp::Committed(_), LogOp::Append(_)] = &batch.ops[..]
                        && self.bug == Some(Bug::ForgetsCommitPointBeforeEntries)
                    {
                        batch.ops.remove(0);
                    }
                    if let Some(LogOp::ResetTo(at)) = batch.ops.last() {
                        kept = self.state.read_log(Zxid::ZERO, usize::MAX).await.unwrap_or_default();
                        kept.retain(|entry| entry.zxid > *at);
                    }
                    self.state.write(batch).await?;
                }
            }
        }
        self.add(Record::Start, None);
        let mut found = self.state.recover().await?;
        match self.bug {
            Some(Bug::ResetKeepsLaterEntries) => found.log.extend(kept),
            Some(Bug::ForgetsDiskIds) => found.membership.disks.clear(),
            Some(Bug::ForgetsLeaderships) => {
                for it in found.log.iter_mut() {
                    it.leadership = LeadershipId::new(1);
                }
            }
            Some(Bug::CutsLongEntries) => {
                for it in found.log.iter_mut() {
                    it.payload.truncate(1 << 20);
                }
            }
            Some(Bug::ScansOnePage) => found.log.truncate(1_000),
            Some(Bug::SortsByLittleEndianKeys) => {
                found.log.sort_by_key(|it| (it.zxid.epoch(), it.zxid.counter().to_le_bytes()));
            }
            Some(Bug::SortsByHexadecimalKeys) => {
                found.log.sort_by_key(|it| format!("{:x}", it.zxid.as_u64()))
            }
            Some(Bug::TakesEmptyForNew) => found.disk_state = DiskState::Intact,
            Some(Bug::ReportsLossOnlyOnce) if has_run => found.disk_state = DiskState::Intact,
            Some(Bug::AnyEntryEndsLoss) if !found.log.is_empty() => found.disk_state = DiskState::Intact,
            Some(Bug::LossNeverEnds) => found.disk_state = DiskState::MaybeLost(String::new()),
            _ => {}
        }
        Ok(found)
    }

    async fn write(&self, batch: WriteBatch) -> Result<(), StorageError> {
        self.state()?.write(batch.clone()).await?;
        let bug = match batch.ops[..] {
            [LogOp::Append(_)] => Some(Bug::AppendsAreNotSynced),
            [LogOp::AcceptedEpoch(_)] => Some(Bug::PromisesAreNotSynced),
            [LogOp::CurrentEpoch(_)] => Some(Bug::EpochsAreNotSynced),
            [LogOp::Membership(_)] => Some(Bug::VotersAreNotSynced),
            [LogOp::TruncateAfter(_)] => Some(Bug::TruncationsAreNotSynced),
            [LogOp::ResetTo(_)] => Some(Bug::ResetsAreNotSynced),
            _ => None,
        };
        self.add(Record::Batch(batch), bug);
        Ok(())
    }

    async fn read_log(&self, after: Zxid, limit: usize) -> Result<Vec<LogEntry>, StorageError> {
        // Like a storage that encrypts, the correct one counts more bytes than the payloads have.
        let limit = match self.bug {
            Some(Bug::ReadsBeyondTheLimit) => limit.saturating_add(10),
            _ => limit.saturating_sub(28),
        };
        self.state()?.read_log(after, limit).await
    }

    async fn save_snapshot(&self, chunk: SnapshotChunk) -> Result<(), StorageError> {
        self.state()?.save_snapshot(chunk.clone()).await?;
        self.add(Record::Chunk(chunk), Some(Bug::SnapshotsAreNotSynced));
        Ok(())
    }

    async fn read_snapshot(
        &self,
        at: Zxid,
        offset: u64,
        limit: usize,
    ) -> Result<SnapshotChunk, StorageError> {
        self.state()?.read_snapshot(at, offset, limit).await
    }

    async fn save_acknowledged(&self, record: Bytes) -> Result<(), StorageError> {
        let cut = usize::from(self.bug == Some(Bug::InventsAcknowledgements));
        self.disk.lock().acknowledged = Some(record.slice(cut..));
        Ok(())
    }

    async fn acknowledged(&self) -> Option<Bytes> {
        if self.bug != Some(Bug::ForgetsAcknowledgements) {
            self.disk.lock().acknowledged.clone()
        } else {
            None
        }
    }

    async fn save_last_stop(&self, record: Bytes) -> Result<(), StorageError> {
        let cut = usize::from(self.bug == Some(Bug::InventsLastStop));
        self.disk.lock().last_stop = Some(record.slice(cut..));
        Ok(())
    }

    async fn last_stop(&self) -> Option<Bytes> {
        self.disk.lock().last_stop.clone()
    }
}

fn outcomes(bug: Option<Bug>) -> Vec<Outcome> {
    block_on(run(&|| Box::new(Journal { bug, disk: Arc::default(), state: MemoryStorage::new() })))
}

#[test]
fn correct_storage_passes_and_only_a_whole_harness_runs_all_cases() {
    let all = outcomes(None);
    for outcome in all.iter() {
        assert_eq!(outcome.result, Ok(()), "{}", outcome.case);
    }
    let some = block_on(run(&|| {
        let storage = MemoryStorage::with_lost_data();
        Box::new(move || Box::new(storage.clone()) as Box<dyn Storage>)
    }));
    assert_eq!(all.len() - some.len(), 3);
}

#[test]
fn each_planted_bug_is_found() {
    for &bug in Bug::VARIANTS {
        assert!(outcomes(Some(bug)).iter().any(|outcome| outcome.result.is_err()), "{bug:?}");
    }
}
