//! A `Consensus` while it [loads](super::loading) its storage, and brings the host's state up to date.

use std::collections::VecDeque;

use bytes::BytesMut;

use crate::election::Notification;
use crate::types::{Lane, Lineage, LogEntry, Now, Recovered, SeededRng, ServerId, Zxid};

use super::io::Content;
use super::loading::{Gap, Loaded, Loading};
use super::logging;
use super::running::Running;
use super::snapshots::{self, CHUNK_LEN};
use super::{
    ConsensusConfig, ConsensusError, ConsensusMessage, ConsensusOutput, LostWrites, Protocol, Records,
    StorageDone, StorageTask,
};

#[derive(Debug)]
pub(super) struct Restoring {
    config: ConsensusConfig,
    recovered: Recovered,
    /// `None` until they are read.
    records: Option<Records>,
    has_lost_writes: bool,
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
            records: None,
            has_lost_writes: false,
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
        if self.records.is_none() { Some(StorageTask::ReadRecords) } else { self.loading.next_read() }
    }

    /// Returns whether `done` is the kind of result that the open read has.
    pub(super) const fn awaits(&self, done: &StorageDone) -> bool {
        match done {
            StorageDone::RecordsRead { .. } => self.records.is_none(),
            StorageDone::LogRead { .. } | StorageDone::SnapshotRead { .. } => self.records.is_some(),
            _ => false,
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
        if let StorageDone::RecordsRead { acknowledged, last_stop, location } = done {
            return self.check_log(Records { acknowledged, last_stop, location });
        }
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
        let mut config = self.config.protocol();
        config.founding.has_lost_writes = self.has_lost_writes;
        let protocol =
            Protocol::new(config, self.recovered, self.lineage, &mut SeededRng::new(self.config.seed));
        let mut running = Running::new(&self.config, protocol, self.replayed, now);
        if let Some(record) = self.records.and_then(|records| records.acknowledged) {
            running.protocol.restore_acknowledged(&record);
        }
        running
    }

    fn check_log(&mut self, records: Records) -> Result<(), ConsensusError> {
        let server = self.config.server;
        let is_only_voter = self.config.voters.iter().all(|voter| voter.server == server);
        self.has_lost_writes = records.check_log(server, is_only_voter, &mut self.recovered).map_err(
            |LostWrites { location, tip, acknowledged }| ConsensusError::WritesLost {
                location,
                tip,
                acknowledged,
            },
        )?;
        self.records = Some(records);
        logging::empty_start(&self.config, &self.recovered);
        Ok(())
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
        for end in self.recovered.epoch_ends.iter() {
            stored.push(*end);
        }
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
