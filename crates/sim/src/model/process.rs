use std::fmt::Write as _;
use std::sync::Arc;
use std::time::Duration;

use hashbrown::HashMap;

use quorate::hooks::peer_without_records;
use quorate::peer::{
    Answer, ClientRequest, Delivery, DeliveryBatch, Ensemble, Input, MemberChange, Message, Output, Peer,
    PeerConfig, PeerEvent, Request, Role, SessionRequest, StorageDone, StorageTask,
};
use quorate::types::{
    Acl, ClientId, ClusterId, CreateMode, DiskState, Epoch, ErrorCode, Identity, Lane, LogEntry, LogOp,
    Membership, Now, PersistId, Recovered, ServerId, Time, VoterList, WallTime, Write, Zxid,
};

use super::intern::{Interner, fingerprint};
use super::replica::{existing_ensemble, is_valid_write};
use super::search::Violation;
use super::voter_lists::VoterLists;

/// A bug that is deliberately injected into the servers. The model check must find it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum PeerFlaw {
    /// Every disk reports writes as durable before they are.
    PersistedTooEarly,
    /// No disk ever reports a write as durable.
    NeverPersisted,
}

/// One server: its disk, and its process if it runs.
///
/// The production [`Peer`] cannot be copied, but the same inputs always give the same peer. This type therefore stores the
/// inputs, and the peer is rebuilt by replaying them. Peers are compared by a hash of their `Debug` output.
#[derive(Clone)]
pub(super) struct Process {
    server: u64,
    starts: u64,
    clock: Time,
    accepted: Epoch,
    current: Epoch,
    pub(super) membership: Membership,
    pub(super) log: Vec<LogEntry>,
    /// The pending writes, with appends split into single entries. Only the last write of a batch carries the batch's id.
    pub(super) writes: Vec<(Option<PersistId>, LogOp)>,
    pub(super) running: Option<Running>,
}

/// A running process: its inputs, and the state that they lead to.
#[derive(Clone)]
pub(super) struct Running {
    started_at: Time,
    recovered: Arc<Recovered>,
    last_input: Option<Arc<PastInput>>,
    debug_hash: u128,
    pub(super) role: Role,
    pub(super) serving: bool,
    pub(super) epoch: Epoch,
    pub(super) applied: Zxid,
    pub(super) digest: u64,
    /// Whether the members are being changed.
    pub(super) changes_members: bool,
    deadline: Option<Time>,
}

struct PastInput {
    before: Option<Arc<PastInput>>,
    at: Time,
    /// The input, or `None` if the peer was called because a deadline passed.
    input: Option<Input>,
}

impl std::hash::Hash for Process {
    fn hash<H: std::hash::Hasher>(&self, state: &mut H) {
        (self.server, self.starts, self.clock, self.accepted, self.current, &self.membership).hash(state);
        (&self.log, &self.writes, self.running.as_ref().map(|running| running.debug_hash)).hash(state);
    }
}

/// An action on one server.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) enum Action {
    /// The process starts.
    Boot,
    /// The process ends. The first `kept` of the pending writes are on the disk.
    Crash { kept: usize },
    /// A message arrives.
    Receive { from: u64, message: u32 },
    /// The server learns that another server's process has ended.
    Gone(u64),
    /// The disk finishes the next batch.
    Persisted,
    /// This many microseconds pass.
    AdvanceClock(u64),
    /// A client opens the connection with this id and requests a session.
    Connect(u64),
    /// The client of the connection with this id creates a node.
    Create(u64),
    /// The client of the connection with this id requests the membership change.
    ChangeVoters(u64),
}

/// A notice to a client. The `u64` is its connection id.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum ClientNotice {
    Attached(u64),
    /// The client's request is done, with the transaction at this zxid.
    Done(u64, Zxid),
    /// The membership change failed, because the new voters have no quorum.
    ChangeUndone(u64),
    /// Another change of the members is in progress.
    TryAgain(u64),
    Closed(u64),
}

/// The result of an action.
#[derive(Clone, Debug, Default)]
pub(super) struct ProcessStep {
    /// The interner index of the server's new state.
    pub(super) next: u32,
    pub(super) sends: Vec<(u64, Lane, u32)>,
    pub(super) notices: Vec<ClientNotice>,
    pub(super) violation: Option<Violation>,
}

/// All servers, and every per-server state that the search has reached.
///
/// Steps are cached: each pair of server state and action is computed only once.
pub(super) struct Processes {
    count: u64,
    pub(super) voters: VoterLists,
    flaw: Option<PeerFlaw>,
    states: Interner<Process>,
    messages: Vec<Message>,
    numbers: HashMap<u128, u32>,
    steps: HashMap<(u32, Action), Arc<ProcessStep>>,
}

impl Processes {
    pub(super) fn new(count: u64, voters: VoterLists, flaw: Option<PeerFlaw>) -> Self {
        Self {
            count,
            voters,
            flaw,
            states: Interner::new(),
            messages: Vec::new(),
            numbers: HashMap::new(),
            steps: HashMap::new(),
        }
    }

    /// Returns the state of a server that was never started.
    pub(super) fn never_started(&mut self, server: u64) -> u32 {
        self.states.intern(Process {
            server,
            starts: 0,
            clock: Time::from_millis(1_000),
            accepted: Epoch::ZERO,
            current: Epoch::ZERO,
            membership: existing_ensemble(self.voters.initial.clone()),
            log: Vec::new(),
            writes: Vec::new(),
            running: None,
        })
    }

    pub(super) fn state(&self, number: u32) -> &Process {
        self.states.get(number)
    }

    pub(super) fn local_states(&self) -> usize {
        self.states.len()
    }

    pub(super) fn message(&self, number: u32) -> Option<&Message> {
        self.messages.get(number as usize)
    }

    /// Applies an action to the production `Peer` and its disk, and returns the result.
    pub(super) fn step(&mut self, state: u32, action: Action) -> Arc<ProcessStep> {
        if let Some(step) = self.steps.get(&(state, action)) {
            return Arc::clone(step);
        }
        let mut process = self.states.get_arc(state).as_ref().clone();
        let mut step = ProcessStep::default();
        step.violation = self.compute_step(&mut process, action, &mut step).err();
        step.next = self.states.intern(process);
        let step = Arc::new(step);
        self.steps.insert((state, action), Arc::clone(&step));
        step
    }

    fn compute_step(
        &mut self,
        process: &mut Process,
        action: Action,
        step: &mut ProcessStep,
    ) -> Result<(), Violation> {
        let input = match action {
            Action::Boot => {
                process.starts += 1;
                return self.run(process, None, step);
            }
            Action::Crash { kept } => {
                process.running = None;
                for (_, op) in std::mem::take(&mut process.writes).into_iter().take(kept) {
                    process.write(op)?;
                }
                return Ok(());
            }
            Action::Receive { from, message } => {
                let Some(message) = self.message(message).cloned() else { return Ok(()) };
                Some(Input::Message { from: ServerId::new(from), message })
            }
            Action::Gone(other) => Some(Input::PeerGone(ServerId::new(other))),
            Action::Persisted => {
                let mut done = None;
                while done.is_none() && !process.writes.is_empty() {
                    let (id, op) = process.writes.remove(0);
                    process.write(op)?;
                    done = id;
                }
                let (Some(id), None) = (done, &self.flaw) else { return Ok(()) };
                Some(Input::Stored(StorageDone::Written(id)))
            }
            Action::AdvanceClock(micros) => {
                process.clock += Duration::from_micros(micros);
                let due = process.running.as_ref().and_then(|running| running.deadline);
                if due.is_none_or(|due| due > process.clock) {
                    return Ok(());
                }
                None
            }
            Action::Connect(client) => {
                let request = SessionRequest {
                    resume: None,
                    timeout_millis: 60_000,
                    last_seen: Zxid::ZERO,
                    identities: vec![Identity::new("super", "")],
                    accepts_read_only: false,
                };
                Some(Input::Connect(ClientId::new(client), request))
            }
            Action::Create(client) => {
                let path = format!("/of-{client}").as_str().into();
                let write =
                    Write::Create { path, data: None, acl: Acl::open(), mode: CreateMode::PERSISTENT };
                let request = Request::Write { write, number: None };
                Some(Input::Request(ClientRequest { client: ClientId::new(client), tag: 1, request }))
            }
            Action::ChangeVoters(client) => {
                let change = MemberChange::replace_all(self.ensemble(&self.voters.new));
                let request = Request::ChangeMembers(change);
                Some(Input::Request(ClientRequest { client: ClientId::new(client), tag: 2, request }))
            }
        };
        self.run(process, Some(input), step)
    }

    /// Recreates the peer of a running process by replaying its past inputs, and then passes it `input`. `Some(None)`
    /// means that a deadline has passed. If `input` is `None`, starts a new process instead.
    fn run(
        &mut self,
        process: &mut Process,
        input: Option<Option<Input>>,
        step: &mut ProcessStep,
    ) -> Result<(), Violation> {
        let before = match (&process.running, &input) {
            (None, Some(_)) => return Ok(()),
            (running, _) => running.clone(),
        };
        let (started_at, recovered, mut last_input) = match before {
            Some(running) => (running.started_at, running.recovered, running.last_input),
            None => (process.clock, Arc::new(process.recover()), None),
        };
        let config = self.config(process);
        let made = peer_without_records(config, recovered.as_ref().clone(), now(started_at));
        let mut peer =
            made.map_err(|error| Violation::new("WritesAreValid", format!("S{}: {error}", process.server)))?;
        if input.is_some() {
            while peer.poll_output().is_some() {}
        }
        for (at, input) in PastInput::in_order(last_input.as_ref()) {
            feed(&mut peer, at, input);
            while peer.poll_output().is_some() {}
        }
        let mut pending = Vec::from_iter(input);
        loop {
            if let Some(input) = pending.pop() {
                feed(&mut peer, process.clock, input.clone());
                last_input = Some(Arc::new(PastInput { before: last_input, at: process.clock, input }));
            }
            while let Some(output) = peer.poll_output() {
                pending.extend(self.handle_output(process, output, step)?.map(Some));
            }
            if pending.is_empty() {
                break;
            }
        }
        let Some(status) = peer.status(now(process.clock)) else {
            return Err(Violation::new(
                "NoServerHalts",
                format!("S{} has not loaded its data", process.server),
            ));
        };
        let deadline = peer.poll_timeout();
        if deadline.is_some_and(|deadline| deadline <= process.clock) {
            let what = format!("S{} has a deadline that has already passed", process.server);
            return Err(Violation::new("DeadlinesAreInFuture", what));
        }
        let mut debug_output = String::with_capacity(8_192);
        // Writing to a `String` cannot fail.
        let _ = write!(debug_output, "{peer:?}");
        process.running = Some(Running {
            started_at,
            recovered,
            last_input,
            debug_hash: fingerprint(&debug_output),
            role: status.role,
            serving: status.serving,
            epoch: status.epoch,
            applied: status.applied,
            digest: status.digest,
            changes_members: status.next_members.is_some(),
            deadline,
        });
        Ok(())
    }

    /// Carries out an output of a peer. If the output has an immediate result, returns that result as an input for the peer.
    fn handle_output(
        &mut self,
        process: &mut Process,
        output: Output,
        step: &mut ProcessStep,
    ) -> Result<Option<Input>, Violation> {
        let server = process.server;
        match output {
            Output::Store(StorageTask::Write { id, batch }) => {
                process.enqueue(id, batch.ops);
                if self.flaw == Some(PeerFlaw::PersistedTooEarly) {
                    return Ok(Some(Input::Stored(StorageDone::Written(id))));
                }
            }
            // Reports of health may be lost. The order of their arrival would multiply the states.
            Output::Send { message, .. } if crate::env::wording::is_about_health(&message) => {}
            Output::Send { to, lane, message } => {
                let number = self.intern(message);
                step.sends.push((to.number(), lane, number));
            }
            Output::Store(StorageTask::ReadLog { after, .. }) => {
                let entries = process.log.iter().filter(|entry| entry.zxid > after).cloned().collect();
                return Ok(Some(Input::Stored(StorageDone::LogRead { after, entries })));
            }
            Output::Store(StorageTask::ReadSnapshot { .. }) | Output::Store(StorageTask::SaveSnapshot(_)) => {
                return Err(Violation::new(
                    "ModelSuffices",
                    format!("S{server} requests a snapshot, which the model does not support"),
                ));
            }
            Output::Deliver(_, DeliveryBatch::One(Delivery::Connected(connected))) => {
                step.notices.push(ClientNotice::Attached(connected.client.number()))
            }
            Output::Deliver(_, DeliveryBatch::One(Delivery::Reply(reply))) => {
                let client = reply.client.number();
                step.notices.push(match reply.result {
                    Ok(Answer::Written(_) | Answer::Found(_)) => ClientNotice::Done(client, reply.zxid),
                    Err(refusal) if refusal.code == ErrorCode::NewConfigNoQuorum => {
                        ClientNotice::ChangeUndone(client)
                    }
                    Err(refusal) if refusal.code == ErrorCode::ReconfigInProgress => {
                        ClientNotice::TryAgain(client)
                    }
                    other => {
                        return Err(Violation::new("WritesAreAnswered", format!("S{server}: {other:?}")));
                    }
                });
            }
            Output::Deliver(client, DeliveryBatch::One(Delivery::Closed(_))) => {
                step.notices.push(ClientNotice::Closed(client.number()))
            }
            Output::Event(PeerEvent::PeerMisbehaved { peer, what }) => {
                return Err(Violation::new(
                    "NobodyIsAccused",
                    format!("S{server} reports that S{peer} misbehaved: {what}"),
                ));
            }
            Output::Event(_) | Output::Store(_) | Output::Deliver(..) | Output::SetPeers(_) => {}
            Output::Halt(why) => return Err(Violation::new("NoServerHalts", format!("S{server}: {why}"))),
        }
        Ok(None)
    }

    fn intern(&mut self, message: Message) -> u32 {
        let messages = &mut self.messages;
        *self.numbers.entry(fingerprint(&format!("{message:?}"))).or_insert_with(|| {
            messages.push(message);
            u32::try_from(messages.len() - 1).unwrap_or(u32::MAX)
        })
    }

    fn config(&self, process: &Process) -> PeerConfig {
        let mut seed = [0; 32];
        for (slot, byte) in
            seed.iter_mut().zip([process.server, process.starts].map(u64::to_le_bytes).concat())
        {
            *slot = byte;
        }
        let ensemble = self.ensemble(&self.voters.initial);
        PeerConfig::new(ClusterId::new(1), ServerId::new(process.server), ensemble, seed)
    }

    /// Returns the ensemble with these voters. All other servers observe.
    fn ensemble(&self, voters: &VoterList) -> Ensemble {
        let all = (1..=self.count).map(ServerId::new);
        let (voters, observers): (Vec<_>, Vec<_>) = all.partition(|server| voters.contains(*server));
        Ensemble::majority(voters).with_observers(observers)
    }
}

impl Process {
    /// Returns the microseconds until the next deadline. `None` if the process does not run.
    pub(super) fn time_to_deadline(&self) -> Option<u64> {
        let deadline = self.running.as_ref()?.deadline?;
        u64::try_from(deadline.since(self.clock).as_micros()).ok()
    }

    /// Returns whether the disk holds this entry.
    pub(super) fn holds(&self, zxid: Zxid) -> bool {
        self.log.iter().any(|entry| entry.zxid == zxid)
    }

    fn recover(&self) -> Recovered {
        Recovered {
            accepted_epoch: self.accepted,
            current_epoch: self.current,
            membership: self.membership.clone(),
            committed: Zxid::ZERO,
            epoch_ends: Vec::new(),
            snapshot: None,
            log_start: Zxid::ZERO,
            log: self.log.clone(),
            disk_state: DiskState::Intact,
        }
    }

    fn enqueue(&mut self, id: PersistId, ops: Vec<LogOp>) {
        for op in ops {
            match op {
                LogOp::Append(entries) => {
                    self.writes.extend(entries.into_iter().map(|entry| (None, LogOp::Append(vec![entry]))));
                }
                // This disk forgets the commit point. All properties must hold even if a server knows as little as possible after a restart.
                LogOp::Committed(_) => {}
                op => self.writes.push((None, op)),
            }
        }
        match self.writes.last_mut() {
            Some((last @ None, _)) => *last = Some(id),
            // The batch has added no pending write. Add a placeholder, so that the batch's completion is still reported.
            _ => self.writes.push((Some(id), LogOp::Committed(Zxid::ZERO))),
        }
    }

    /// Writes to the disk, which rejects invalid writes.
    fn write(&mut self, op: LogOp) -> Result<(), Violation> {
        if matches!(op, LogOp::Committed(_)) {
            return Ok(());
        }
        if !is_valid_write(&op, self.accepted, self.current, &self.log) {
            let what = format!(
                "the disk of S{}, with accepted epoch {} and current epoch {}, cannot write {op:?}",
                self.server, self.accepted, self.current
            );
            return Err(Violation::new("WritesAreValid", what));
        }
        match op {
            LogOp::AcceptedEpoch(epoch) => self.accepted = epoch,
            LogOp::Membership(membership) => self.membership = membership,
            LogOp::CurrentEpoch(epoch) => self.current = epoch,
            LogOp::Append(entries) => self.log.extend(entries),
            LogOp::TruncateAfter(at) => self.log.retain(|entry| entry.zxid <= at),
            LogOp::Committed(_)
            | LogOp::Conflict(_)
            | LogOp::BackUpAfter(_)
            | LogOp::ResetTo(_)
            | LogOp::PurgeUpTo(_) => {}
        }
        Ok(())
    }
}

impl PastInput {
    /// Returns all inputs, oldest first.
    fn in_order(last: Option<&Arc<Self>>) -> Vec<(Time, Option<Input>)> {
        let mut all = Vec::new();
        let mut at = last;
        while let Some(past) = at {
            all.push((past.at, past.input.clone()));
            at = past.before.as_ref();
        }
        all.reverse();
        all
    }
}

fn feed(peer: &mut Peer, at: Time, input: Option<Input>) {
    match input {
        Some(input) => peer.handle_input(now(at), input),
        None => peer.handle_timeout(now(at)),
    }
}

/// Pairs `time` with a constant wall-clock time. No decision in the model depends on the wall clock.
fn now(time: Time) -> Now {
    Now { time, wall: WallTime::from_millis(0) }
}
