//! A peer while it [loads](Loading) its storage.
//!
//! The protocol needs the lineage in the snapshot. Until that is restored, the peer's other fields are those of a blank server that
//! never runs.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;

use crate::consensus::{Gap, Loaded, Loading, LostWrites, Records, StorageDone, StorageTask, other_voters};
use crate::election::Notification;
use crate::machine::LastStop;
use crate::tree::DecodedNode;
use crate::types::{DiskState, EnsembleId, Epoch, LogEntry, Membership, Now, Recovered, ServerId, Zxid};

use super::state::NodeRecords;
use super::steps::DecodedEntries;
use super::{
    CloseReason, Halt, Input, Message, Output, Peer, PeerConfig, PeerError, ReplicatedState, RestoreError,
    StateRestore, logging, machines,
};

/// Decodes a part of a snapshot or of the log, on any thread; see [`Peer::poll_decoding`].
#[derive(Debug)]
#[must_use]
pub struct Decoding {
    number: u64,
    len: usize,
    part: Part<NodeRecords, Vec<LogEntry>>,
}

/// The result of a [`Decoding`].
#[derive(Debug)]
#[must_use]
pub struct Decoded {
    number: u64,
    part: DecodedPart,
}

type DecodedPart = Part<Result<Vec<DecodedNode>, RestoreError>, DecodedEntries>;

#[derive(Debug)]
enum Part<Nodes, Entries> {
    Nodes { nodes: Nodes, is_last: bool },
    Entries(Entries),
}

impl Decoding {
    /// Returns how many bytes there are to decode.
    #[must_use]
    pub fn size(&self) -> usize {
        self.len
    }

    /// Does the work.
    pub fn run(self) -> Decoded {
        let part = match self.part {
            Part::Nodes { nodes, is_last } => Part::Nodes { nodes: nodes.decode(), is_last },
            Part::Entries(entries) => Part::Entries(DecodedEntries::decode(entries)),
        };
        Decoded { number: self.number, part }
    }
}

#[derive(Debug)]
pub(super) struct Start {
    /// What the storage has recovered, until its records are read.
    unchecked: Option<Recovered>,
    pub(super) ensemble: Option<EnsembleId>,
    pub(super) newest_snapshot: Option<Zxid>,
    loading: Loading,
    open: Option<OpenTask>,
    /// The snapshot in progress, and what the protocol starts from.
    snapshot: Option<(StateRestore, Recovered)>,
    records: Records,
    /// The record of acknowledgements to save, if the storage has none.
    placeholder: Option<Bytes>,
    last_stop: Option<LastStop>,
    /// The machines that differed from that record.
    differing: Vec<String>,
    /// The parts that the host has not taken.
    undecoded: VecDeque<Decoding>,
    /// The parts that wait for an earlier one, by number.
    decoded: BTreeMap<u64, DecodedPart>,
    parts_read: u64,
    parts_applied: u64,
    /// The last vote of each listed server. The rule for bootstrapping needs their claims.
    votes: BTreeMap<ServerId, Message>,
    /// The peer's other outputs wait until it has loaded.
    pub(super) outputs: VecDeque<Output>,
}

/// The task whose result a start waits for.
#[derive(Clone, Copy, Debug)]
enum OpenTask {
    Records,
    Data,
    Placeholder,
}

impl Start {
    fn claim(&mut self, to: ServerId) {
        if let Some(ensemble) = self.loading.claim_for(to) {
            let message = Message::Election {
                ensemble: Some(ensemble),
                members: Zxid::ZERO,
                notification: Notification::LOADING,
            };
            self.outputs.push_back(Output::Send { to, lane: message.lane(), message });
        }
    }

    fn handle_read(&mut self, done: StorageDone) -> Result<(), Halt> {
        let (len, part) = match (self.loading.handle(done), &mut self.snapshot) {
            (Ok(Loaded::Chunk(chunk)), Some((restore, _))) => {
                let nodes = restore.split(&chunk).map_err(|cause| unrestorable(chunk.zxid, cause))?;
                (chunk.bytes.len(), Part::Nodes { nodes, is_last: chunk.last })
            }
            (Ok(Loaded::Chunk(_)), None) => return Ok(()),
            (Ok(Loaded::Entries(entries)), _) => {
                (entries.iter().map(|entry| entry.payload.len()).sum(), Part::Entries(entries))
            }
            (Err(Gap::Snapshot { zxid, offset }), _) => return Err(Halt::SnapshotGap { zxid, offset }),
            (Err(Gap::Log { after }), _) => return Err(Halt::LogGap { after }),
        };
        self.undecoded.push_back(Decoding { number: self.parts_read, len, part });
        self.parts_read += 1;
        Ok(())
    }

    /// Adds nodes to the snapshot in progress. Returns the state after the last ones.
    fn add_nodes(
        &mut self,
        nodes: Result<Vec<DecodedNode>, RestoreError>,
        is_last: bool,
    ) -> Result<Option<(ReplicatedState, Recovered)>, Halt> {
        let Some((restore, recovered)) = &mut self.snapshot else { return Ok(None) };
        let zxid = recovered.snapshot.unwrap_or_default();
        nodes.and_then(|nodes| restore.add(nodes)).map_err(|cause| unrestorable(zxid, cause))?;
        let Some((restore, recovered)) = self.snapshot.take_if(|_| is_last) else { return Ok(None) };
        let state = restore.finish().map_err(|cause| unrestorable(zxid, cause))?;
        if state.applied() == zxid {
            Ok(Some((state, recovered)))
        } else {
            Err(Halt::SnapshotGap { zxid, offset: 0 })
        }
    }
}

/// # Start
impl Peer {
    /// Creates a peer from what its storage has recovered. Its first outputs read the records, the snapshot and the log. Then it looks for a
    /// leader.
    ///
    /// # Errors
    ///
    /// Returns an error if the configuration is invalid or contradicts the data.
    pub fn new(config: PeerConfig, recovered: Recovered, now: Now) -> Result<Self, PeerError> {
        config.validate()?;
        let others = other_voters(config.server, &recovered.membership);
        if config.standalone && !others.is_empty() {
            return Err(PeerError::NotAlone(others));
        }
        let mut start = Start {
            ensemble: recovered.membership.ensemble,
            newest_snapshot: recovered.snapshot,
            loading: Loading::new(
                config.server,
                &recovered,
                config.limits.snapshot_chunk,
                recovered.prev_log_zxid(),
            ),
            unchecked: Some(recovered),
            open: None,
            snapshot: None,
            records: Records::default(),
            placeholder: None,
            last_stop: None,
            differing: Vec::new(),
            undecoded: VecDeque::new(),
            decoded: BTreeMap::new(),
            parts_read: 0,
            parts_applied: 0,
            votes: BTreeMap::new(),
            outputs: config.first_addresses().map(Output::SetPeers).into_iter().collect(),
        };
        for (server, _) in config.ensemble.members() {
            start.claim(server);
        }
        Ok(Self { start: Some(Box::new(start)), ..Self::assemble(config, blank(), None, now) })
    }

    /// Checks the data against its records, and begins to load it.
    fn handle_records(&mut self, records: Records) -> Result<(), PeerError> {
        let Some(start) = &mut self.start else { return Ok(()) };
        let Some(mut recovered) = start.unchecked.take() else { return Ok(()) };
        let config = &mut self.core.config;
        config.founding.lacks_record = records.lacks_acknowledged(&recovered);
        start.placeholder = records.placeholder(&recovered);
        let server = config.server;
        let is_only_voter =
            config.ensemble.members().all(|(other, member)| other == server || !member.voting);
        config.founding.has_lost_writes = records.check_log(server, is_only_voter, &mut recovered).map_err(
            |LostWrites { location, tip, acknowledged }| PeerError::WritesLost {
                location,
                tip,
                acknowledged,
            },
        )?;
        logging::start(config, &recovered);
        let last_stop = if config.machines.is_empty() { None } else { records.last_stop.as_ref() };
        start.last_stop = last_stop.and_then(|record| LastStop::decode(record, &recovered));
        let replay_to = start.last_stop.as_ref().map_or(recovered.prev_log_zxid(), |stop| stop.zxid);
        if start.last_stop.is_some() {
            // A busy server stops without storing its commit point, but it has applied only committed entries.
            recovered.committed = recovered.committed.max(replay_to);
        }
        machines::check_program(&config.machines, &recovered)?;
        let last = replay_to.max(recovered.prev_log_zxid());
        start.loading = Loading::new(server, &recovered, config.limits.snapshot_chunk, last);
        start.records = records;
        if recovered.snapshot.is_some() {
            start.snapshot = Some((StateRestore::new(config), recovered));
        } else {
            self.continue_from(None, recovered);
        }
        Ok(())
    }

    /// Returns whether the peer still reads its storage, or has halted while it did. Until that ends, it only tells the other
    /// servers that it has data, and refuses clients.
    #[must_use]
    pub fn is_loading(&self) -> bool {
        self.start.is_some()
    }

    /// Takes the decoding of what the peer has just read, so that a large state loads on several cores. Pass the result to
    /// [`handle_decoded`](Self::handle_decoded).
    ///
    /// This is optional: the next [`poll_output`](Self::poll_output) does whatever the host has not taken.
    pub fn poll_decoding(&mut self) -> Option<Decoding> {
        self.start.as_mut()?.undecoded.pop_front()
    }

    /// Handles the result of a decoding, like an input. The results may arrive in any order.
    pub fn handle_decoded(&mut self, now: Now, decoded: Decoded) {
        self.core.now = now;
        if let Some(start) = &mut self.start {
            start.decoded.insert(decoded.number, decoded.part);
        }
        while !self.halted
            && let Some(start) = &mut self.start
            && let Some(part) = start.decoded.remove(&start.parts_applied)
        {
            start.parts_applied += 1;
            match part {
                Part::Entries(entries) => self.replay_decoded(entries),
                Part::Nodes { nodes, is_last } => match start.add_nodes(nodes, is_last) {
                    Ok(Some((state, recovered))) => self.continue_from(Some(state), recovered),
                    Ok(None) => {}
                    Err(why) => self.halt(why),
                },
            }
        }
    }

    /// Returns the zxid after which the peer still needs entries of the log, or `None` if it needs none now.
    pub(super) fn replay_after(&self) -> Option<Zxid> {
        if self.halted { None } else { self.keeper.replay_after(&self.core) }
    }

    pub(super) fn handle_input_while_loading(&mut self, input: Input) {
        let Some(start) = &mut self.start else { return };
        match input {
            Input::Stored(done) => self.handle_stored_while_loading(done),
            Input::Message { from, message: vote @ Message::Election { notification, .. } } => {
                if notification.wants_answer {
                    start.claim(from);
                }
                if self.core.config.ensemble.member(from).is_some() {
                    start.votes.insert(from, vote);
                }
            }
            Input::Connect(client, _) => {
                start.outputs.push_back(Output::closed(client, CloseReason::NotServing))
            }
            Input::DiskFull(full) => self.keeper.disk_full = full,
            Input::Stop => self.halted = true,
            _ => {}
        }
    }

    /// Ignores a result that does not answer the open task.
    fn handle_stored_while_loading(&mut self, done: StorageDone) {
        let Some(start) = &mut self.start else { return };
        let handled = match (start.open, done) {
            (Some(OpenTask::Records), StorageDone::RecordsRead { acknowledged, last_stop, location }) => {
                start.open = None;
                self.handle_records(Records { acknowledged, last_stop, location }).map_err(Halt::from)
            }
            (
                Some(OpenTask::Data),
                done @ (StorageDone::LogRead { .. } | StorageDone::SnapshotRead { .. }),
            ) => {
                start.open = None;
                start.handle_read(done)
            }
            (Some(OpenTask::Placeholder), StorageDone::AcknowledgedSaved) => {
                start.open = None;
                self.continue_loading();
                Ok(())
            }
            _ => Ok(()),
        };
        if let Err(why) = handled {
            self.halt(why);
        }
    }

    pub(super) fn poll_output_while_loading(&mut self) -> Option<Output> {
        while let Some(decoding) = self.poll_decoding() {
            self.handle_decoded(self.core.now, decoding.run());
        }
        let start = self.start.as_mut()?;
        if self.halted || start.open.is_some() || !start.outputs.is_empty() {
            return start.outputs.pop_front();
        }
        if start.unchecked.is_some() {
            start.open = Some(OpenTask::Records);
            return Some(Output::Store(StorageTask::ReadRecords));
        }
        let read = start.loading.next_read();
        start.open = read.as_ref().map(|_| OpenTask::Data);
        if read.is_none() && start.parts_applied == start.parts_read {
            self.halt(Halt::LogGap { after: self.core.state.applied });
            return self.start.as_mut()?.outputs.pop_front();
        }
        read.map(Output::Store)
    }

    fn continue_from(&mut self, state: Option<ReplicatedState>, recovered: Recovered) {
        let Some(start) = self.start.take() else { return };
        let is_disk_full = self.keeper.disk_full;
        *self = Self::assemble(self.core.config.clone(), recovered, state, self.core.now);
        self.keeper.disk_full = is_disk_full;
        self.begin_replay(start);
    }

    /// Starts the protocol. Its outputs wait until the log is replayed.
    fn begin_replay(&mut self, start: Box<Start>) {
        self.core.refresh_members();
        self.core.protocol.start(self.core.now.time);
        if let Some(record) = &start.records.acknowledged {
            self.core.protocol.restore_acknowledged(record);
        }
        if let Some(stop) = &start.last_stop {
            self.replay_until(stop);
        }
        self.start = Some(start);
        self.continue_loading();
    }

    /// Compares the machines with their record, if the replay has just reached it.
    pub(super) fn compare_with_record(&mut self) {
        if let Some(start) = &mut self.start
            && let Some(stop) = &start.last_stop
            && stop.zxid == self.core.state.applied
        {
            start.differing = stop.differing(&self.core.state.machines);
        }
    }

    /// Ends the start if the whole log is replayed.
    pub(super) fn continue_loading(&mut self) {
        let Some(start) = self.start.as_mut().filter(|start| start.snapshot.is_none() && !self.halted) else {
            return;
        };
        if let Some(applied) = self.keeper.replay_after(&self.core) {
            return start.loading.skip_to(applied);
        }
        let location = std::mem::take(&mut start.records.location);
        let differing = std::mem::take(&mut start.differing);
        let difference =
            start.last_stop.take().and_then(|stop| self.check_replay(stop.zxid, differing, location));
        if self.halted {
            return;
        }
        if let Some(error) = difference {
            logging::replay_differs(self.core.config.server, &error);
        }
        // This comes last, because a refused start must change nothing.
        if let Some(start) = &mut self.start
            && let Some(record) = start.placeholder.take()
        {
            start.open = Some(OpenTask::Placeholder);
            return start.outputs.push_back(Output::Store(StorageTask::SaveAcknowledged(record)));
        }
        let Some(start) = self.start.take() else { return };
        // The first vote repeats a claim that the host has not sent yet.
        self.core
            .outputs
            .extend(start.outputs.into_iter().filter(|output| matches!(output, Output::Deliver(..))));
        for (from, vote) in start.votes {
            self.handle_message(from, vote);
        }
    }
}

fn unrestorable(zxid: Zxid, cause: RestoreError) -> Halt {
    match cause {
        RestoreError::FeatureLevel(unsupported) => unsupported.into(),
        RestoreError::Machine(error) => error.into(),
        cause => Halt::Restore { zxid, cause },
    }
}

fn blank() -> Recovered {
    Recovered {
        accepted_epoch: Epoch::ZERO,
        current_epoch: Epoch::ZERO,
        membership: Membership::default(),
        committed: Zxid::ZERO,
        snapshot: None,
        log_start: Zxid::ZERO,
        epoch_ends: Vec::new(),
        log: Vec::new(),
        disk_state: DiskState::Intact,
    }
}
