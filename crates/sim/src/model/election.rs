use std::collections::BTreeSet;

use quorate::election::ServerState;
use quorate::types::ServerId;

use super::intern::{Interner, fingerprint};
use super::search::{Model, ModelReport, Violation, get, search, set};
use super::voter::{ElectionFlaw, Input, Voters};

/// Bounds for checking every behaviour of an election.
///
/// The servers are the production [`Election`](quorate::election::Election). All of them start at once. Messages between
/// two servers arrive in any order, early or late. Any server's deadline may expire at any step, independently of the other
/// servers. This models clocks that differ by any amount.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ElectionBounds {
    /// The history of each server, starting with server 1: its current epoch and the counter of its last zxid.
    pub histories: Vec<(u32, u32)>,
    /// How many messages may be in flight from one server to another. Sending a message beyond this limit drops the oldest one.
    pub in_flight: usize,
    /// `None`: messages arrive in any order. `Some(n)`: the links take turns delivering their oldest message, and up to
    /// `n` turns may be skipped. (Delay-bounded scheduling: Emmi, Qadeer, Rakamarić, 2011.)
    pub delays: Option<u32>,
    /// How many deadlines may pass, at all servers together.
    pub deadlines: u32,
    /// How many messages may be lost, besides those that exceed `in_flight`.
    pub losses: u32,
    /// How many messages may arrive twice.
    pub repeats: u32,
    /// How many processes may crash. A majority must keep running, or *ElectionsEnd* fails.
    pub crashes: u32,
    /// How many crashed processes may restart.
    pub restarts: u32,
    /// How often a leader or follower may lose its role for a reason outside the election. A leader may then sit out.
    pub role_ends: u32,
    /// Whether to also check a property that is *not* guaranteed: at most one server decides to lead in one round.
    pub demand_one_leader_per_round: bool,
    /// A planted flaw, which the check must find.
    pub flaw: Option<ElectionFlaw>,
    /// The search stops, incomplete, after this many states.
    pub limit: u64,
}

impl ElectionBounds {
    /// Creates bounds without faults or deadlines, with one message in flight in each direction.
    #[must_use]
    pub fn new(histories: impl IntoIterator<Item = (u32, u32)>) -> Self {
        Self {
            histories: histories.into_iter().collect(),
            in_flight: 1,
            delays: None,
            deadlines: 0,
            losses: 0,
            repeats: 0,
            crashes: 0,
            restarts: 0,
            role_ends: 0,
            demand_one_leader_per_round: false,
            flaw: None,
            limit: u64::MAX,
        }
    }

    /// Searches every behaviour within the bounds, and checks these properties in every state:
    ///
    /// - *VotesAreHonest*: a server truthfully reports both its own history and the history of the server it votes for;
    /// - *LeadersAreBacked*: a server decides to lead only if a quorum sent votes for it in that round;
    /// - *LeadersAreFresh*: the history of a server that decides to lead is at least as recent as every history in some quorum;
    /// - *LeadersDecideFirst*: a server follows only a leader that decided to lead in that round;
    /// - *DecisionsStand*: a server that has decided looks for a leader again only when its role ends;
    /// - *DeadlinesAreInFuture*: after each step the next deadline has not passed yet;
    /// - *ElectionsEnd*: from every state, once the network is quiet, all running servers elect and follow one leader.
    pub fn check(&self) -> ModelReport {
        let mut model = ElectionModel::new(self);
        search(&mut model, self.limit)
    }
}

/// An event of the model.
#[derive(Clone, Copy, Debug)]
enum Event {
    /// The message at this position of a link arrives.
    Arrive {
        link: usize,
        at: usize,
    },
    /// The message arrives, and a copy stays in flight.
    Duplicate {
        link: usize,
        at: usize,
    },
    /// The message is lost.
    Lose {
        link: usize,
        at: usize,
    },
    /// The link skips its turn.
    Delay {
        link: usize,
    },
    Deadline(usize),
    /// The same time passes for all servers, until the next deadline.
    TimePasses,
    /// A leader is established, in an epoch larger than all earlier epochs. From now on it and its followers report that epoch.
    Establish(usize),
    Crash(usize),
    Boot(usize),
    EndRole(usize),
    SitOut(usize),
}

/// History variables: facts that no server observes, used to check properties.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
struct ElectionGhost {
    /// Votes that were sent: voter, round and candidate.
    votes_sent: BTreeSet<(u64, u64, u64)>,
    /// Decisions to lead: leader and round.
    leaders: BTreeSet<(u64, u64)>,
}

struct ElectionModel<'a> {
    bounds: &'a ElectionBounds,
    voters: Voters,
    ghosts: Interner<ElectionGhost>,
    queues: Interner<Vec<u32>>,
    /// The sender and the receiver of each link.
    links: Vec<(u64, u64)>,
}

/// A state is a `u32` array: the interned state of each server, then the fields below, then the interned queue of each
/// link. These constants are the offsets of the fields, counted from the end of the server states.
const GHOST: usize = 0;
const DEADLINES: usize = 1;
const LOSSES: usize = 2;
const REPEATS: usize = 3;
const CRASHES: usize = 4;
const RESTARTS: usize = 5;
const ENDS: usize = 6;
const DELAYS: usize = 7;
/// The link that delivers next. Used only if `ElectionBounds::delays` is set.
const TURN: usize = 8;
const COUNTERS: usize = 9;

impl<'a> ElectionModel<'a> {
    fn new(bounds: &'a ElectionBounds) -> Self {
        let servers = 1..=bounds.histories.len() as u64;
        let links = servers.clone().flat_map(|from| servers.clone().map(move |to| (from, to)));
        Self {
            voters: Voters::new(&bounds.histories, bounds.flaw),
            bounds,
            ghosts: Interner::new(),
            queues: Interner::new(),
            links: links.filter(|(from, to)| from != to).collect(),
        }
    }

    fn servers(&self) -> usize {
        self.bounds.histories.len()
    }

    /// Returns the index of a counter in a state.
    fn counter_index(&self, counter: usize) -> usize {
        self.servers() + counter
    }

    fn queue_index(&self, link: usize) -> usize {
        self.servers() + COUNTERS + link
    }

    fn queue(&self, state: &[u32], link: usize) -> Vec<u32> {
        self.queues.get_arc(get(state, self.queue_index(link))).as_ref().clone()
    }

    fn set_queue(&mut self, state: &mut [u32], link: usize, queue: Vec<u32>) {
        let index = self.queue_index(link);
        set(state, index, self.queues.intern(queue));
    }

    /// Subtracts one from a counter, unless it is zero.
    fn spend(&self, state: &mut [u32], counter: usize) {
        let index = self.counter_index(counter);
        set(state, index, get(state, index).saturating_sub(1));
    }

    fn has(&self, state: &[u32], counter: usize) -> bool {
        get(state, self.counter_index(counter)) > 0
    }

    /// Returns the next link in turn that has messages in flight.
    fn next_in_turn(&self, state: &[u32]) -> Option<usize> {
        let turn = get(state, self.counter_index(TURN)) as usize;
        let waits = |link: &usize| !self.queue(state, *link).is_empty();
        (turn..self.links.len()).chain(0..turn).find(waits)
    }

    fn set_turn(&self, state: &mut [u32], link: usize) {
        if self.bounds.delays.is_some() {
            let turn = link.checked_rem(self.links.len()).unwrap_or_default();
            set(state, self.counter_index(TURN), u32::try_from(turn).unwrap_or_default());
        }
    }

    /// Passes an input to a server, and checks the result.
    fn step(&mut self, state: &mut [u32], server: usize, input: Input) -> Result<(), Violation> {
        let before = get(state, server);
        let step = self.voters.step(before, input);
        if let Some(violation) = step.violation {
            return Err(violation);
        }
        let settled = |role_and_leader: Option<(ServerState, _)>| {
            role_and_leader.is_some_and(|(role, _)| role != ServerState::Looking)
        };
        let ended = matches!(input, Input::Start | Input::SitOut | Input::Crash | Input::Boot(_));
        if settled(self.voters.role_and_leader(before))
            && !settled(self.voters.role_and_leader(step.next))
            && !ended
        {
            return Err(Violation::new(
                "DecisionsStand",
                format!("S{} looks for a leader again", server + 1),
            ));
        }
        set(state, server, step.next);
        let sid = server as u64 + 1;
        let index = self.counter_index(GHOST);
        let mut ghost = self.ghosts.get_arc(get(state, index)).as_ref().clone();
        for (to, notification) in &step.sends {
            let sent = self.voters.notification(*notification);
            if sent.state == ServerState::Looking
                && let Some(vote) = sent.vote
            {
                ghost.votes_sent.insert((sid, sent.round, vote.sid.number()));
            }
            if let Some(link) = self.links.iter().position(|link| *link == (sid, *to)) {
                let mut queue = self.queue(state, link);
                queue.push(*notification);
                if queue.len() > self.bounds.in_flight {
                    queue.remove(0);
                }
                self.set_queue(state, link, queue);
            }
        }
        if let Some((leader, round)) = step.decided {
            self.check_decision(&mut ghost, sid, leader, round)?;
        }
        set(state, index, self.ghosts.intern(ghost));
        Ok(())
    }

    fn check_decision(
        &self,
        ghost: &mut ElectionGhost,
        server: u64,
        leader: u64,
        round: u64,
    ) -> Result<(), Violation> {
        if server != leader {
            let has_led = ghost.leaders.contains(&(leader, round));
            let what = || {
                format!(
                    "S{server} follows S{leader} in round {round}, but S{leader} never decided to lead in that round"
                )
            };
            return has_led.ok_or_else(|| Violation::new("LeadersDecideFirst", what()));
        }
        let quorum = self.voters.quorum();
        let backs = |voter: ServerId| {
            voter.number() == server || ghost.votes_sent.contains(&(voter.number(), round, server))
        };
        if !quorum.is_reached(backs) {
            let what =
                format!("S{server} leads in round {round} without a quorum; votes: {:?}", ghost.votes_sent);
            return Err(Violation::new("LeadersAreBacked", what));
        }
        let own = self.voters.history(server);
        if !quorum.is_reached(|voter| self.voters.history(voter.number()) <= own) {
            return Err(Violation::new(
                "LeadersAreFresh",
                format!("S{server} leads with {own:?}, which is too old"),
            ));
        }
        ghost.leaders.insert((server, round));
        let others = ghost.leaders.iter().filter(|(_, of)| *of == round).count();
        if self.bounds.demand_one_leader_per_round && others > 1 {
            return Err(Violation::new(
                "OneLeaderPerRound",
                format!("several servers lead in round {round}: {:?}", ghost.leaders),
            ));
        }
        Ok(())
    }

    fn arrive(
        &mut self,
        state: &mut [u32],
        link: usize,
        at: usize,
        duplicate: bool,
    ) -> Result<(), Violation> {
        let Some((from, to)) = self.links.get(link).copied() else { return Ok(()) };
        let mut queue = self.queue(state, link);
        let notification = if duplicate { queue.get(at).copied() } else { Some(queue.remove(at)) };
        self.set_queue(state, link, queue);
        self.set_turn(state, link + 1);
        let Some(notification) = notification else { return Ok(()) };
        let server = usize::try_from(to - 1).unwrap_or_default();
        self.step(state, server, Input::Receive { from, notification })
    }
}

impl Model for ElectionModel<'_> {
    type Event = Event;

    fn initial(&mut self) -> Result<Vec<u32>, Violation> {
        let empty = self.queues.intern(Vec::new());
        let down = self.voters.down();
        let mut state = vec![down; self.servers()];
        let bounds = self.bounds;
        state.push(self.ghosts.intern(ElectionGhost::default()));
        state.extend([bounds.deadlines, bounds.losses, bounds.repeats]);
        state.extend([
            bounds.crashes,
            bounds.restarts,
            bounds.role_ends,
            bounds.delays.unwrap_or_default(),
            0,
        ]);
        state.resize(state.len() + self.links.len(), empty);
        for server in 0..self.servers() {
            self.step(&mut state, server, Input::Boot(server as u64 + 1))?;
        }
        Ok(state)
    }

    fn events(&mut self, state: &[u32], into: &mut Vec<Event>) {
        let links = match self.bounds.delays {
            None => (0..self.links.len()).collect(),
            Some(_) => Vec::from_iter(self.next_in_turn(state)),
        };
        for link in links {
            let waiting = self.queue(state, link).len();
            let deliverable = if self.bounds.delays.is_some() { waiting.min(1) } else { waiting };
            for at in 0..deliverable {
                into.push(Event::Arrive { link, at });
                if self.has(state, REPEATS) {
                    into.push(Event::Duplicate { link, at });
                }
                if self.has(state, LOSSES) {
                    into.push(Event::Lose { link, at });
                }
            }
            if self.has(state, DELAYS) {
                into.push(Event::Delay { link });
            }
        }
        for server in 0..self.servers() {
            let Some((role, _)) = self.voters.role_and_leader(get(state, server)) else {
                if self.has(state, RESTARTS) {
                    into.push(Event::Boot(server));
                }
                continue;
            };
            if self.has(state, DEADLINES) && role == ServerState::Looking {
                into.push(Event::Deadline(server));
            }
            if self.has(state, CRASHES) {
                into.push(Event::Crash(server));
            }
            if self.has(state, ENDS) && role != ServerState::Looking {
                into.push(Event::EndRole(server));
                into.extend((role == ServerState::Leading).then_some(Event::SitOut(server)));
            }
        }
    }

    fn next(&mut self, state: &[u32], event: Event) -> Result<Vec<u32>, Violation> {
        let mut next = state.to_vec();
        match event {
            Event::Arrive { link, at } => self.arrive(&mut next, link, at, false)?,
            Event::Duplicate { link, at } => {
                self.spend(&mut next, REPEATS);
                self.arrive(&mut next, link, at, true)?;
            }
            Event::Lose { link, at } => {
                self.spend(&mut next, LOSSES);
                let mut queue = self.queue(state, link);
                queue.remove(at);
                self.set_queue(&mut next, link, queue);
            }
            Event::Deadline(server) => {
                self.spend(&mut next, DEADLINES);
                let wait = self.voters.time_to_deadline(get(state, server)).unwrap_or_default();
                self.step(&mut next, server, Input::Wait(wait))?;
            }
            Event::Delay { link } => {
                self.spend(&mut next, DELAYS);
                self.set_turn(&mut next, link + 1);
            }
            Event::TimePasses => {
                let waits =
                    (0..self.servers()).filter_map(|server| self.voters.time_to_deadline(get(state, server)));
                let wait = waits.min().unwrap_or_default();
                for server in 0..self.servers() {
                    self.step(&mut next, server, Input::Wait(wait))?;
                }
            }
            Event::Establish(server) => {
                let leader = server as u64 + 1;
                for follower in 0..self.servers() {
                    let role_and_leader = self.voters.role_and_leader(get(state, follower));
                    if role_and_leader.is_some_and(|(_, of)| of == Some(leader)) {
                        self.step(&mut next, follower, Input::Settle)?;
                    }
                }
            }
            Event::Crash(server) => {
                self.spend(&mut next, CRASHES);
                self.step(&mut next, server, Input::Crash)?;
            }
            Event::Boot(server) => {
                self.spend(&mut next, RESTARTS);
                self.step(&mut next, server, Input::Boot(server as u64 + 1))?;
            }
            Event::SitOut(server) => {
                self.spend(&mut next, ENDS);
                self.step(&mut next, server, Input::SitOut)?;
            }
            Event::EndRole(server) => {
                self.spend(&mut next, ENDS);
                self.step(&mut next, server, Input::Start)?;
            }
        }
        Ok(next)
    }

    /// Returns the next event of a run without faults. Such a run first delivers the messages in flight, in order. Next
    /// it ends the role of each server whose chosen leader is not leading or cannot get a quorum. If a server is still
    /// looking, the run establishes any leader that has a quorum, and lets time pass.
    fn recovery_event(&self, state: &[u32]) -> Option<Event> {
        if let Some(link) = (0..self.links.len()).find(|link| !self.queue(state, *link).is_empty()) {
            return Some(Event::Arrive { link, at: 0 });
        }
        let roles: Vec<_> =
            (0..self.servers()).map(|server| self.voters.role_and_leader(get(state, server))).collect();
        let is_looking = roles.iter().flatten().any(|(role, _)| *role == ServerState::Looking);
        let followed = |leader: u64| {
            let count = roles.iter().flatten().filter(|(_, of)| *of == Some(leader)).count();
            count > roles.len() / 2
        };
        let leads = |leader: u64| {
            let at = usize::try_from(leader - 1).ok().and_then(|at| roles.get(at));
            matches!(at, Some(Some((ServerState::Leading, _))))
        };
        let hopeless = roles.iter().position(|role_and_leader| {
            let Some((_, Some(leader))) = role_and_leader else { return false };
            !leads(*leader) || (!is_looking && !followed(*leader))
        });
        if let Some(server) = hopeless {
            return Some(Event::EndRole(server));
        }
        let established = |server: &usize| {
            matches!(roles.get(*server), Some(Some((ServerState::Leading, Some(leader)))) if followed(*leader))
                && !self.voters.is_established(get(state, *server))
        };
        if is_looking && let Some(leader) = (0..self.servers()).find(established) {
            return Some(Event::Establish(leader));
        }
        is_looking.then_some(Event::TimePasses)
    }

    fn recovery_key(&self, state: &[u32]) -> u128 {
        let (servers, rest) = state.split_at(self.servers().min(state.len()));
        fingerprint(&(servers, rest.get(COUNTERS..)))
    }

    const RECOVERY_PROPERTY: &'static str = "ElectionsEnd";

    fn describe(&mut self, state: &[u32], event: Event) -> String {
        let message = |link: usize, at: usize| {
            let (from, to) = self.links.get(link).copied().unwrap_or_default();
            let notification =
                self.queue(state, link).get(at).map(|notification| self.voters.notification(*notification));
            format!("from S{from} to S{to}: {notification:?}")
        };
        match event {
            Event::Arrive { link, at } => format!("message arrives {}", message(link, at)),
            Event::Duplicate { link, at } => format!("copy of a message arrives {}", message(link, at)),
            Event::Lose { link, at } => format!("message is lost {}", message(link, at)),
            Event::Delay { link } => format!("message is delayed {}", message(link, 0)),
            Event::TimePasses => "time passes".to_owned(),
            Event::Establish(server) => format!("S{} is established", server + 1),
            Event::Deadline(server) => format!("S{}: a deadline passes", server + 1),
            Event::Crash(server) => format!("S{} crashes", server + 1),
            Event::Boot(server) => format!("S{} restarts", server + 1),
            Event::SitOut(server) => format!("S{} steps down, and sits out", server + 1),
            Event::EndRole(server) => format!("S{}: its role ends", server + 1),
        }
    }

    fn local_states(&self) -> usize {
        self.voters.local_states()
    }
}
