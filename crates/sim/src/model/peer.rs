use std::collections::BTreeMap;

use quorate::peer::Role;
use quorate::types::{Epoch, Lane, Zxid};

use super::intern::{Interner, fingerprint_of_numbers};
use super::process::{Action, ClientNotice, PeerFlaw, Process, Processes};
use super::search::{Model, ModelReport, Violation, get, search, set};
use super::voter_lists::VoterLists;

/// The maximum number of `TimePasses` events since the last crash or restart. The servers must recover within this limit.
const MAX_TIME_STEPS: u32 = 60;

/// The bounds of an exhaustive model check of complete servers: elections, ZAB, tree and session together.
///
/// The servers are the production [`Peer`](quorate::peer::Peer). All start and elect a leader. A client opens a session
/// at a follower (at the leader if no follower serves yet) and creates a node. Links, disks and the client take turns:
/// each lane of each link delivers its oldest message, each disk finishes its oldest batch, and the client takes its
/// next action. Time passes when nothing else can happen. A deviation from that order may happen at any step. The
/// bounds limit the number of deviations. (Delay-bounded scheduling: Emmi, Qadeer, Rakamarić, 2011.)
///
/// If `new_voters` is not empty, the client first creates the node and then requests that those servers become the voters. Servers that
/// do not vote are observers.
///
/// A crashed server may restart whenever nothing else can happen. Time advances at most `downtime` times before the
/// server restarts.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PeerBounds {
    /// The number of servers.
    pub servers: u64,
    /// The servers that vote at the start. Any majority of them is a quorum.
    pub voters: Vec<u64>,
    /// The servers that vote after the change that the client requests. Empty if there is no change.
    pub new_voters: Vec<u64>,
    /// How often a turn may be skipped. If `None`, there are no turns, and links, disks and the client act in any order.
    pub delays: Option<u32>,
    /// How many deadlines may pass early, each at a single server. That server's clock stays ahead afterwards.
    pub deadlines: u32,
    /// How many processes may crash. After a crash the disk may hold any prefix of the pending writes.
    pub crashes: u32,
    /// How many times the clocks may advance to the next deadline before a crashed server must restart.
    pub downtime: u32,
    /// A deliberately injected bug, which the model check must find.
    pub flaw: Option<PeerFlaw>,
    /// The search stops, incomplete, after this many states.
    pub limit: u64,
}

impl PeerBounds {
    /// Creates bounds in which all servers vote, without delays or faults.
    #[must_use]
    pub fn new(servers: u64) -> Self {
        Self {
            servers,
            voters: (1..=servers).collect(),
            new_voters: Vec::new(),
            delays: Some(0),
            deadlines: 0,
            crashes: 0,
            downtime: 2,
            flaw: None,
            limit: u64::MAX,
        }
    }

    /// Searches every behaviour within the bounds, and checks these properties in every state:
    ///
    /// - *Agreement*: all servers have the same state after they have applied the same zxid;
    /// - *OneLeaderPerEpoch*: no two servers ever lead a quorum in one epoch;
    /// - *CommittedIsDurable*: a write that was acknowledged to the client stays on the disks of a quorum of either the old or
    ///   the new voters;
    /// - *WritesAreAnswered*: the client gets no unexpected error, and no reply that it is not waiting for;
    /// - *WritesAreValid*: no server requests a write that does not fit the content of its disk;
    /// - *NobodyIsAccused*, *NoServerHalts*: no server reports that another server misbehaves (all servers in the model are
    ///   correct), and no server halts;
    /// - *DeadlinesAreInFuture*: after each step the next deadline has not passed yet;
    /// - *PeersRecover*: after the last fault and deviation, all servers agree on the leader and the state, the client's write is
    ///   executed, and the change of the voters is complete or undone.
    pub fn check(&self) -> ModelReport {
        search(&mut PeerModel::new(self), self.limit)
    }
}

/// An event of the model.
#[derive(Clone, Copy, Debug)]
enum Event {
    /// The link, disk or client with this slot (its position in the order of turns) takes its turn.
    Turn(usize),
    /// The link, disk or client with this slot skips its turn.
    Delay(usize),
    /// All clocks advance by the same amount, until the first server reaches a deadline.
    TimePasses,
    /// The next deadline of one server passes early.
    Deadline(usize),
    /// A process ends. The first `kept` of its pending writes are on the disk.
    Crash { server: usize, kept: usize },
    /// A process restarts.
    Boot(usize),
}

/// An item in flight on a link.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
enum Packet {
    Message(u32),
    /// The notice that the process at the other end has ended.
    Gone,
}

/// The state of the only client, with its connection id and the index of its server.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
enum Client {
    /// The client is not connected. Its last connection had this id.
    Free(u64),
    Connecting(u64, usize),
    Attached(u64, usize),
    Waiting(u64, usize),
    Done,
}

/// History variables: facts that no server observes, used to check properties.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
struct PeerGhost {
    /// The digest of the state at each zxid.
    states: BTreeMap<Zxid, u64>,
    leaders: BTreeMap<Epoch, usize>,
    /// The transactions that the client knows to be committed.
    acknowledged: Vec<Zxid>,
}

struct PeerModel<'a> {
    bounds: &'a PeerBounds,
    processes: Processes,
    clients: Interner<Client>,
    ghosts: Interner<PeerGhost>,
    queues: Interner<Vec<Packet>>,
    /// The sender, the receiver and the lane of each queue. The urgent lane of a link comes directly before its bulk
    /// lane.
    links: Vec<(usize, usize, Lane)>,
}

/// A state is a `u32` array: the interned state of each server, then the fields below, then the interned queues. These
/// constants are the offsets of the fields, counted from the end of the server states.
const CLIENT: usize = 0;
const GHOST: usize = 1;
const PASSED: usize = 2;
const DELAYS: usize = 3;
const DEADLINES: usize = 4;
const CRASHES: usize = 5;
/// The slot whose turn it is. Links come first, then disks, then the client.
const TURN: usize = 6;
const COUNTERS: usize = 7;

impl<'a> PeerModel<'a> {
    fn new(bounds: &'a PeerBounds) -> Self {
        let servers = 0..usize::try_from(bounds.servers).unwrap_or_default();
        let pairs = servers.clone().flat_map(|from| servers.clone().map(move |to| (from, to)));
        let lanes = |(from, to)| [Lane::Urgent, Lane::Bulk].map(|lane| (from, to, lane));
        Self {
            bounds,
            processes: Processes::new(
                bounds.servers,
                VoterLists::new(&bounds.voters, &bounds.new_voters),
                bounds.flaw,
            ),
            clients: Interner::new(),
            ghosts: Interner::new(),
            queues: Interner::new(),
            links: pairs.filter(|(from, to)| from != to).flat_map(lanes).collect(),
        }
    }

    fn servers(&self) -> usize {
        usize::try_from(self.bounds.servers).unwrap_or_default()
    }

    fn process(&self, state: &[u32], server: usize) -> &Process {
        self.processes.state(get(state, server))
    }

    /// Returns the index of a counter in a state.
    fn counter_index(&self, counter: usize) -> usize {
        self.servers() + counter
    }

    fn counter(&self, state: &[u32], counter: usize) -> u32 {
        get(state, self.counter_index(counter))
    }

    fn set_counter(&self, state: &mut [u32], counter: usize, value: u32) {
        set(state, self.counter_index(counter), value);
    }

    /// Subtracts one from a counter, unless it is zero.
    fn spend(&self, state: &mut [u32], counter: usize) {
        self.set_counter(state, counter, self.counter(state, counter).saturating_sub(1));
    }

    fn client(&self, state: &[u32]) -> Client {
        *self.clients.get(self.counter(state, CLIENT))
    }

    fn set_client(&mut self, state: &mut [u32], client: Client) {
        let number = self.clients.intern(client);
        self.set_counter(state, CLIENT, number);
    }

    fn queue(&self, state: &[u32], link: usize) -> &Vec<Packet> {
        self.queues.get(get(state, self.servers() + COUNTERS + link))
    }

    fn set_queue(&mut self, state: &mut [u32], link: usize, queue: Vec<Packet>) {
        set(state, self.servers() + COUNTERS + link, self.queues.intern(queue));
    }

    fn slots(&self) -> usize {
        self.links.len() + self.servers() + 1
    }

    /// Returns whether the link, disk or client with this slot can do something.
    fn is_ready(&self, state: &[u32], slot: usize) -> bool {
        if let Some((_, _, lane)) = self.links.get(slot) {
            return match self.queue(state, slot).first() {
                // `Gone` must arrive after all messages of the ended process, so it waits for the urgent lane too.
                Some(Packet::Gone) => *lane == Lane::Urgent || self.queue(state, slot - 1).is_empty(),
                first => first.is_some(),
            };
        }
        let server = slot - self.links.len();
        if server < self.servers() {
            let process = self.process(state, server);
            return process.running.is_some() && !process.writes.is_empty();
        }
        match self.client(state) {
            Client::Free(_) => self.home(state).is_some(),
            Client::Attached(..) => true,
            Client::Connecting(..) | Client::Waiting(..) | Client::Done => false,
        }
    }

    /// Returns the server that the client connects to: a follower that is serving clients, or else the leader.
    fn home(&self, state: &[u32]) -> Option<usize> {
        let serves = |role: fn(Role) -> bool| {
            (0..self.servers()).find(|server| {
                let running = self.process(state, *server).running.as_ref();
                running.is_some_and(|running| running.serving && role(running.role))
            })
        };
        serves(|role| role == Role::Following).or_else(|| serves(|role| role == Role::Leading))
    }

    fn next_in_turn(&self, state: &[u32]) -> Option<usize> {
        let turn = self.counter(state, TURN) as usize;
        (turn..self.slots()).chain(0..turn).find(|slot| self.is_ready(state, *slot))
    }

    fn set_turn(&self, state: &mut [u32], slot: usize) {
        if self.bounds.delays.is_none() {
            return;
        }
        let turn = slot.checked_rem(self.slots()).unwrap_or_default();
        self.set_counter(state, TURN, u32::try_from(turn).unwrap_or_default());
    }

    /// Returns whether the client's requests are done, and all servers are serving with the same state and the same leader.
    fn is_finished(&self, state: &[u32]) -> bool {
        let last = self.ghosts.get(self.counter(state, GHOST)).acknowledged.last().copied();
        let first = self.process(state, 0);
        let Some(expected) = &first.running else { return false };
        let is_same = |process: &Process| {
            let voters = &process.membership.voters;
            let is_changing = process.membership.previous.is_some() || *voters != first.membership.voters;
            process.running.as_ref().is_some_and(|running| {
                let same = running.applied == expected.applied && running.epoch == expected.epoch;
                running.serving && same && !running.changes_members && !is_changing
            })
        };
        self.client(state) == Client::Done
            && Some(expected.applied) >= last
            && (0..self.servers()).all(|server| is_same(self.process(state, server)))
    }

    /// Passes an action to a server, sends its messages, and checks the result.
    fn step(&mut self, state: &mut [u32], server: usize, action: Action) -> Result<(), Violation> {
        let step = self.processes.step(get(state, server), action);
        if let Some(violation) = &step.violation {
            return Err(violation.clone());
        }
        set(state, server, step.next);
        for (to, lane, message) in &step.sends {
            let to = usize::try_from(to - 1).unwrap_or_default();
            if self.process(state, to).running.is_some() {
                self.send(state, (server, to, *lane), Packet::Message(*message));
            }
        }
        for notice in &step.notices {
            self.notify_client(state, *notice)?;
        }
        self.check_state(state, server)
    }

    fn send(&mut self, state: &mut [u32], link: (usize, usize, Lane), packet: Packet) {
        if let Some(link) = self.links.iter().position(|other| *other == link) {
            let mut queue = self.queue(state, link).clone();
            queue.push(packet);
            self.set_queue(state, link, queue);
        }
    }

    fn notify_client(&mut self, state: &mut [u32], notice: ClientNotice) -> Result<(), Violation> {
        let next = match (notice, self.client(state)) {
            (ClientNotice::Attached(number), Client::Connecting(own, at)) if number == own => {
                Client::Attached(own, at)
            }
            (ClientNotice::Done(number, zxid), Client::Waiting(own, at)) if number == own => {
                let mut ghost = self.ghosts.get(self.counter(state, GHOST)).clone();
                ghost.acknowledged.push(zxid);
                let requests = 1 + usize::from(!self.bounds.new_voters.is_empty());
                let is_last = ghost.acknowledged.len() == requests;
                let number = self.ghosts.intern(ghost);
                self.set_counter(state, GHOST, number);
                if is_last { Client::Done } else { Client::Attached(own, at) }
            }
            (ClientNotice::ChangeUndone(number), Client::Waiting(own, _)) if number == own => Client::Done,
            (ClientNotice::TryAgain(number), Client::Waiting(own, at)) if number == own => {
                Client::Attached(own, at)
            }
            (
                ClientNotice::Closed(number),
                Client::Connecting(own, _) | Client::Attached(own, _) | Client::Waiting(own, _),
            ) if number == own => Client::Free(own),
            // The notice is for a connection that the client has already left.
            (ClientNotice::Closed(_), _) => return Ok(()),
            (notice, client) => {
                return Err(Violation::new(
                    "WritesAreAnswered",
                    format!("the client gets {notice:?}, but its state is {client:?}"),
                ));
            }
        };
        self.set_client(state, next);
        Ok(())
    }

    fn check_state(&mut self, state: &mut [u32], server: usize) -> Result<(), Violation> {
        let process = self.process(state, server);
        let seen = process.running.as_ref().map(|running| {
            let leads = running.role == Role::Leading && running.serving;
            (running.applied, running.digest, leads.then_some(running.epoch))
        });
        if let Some((applied, digest, leads)) = seen {
            let mut ghost = self.ghosts.get(self.counter(state, GHOST)).clone();
            if *ghost.states.entry(applied).or_insert(digest) != digest {
                let what =
                    format!("S{} has a different state at {applied} than another server had", server + 1);
                return Err(Violation::new("Agreement", what));
            }
            if let Some(epoch) = leads
                && *ghost.leaders.entry(epoch).or_insert(server) != server
            {
                let what = format!("S{} leads in epoch {epoch}, in which another server led", server + 1);
                return Err(Violation::new("OneLeaderPerEpoch", what));
            }
            let number = self.ghosts.intern(ghost);
            self.set_counter(state, GHOST, number);
        }
        for zxid in &self.ghosts.get(self.counter(state, GHOST)).acknowledged {
            let holds =
                |voter: u64| usize::try_from(voter - 1).is_ok_and(|at| self.process(state, at).holds(*zxid));
            if !self.processes.voters.has_quorum(holds) {
                let what = format!(
                    "the client's write {zxid} was acknowledged, but is not on the disks of a quorum"
                );
                return Err(Violation::new("CommittedIsDurable", what));
            }
        }
        Ok(())
    }

    fn take_turn(&mut self, state: &mut [u32], slot: usize) -> Result<(), Violation> {
        self.set_turn(state, slot + 1);
        if let Some((from, to, _)) = self.links.get(slot).copied() {
            let mut queue = self.queue(state, slot).clone();
            if queue.is_empty() {
                return Ok(());
            }
            let from = from as u64 + 1;
            let action = match queue.remove(0) {
                Packet::Message(message) => Action::Receive { from, message },
                Packet::Gone => Action::Gone(from),
            };
            self.set_queue(state, slot, queue);
            return self.step(state, to, action);
        }
        let server = slot - self.links.len();
        if server < self.servers() {
            return self.step(state, server, Action::Persisted);
        }
        match (self.client(state), self.home(state)) {
            (Client::Free(last), Some(home)) => {
                self.set_client(state, Client::Connecting(last + 1, home));
                self.step(state, home, Action::Connect(last + 1))
            }
            (Client::Attached(number, home), _) => {
                self.set_client(state, Client::Waiting(number, home));
                let is_created = !self.ghosts.get(self.counter(state, GHOST)).acknowledged.is_empty();
                let request = if is_created { Action::ChangeVoters } else { Action::Create };
                self.step(state, home, request(number))
            }
            _ => Ok(()),
        }
    }

    fn crash(&mut self, state: &mut [u32], server: usize, kept: usize) -> Result<(), Violation> {
        if let Client::Connecting(number, at) | Client::Attached(number, at) | Client::Waiting(number, at) =
            self.client(state)
            && at == server
        {
            self.set_client(state, Client::Free(number));
        }
        for (link, (from, to, lane)) in self.links.clone().into_iter().enumerate() {
            if to == server {
                self.set_queue(state, link, Vec::new());
            } else if from == server && lane == Lane::Bulk && self.process(state, to).running.is_some() {
                self.send(state, (from, to, lane), Packet::Gone);
            }
        }
        self.step(state, server, Action::Crash { kept })
    }
}

impl Model for PeerModel<'_> {
    type Event = Event;

    fn initial(&mut self) -> Result<Vec<u32>, Violation> {
        let bounds = self.bounds;
        let mut state: Vec<u32> =
            (1..=bounds.servers).map(|server| self.processes.never_started(server)).collect();
        state.extend([self.clients.intern(Client::Free(0)), self.ghosts.intern(PeerGhost::default())]);
        state.extend([0, bounds.delays.unwrap_or_default(), bounds.deadlines, bounds.crashes, 0]);
        let empty = self.queues.intern(Vec::new());
        state.resize(state.len() + self.links.len(), empty);
        // All servers run before the first message is sent.
        for server in 0..self.servers() {
            let step = self.processes.step(get(&state, server), Action::Boot);
            if let Some(violation) = &step.violation {
                return Err(violation.clone());
            }
            set(&mut state, server, step.next);
            for (to, lane, message) in &step.sends {
                let to = usize::try_from(to - 1).unwrap_or_default();
                self.send(&mut state, (server, to, *lane), Packet::Message(*message));
            }
        }
        Ok(state)
    }

    fn events(&mut self, state: &[u32], into: &mut Vec<Event>) {
        let running: Vec<bool> =
            (0..self.servers()).map(|server| self.process(state, server).running.is_some()).collect();
        if self.counter(state, CRASHES) > 0 {
            for server in (0..self.servers()).filter(|server| running.get(*server) == Some(&true)) {
                let writes = self.process(state, server).writes.len();
                into.extend((0..=writes).map(|kept| Event::Crash { server, kept }));
            }
        }
        if self.is_finished(state) {
            return;
        }
        if self.counter(state, DEADLINES) > 0 {
            into.extend(
                (0..self.servers()).filter(|at| running.get(*at) == Some(&true)).map(Event::Deadline),
            );
        }
        if self.bounds.delays.is_none() {
            let before = into.len();
            into.extend((0..self.slots()).filter(|slot| self.is_ready(state, *slot)).map(Event::Turn));
            if into.len() > before {
                return;
            }
        } else if let Some(slot) = self.next_in_turn(state) {
            into.push(Event::Turn(slot));
            if self.counter(state, DELAYS) > 0 {
                into.push(Event::Delay(slot));
            }
            return;
        }
        let down = (0..self.servers()).filter(|server| running.get(*server) == Some(&false));
        into.extend(down.map(Event::Boot));
        if running.iter().all(|runs| *runs) || self.counter(state, PASSED) < self.bounds.downtime {
            into.push(Event::TimePasses);
        }
    }

    fn next(&mut self, state: &[u32], event: Event) -> Result<Vec<u32>, Violation> {
        let mut next = state.to_vec();
        match event {
            Event::Turn(slot) => self.take_turn(&mut next, slot)?,
            Event::Delay(slot) => {
                self.spend(&mut next, DELAYS);
                self.set_turn(&mut next, slot + 1);
            }
            Event::TimePasses => {
                let passed = self.counter(state, PASSED) + 1;
                if passed > MAX_TIME_STEPS {
                    return Err(Violation::new(
                        Self::RECOVERY_PROPERTY,
                        format!("not recovered after {MAX_TIME_STEPS} advances of the clock"),
                    ));
                }
                self.set_counter(&mut next, PASSED, passed);
                let waits =
                    (0..self.servers()).filter_map(|server| self.process(state, server).time_to_deadline());
                let wait = waits.min().unwrap_or_default();
                for server in 0..self.servers() {
                    self.step(&mut next, server, Action::AdvanceClock(wait))?;
                }
            }
            Event::Deadline(server) => {
                self.spend(&mut next, DEADLINES);
                let wait = self.process(state, server).time_to_deadline().unwrap_or_default();
                self.step(&mut next, server, Action::AdvanceClock(wait))?;
            }
            Event::Crash { server, kept } => {
                self.spend(&mut next, CRASHES);
                self.set_counter(&mut next, PASSED, 0);
                self.crash(&mut next, server, kept)?;
            }
            Event::Boot(server) => {
                self.set_counter(&mut next, PASSED, 0);
                self.step(&mut next, server, Action::Boot)?;
            }
        }
        Ok(next)
    }

    /// Returns `None`: the normal search already runs until the servers have recovered.
    fn recovery_event(&self, _: &[u32]) -> Option<Event> {
        None
    }

    fn recovery_key(&self, state: &[u32]) -> u128 {
        fingerprint_of_numbers(state)
    }

    const RECOVERY_PROPERTY: &'static str = "PeersRecover";

    fn describe(&mut self, state: &[u32], event: Event) -> String {
        match event {
            Event::Turn(slot) if slot < self.links.len() => {
                let (from, to, _) = self.links.get(slot).copied().unwrap_or((0, 0, Lane::Bulk));
                let what = match self.queue(state, slot).first() {
                    Some(Packet::Message(number)) => format!("{:?}", self.processes.message(*number)),
                    other => format!("{other:?}"),
                };
                format!("message arrives from S{} to S{}: {what}", from + 1, to + 1)
            }
            Event::Turn(slot) if slot - self.links.len() < self.servers() => {
                format!("S{}: its disk finishes a batch", slot - self.links.len() + 1)
            }
            Event::Turn(_) => {
                format!("the client takes its next action; its state was {:?}", self.client(state))
            }
            Event::Delay(slot) => format!("slot {slot} skips its turn"),
            Event::TimePasses => "time passes".to_owned(),
            Event::Deadline(server) => format!("S{}: a deadline passes early", server + 1),
            Event::Crash { server, kept } => {
                format!("S{} crashes; {kept} pending writes are on the disk", server + 1)
            }
            Event::Boot(server) => format!("S{} restarts", server + 1),
        }
    }

    fn local_states(&self) -> usize {
        self.processes.local_states()
    }
}
