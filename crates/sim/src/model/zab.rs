use quorate::types::Lane;
use quorate::zab::ZabRole;

use super::ghost::Ghost;
use super::intern::{Interner, fingerprint_of_numbers};
use super::replica::{Input, Replica, Replicas};
use super::search::{Model, ModelReport, Violation, get, search, set};
use super::voter_lists::VoterLists;
use super::zab_bounds::ZabBounds;

impl ZabBounds {
    /// Searches every behaviour within the bounds, and checks these properties in every state:
    ///
    /// - *Agreement*: all servers apply the same transaction at a given zxid, and a leader proposed that transaction;
    /// - *CommittedIsDurable*: a transaction that any server has applied stays on the disks of a quorum of either the old or the
    ///   new voters;
    /// - *LogsAgree*: if two logs contain the same zxid, they are identical up to that zxid;
    /// - *OneLeaderPerEpoch*: no two servers are ever established as leaders of the same epoch;
    /// - *LeadersAreComplete*: if any server has applied a transaction, every established leader of a later epoch has applied it too;
    /// - *EpochsFollowHistory*: every disk holds the initial history of its current epoch;
    /// - *AcknowledgedIsDurable*: a server reports epochs and entries only after they are on its disk;
    /// - *AppliedIsDurable*: a server applies only transactions that are on its own disk;
    /// - *VotesAreHonest*: the history that a server would report in an election is the same after a restart;
    /// - *WritesAreValid*: no server requests a write that does not fit the content of its disk;
    /// - *NobodyIsAccused*: no server reports that another server misbehaves (all servers in the model are correct);
    /// - *SilenceEndsRoles*, *DeadlinesAreInFuture*: a server that receives nothing gives up its role, unless it leads and needs no other voter; after
    ///   each step the next deadline has not passed yet;
    /// - *RecoveryEnds*: from every state, once all faults end and the voter with the most recent history is elected, all servers reach one history and
    ///   the same voters, and no change of the voters is left incomplete.
    pub fn check(&self) -> ModelReport {
        let mut model = ZabModel::new(self, 0);
        search(&mut model, self.limit)
    }
}

/// An event of the model.
#[derive(Clone, Copy, Debug)]
pub(super) enum Event {
    Step(usize, Input),
    /// The next message of a channel arrives.
    Arrive(usize),
    /// The next message arrives, and a copy stays in flight.
    Duplicate(usize),
    /// The next message is lost.
    Lose(usize),
    /// The message at a later position of a channel arrives.
    Overtake(usize, usize),
    /// A server is cut off from all others.
    Cut(usize),
    Heal,
}

/// The model of ZAB: the servers, the network, and the history variables (`Ghost`), which exist only to check properties.
pub(super) struct ZabModel<'a> {
    bounds: &'a ZabBounds,
    /// How many messages may arrive before earlier ones of their lane.
    overtakings: u32,
    pub(super) replicas: Replicas,
    ghosts: Interner<Ghost>,
    pub(super) queues: Interner<Vec<u32>>,
    /// The sender, the receiver and the lane of each queue of messages.
    pub(super) channels: Vec<(u64, u64, Lane)>,
}

/// A state is a list of numbers: one per server, then the fields below, then one per queue. These constants are offsets
/// from the first slot after the servers.
pub(super) const GHOST: usize = 0;
pub(super) const CUT: usize = 1;
pub(super) const LEADS: usize = 2;
pub(super) const FOLLOWS: usize = 3;
pub(super) const PROPOSALS: usize = 4;
pub(super) const CRASHES: usize = 5;
pub(super) const PARTITIONS: usize = 6;
pub(super) const SPURIOUS_TIMEOUTS: usize = 7;
pub(super) const TICKS: usize = 8;
pub(super) const LOSSES: usize = 9;
pub(super) const REPEATS: usize = 10;
pub(super) const CHANGES: usize = 11;
pub(super) const OVERTAKINGS: usize = 12;
pub(super) const COUNTERS: usize = 13;

/// The id of the empty queue, which is interned first.
const NO_MESSAGES: u32 = 0;

impl<'a> ZabModel<'a> {
    pub(super) fn new(bounds: &'a ZabBounds, overtakings: u32) -> Self {
        let servers = 1..=bounds.servers;
        let pairs = servers.clone().flat_map(|from| servers.clone().map(move |to| (from, to)));
        let channels = pairs.filter(|(from, to)| from != to);
        let channels = channels.flat_map(|(from, to)| [(from, to, Lane::Urgent), (from, to, Lane::Bulk)]);
        Self {
            bounds,
            overtakings,
            replicas: Replicas::new(
                bounds.servers,
                VoterLists::new(&bounds.voters, &bounds.new_voters),
                bounds.flaw,
            ),
            ghosts: Interner::new(),
            queues: Interner::new(),
            channels: channels.collect(),
        }
    }

    pub(super) fn servers(&self) -> usize {
        usize::try_from(self.bounds.servers).unwrap_or_default()
    }

    pub(super) fn counter(&self, state: &[u32], counter: usize) -> u32 {
        get(state, self.servers() + counter)
    }

    /// Decrements a budget counter. Saturates at zero, because recovery ignores the bounds.
    fn spend(&self, state: &mut [u32], counter: usize) {
        let left = self.counter(state, counter).saturating_sub(1);
        set(state, self.servers() + counter, left);
    }

    pub(super) fn queue(&self, state: &[u32], channel: usize) -> Vec<u32> {
        self.queues.get(get(state, self.servers() + COUNTERS + channel)).clone()
    }

    pub(super) fn set_queue(&mut self, state: &mut [u32], channel: usize, queue: Vec<u32>) {
        let index = self.servers() + COUNTERS + channel;
        set(state, index, self.queues.intern(queue));
    }

    pub(super) fn is_empty(&self, state: &[u32], channel: usize) -> bool {
        get(state, self.servers() + COUNTERS + channel) == NO_MESSAGES
    }

    pub(super) fn replica(&self, state: &[u32], server: usize) -> &Replica {
        self.replicas.state(get(state, server))
    }

    fn is_cut(&self, state: &[u32], one: u64, other: u64) -> bool {
        let cut = u64::from(self.counter(state, CUT));
        cut == one || cut == other
    }

    /// Passes an input to a server, sends its messages, and checks the result.
    fn step(&mut self, state: &mut [u32], server: usize, input: Input) -> Result<(), Violation> {
        let before = get(state, server);
        let step = self.replicas.step(get(state, server), input);
        if let Some(violation) = &step.violation {
            return Err(violation.clone());
        }
        set(state, server, step.next);
        let sid = server as u64 + 1;
        for (to, lane, message) in &step.sends {
            if self.is_cut(state, sid, *to) {
                continue;
            }
            if let Some(channel) = self.channels.iter().position(|channel| *channel == (sid, *to, *lane)) {
                let mut queue = self.queue(state, channel);
                queue.push(*message);
                self.set_queue(state, channel, queue);
            }
        }
        let ghost_index = self.servers() + GHOST;
        let changes_ghost = step.proposed.is_some()
            || step.begins.is_some()
            || step.established.is_some()
            || step.entered.is_some()
            || !step.applied.is_empty();
        let before = self.replicas.state(before);
        let after = self.replicas.state(step.next);
        if changes_ghost {
            let mut ghost = self.ghosts.get(get(state, ghost_index)).clone();
            if let Some((zxid, payload)) = &step.proposed
                && ghost.proposed.insert(*zxid, payload.clone()).is_some()
            {
                return Err(Violation::new("Agreement", format!("{zxid} is proposed twice")));
            }
            if let Some(epoch) = step.begins {
                ghost.initial.entry(epoch).or_insert_with(|| after.log.clone());
            }
            for (index, entry) in &step.applied {
                ghost.record_applied(sid, *index, entry)?;
            }
            if let Some(epoch) = step.established {
                ghost.record_established(sid, epoch, after)?;
            }
            if let Some(epoch) = step.entered {
                ghost.check_entered(sid, epoch, after)?;
            }
            set(state, ghost_index, self.ghosts.intern(ghost));
        }
        if changes_ghost || before.log != after.log {
            self.check_disks(state)?;
        }
        Ok(())
    }

    fn check_disks(&self, state: &[u32]) -> Result<(), Violation> {
        let ghost = self.ghosts.get(self.counter(state, GHOST));
        let replicas: Vec<_> = (0..self.servers()).map(|server| self.replica(state, server)).collect();
        for (index, entry) in ghost.committed.iter().enumerate() {
            let holds = |replica: &&&Replica| replica.log.get(index) == Some(entry);
            let holders: Vec<u64> = replicas.iter().filter(holds).map(|replica| replica.server).collect();
            if !self.replicas.voters.has_quorum(|server| holders.contains(&server)) {
                let what = format!("{} is applied, but only on the disks of {holders:?}", entry.zxid);
                return Err(Violation::new("CommittedIsDurable", what));
            }
        }
        for (number, one) in replicas.iter().enumerate() {
            for other in replicas.iter().skip(number + 1) {
                let shared = one.log.iter().rposition(|entry| other.log.iter().any(|e| e.zxid == entry.zxid));
                let Some(shared) = shared else { continue };
                if one.log.get(..=shared) != other.log.get(..=shared) {
                    let what = format!("the logs {:?} and {:?} differ", one.log, other.log);
                    return Err(Violation::new("LogsAgree", what));
                }
            }
        }
        Ok(())
    }

    /// Returns whether a server has lost the leader or the quorum that its role needs, so that its role may time out.
    fn has_lost_its_peers(&self, state: &[u32], server: usize) -> bool {
        let sid = server as u64 + 1;
        let replica = self.replica(state, server);
        match replica.role() {
            ZabRole::Idle => false,
            ZabRole::Leader => {
                let follows = |other: u64| {
                    let index = usize::try_from(other - 1).unwrap_or_default();
                    self.replica(state, index).leader() == Some(sid) && !self.is_cut(state, sid, other)
                };
                !replica.has_quorum(follows)
            }
            ZabRole::Follower | ZabRole::Observer => {
                let Some(leader) = replica.leader() else { return false };
                let leads = usize::try_from(leader - 1)
                    .is_ok_and(|leader| self.replica(state, leader).role() == ZabRole::Leader);
                !leads || self.is_cut(state, sid, leader)
            }
        }
    }

    fn arrive(&mut self, state: &mut [u32], channel: usize, duplicate: bool) -> Result<(), Violation> {
        let Some((from, to, _)) = self.channels.get(channel).copied() else { return Ok(()) };
        let mut queue = self.queue(state, channel);
        let Some(message) = queue.first().copied() else { return Ok(()) };
        if !duplicate {
            queue.remove(0);
            self.set_queue(state, channel, queue);
        }
        let server = usize::try_from(to - 1).unwrap_or_default();
        self.step(state, server, Input::Arrive { from, message })
    }

    /// Returns whether one server leads, all others have the same history, and no change of the voters is incomplete.
    fn all_synced(&self, replicas: &[&Replica]) -> bool {
        let Some(leader) = replicas.iter().find(|replica| replica.is_established()) else { return false };
        leader.voters().is_some()
            && leader.knows_voter(leader.server)
            && replicas.iter().all(|replica| {
                let same = replica.log == leader.log && replica.applied == leader.log.len();
                let is_current = same && replica.voters() == leader.voters();
                is_current && (replica.is_established() || replica.is_synced())
            })
    }

    /// Runs until one leader is established and all other servers follow it. These steps do not count against the bounds.
    fn establish_leader(&mut self, state: &mut Vec<u32>) -> Result<(), Violation> {
        let before = state.clone();
        while let Some(event) = self.recovery_event(state) {
            *state = self.next(state, event)?;
        }
        for counter in LEADS..COUNTERS {
            set(state, self.servers() + counter, self.counter(&before, counter));
        }
        Ok(())
    }
}

impl Model for ZabModel<'_> {
    type Event = Event;

    fn initial(&mut self) -> Result<Vec<u32>, Violation> {
        let bounds = self.bounds;
        let empty = self.queues.intern(Vec::new());
        let mut state: Vec<_> =
            (1..=bounds.servers).map(|server| self.replicas.never_started(server)).collect();
        state.extend([self.ghosts.intern(Ghost::default()), 0, bounds.leads, bounds.follows]);
        state.extend([bounds.proposals, bounds.crashes, bounds.partitions, bounds.spurious_timeouts]);
        state.extend([bounds.ticks, bounds.losses, bounds.repeats, u32::from(!bounds.new_voters.is_empty())]);
        state.push(self.overtakings);
        state.resize(state.len() + self.channels.len(), empty);
        for server in 0..self.servers() {
            self.step(&mut state, server, Input::Boot)?;
        }
        if !bounds.new_voters.is_empty() {
            self.establish_leader(&mut state)?;
        }
        Ok(state)
    }

    fn events(&mut self, state: &[u32], into: &mut Vec<Event>) {
        if self.bounds.reduced
            && let Some(persistent_set) = self.persistent_set(state)
        {
            into.extend(persistent_set);
            return;
        }
        let has = |counter| self.counter(state, counter) > 0;
        let is_symmetric = self.bounds.new_voters.is_empty();
        for server in 0..self.servers() {
            let sid = server as u64 + 1;
            let replica = self.replica(state, server);
            let step = |input| Event::Step(server, input);
            if replica.is_disk_only() {
                continue;
            }
            if !replica.is_up() {
                into.push(step(Input::Boot));
                continue;
            }
            if has(CRASHES) {
                into.extend((0..=replica.writes()).map(|kept| step(Input::Crash { kept })));
            }
            if replica.writes() > 0 {
                into.push(step(Input::Persisted));
            }
            if replica.can_take_role() {
                let first = is_symmetric && self.counter(state, LEADS) == self.bounds.leads;
                if has(LEADS) && replica.knows_voter(sid) && (!first || sid == 1) {
                    into.push(step(Input::Lead));
                }
                let first = is_symmetric && self.counter(state, FOLLOWS) == self.bounds.follows;
                for leader in (1..=self.bounds.servers).filter(|leader| *leader != sid) {
                    let other = usize::try_from(leader - 1).unwrap_or_default();
                    let leads = self.replica(state, other).role() == ZabRole::Leader;
                    if has(FOLLOWS) && leads && !self.is_cut(state, sid, leader) && (!first || sid == 2) {
                        into.push(step(Input::Follow(leader)));
                    }
                }
            }
            if has(PROPOSALS) && replica.zab.as_ref().is_some_and(|zab| zab.next_zxid().is_some()) {
                into.push(step(Input::Propose(self.counter(state, PROPOSALS))));
            }
            if has(CHANGES) && replica.is_established() && replica.voters().is_some() {
                into.push(step(Input::ChangeVoters));
            }
            if replica.role() != ZabRole::Idle {
                if has(SPURIOUS_TIMEOUTS) || self.has_lost_its_peers(state, server) {
                    into.push(step(Input::TimeOut));
                }
                if has(TICKS) && (replica.role() == ZabRole::Leader || replica.will_retry()) {
                    into.push(step(Input::Tick));
                }
            }
            if has(PARTITIONS) && self.counter(state, CUT) == 0 {
                into.push(Event::Cut(server));
            }
        }
        if self.counter(state, CUT) != 0 {
            into.push(Event::Heal);
        }
        for channel in 0..self.channels.len() {
            if self.is_empty(state, channel) {
                continue;
            }
            into.push(Event::Arrive(channel));
            if has(REPEATS) {
                into.push(Event::Duplicate(channel));
            }
            if has(LOSSES) {
                into.push(Event::Lose(channel));
            }
            if has(OVERTAKINGS) {
                into.extend(
                    (1..self.queue(state, channel).len()).map(|position| Event::Overtake(channel, position)),
                );
            }
        }
    }

    fn next(&mut self, state: &[u32], event: Event) -> Result<Vec<u32>, Violation> {
        let mut next = state.to_vec();
        match event {
            Event::Step(server, input) => {
                match input {
                    Input::Lead => self.spend(&mut next, LEADS),
                    Input::Follow(_) => self.spend(&mut next, FOLLOWS),
                    Input::Propose(_) => self.spend(&mut next, PROPOSALS),
                    Input::Crash { .. } => self.spend(&mut next, CRASHES),
                    Input::Tick => self.spend(&mut next, TICKS),
                    Input::ChangeVoters => self.spend(&mut next, CHANGES),
                    Input::TimeOut if !self.has_lost_its_peers(state, server) => {
                        self.spend(&mut next, SPURIOUS_TIMEOUTS)
                    }
                    _ => {}
                }
                if matches!(input, Input::Crash { .. }) {
                    self.lose_all(&mut next, |_, to| to == server as u64 + 1);
                }
                self.step(&mut next, server, input)?;
            }
            Event::Arrive(channel) => self.arrive(&mut next, channel, false)?,
            Event::Duplicate(channel) => {
                self.spend(&mut next, REPEATS);
                self.arrive(&mut next, channel, true)?;
            }
            Event::Lose(channel) => {
                self.spend(&mut next, LOSSES);
                let mut queue = self.queue(state, channel);
                queue.remove(0);
                self.set_queue(&mut next, channel, queue);
            }
            Event::Overtake(channel, position) => {
                self.spend(&mut next, OVERTAKINGS);
                let mut queue = self.queue(state, channel);
                let message = queue.remove(position);
                queue.insert(0, message);
                self.set_queue(&mut next, channel, queue);
                self.arrive(&mut next, channel, false)?;
            }
            Event::Cut(server) => {
                let sid = server as u32 + 1;
                self.spend(&mut next, PARTITIONS);
                let index = self.servers() + CUT;
                set(&mut next, index, sid);
                self.lose_all(&mut next, |from, to| from == u64::from(sid) || to == u64::from(sid));
            }
            Event::Heal => {
                let index = self.servers() + CUT;
                set(&mut next, index, 0);
            }
        }
        Ok(next)
    }

    fn canonicalise(&mut self, state: &mut [u32]) -> Result<(), Violation> {
        if self.bounds.reduced { self.normalise(state) } else { Ok(()) }
    }

    /// Reconnects and starts all servers, delivers all messages and completes all writes. Then ends roles that cannot make
    /// progress, elects the voter with the most recent history, and lets the others follow it.
    fn recovery_event(&self, state: &[u32]) -> Option<Event> {
        if self.counter(state, CUT) != 0 {
            return Some(Event::Heal);
        }
        if let Some(channel) = (0..self.channels.len()).find(|channel| !self.is_empty(state, *channel)) {
            return Some(Event::Arrive(channel));
        }
        let replicas: Vec<_> = (0..self.servers()).map(|server| self.replica(state, server)).collect();
        let first = |is: &dyn Fn(&Replica) -> bool, input: Input| {
            let server = replicas.iter().position(|replica| is(replica));
            server.map(|server| Event::Step(server, input))
        };
        let due = first(&|replica| !replica.is_up(), Input::Boot)
            .or_else(|| first(&|replica| replica.writes() > 0, Input::Persisted));
        if due.is_some() {
            return due;
        }
        let history = |replica: &Replica| (replica.current, replica.tip());
        // Whether no idle server in `leader`'s list of voters has a more recent history than `leader`.
        let is_best = |leader: &Replica| {
            let is_fresher = |other: &&Replica| {
                let counts = other.role() == ZabRole::Idle && leader.knows_voter(other.server);
                counts && history(other) > history(leader)
            };
            !replicas.iter().any(is_fresher)
        };
        let mut leaders = replicas.iter().filter(|replica| replica.role() == ZabRole::Leader);
        if let (Some(leader), None) = (leaders.next().and_then(|one| one.leader()), leaders.next()) {
            if replicas.iter().any(|replica| replica.role() == ZabRole::Leader && !is_best(replica)) {
                // An idle voter has a more recent history and will not follow this leader, so the leader's role must end.
                return first(&|replica| replica.role() == ZabRole::Leader, Input::TimeOut);
            }
            let leading = replicas.iter().find(|replica| replica.role() == ZabRole::Leader);
            let has_no_link = |replica: &Replica| {
                replica.role() != ZabRole::Leader
                    && !leading.is_some_and(|leading| leading.has_learner(replica.server))
            };
            let role_change = first(&|replica| replica.role() == ZabRole::Idle, Input::Follow(leader))
                .or_else(|| first(&|replica| replica.leader() != Some(leader), Input::TimeOut))
                .or_else(|| first(&|replica| has_no_link(replica) && replica.will_retry(), Input::Tick))
                // End the role of a learner that the leader has no link to, for example after the leader restarted.
                .or_else(|| first(&has_no_link, Input::TimeOut));
            if role_change.is_some() {
                return role_change;
            }
            if self.all_synced(&replicas) {
                return None;
            }
            if replicas.iter().any(|replica| replica.is_established()) {
                let behind =
                    first(&|replica| !replica.is_established() && !replica.is_synced(), Input::TimeOut);
                // End the role of a learner that is not synced. If all are synced, the leader is stuck because it
                // ignored their acknowledgements or never received them. In that case, end the leader's role.
                return behind.or_else(|| first(&|replica| replica.is_established(), Input::TimeOut));
            }
        }
        let role_end =
            first(&|replica| replica.role() == ZabRole::Leader && !replica.is_established(), Input::TimeOut)
                .or_else(|| first(&|replica| replica.role() != ZabRole::Idle, Input::TimeOut));
        role_end.or_else(|| {
            let voters =
                replicas.iter().enumerate().filter(|(_, replica)| replica.knows_voter(replica.server));
            let best = voters.max_by_key(|(_, replica)| (is_best(replica), history(replica)));
            best.map(|(best, _)| Event::Step(best, Input::Lead))
        })
    }

    fn recovery_key(&self, state: &[u32]) -> u128 {
        let (servers, rest) = state.split_at(self.servers().min(state.len()));
        let mut recovery_key = servers.to_vec();
        recovery_key.push(self.counter(state, CUT));
        recovery_key.extend(rest.iter().skip(COUNTERS));
        fingerprint_of_numbers(&recovery_key)
    }

    const RECOVERY_PROPERTY: &'static str = "RecoveryEnds";

    fn describe(&mut self, state: &[u32], event: Event) -> String {
        let message = |channel: usize| {
            let (from, to) = self.channels.get(channel).map_or((0, 0), |(from, to, _)| (*from, *to));
            let body =
                self.queue(state, channel).first().map(|first| self.replicas.message(*first).body.clone());
            format!("from S{from} to S{to}: {body:?}")
        };
        match event {
            Event::Step(server, input) => format!("S{}: {input:?}", server + 1),
            Event::Arrive(channel) => format!("message arrives {}", message(channel)),
            Event::Duplicate(channel) => format!("copy of a message arrives {}", message(channel)),
            Event::Lose(channel) => format!("message is lost {}", message(channel)),
            Event::Overtake(channel, position) => {
                format!("message {position} behind this one arrives {}", message(channel))
            }
            Event::Cut(server) => format!("S{} is cut off", server + 1),
            Event::Heal => "all servers are connected again".to_owned(),
        }
    }

    fn local_states(&self) -> usize {
        self.replicas.local_states()
    }
}

impl ZabModel<'_> {
    /// Loses the messages in flight on all channels whose sender and receiver match `lost`.
    pub(super) fn lose_all(&mut self, state: &mut [u32], lost: impl Fn(u64, u64) -> bool) {
        for channel in 0..self.channels.len() {
            if self.channels.get(channel).is_some_and(|(from, to, _)| lost(*from, *to)) {
                self.set_queue(state, channel, Vec::new());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn zab_is_correct_with_reordered_repeated_and_lost_messages() {
        let pair = ZabBounds { proposals: 1, follows: 1, ..ZabBounds::new(3) };
        for (bounds, overtakings) in [
            (ZabBounds { follows: 2, ..pair.clone() }, 1),
            (ZabBounds { proposals: 2, repeats: 1, ..pair.clone() }, 2),
            (ZabBounds { losses: 1, ticks: 1, ..pair.clone() }, 1),
        ] {
            let report = search(&mut ZabModel::new(&bounds, overtakings), 1_000_000);
            assert!(report.complete && report.violation.is_none(), "{bounds:?}: {report:?}");
            assert!(report.states > bounds.check().states, "{bounds:?}: nothing was reordered");
        }
    }
}
