//! Brings the host's state up to date from the storage: the newest snapshot, and then the entries that the storage did not keep
//! in memory.

use std::collections::VecDeque;

use bytes::BytesMut;

use crate::election::Notification;
use crate::types::{Lane, Lineage, LogEntry, Now, Recovered, ServerId, SnapshotChunk, Zxid};

use super::founding::claim_while_loading;
use super::io::Content;
use super::running::Running;
use super::snapshots::{self, CHUNK_LEN};
use super::{ConsensusConfig, ConsensusError, ConsensusMessage, ConsensusOutput, StorageDone, StorageTask};

#[derive(Debug)]
pub(super) struct Loading {
    config: ConsensusConfig,
    recovered: Recovered,
    /// The snapshot that is being read, and its bytes so far.
    snapshot: Option<(Zxid, BytesMut)>,
    lineage: Lineage,
    delivered: Zxid,
    /// How many entries were delivered after the snapshot.
    replayed: u64,
}

impl Loading {
    pub(super) fn new(config: ConsensusConfig, recovered: Recovered) -> Self {
        let snapshot = recovered.snapshot.map(|zxid| (zxid, BytesMut::new()));
        Self { config, recovered, snapshot, lineage: Lineage::default(), delivered: Zxid::ZERO, replayed: 0 }
    }

    pub(super) fn next_read(&self) -> Option<StorageTask> {
        let (learner, after, limit) = (self.config.server, self.delivered, CHUNK_LEN);
        match &self.snapshot {
            Some((zxid, read)) => {
                Some(StorageTask::ReadSnapshot { learner, zxid: *zxid, offset: read.len() as u64, limit })
            }
            None => (after < self.recovered.prev_log_zxid()).then_some(StorageTask::ReadLog { after, limit }),
        }
    }

    /// Notifies all members that this server has data.
    pub(super) fn announce(&self, outputs: &mut VecDeque<ConsensusOutput>) {
        outputs.extend(self.config.members().into_iter().filter_map(|member| self.claim_for(member)));
    }

    /// Answers a request for a vote with the claim that this server has data.
    pub(super) fn answer(&self, from: ServerId, message: &Content, outputs: &mut VecDeque<ConsensusOutput>) {
        if matches!(message, Content::Vote { notification, .. } if notification.wants_answer) {
            outputs.extend(self.claim_for(from));
        }
    }

    fn claim_for(&self, to: ServerId) -> Option<ConsensusOutput> {
        let ensemble = claim_while_loading(&self.recovered).filter(|_| to != self.config.server)?;
        let claim = Content::Vote { ensemble: Some(ensemble), notification: Notification::LOADING };
        Some(ConsensusOutput::Send { to, lane: Lane::Urgent, message: ConsensusMessage(claim) })
    }

    /// Handles the answer to the last read.
    pub(super) fn handle(
        &mut self,
        done: StorageDone,
        outputs: &mut VecDeque<ConsensusOutput>,
    ) -> Result<(), ConsensusError> {
        match (self.snapshot.take(), done) {
            (Some((zxid, read)), StorageDone::SnapshotRead { chunk: Some(chunk), .. }) => {
                self.add_chunk(read, &chunk, outputs).ok_or(ConsensusError::Snapshot(zxid))
            }
            (Some((zxid, _)), _) => Err(ConsensusError::Snapshot(zxid)),
            (None, StorageDone::LogRead { entries, .. }) => self.replay(entries, outputs),
            (None, _) => Err(ConsensusError::LogGap(self.delivered)),
        }
    }

    pub(super) fn finish(self, now: Now) -> Running {
        Running::new(&self.config, self.recovered, self.lineage, self.replayed, now)
    }

    fn add_chunk(
        &mut self,
        mut read: BytesMut,
        chunk: &SnapshotChunk,
        outputs: &mut VecDeque<ConsensusOutput>,
    ) -> Option<()> {
        let is_next = Some(chunk.zxid) == self.recovered.snapshot && chunk.offset == read.len() as u64;
        read.extend_from_slice(&chunk.bytes);
        if !chunk.last {
            self.snapshot = Some((chunk.zxid, read));
            return (is_next && !chunk.bytes.is_empty()).then_some(());
        }
        let (lineage, state) = snapshots::decode(read.freeze()).filter(|_| is_next)?;
        (self.lineage, self.delivered) = (lineage, chunk.zxid);
        outputs.push_back(ConsensusOutput::Restore { zxid: chunk.zxid, state });
        Some(())
    }

    fn replay(
        &mut self,
        entries: Vec<LogEntry>,
        outputs: &mut VecDeque<ConsensusOutput>,
    ) -> Result<(), ConsensusError> {
        let (before, last) = (self.delivered, self.recovered.prev_log_zxid());
        let mut stored = Lineage::default();
        self.recovered.epoch_ends.iter().for_each(|end| stored.push(*end));
        for LogEntry { zxid, payload, .. } in entries {
            if zxid <= last && stored.continues_with(self.delivered, zxid) {
                (self.delivered, self.replayed) = (zxid, self.replayed + 1);
                outputs.push_back(ConsensusOutput::Deliver { zxid, payload });
            }
        }
        if self.delivered > before { Ok(()) } else { Err(ConsensusError::LogGap(before)) }
    }
}
