use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use hashbrown::HashMap;

use quorate::hooks;
use quorate::types::{
    DiskState, EnsembleId, Epoch, Lane, Lineage, LogEntry, LogOp, Membership, PersistId, Recovered,
    SeededRng, ServerId, Time, Voter, VoterList, Zxid,
};
use quorate::zab::{Body, Zab, ZabConfig, ZabEvent, ZabMessage, ZabOutput, ZabRole};

use super::intern::Interner;
use super::links::Links;
use super::search::Violation;
use super::voter_lists::VoterLists;

/// The fixed time of all servers. After each step, the clock of the server's `Zab` is reset to this time.
const NOW: Time = Time::from_millis(100_000_000);

/// Longer than any timeout of a server.
const LONGER_THAN_ANY_TIMEOUT: Duration = Duration::from_secs(10_000);

/// A special value of `Replica::starts` that marks a server that can no longer affect the run. Only the disk of such a server is
/// kept. Normally `starts` counts how often the server has started, and never gets this high.
const DISK_ONLY: u64 = 100;

/// A bug that is deliberately injected into the servers. The model check must find it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ZabFlaw {
    /// Every disk reports writes as durable before they are.
    PersistedTooEarly,
    /// Every disk writes a new current epoch ahead of entries that were queued earlier.
    EpochBeforeHistory,
    /// Every server treats itself alone as a quorum.
    SingleQuorum,
}

/// One server: its disk, and its process if it runs.
#[derive(Clone, Hash)]
pub(super) struct Replica {
    pub(super) server: u64,
    pub(super) zab: Option<Zab>,
    pub(super) accepted: Epoch,
    pub(super) current: Epoch,
    membership: Membership,
    pub(super) log: Vec<LogEntry>,
    /// The pending writes, with appends split into single entries. Only the last part of a write carries its ticket.
    writes: Vec<(Option<PersistId>, LogOp)>,
    /// The number of entries that the process has applied.
    pub(super) applied: usize,
    starts: u64,
    pub(super) links: Links,
}

/// An input of one server.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) enum Input {
    /// The process starts.
    Boot,
    /// The process ends. The first `kept` of the pending writes are on the disk.
    Crash { kept: usize },
    /// The server is elected.
    Lead,
    /// Another server is elected.
    Follow(u64),
    /// A message arrives.
    Arrive { from: u64, message: u32 },
    /// The disk finishes the next write.
    Persisted,
    /// The server receives nothing for so long that it gives up its role.
    TimeOut,
    /// The next deadline passes: either a heartbeat or another attempt to join the leader is due.
    Tick,
    /// The server proposes a transaction. The number makes its payload unique.
    Propose(u32),
    /// The leader starts to change the voters.
    ChangeVoters,
}

/// The result of an input.
#[derive(Clone, Debug, Default)]
pub(super) struct ReplicaStep {
    /// The interner index of the server's new state.
    pub(super) next: u32,
    pub(super) sends: Vec<(u64, Lane, u32)>,
    /// The applied entries, each with its index in the log.
    pub(super) applied: Vec<(usize, LogEntry)>,
    pub(super) proposed: Option<(Zxid, Bytes)>,
    /// The epoch that the server begins as leader in this step. The server's log after the step is the initial history of that epoch.
    pub(super) begins: Option<Epoch>,
    pub(super) established: Option<Epoch>,
    /// The epoch that the disk recorded as the server's current epoch in this step.
    pub(super) entered: Option<Epoch>,
    pub(super) violation: Option<Violation>,
}

/// All servers, and every per-server state that the search has reached.
///
/// Steps are cached: the production `Zab` runs only once for each pair of server state and input.
pub(super) struct Replicas {
    count: u64,
    pub(super) voters: VoterLists,
    flaw: Option<ZabFlaw>,
    states: Interner<Replica>,
    messages: Interner<ZabMessage>,
    steps: HashMap<(u32, Input), Arc<ReplicaStep>>,
}

impl Replicas {
    pub(super) fn new(count: u64, voters: VoterLists, flaw: Option<ZabFlaw>) -> Self {
        Self {
            count,
            voters,
            flaw,
            states: Interner::new(),
            messages: Interner::new(),
            steps: HashMap::new(),
        }
    }

    /// Returns the state of a server that was never started.
    pub(super) fn never_started(&mut self, server: u64) -> u32 {
        self.states.intern(Replica {
            server,
            zab: None,
            accepted: Epoch::ZERO,
            current: Epoch::ZERO,
            membership: existing_ensemble(self.config(server).voters),
            log: Vec::new(),
            writes: Vec::new(),
            applied: 0,
            starts: 0,
            links: Links::default(),
        })
    }

    /// Returns `state` reduced to its disk, for a server that can no longer affect the run.
    pub(super) fn disk_only(&mut self, state: u32) -> u32 {
        let disk_only = Replica {
            zab: None,
            writes: Vec::new(),
            applied: 0,
            starts: DISK_ONLY,
            links: Links::default(),
            ..self.states.get(state).clone()
        };
        self.states.intern(disk_only)
    }

    pub(super) fn local_states(&self) -> usize {
        self.states.len()
    }

    pub(super) fn state(&self, number: u32) -> &Replica {
        self.states.get(number)
    }

    pub(super) fn message(&self, number: u32) -> Arc<ZabMessage> {
        self.messages.get_arc(number)
    }

    /// Applies an input to the production `Zab` and its disk, and returns the result.
    pub(super) fn step(&mut self, state: u32, input: Input) -> Arc<ReplicaStep> {
        if let Some(step) = self.steps.get(&(state, input)) {
            return Arc::clone(step);
        }
        let mut replica = self.states.get_arc(state).as_ref().clone();
        let mut step = ReplicaStep::default();
        step.violation = self.compute_step(&mut replica, input, &mut step).err();
        step.next = self.states.intern(replica);
        let step = Arc::new(step);
        self.steps.insert((state, input), Arc::clone(&step));
        step
    }

    fn compute_step(
        &mut self,
        replica: &mut Replica,
        input: Input,
        step: &mut ReplicaStep,
    ) -> Result<(), Violation> {
        let mut now = NOW;
        match input {
            Input::Boot => {
                replica.starts += 1;
                let seed = replica.server * 1_000 + replica.starts;
                let config = self.config(replica.server);
                let zab =
                    Zab::new(config, replica.recover(), Lineage::default(), SeededRng::seed_from_u64(seed));
                replica.zab = Some(zab);
            }
            Input::Crash { kept } => {
                replica.zab = None;
                replica.links = Links::default();
                replica.applied = 0;
                for (_, op) in std::mem::take(&mut replica.writes).into_iter().take(kept) {
                    replica.write(op, step)?;
                }
            }
            Input::Persisted => {
                let mut done = None;
                while done.is_none() && !replica.writes.is_empty() {
                    let (ticket, op) = replica.writes.remove(0);
                    replica.write(op, step)?;
                    done = ticket;
                }
                if let (Some(ticket), Some(zab)) = (done, &mut replica.zab) {
                    zab.handle_persisted(NOW, ticket);
                }
            }
            Input::Lead => {
                if let Some(zab) = &mut replica.zab {
                    zab.lead(NOW);
                }
            }
            Input::Follow(leader) => {
                if let Some(zab) = &mut replica.zab {
                    zab.follow(NOW, ServerId::new(leader));
                }
            }
            Input::Arrive { from, message } => {
                let message = self.messages.get_arc(message);
                if let Some(zab) = &mut replica.zab {
                    replica.links.receive(from, &message);
                    zab.handle_message(NOW, ServerId::new(from), message.as_ref().clone());
                }
            }
            Input::TimeOut | Input::Tick => {
                if let Some(zab) = &mut replica.zab {
                    let next = zab.poll_timeout().unwrap_or(NOW);
                    now = if input == Input::Tick { next } else { NOW + LONGER_THAN_ANY_TIMEOUT };
                    zab.handle_timeout(now);
                    let own = ServerId::new(replica.server);
                    let needs_nobody = || zab.quorum().is_reached(|server| server == own);
                    if input == Input::TimeOut && zab.role() == ZabRole::Leader && needs_nobody() {
                        // A leader that is a quorum by itself never times out, so the model makes it step down.
                        zab.step_down(now);
                    }
                }
            }
            Input::Propose(number) => {
                if let Some(zab) = &mut replica.zab {
                    let payload = Bytes::from(format!("{number} of S{}", replica.server));
                    let zxid = zab.propose(payload.clone());
                    step.proposed = zxid.ok().map(|zxid| (zxid, payload));
                }
            }
            Input::ChangeVoters => {
                let new = &self.voters.new;
                if let Some(zab) = &mut replica.zab {
                    zab.change_voters(NOW, new.clone());
                }
            }
        }
        self.handle_outputs(replica, step)?;
        let Some(zab) = &mut replica.zab else { return Ok(()) };
        if zab.poll_timeout().is_some_and(|next| next <= now) {
            return Err(Violation::new(
                "DeadlinesAreInFuture",
                format!("S{} has a deadline that has already passed", replica.server),
            ));
        }
        if input == Input::TimeOut && zab.role() != ZabRole::Idle {
            let what = format!(
                "S{} is still {:?} after it received nothing for too long",
                replica.server,
                zab.role()
            );
            return Err(Violation::new("SilenceEndsRoles", what));
        }
        hooks::shift_zab_clock(zab, NOW);
        replica.links.prune(zab);
        replica.check_candidate()
    }

    /// Carries out the outputs of the server's `Zab`.
    fn handle_outputs(&mut self, replica: &mut Replica, step: &mut ReplicaStep) -> Result<(), Violation> {
        while let Some(output) = replica.zab.as_mut().and_then(Zab::poll_output) {
            match output {
                // This disk forgets the commit point. All properties must hold even if a server knows as little as possible after a restart.
                ZabOutput::Persist { op: LogOp::Committed(_), .. } => {}
                ZabOutput::Persist { id: ticket, op } => {
                    if let LogOp::CurrentEpoch(epoch) = op
                        && replica.role() == ZabRole::Leader
                    {
                        step.begins = Some(epoch);
                    }
                    self.enqueue(replica, ticket, op);
                }
                ZabOutput::Send { to, lane, message } => {
                    if !replica.links.has_sent(&message) {
                        replica.check_message(&message)?;
                    }
                    replica.links.send(to.number(), &message);
                    step.sends.push((to.number(), lane, self.messages.intern(message)));
                }
                ZabOutput::Deliver { zxid, payload } => {
                    let entry = replica.log.get(replica.applied);
                    let Some(entry) = entry.filter(|entry| (entry.zxid, &entry.payload) == (zxid, &payload))
                    else {
                        let what = format!(
                            "S{} applies {zxid}, but its disk holds {:?}",
                            replica.server, replica.log
                        );
                        return Err(Violation::new("AppliedIsDurable", what));
                    };
                    step.applied.push((replica.applied, entry.clone()));
                    replica.applied += 1;
                }
                ZabOutput::Established { epoch } => step.established = Some(epoch),
                ZabOutput::Event(ZabEvent::Misbehaved { peer, what }) => {
                    let what = format!("S{} reports that S{peer} misbehaved: {what}", replica.server);
                    return Err(Violation::new("NobodyIsAccused", what));
                }
                ZabOutput::ReadLog { .. }
                | ZabOutput::ReadSnapshot { .. }
                | ZabOutput::SnapshotNeeded { .. }
                | ZabOutput::SaveChunk(_)
                | ZabOutput::Forwarded { .. }
                | ZabOutput::Replied { .. }
                | ZabOutput::RepliedUrgent { .. }
                | ZabOutput::Confirmed(_) => {
                    let what =
                        format!("S{} requests {output:?}, which the model does not support", replica.server);
                    return Err(Violation::new("ModelSuffices", what));
                }
                ZabOutput::Synced { .. }
                | ZabOutput::LinkLost
                | ZabOutput::SteppedDown { .. }
                | ZabOutput::Event(_) => {}
            }
        }
        Ok(())
    }

    /// Adds a write to the replica's pending writes.
    fn enqueue(&self, replica: &mut Replica, ticket: PersistId, op: LogOp) {
        let mut parts = match op {
            LogOp::Append(entries) => {
                entries.into_iter().map(|entry| (None, LogOp::Append(vec![entry]))).collect()
            }
            op => vec![(None, op)],
        };
        if let Some((last, _)) = parts.last_mut() {
            *last = Some(ticket);
        }
        match self.flaw {
            Some(ZabFlaw::EpochBeforeHistory)
                if matches!(parts.first(), Some((_, LogOp::CurrentEpoch(_)))) =>
            {
                replica.writes.splice(0..0, parts);
            }
            _ => replica.writes.append(&mut parts),
        }
        if let (Some(ZabFlaw::PersistedTooEarly), Some(zab)) = (self.flaw, &mut replica.zab) {
            zab.handle_persisted(NOW, ticket);
        }
    }

    fn config(&self, server: u64) -> ZabConfig {
        let all = (1..=self.count).map(ServerId::new);
        let mut config = ZabConfig::majority(ServerId::new(server), all.clone());
        config.voters = self.voters.initial.clone();
        if self.flaw == Some(ZabFlaw::SingleQuorum) {
            // The server itself has all of the weight.
            let voter = |member: ServerId| Voter {
                server: member,
                weight: u32::from(member.number() == server),
                group: 0,
            };
            config.voters = all.map(voter).collect();
        }
        // The delay between join retries has random jitter in proportion to the heartbeat. At 2 µs the jitter of the
        // first retries rounds to a constant, so it adds no states.
        config.heartbeat = Duration::from_micros(2);
        config
    }
}

/// Returns the membership of an existing ensemble, so that the servers need not create one.
pub(super) fn existing_ensemble(voters: VoterList) -> Membership {
    Membership { ensemble: Some(EnsembleId::new(1)), voters, previous: None, ..Membership::default() }
}

/// Returns whether a write is valid for a disk with this content.
pub(super) fn is_valid_write(op: &LogOp, accepted: Epoch, current: Epoch, log: &[LogEntry]) -> bool {
    let tip = log.last().map_or(Zxid::ZERO, |entry| entry.zxid);
    match op {
        LogOp::AcceptedEpoch(epoch) => *epoch > accepted,
        LogOp::Membership(_) => true,
        LogOp::CurrentEpoch(epoch) => *epoch > current && *epoch <= accepted,
        LogOp::Append(entries) => entries.first().is_some_and(|entry| entry.zxid.follows(tip)),
        LogOp::TruncateAfter(to) => *to == Zxid::ZERO || log.iter().any(|entry| entry.zxid == *to),
        LogOp::Committed(_)
        | LogOp::Conflict(_)
        | LogOp::BackUpAfter(_)
        | LogOp::ResetTo(_)
        | LogOp::PurgeUpTo(_) => false,
    }
}

impl Replica {
    pub(super) fn role(&self) -> ZabRole {
        self.zab.as_ref().map_or(ZabRole::Idle, Zab::role)
    }

    /// Returns the leader that the server follows, or the server itself if it leads.
    pub(super) fn leader(&self) -> Option<u64> {
        self.zab.as_ref().and_then(Zab::leader).map(ServerId::number)
    }

    pub(super) fn is_up(&self) -> bool {
        self.zab.is_some()
    }

    /// Returns whether only the disk of this server still matters.
    pub(super) fn is_disk_only(&self) -> bool {
        self.zab.is_none() && self.starts == DISK_ONLY
    }

    /// Returns whether an election may give this server a role. The server must be idle and have no pending writes.
    pub(super) fn can_take_role(&self) -> bool {
        self.zab.as_ref().is_some_and(|zab| zab.role() == ZabRole::Idle && zab.is_settled())
    }

    /// Returns whether server `sid` votes, as far as this server knows.
    pub(super) fn knows_voter(&self, sid: u64) -> bool {
        self.zab.as_ref().is_some_and(|zab| zab.quorum().is_voter(ServerId::new(sid)))
    }

    /// Returns whether this server votes, and is a quorum together with the servers for which `has` is true.
    pub(super) fn has_quorum(&self, has: impl Fn(u64) -> bool) -> bool {
        let is_reached = |zab: &Zab| {
            zab.quorum().is_reached(|server| server.number() == self.server || has(server.number()))
        };
        self.knows_voter(self.server) && self.zab.as_ref().is_some_and(is_reached)
    }

    /// Returns the current voters, or `None` while they are being changed.
    pub(super) fn voters(&self) -> Option<&VoterList> {
        let membership = self.zab.as_ref()?.membership();
        membership.previous.is_none().then_some(&membership.voters)
    }

    /// Returns whether the server leads with a quorum.
    pub(super) fn is_established(&self) -> bool {
        self.zab.as_ref().is_some_and(Zab::is_established)
    }

    /// Returns whether the server is synced with its leader and may serve clients.
    pub(super) fn is_synced(&self) -> bool {
        self.zab.as_ref().is_some_and(Zab::is_synced)
    }

    /// Returns whether the server leads and the history at the start of its epoch is fixed.
    pub(super) fn has_begun_epoch(&self) -> bool {
        let begun = |zab: &Zab| zab.role() == ZabRole::Leader && zab.epoch() == Some(zab.current_epoch());
        self.zab.as_ref().is_some_and(begun)
    }

    /// Returns whether the server leads and has a link with server `sid`.
    pub(super) fn has_learner(&self, sid: u64) -> bool {
        let has = |zab: &Zab| zab.learners().any(|learner| learner.server.number() == sid);
        self.zab.as_ref().is_some_and(has)
    }

    /// Returns the number of pending writes.
    pub(super) fn writes(&self) -> usize {
        self.writes.len()
    }

    /// Returns the zxid of the last entry on the disk.
    pub(super) fn tip(&self) -> Zxid {
        self.log.last().map_or(Zxid::ZERO, |entry| entry.zxid)
    }

    /// Returns whether the server will try again to join its leader at the next deadline, rather than time out.
    pub(super) fn will_retry(&self) -> bool {
        let deadline = self.zab.as_ref().and_then(Zab::poll_timeout);
        deadline.is_some_and(|deadline| deadline.since(NOW) < Duration::from_millis(100))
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

    /// Writes to the disk, which rejects invalid writes.
    fn write(&mut self, op: LogOp, step: &mut ReplicaStep) -> Result<(), Violation> {
        let tip = self.tip();
        if !is_valid_write(&op, self.accepted, self.current, &self.log) {
            let what = format!(
                "the disk of S{}, with last zxid {tip}, accepted epoch {} and current epoch {}, cannot write {op:?}",
                self.server, self.accepted, self.current
            );
            return Err(Violation::new("WritesAreValid", what));
        }
        match op {
            LogOp::AcceptedEpoch(epoch) => self.accepted = epoch,
            LogOp::Membership(membership) => self.membership = membership,
            LogOp::CurrentEpoch(epoch) => {
                self.current = epoch;
                step.entered = Some(epoch);
            }
            LogOp::Append(entries) => self.log.extend(entries),
            LogOp::TruncateAfter(to) => self.log.retain(|entry| entry.zxid <= to),
            LogOp::Committed(_)
            | LogOp::Conflict(_)
            | LogOp::BackUpAfter(_)
            | LogOp::ResetTo(_)
            | LogOp::PurgeUpTo(_) => {}
        }
        Ok(())
    }

    /// Checks that the disk holds the epochs and entries that a message reports as durable.
    fn check_message(&self, message: &ZabMessage) -> Result<(), Violation> {
        let is_true = match &message.body {
            Body::LeaderInfo { epoch, .. } => self.accepted >= *epoch,
            Body::AckEpoch(ack) => {
                self.accepted >= ack.epoch && (ack.current, ack.lineage.tip()) == (self.current, self.tip())
            }
            Body::Ack { zxid } => self.log.iter().any(|entry| entry.zxid == *zxid) || *zxid == Zxid::ZERO,
            Body::AckNewLeader { epoch } => self.current == *epoch,
            _ => true,
        };
        let disk = || format!("{} (accepted epoch {}, current {})", self.tip(), self.accepted, self.current);
        let what = || format!("S{} sends {:?}, but its disk holds {}", self.server, message.body, disk());
        is_true.ok_or_else(|| Violation::new("AcknowledgedIsDurable", what()))
    }

    /// Checks that the epoch and the last zxid that the server claims in an election match its disk.
    fn check_candidate(&self) -> Result<(), Violation> {
        let candidate = self.zab.as_ref().and_then(Zab::candidate);
        let is_true = candidate.is_none_or(|candidate| candidate == (self.current, self.tip()));
        let what = || {
            format!(
                "S{} reports {candidate:?}, but its disk holds {:?}",
                self.server,
                (self.current, self.tip())
            )
        };
        is_true.ok_or_else(|| Violation::new("VotesAreHonest", what()))
    }
}
