//! A `Consensus` while it [loads](super::loading) its storage, and brings the host's state up to date.

use std::collections::VecDeque;

use bytes::BytesMut;

use crate::election::Notification;
use crate::types::{Lane, Lineage, LogEntry, Now, Recovered, ServerId, Zxid};

use super::io::Content;
use super::loading::{Gap, Loaded, Loading};
use super::running::Running;
use super::snapshots::{self, CHUNK_LEN};
use super::{ConsensusConfig, ConsensusError, ConsensusMessage, ConsensusOutput, StorageDone, StorageTask};

#[derive(Debug)]
pub(super) struct Restoring {
    config: ConsensusConfig,
    recovered: Recovered,
    loading: Loading,
    /// The bytes of the snapshot so far.
    snapshot: BytesMut,
    lineage: Lineage,
    delivered: Zxid,
    /// How many entries were delivered after the snapshot.
    replayed: u64,
}

impl Restoring {
    pub(super) fn new(config: ConsensusConfig, recovered: Recovered) -> Self {
        Self {
            loading: Loading::new(config.server, &recovered, CHUNK_LEN, recovered.prev_log_zxid()),
            config,
            recovered,
            snapshot: BytesMut::new(),
            lineage: Lineage::default(),
            delivered: Zxid::ZERO,
            replayed: 0,
        }
    }

    pub(super) fn next_read(&self) -> Option<StorageTask> {
        self.loading.next_read()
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
        let claim = Content::Vote {
            ensemble: Some(self.loading.claim_for(to)?),
            notification: Notification::LOADING,
        };
        Some(ConsensusOutput::Send { to, lane: Lane::Urgent, message: ConsensusMessage(claim) })
    }

    /// Handles the answer to the last read.
    pub(super) fn handle(
        &mut self,
        done: StorageDone,
        outputs: &mut VecDeque<ConsensusOutput>,
    ) -> Result<(), ConsensusError> {
        match self.loading.handle(done) {
            Ok(Loaded::Chunk(chunk)) => {
                self.snapshot.extend_from_slice(&chunk.bytes);
                if chunk.last { self.restore(chunk.zxid, outputs) } else { Ok(()) }
            }
            Ok(Loaded::Entries(entries)) => self.replay(entries, outputs),
            Err(Gap::Snapshot { zxid, .. }) => Err(ConsensusError::Snapshot(zxid)),
            Err(Gap::Log { after }) => Err(ConsensusError::LogGap(after)),
        }
    }

    pub(super) fn finish(self, now: Now) -> Running {
        Running::new(&self.config, self.recovered, self.lineage, self.replayed, now)
    }

    fn restore(&mut self, zxid: Zxid, outputs: &mut VecDeque<ConsensusOutput>) -> Result<(), ConsensusError> {
        let (lineage, state) =
            snapshots::decode(self.snapshot.split().freeze()).ok_or(ConsensusError::Snapshot(zxid))?;
        self.lineage = lineage;
        self.delivered = zxid;
        outputs.push_back(ConsensusOutput::Restore { zxid, state });
        Ok(())
    }

    fn replay(
        &mut self,
        entries: Vec<LogEntry>,
        outputs: &mut VecDeque<ConsensusOutput>,
    ) -> Result<(), ConsensusError> {
        let mut stored = Lineage::default();
        self.recovered.epoch_ends.iter().for_each(|end| stored.push(*end));
        for LogEntry { zxid, payload, .. } in entries {
            if !stored.continues_with(self.delivered, zxid) {
                return Err(ConsensusError::LogGap(self.delivered));
            }
            self.delivered = zxid;
            self.replayed += 1;
            outputs.push_back(ConsensusOutput::Deliver { zxid, payload });
        }
        Ok(())
    }
}
