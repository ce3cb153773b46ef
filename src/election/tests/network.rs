//! A simulated ensemble: servers, the links between them and a virtual clock. Elections run, end and start again as in
//! a real host.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::election::{Election, ElectionConfig, ElectionOutput, Notification, Restraint, ServerState, Vote};
use crate::quorum::Quorum;
use crate::types::{Epoch, SeededRng, ServerId, Time, Zxid};

pub(super) const FINALIZE: Duration = Duration::from_millis(50);
pub(super) const MIN: Duration = Duration::from_millis(50);
pub(super) const MAX: Duration = Duration::from_secs(2);
/// How long a leader without a quorum, or a follower without a leader, waits before it starts a new election.
pub(super) const GIVE_UP: Duration = Duration::from_secs(1);
/// How often roles are checked.
const CHECK: Duration = Duration::from_millis(100);

pub(super) fn sid(number: u64) -> ServerId {
    ServerId::new(number)
}

pub(super) fn vote(epoch: u32, counter: u32, server: u64) -> Vote {
    Vote { epoch: Epoch::new(epoch), zxid: Zxid::new(Epoch::new(epoch), counter), sid: sid(server) }
}

pub(super) fn config(server: u64, quorum: &Quorum, observers: &[u64]) -> ElectionConfig {
    ElectionConfig {
        server: sid(server),
        quorum: quorum.clone(),
        peers: quorum.voters().chain(observers.iter().copied().map(sid)).collect(),
        finalize_wait: FINALIZE,
        notification_min: MIN,
        notification_max: MAX,
    }
}

#[derive(Debug)]
struct Server {
    election: Option<Election>,
    /// The history on its disk, or `None` if the disk may have lost data.
    history: Option<Vote>,
    /// When the server became a leader without a quorum, or a follower without a leader.
    failing_since: Option<Time>,
    /// Whether the server has settled into its role: as a leader it has a new epoch, as a follower it is synced.
    settled: bool,
    /// A generation counter for its role, incremented with each election.
    role: u64,
    /// The leader's `role` counter at the time when this server joined that leader.
    joined: u64,
}

/// The faults of the network. `loss` and `duplication` are in percent.
#[derive(Clone, Copy, Default)]
pub(super) struct NetworkFaults {
    pub(super) loss: u64,
    pub(super) duplication: u64,
    /// The maximum additional delay of a message.
    pub(super) delay_millis: u64,
}

pub(super) struct Network {
    pub(super) now: Time,
    pub(super) faults: NetworkFaults,
    quorum: Quorum,
    observers: Vec<u64>,
    rng: SeededRng,
    servers: BTreeMap<ServerId, Server>,
    cut: BTreeSet<(ServerId, ServerId)>,
    wire: BTreeMap<(Time, u64), (ServerId, ServerId, Notification)>,
    sent: u64,
    next_check: Time,
    /// All outputs, in order.
    pub(super) transcript: Vec<(Time, ServerId, ElectionOutput)>,
    /// The votes that were sent: the sender, its round, and the vote.
    votes_sent: BTreeSet<(ServerId, u64, Vote)>,
    /// Each server that decided to lead, and the round in which it decided.
    led: BTreeSet<(ServerId, u64)>,
}

impl Network {
    pub(super) fn new(seed: u64, quorum: Quorum, observers: &[u64]) -> Self {
        let members = quorum.voters().chain(observers.iter().copied().map(sid));
        let blank = |number: u64| Server {
            election: None,
            history: Some(Vote { epoch: Epoch::ZERO, zxid: Zxid::ZERO, sid: sid(number) }),
            failing_since: None,
            settled: false,
            role: 0,
            joined: 0,
        };
        Self {
            now: Time::ZERO,
            faults: NetworkFaults::default(),
            servers: members.map(|server| (server, blank(server.number()))).collect(),
            quorum,
            observers: observers.to_vec(),
            rng: SeededRng::seed_from_u64(seed),
            cut: BTreeSet::new(),
            wire: BTreeMap::new(),
            sent: 0,
            next_check: Time::ZERO + CHECK,
            transcript: Vec::new(),
            votes_sent: BTreeSet::new(),
            led: BTreeSet::new(),
        }
    }

    /// Creates an ensemble of voters with the ids `1..=voters`.
    pub(super) fn of(voters: u64) -> Self {
        Self::new(voters, Quorum::majority((1..=voters).map(sid)), &[])
    }

    pub(super) fn history(&mut self, server: u64, epoch: u32, counter: u32) {
        self.server(server).history = Some(vote(epoch, counter, server));
    }

    pub(super) fn lose_data(&mut self, server: u64) {
        self.server(server).history = None;
    }

    pub(super) fn boot(&mut self, server: u64) {
        let seed = self.rng.fork();
        let config = config(server, &self.quorum, &self.observers);
        self.server(server).election = Some(Election::new(config, seed));
        self.start(sid(server));
    }

    pub(super) fn boot_all(&mut self) {
        for server in self.numbers() {
            if self.servers[&sid(server)].election.is_none() {
                self.boot(server);
            }
        }
    }

    pub(super) fn crash(&mut self, server: u64) {
        self.server(server).election = None;
    }

    /// Keeps a running server from leading.
    pub(super) fn forbid(&mut self, server: u64) {
        let election = self.server(server).election.as_mut().expect("the server is up");
        election.restrain(Restraint { forbids: true, ..Restraint::default() });
    }

    /// Drops all messages from `from` to `to`, but not those in the other direction.
    pub(super) fn cut_one_way(&mut self, from: u64, to: u64) {
        self.cut.insert((sid(from), sid(to)));
    }

    pub(super) fn cut(&mut self, one: u64, other: u64) {
        self.cut_one_way(one, other);
        self.cut_one_way(other, one);
    }

    pub(super) fn repair_one_way(&mut self, from: u64, to: u64) {
        self.cut.remove(&(sid(from), sid(to)));
    }

    /// Cuts all links except those in `links`.
    pub(super) fn only_links(&mut self, links: &[(u64, u64)]) {
        for one in self.numbers() {
            for other in self.numbers() {
                if one != other && !links.contains(&(one, other)) && !links.contains(&(other, one)) {
                    self.cut(one, other);
                }
            }
        }
    }

    pub(super) fn heal(&mut self) {
        self.cut.clear();
        self.faults = NetworkFaults::default();
    }

    pub(super) fn run(&mut self, duration: Duration) {
        let end = self.now + duration;
        while self.step(end) {}
    }

    /// Runs until `done` returns `true`. Returns how long that took, or `None` if it takes longer than `limit`.
    pub(super) fn run_until(&mut self, limit: Duration, done: impl Fn(&Self) -> bool) -> Option<Duration> {
        let begin = self.now;
        while !done(self) {
            if !self.step(begin + limit) {
                return None;
            }
        }
        Some(self.now.since(begin))
    }

    pub(super) fn election(&self, server: u64) -> &Election {
        self.servers[&sid(server)].election.as_ref().expect("the server is up")
    }

    pub(super) fn state(&self, server: u64) -> ServerState {
        self.election(server).state()
    }

    /// Returns each running server, paired with the server that it votes for or follows.
    pub(super) fn votes(&self) -> Vec<(u64, u64)> {
        let votes = self
            .servers
            .iter()
            .filter_map(|(server, state)| Some((server, state.election.as_ref()?.vote()?)));
        votes.map(|(server, vote)| (server.number(), vote.sid.number())).collect()
    }

    /// Returns the leader if it is established, and all running servers follow it and report the same vote.
    pub(super) fn agreed(&self) -> Option<u64> {
        let mut up = self.servers.iter().filter(|(_, state)| state.election.is_some());
        let leader = up.clone().find_map(|(_, state)| state.election.as_ref()?.leader())?;
        let vote = self.servers[&leader].election.as_ref()?.vote();
        let agree = up.all(|(server, state)| {
            state.settled
                && self.follows(*server, leader)
                && state.election.as_ref().and_then(Election::vote) == vote
        });
        (agree && self.is_established(leader)).then_some(leader.number())
    }

    /// Returns whether there is a leader that a quorum follows.
    pub(super) fn is_led(&self) -> bool {
        self.servers.keys().any(|server| self.is_established(*server))
    }

    /// Returns a random quorum that contains no smaller quorum.
    pub(super) fn random_minimal_quorum(&mut self) -> Vec<u64> {
        let mut quorum: Vec<ServerId> = self.quorum.voters().collect();
        let mut unchecked = quorum.clone();
        while !unchecked.is_empty() {
            let one = unchecked.swap_remove(usize::try_from(self.rng.below(unchecked.len() as u64)).unwrap());
            if self.quorum.is_reached(|server| server != one && quorum.contains(&server)) {
                quorum.retain(|server| *server != one);
            }
        }
        quorum.into_iter().map(ServerId::number).collect()
    }

    pub(super) fn sent(&self) -> u64 {
        self.sent
    }

    pub(super) fn numbers(&self) -> Vec<u64> {
        self.servers.keys().map(|server| server.number()).collect()
    }

    pub(super) fn is_up(&self, server: u64) -> bool {
        self.servers[&sid(server)].election.is_some()
    }

    /// Returns how many elections all servers have started so far.
    pub(super) fn started(&self) -> usize {
        self.transcript
            .iter()
            .filter(|(_, _, output)| matches!(output, ElectionOutput::Started { .. }))
            .count()
    }

    fn server(&mut self, server: u64) -> &mut Server {
        self.servers.get_mut(&sid(server)).expect("the server is a member")
    }

    fn start(&mut self, server: ServerId) {
        let now = self.now;
        let state = self.server(server.number());
        state.failing_since = None;
        state.settled = false;
        state.role += 1;
        let history = state.history;
        state.election.as_mut().expect("the server is up").start(now, history);
        self.drain(server);
    }

    fn step(&mut self, end: Time) -> bool {
        let timer = self.servers.values().filter_map(|server| server.election.as_ref()?.poll_timeout()).min();
        let message = self.wire.keys().next().map(|(at, _)| *at);
        let next = [Some(self.next_check), timer, message]
            .into_iter()
            .flatten()
            .min()
            .expect("a role check is always scheduled");
        if next > end {
            self.now = end;
            return false;
        }
        self.now = self.now.max(next);
        if message.is_some_and(|at| at <= self.now) {
            let (_, (from, to, notification)) = self.wire.pop_first().expect("a message is due");
            if let Some(election) = &mut self.server(to.number()).election {
                election.handle_notification(next, from, notification);
                self.drain(to);
            }
        } else if timer.is_some_and(|at| at <= self.now) {
            for server in self.servers.keys().copied().collect::<Vec<_>>() {
                let Some(election) = &mut self.server(server.number()).election else { continue };
                election.handle_timeout(next);
                self.drain(server);
                let timer = self.election(server.number()).poll_timeout();
                assert!(timer.is_none_or(|at| at > self.now), "an expired timer is still set");
            }
        } else {
            self.next_check = self.now + CHECK;
            self.check_roles();
        }
        true
    }

    fn drain(&mut self, server: ServerId) {
        let mut outputs = 0;
        while let Some(output) =
            self.servers.get_mut(&server).and_then(|state| state.election.as_mut()?.poll_output())
        {
            outputs += 1;
            if let ElectionOutput::Decided { leader, .. } = output {
                self.server(server.number()).joined = self.servers[&leader].role;
            }
            assert!(
                outputs <= 4 + self.servers.len(),
                "one input causes at most one message to each server and a few events"
            );
            self.check_output(server, output);
            self.transcript.push((self.now, server, output));
            if let ElectionOutput::Send { to, notification } = output {
                self.post(server, to, notification);
            }
        }
    }

    fn post(&mut self, from: ServerId, to: ServerId, notification: Notification) {
        self.sent += 1;
        if self.cut.contains(&(from, to)) || self.rng.chance(self.faults.loss, 100) {
            return;
        }
        let copies = 1 + u64::from(self.rng.chance(self.faults.duplication, 100));
        for copy in 0..copies {
            let delay = 1_000 + self.rng.below(1_000 * self.faults.delay_millis + 1);
            let at = self.now + Duration::from_micros(delay);
            self.wire.insert((at, 2 * self.sent + copy), (from, to, notification));
        }
    }

    /// Checks that an output does not violate the election's safety guarantees.
    fn check_output(&mut self, server: ServerId, output: ElectionOutput) {
        match output {
            ElectionOutput::Send { notification, .. } => {
                if let (ServerState::Looking, Some(vote)) = (notification.state, notification.vote) {
                    let own = notification.candidate.expect("a server that votes is a candidate itself");
                    assert!(
                        (vote.epoch, vote.zxid) >= (own.epoch, own.zxid),
                        "a server voted for a history older than its own"
                    );
                    self.votes_sent.insert((server, notification.round, vote));
                }
            }
            ElectionOutput::Decided { leader, round } if leader == server => {
                let vote = self.election(server.number()).vote().expect("a leader has a vote");
                assert!(self.quorum.weight(server) > 0, "a server without weight leads");
                let backs = |voter| voter == server || self.votes_sent.contains(&(voter, round, vote));
                assert!(
                    self.quorum.is_reached(backs),
                    "{server:?} leads without a quorum of votes in round {round}"
                );
                self.led.insert((server, round));
            }
            ElectionOutput::Decided { leader, round } => {
                assert!(
                    self.led.contains(&(leader, round)),
                    "{server:?} follows {leader:?}, which never led"
                );
            }
            ElectionOutput::Started { .. } | ElectionOutput::VoteChanged { .. } => {}
        }
    }

    fn is_linked(&self, one: ServerId, other: ServerId) -> bool {
        one == other || !self.cut.contains(&(one, other)) && !self.cut.contains(&(other, one))
    }

    /// Returns whether `server` follows `leader`, and joined it during its current leadership rather than an earlier one.
    fn follows(&self, server: ServerId, leader: ServerId) -> bool {
        let follower = &self.servers[&server];
        let leading = &self.servers[&leader];
        let knows = follower.election.as_ref().and_then(Election::leader) == Some(leader);
        knows
            && follower.joined == leading.role
            && leading.election.is_some()
            && self.is_linked(server, leader)
    }

    /// Returns whether `leader` leads, and has working links to a quorum that follows it.
    fn is_established(&self, leader: ServerId) -> bool {
        self.follows(leader, leader) && self.quorum.is_reached(|server| self.follows(server, leader))
    }

    /// Stands in for ZAB. A leader without a quorum, or a follower without a leader, starts a new election after
    /// `GIVE_UP`. A leader with a quorum begins a new epoch, and its followers adopt that epoch.
    fn check_roles(&mut self) {
        for server in self.servers.keys().copied().collect::<Vec<_>>() {
            let Some(election) = &self.servers[&server].election else { continue };
            let Some(leader) = election.leader() else { continue };
            let works = if leader == server {
                self.is_established(server)
            } else {
                self.follows(leader, leader) && self.follows(server, leader)
            };
            let now = self.now;
            if works {
                self.server(server.number()).failing_since = None;
                self.update_vote(server, leader);
            } else if now.since(*self.server(server.number()).failing_since.get_or_insert(now)) >= GIVE_UP {
                self.start(server);
            }
        }
    }

    fn update_vote(&mut self, server: ServerId, leader: ServerId) {
        if self.servers[&server].settled {
            return;
        }
        let led = self.election(leader.number()).vote().expect("a leader has a vote");
        let settled = if server == leader {
            let followers = self.servers.iter().filter(|(other, _)| self.follows(**other, leader));
            let last = followers
                .filter_map(|(_, state)| Some(state.history?.epoch))
                .max()
                .expect("the leader itself has a history");
            Vote { epoch: last.next().expect("the epoch does not overflow"), ..led }
        } else if self.servers[&leader].settled {
            led
        } else {
            return;
        };
        let state = self.server(server.number());
        state.settled = true;
        state.election.as_mut().expect("the server is up").update_vote(settled);
        state.history =
            state.history.map(|history| Vote { epoch: settled.epoch, zxid: settled.zxid, ..history });
    }
}
