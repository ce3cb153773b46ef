//! A peer while it [loads](Loading) its storage.
//!
//! The protocol needs the lineage in the snapshot. Until that is restored, the peer's other fields are those of a blank server that
//! never runs.

use std::collections::{BTreeMap, VecDeque};

use crate::consensus::{Gap, Loaded, Loading, StorageDone, other_voters};
use crate::election::Notification;
use crate::machine::LastStop;
use crate::tree::DecodedNode;
use crate::types::{DiskState, Epoch, LogEntry, Membership, Now, Recovered, ServerId, Zxid};

use super::state::NodeRecords;
use super::steps::DecodedEntries;
use super::{
    CloseReason, Halt, Input, Message, Output, Peer, PeerConfig, PeerError, Records, ReplicatedState,
    RestoreError, StateRestore, logging, machines,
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
    loading: Loading,
    is_reading: bool,
    /// The snapshot in progress, and what the protocol starts from.
    snapshot: Option<(StateRestore, Recovered)>,
    pub(super) records: Records,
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
        self.is_reading = false;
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
    /// Creates a peer from what its storage has recovered. Its first outputs read the snapshot and the log. Then it looks for a leader.
    ///
    /// `state` is `None`, unless you have already restored the newest snapshot with a [`StateRestore`]. With a storage that keeps
    /// [`Records`], call [`with_records`](Self::with_records) instead.
    ///
    /// # Errors
    ///
    /// Returns an error if the configuration is invalid or contradicts the data, or if `state` does not match the snapshot.
    pub fn new(
        config: PeerConfig,
        recovered: Recovered,
        state: Option<ReplicatedState>,
        now: Now,
    ) -> Result<Self, PeerError> {
        Self::begin(config, recovered, state, Records::default(), now)
    }

    /// Like [`new`](Self::new), but also checks the data against the records that the host has saved.
    ///
    /// # Errors
    ///
    /// Returns an error if the configuration is invalid or contradicts the data, or if the only voter has lost acknowledged writes.
    pub fn with_records(
        mut config: PeerConfig,
        recovered: Recovered,
        records: Records,
        now: Now,
    ) -> Result<Self, PeerError> {
        config.founding.lacks_record = records.lacks_acknowledged(&recovered);
        Self::begin(config, recovered, None, records, now)
    }

    fn begin(
        mut config: PeerConfig,
        mut recovered: Recovered,
        state: Option<ReplicatedState>,
        records: Records,
        now: Now,
    ) -> Result<Self, PeerError> {
        config.validate()?;
        records.check_log(&mut config, &mut recovered)?;
        logging::start(&config, &recovered);
        let last_stop = if config.machines.is_empty() { None } else { records.last_stop.as_ref() };
        let last_stop = last_stop.and_then(|record| LastStop::decode(record, &recovered));
        let replay_to = last_stop.as_ref().map_or(recovered.prev_log_zxid(), |stop| stop.zxid);
        if last_stop.is_some() {
            // A busy server stops without storing its commit point, but it has applied only committed entries.
            recovered.committed = recovered.committed.max(replay_to);
        }
        check(&config, &recovered, state.as_ref())?;
        let last = replay_to.max(recovered.prev_log_zxid());
        let mut start = Box::new(Start {
            loading: Loading::new(config.server, &recovered, config.limits.snapshot_chunk, last),
            is_reading: false,
            snapshot: None,
            records,
            last_stop,
            differing: Vec::new(),
            undecoded: VecDeque::new(),
            decoded: BTreeMap::new(),
            parts_read: 0,
            parts_applied: 0,
            votes: BTreeMap::new(),
            outputs: VecDeque::new(),
        });
        config.ensemble.members().for_each(|(server, _)| start.claim(server));
        if recovered.snapshot.is_some() && state.is_none() {
            start.snapshot = Some((StateRestore::new(&config), recovered));
            return Ok(Self { start: Some(start), ..Self::assemble(config, blank(), None, now) });
        }
        let mut peer = Self::assemble(config, recovered, state, now);
        peer.begin_replay(start);
        Ok(peer)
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
                    Ok(Some((state, recovered))) => self.continue_from(state, recovered),
                    Ok(None) => {}
                    Err(why) => self.halt(why),
                },
            }
        }
    }

    /// Returns the zxid after which the peer still needs entries of the log, or `None` if it needs none now.
    #[must_use]
    pub fn replay_after(&self) -> Option<Zxid> {
        self.keeper.replay_after(&self.core).filter(|_| !self.halted)
    }

    /// Applies the committed entries after [`replay_after`](Self::replay_after), if you have them at hand. The peer then does not
    /// read them.
    pub fn replay(&mut self, entries: Vec<LogEntry>) {
        self.replay_decoded(DecodedEntries::decode(entries));
    }

    pub(super) fn handle_input_while_loading(&mut self, input: Input) {
        let Some(start) = &mut self.start else { return };
        let done = match input {
            Input::Stored(done @ (StorageDone::LogRead { .. } | StorageDone::SnapshotRead { .. })) => done,
            Input::Message { from, message: vote @ Message::Election { notification, .. } } => {
                if notification.wants_answer {
                    start.claim(from);
                }
                if self.core.config.ensemble.member(from).is_some() {
                    start.votes.insert(from, vote);
                }
                return;
            }
            Input::Connect(client, _) => {
                return start.outputs.push_back(Output::closed(client, CloseReason::NotServing));
            }
            Input::DiskFull(full) => return self.keeper.disk_full = full,
            Input::Stop => return self.halted = true,
            _ => return,
        };
        if let Err(why) = start.handle_read(done) {
            self.halt(why);
        }
    }

    pub(super) fn poll_output_while_loading(&mut self) -> Option<Output> {
        while let Some(decoding) = self.poll_decoding() {
            self.handle_decoded(self.core.now, decoding.run());
        }
        let start = self.start.as_mut()?;
        if self.halted || start.is_reading || !start.outputs.is_empty() {
            return start.outputs.pop_front();
        }
        let read = start.loading.next_read();
        start.is_reading = read.is_some();
        if read.is_none() && start.parts_applied == start.parts_read {
            self.halt(Halt::LogGap { after: self.core.state.applied });
            return self.start.as_mut()?.outputs.pop_front();
        }
        read.map(Output::Store)
    }

    fn continue_from(&mut self, state: ReplicatedState, recovered: Recovered) {
        let Some(start) = self.start.take() else { return };
        let is_disk_full = self.keeper.disk_full;
        *self = Self::assemble(self.core.config.clone(), recovered, Some(state), self.core.now);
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

/// Checks that the configuration fits the data, and that the host's `state` does.
fn check(
    config: &PeerConfig,
    recovered: &Recovered,
    state: Option<&ReplicatedState>,
) -> Result<(), PeerError> {
    let others = other_voters(config.server, &recovered.membership);
    if config.standalone && !others.is_empty() {
        return Err(PeerError::NotAlone(others));
    }
    machines::check_program(&config.machines, recovered)?;
    match state.map(ReplicatedState::applied) {
        found @ Some(_) if found != recovered.snapshot => {
            Err(PeerError::State { expected: recovered.snapshot, found })
        }
        _ => Ok(()),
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
