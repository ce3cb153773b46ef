//! Hosts that know only what the documentation says, on a seeded network with faults.

use std::assert_matches;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::FutureExt as _;

use super::*;
use crate::codec;
use crate::storage::{MemoryStorage, Storage as _, perform};
use crate::transport::captured_log::CapturedLog;
use crate::types::{SeededRng, Voter, WallTime, Zxid};

struct Host {
    storage: MemoryStorage,
    consensus: Option<Consensus>,
    /// The delivered entries.
    state: Vec<u64>,
    /// The proposals that must still be delivered, because the server has served ever since.
    owed: VecDeque<u64>,
}

enum Event {
    Input(ConsensusInput),
    Task(StorageTask),
}

struct Net {
    seed: u64,
    rng: SeededRng,
    now: Time,
    voters: u64,
    hosts: BTreeMap<ServerId, Host>,
    events: Vec<(Time, ServerId, Event)>,
    /// Of a hundred messages, how many are lost, and how many are repeated.
    faults: u64,
    /// The longest state that any host has had.
    history: Vec<u64>,
    proposed: u64,
    snapshots_sent: usize,
}

fn sid(number: u64) -> ServerId {
    ServerId::new(number)
}

impl Net {
    fn new(seed: u64, voters: u64, members: u64) -> Self {
        let host = || Host {
            storage: MemoryStorage::with_lost_data(),
            consensus: None,
            state: vec![],
            owed: [].into(),
        };
        let mut net = Self {
            seed,
            rng: SeededRng::seed_from_u64(seed),
            now: Time::ZERO,
            voters,
            hosts: (1..=members).map(|number| (sid(number), host())).collect(),
            events: Vec::new(),
            faults: 0,
            history: Vec::new(),
            proposed: 0,
            snapshots_sent: 0,
        };
        for number in 1..=members {
            net.start(sid(number));
        }
        net.run_until("a leader", |net| net.hosts.keys().all(|server| net.get(*server).voters().is_some()));
        net
    }

    fn now(&self) -> Now {
        Now { time: self.now, wall: WallTime::default() }
    }

    fn get(&self, server: ServerId) -> &Consensus {
        self.hosts[&server].consensus.as_ref().unwrap()
    }

    fn host(&mut self, server: ServerId) -> &mut Host {
        self.hosts.get_mut(&server).unwrap()
    }

    fn leader(&self) -> Option<ServerId> {
        let leads = |host: &Host| host.consensus.as_ref().is_some_and(|own| own.role() == Role::Leading);
        self.hosts.iter().find(|(_, host)| leads(host)).map(|(server, _)| *server)
    }

    fn start(&mut self, server: ServerId) {
        self.crash(server);
        let mut config = ConsensusConfig::new(server, (1..=self.voters).map(sid), [0; 32]);
        self.rng.fill(&mut config.seed);
        config.observers = self.hosts.keys().copied().skip(self.voters as usize).collect();
        config.snapshot_every = 7;
        config.founds_when_all_are_new = true;
        let recovered = self.host(server).storage.recover().now_or_never().unwrap().unwrap();
        self.host(server).consensus = Some(Consensus::new(config, recovered, self.now()).unwrap());
    }

    fn crash(&mut self, server: ServerId) {
        self.events.retain(|(_, to, _)| *to != server);
        let host = self.host(server);
        (host.consensus, host.state, host.owed) = Default::default();
    }

    fn later(&mut self, to: ServerId, event: Event) {
        let delay = self.rng.below(8);
        self.events.push((self.now + Duration::from_millis(delay), to, event));
    }

    fn input(&mut self, server: ServerId, input: ConsensusInput) {
        let now = self.now();
        if let Some(own) = &mut self.host(server).consensus {
            own.handle_input(now, input.clone());
        }
    }

    fn propose(&mut self, server: ServerId) -> bool {
        self.proposed += 1;
        let number = self.proposed;
        let host = self.host(server);
        let accepted =
            host.consensus.as_mut().is_some_and(|own| own.propose(codec::encode(&number).unwrap()).is_ok());
        host.owed.extend(accepted.then_some(number));
        accepted
    }

    fn carry_out(&mut self, server: ServerId, output: ConsensusOutput) {
        let seed = self.seed;
        match output {
            ConsensusOutput::Send { to, message, .. } => {
                let is_lost = self.rng.chance(self.faults, 100);
                for _ in 0..u8::from(!is_lost) + u8::from(self.rng.chance(self.faults, 100)) {
                    let message = codec::decode(&codec::encode(&message).unwrap()).unwrap();
                    self.later(to, Event::Input(ConsensusInput::Message { from: server, message }));
                }
            }
            ConsensusOutput::Store(task) => {
                let is_for_other =
                    matches!(task, StorageTask::ReadSnapshot { learner, .. } if learner != server);
                self.snapshots_sent += usize::from(is_for_other);
                self.later(server, Event::Task(task));
            }
            ConsensusOutput::Deliver { payload, .. } => {
                let number = codec::decode(&payload).unwrap();
                let host = self.host(server);
                assert!(!host.state.contains(&number), "seed {seed}: {number} is delivered twice");
                host.state.push(number);
                if host.owed.contains(&number) {
                    assert_eq!(host.owed.pop_front(), Some(number), "seed {seed}: a proposal was skipped");
                }
            }
            ConsensusOutput::TakeSnapshot { zxid } => {
                let state = codec::encode(&self.host(server).state).unwrap();
                self.later(server, Event::Input(ConsensusInput::Snapshot { zxid, state }));
            }
            ConsensusOutput::Restore { state, .. } => {
                self.host(server).state = codec::decode(&state).unwrap()
            }
            ConsensusOutput::NotServing => self.host(server).owed.clear(),
            ConsensusOutput::Serving { .. } => {}
            ConsensusOutput::Halt(error) => panic!("seed {seed}: {error}"),
        }
        let state = &self.hosts[&server].state;
        assert!(
            state.iter().zip(&self.history).all(|(own, known)| own == known),
            "seed {seed}: two histories"
        );
        if state.len() > self.history.len() {
            self.history.clone_from(state);
        }
    }

    /// Runs one millisecond.
    fn step(&mut self) {
        self.now += Duration::from_millis(1);
        let now = self.now();
        for (_, server, event) in self.events.extract_if(.., |(due, ..)| *due <= now.time).collect::<Vec<_>>()
        {
            let input = match event {
                Event::Input(input) => input,
                Event::Task(task) => ConsensusInput::Stored(
                    perform(&self.hosts[&server].storage, task).now_or_never().unwrap().unwrap(),
                ),
            };
            self.input(server, input);
        }
        for server in self.hosts.keys().copied().collect::<Vec<_>>() {
            let Some(own) = &mut self.host(server).consensus else { continue };
            if own.poll_timeout().is_some_and(|due| due <= now.time) {
                own.handle_timeout(now);
            }
            while let Some(output) = self.host(server).consensus.as_mut().and_then(Consensus::poll_output) {
                self.carry_out(server, output);
            }
        }
    }

    fn run_until(&mut self, what: &str, mut is_done: impl FnMut(&mut Self) -> bool) {
        let limit = self.now + Duration::from_secs(30);
        while !is_done(self) {
            assert!(self.now < limit, "seed {}: no {what}", self.seed);
            self.step();
        }
    }

    /// Proposes on `server` until an entry is delivered on all running servers.
    fn commit(&mut self, server: ServerId) {
        let first = self.proposed + 1;
        self.run_until("commit", |net| {
            let has_it = |host: &Host| host.state.last().is_some_and(|last| *last >= first);
            if net.hosts[&server].owed.is_empty() && !has_it(&net.hosts[&server]) {
                net.propose(server);
            }
            net.hosts.values().all(|host| host.consensus.is_none() || has_it(host))
        });
    }
}

#[test]
fn all_servers_get_the_same_entries_despite_crashes_and_a_faulty_network() {
    let mut snapshots_sent = 0;
    for seed in 0..20 {
        let mut net = Net::new(seed, 3, 4);
        net.faults = seed % 3;
        for _ in 0..6_000 {
            let server = sid(1 + net.rng.below(4));
            match net.rng.below(1_000) {
                0 => net.crash(server),
                1..=4 if net.hosts[&server].consensus.is_none() => net.start(server),
                5..=60 => drop(net.propose(server)),
                _ => {}
            }
            net.step();
        }
        net.faults = 0;
        let stopped: Vec<_> =
            (1..=4).map(sid).filter(|server| net.hosts[server].consensus.is_none()).collect();
        for server in stopped {
            net.start(server);
        }
        net.commit(sid(4));
        net.run_until("end of the proposals", |net| net.hosts.values().all(|host| host.owed.is_empty()));
        assert!(net.history.len() > 10, "seed {seed}");
        snapshots_sent += net.snapshots_sent;
    }
    assert!(snapshots_sent > 0);
}

#[test]
fn emptied_server_gets_a_snapshot_and_founds_nothing() {
    let mut net = Net::new(1, 3, 3);
    for _ in 0..30 {
        net.commit(sid(1));
    }
    for number in 1..=3 {
        net.crash(sid(number));
    }
    net.host(sid(3)).storage = MemoryStorage::with_lost_data();
    for number in [1, 3] {
        net.start(sid(number));
    }
    for _ in 0..5_000 {
        net.step();
    }
    assert!(!net.propose(sid(1)), "a server that has lost its data must not count");
    net.start(sid(2));
    net.commit(sid(3));
    assert!(net.snapshots_sent > 0 && net.hosts[&sid(3)].state.len() > 30);
}

#[test]
fn new_majority_founds_nothing_while_a_server_loads_its_data() {
    let mut net = Net::new(1, 3, 3);
    for _ in 0..30 {
        net.commit(sid(1));
    }
    for number in 1..=3 {
        net.crash(sid(number));
    }
    net.start(sid(1));
    net.step();
    // The first read never ends, and the first claims are lost.
    net.events.clear();
    for server in [2, 3].map(sid) {
        net.host(server).storage = MemoryStorage::new();
        net.start(server);
    }
    for _ in 0..3_000 {
        net.step();
    }
    assert!(net.get(sid(1)).zab().is_none(), "the loading has ended");
    assert_eq!(net.leader(), None);
    assert_eq!(
        net.get(sid(3)).problems(net.now()),
        [EnsembleProblem::EnsembleExists { servers: vec![sid(1)] }]
    );
}

#[test]
fn voters_are_replaced_under_load_and_the_old_leader_hands_over() {
    for seed in 0..5 {
        let mut net = Net::new(seed, 3, 6);
        net.commit(sid(4));
        let new = VoterList::equal([4, 5, 6].map(sid));
        net.run_until("new leader", |net| {
            if net.rng.chance(1, 10) {
                net.propose(sid(5));
            }
            if let Some(leader) = net.leader()
                && net.rng.chance(1, 300)
            {
                net.input(leader, ConsensusInput::ChangeVoters(new.clone()));
            }
            net.leader() >= Some(sid(4)) && (4..=6).all(|number| net.get(sid(number)).voters() == Some(&new))
        });
        let members: BTreeSet<_> = [4, 5, 6].map(sid).into();
        for number in 1..=3 {
            net.crash(sid(number));
        }
        for number in 4..=6 {
            net.input(sid(number), ConsensusInput::SetMembers(members.clone()));
        }
        net.commit(sid(6));
    }
}

/// Returns a lone voter with a purged log, and two observers that have lost their data and are down.
fn lone_voter() -> Net {
    let mut net = Net::new(1, 1, 3);
    for server in [2, 3].map(sid) {
        net.crash(server);
        net.host(server).storage = MemoryStorage::with_lost_data();
    }
    for _ in 0..30 {
        net.commit(sid(1));
    }
    // Until it restarts, the leader has all entries in memory.
    net.start(sid(1));
    net.commit(sid(1));
    net
}

fn three_voters() -> VoterList {
    VoterList::equal([1, 2, 3].map(sid))
}

#[test]
fn early_change_of_the_voters_neither_stalls_writes_nor_restarts_snapshots() {
    for repeats in [false, true] {
        let mut net = lone_voter();
        let epoch = net.get(sid(1)).zab().unwrap().epoch();
        net.input(sid(1), ConsensusInput::ChangeVoters(three_voters()));
        for number in [2, 3] {
            net.start(sid(number));
        }
        // The snapshots take longer than the leader would wait for absent voters.
        let end = net.now + Duration::from_millis(1_500);
        while net.now < end {
            for (due, _, event) in &mut net.events {
                if matches!(event, Event::Task(StorageTask::ReadSnapshot { .. })) {
                    *due = end;
                }
            }
            if repeats {
                net.input(sid(1), ConsensusInput::ChangeVoters(three_voters()));
            }
            net.step();
            assert_eq!(net.get(sid(1)).zab().unwrap().epoch(), epoch, "the leader started another epoch");
        }
        assert_eq!(net.snapshots_sent, 2);
        net.run_until("new voters", |net| net.get(sid(1)).voters() == Some(&three_voters()));
    }
}

#[test]
fn early_change_of_the_voters_is_forgotten_if_it_expires_or_is_cancelled() {
    let old = VoterList::equal([sid(1)]);
    for is_cancelled in [false, true] {
        let mut net = lone_voter();
        net.input(sid(1), ConsensusInput::ChangeVoters(three_voters()));
        if is_cancelled {
            net.input(sid(1), ConsensusInput::ChangeVoters(old.clone()));
        } else {
            for _ in 0..700 {
                net.step();
            }
        }
        for number in [2, 3] {
            net.start(sid(number));
        }
        net.commit(sid(2));
        for _ in 0..500 {
            net.step();
        }
        assert_eq!(net.get(sid(1)).voters(), Some(&old));
    }
}

/// Returns the voters 1 to 3, of which only `heavy` have a weight.
fn weighted(heavy: &[ServerId]) -> VoterList {
    (1..=3)
        .map(sid)
        .map(|server| Voter { server, weight: heavy.contains(&server).into(), group: 0 })
        .collect()
}

#[test]
fn change_to_the_weight_0_survives_a_power_cut_of_the_leader_at_any_time() {
    for millis in (0..70).step_by(2) {
        let mut net = Net::new(millis, 3, 3);
        net.commit(sid(1));
        let leader = net.leader().unwrap();
        net.input(leader, ConsensusInput::ChangeVoters(weighted(&[leader])));
        for _ in 0..millis {
            net.step();
        }
        // The leader's disk stops, while its messages still arrive.
        for _ in 0..20 {
            net.events.retain(|(_, to, event)| *to != leader || !matches!(event, Event::Task(_)));
            net.step();
        }
        net.start(leader);
        net.commit(leader);
    }
}

#[test]
fn voters_without_any_weight_are_ignored() {
    let mut net = Net::new(0, 3, 3);
    net.commit(sid(1));
    let leader = net.leader().unwrap();
    net.input(leader, ConsensusInput::ChangeVoters(weighted(&[])));
    assert!(net.get(leader).zab().unwrap().is_established(), "the leader has started another epoch");
}

#[test]
fn voters_stay_members_although_the_host_omits_them() {
    let mut net = Net::new(0, 3, 3);
    net.commit(sid(1));
    for number in 1..=3 {
        net.input(sid(number), ConsensusInput::SetMembers([sid(number)].into()));
    }
    net.commit(sid(1));
}

#[test]
fn leader_that_stops_names_a_successor() {
    let mut net = Net::new(2, 3, 3);
    net.commit(sid(1));
    let old = net.leader().unwrap();
    let began = net.now;
    net.input(old, ConsensusInput::Stop);
    net.step();
    net.host(old).consensus = None;
    net.commit(if old == sid(1) { sid(2) } else { sid(1) });
    assert!(net.now.since(began) < Duration::from_millis(500), "the others have waited for a timeout");
}

#[test]
fn proposal_is_refused_with_its_reason() {
    let mut net = Net::new(3, 1, 1);
    net.commit(sid(1));
    let own = net.host(sid(1)).consensus.as_mut().unwrap();
    assert_eq!(own.propose(vec![0; MAX_PAYLOAD_LEN + 1].into()), Err(ProposalError::TooLarge));
    assert_eq!(own.propose(vec![0; MAX_PAYLOAD_LEN].into()), Ok(()));
    assert_eq!(own.propose(Bytes::new()), Err(ProposalError::Busy));
    net.start(sid(1));
    assert_eq!(
        net.host(sid(1)).consensus.as_mut().unwrap().propose(Bytes::new()),
        Err(ProposalError::NotServing)
    );
}

#[test]
fn invalid_configuration_is_refused() {
    let recovered = MemoryStorage::new().recover().now_or_never().unwrap().unwrap();
    let now = Now { time: Time::ZERO, wall: WallTime::default() };
    let error = Consensus::new(ConsensusConfig::new(sid(4), [sid(1)], [0; 32]), recovered, now).unwrap_err();
    assert!(error.to_string().contains("neither a voter nor an observer"), "{error}");
}

#[test]
fn wrong_reports_of_health_cost_only_time() {
    for seed in 0..5 {
        let mut net = Net::new(seed, 3, 3);
        for _ in 0..200 {
            let [from, to] = [(); 2].map(|()| sid(1 + net.rng.below(3)));
            if let Some(ensemble) = net.get(to).zab().unwrap().ensemble() {
                let report = health::tests::wrong_report(&mut net.rng, ensemble);
                for message in [report, health::tests::wrong_probe(&mut net.rng)] {
                    let message = ConsensusMessage(Content::Zab(message));
                    net.input(to, ConsensusInput::Message { from, message });
                }
            }
            net.propose(from);
            let later = net.now + Duration::from_millis(20);
            net.run_until("time to pass", |net| net.now >= later);
        }
        for number in 1..=3 {
            net.commit(sid(number));
        }
        net.run_until("one history", |net| net.hosts.values().all(|host| host.state == net.history));
        assert!(net.history.len() > 3, "seed {seed}");
    }
}

#[test]
fn server_whose_storage_contradicts_itself_does_not_lead() {
    let mut net = Net::new(1, 1, 1);
    net.run_until("a proposal", |net| net.propose(sid(1)));
    net.run_until("its delivery", |net| !net.history.is_empty());
    net.crash(sid(1));
    let mut recovered = net.host(sid(1)).storage.recover().now_or_never().unwrap().unwrap();
    recovered.committed = Zxid::new(recovered.current_epoch, recovered.tip().counter() + 1);
    let config = ConsensusConfig::new(sid(1), [sid(1)], [2; 32]);
    net.host(sid(1)).consensus = Some(Consensus::new(config, recovered, net.now()).unwrap());
    let end = net.now + Duration::from_secs(10);
    net.run_until("ten seconds", |net| net.now > end || net.leader().is_some());
    assert_eq!(net.leader(), None);
}

#[test]
fn lone_server_halts_if_its_log_has_lost_delivered_entries() {
    let mut net = Net::new(1, 1, 1);
    net.commit(sid(1));
    let short = net.host(sid(1)).storage.recover().now_or_never().unwrap().unwrap();
    net.commit(sid(1));
    let end = net.now + Duration::from_secs(2);
    net.run_until("the record", |net| net.now > end);

    let mut consensus =
        Consensus::new(ConsensusConfig::new(sid(1), [sid(1)], [2; 32]), short, net.now()).unwrap();
    let Some(ConsensusOutput::Store(read)) = consensus.poll_output() else { panic!("it reads no records") };
    let records = perform(&net.host(sid(1)).storage, read).now_or_never().unwrap().unwrap();
    consensus.handle_input(net.now(), ConsensusInput::Stored(records));
    let output = consensus.poll_output();
    assert_matches!(output, Some(ConsensusOutput::Halt(ConsensusError::WritesLost { .. })));
}

#[test]
fn log_gives_the_reasons_for_a_lost_link_and_for_not_serving() {
    let mut net = Net::new(1, 3, 3);
    net.commit(sid(1));
    let log = CapturedLog::start();
    let leader = net.leader().unwrap();
    for other in (1..=3).map(sid).filter(|other| *other != leader) {
        net.crash(other);
        for _ in 0..5_000 {
            net.step();
        }
    }
    for reason in ["the learner is silent", "the quorum was lost", "take no part"] {
        assert_eq!(log.lines_with(reason), 1, "{reason}");
    }
}

#[test]
fn empty_server_bootstraps_only_if_that_is_allowed_and_otherwise_says_why_it_waits() {
    for is_allowed in [false, true] {
        let log = CapturedLog::start();
        let storage = MemoryStorage::with_lost_data();
        let mut now = Now::default();
        let mut config = ConsensusConfig::new(sid(1), [sid(1)], [0; 32]);
        assert!(!config.founds_when_all_are_new);
        config.founds_when_all_are_new = is_allowed;
        let recovered = storage.recover().now_or_never().unwrap().unwrap();
        let mut consensus = Consensus::new(config, recovered, now).unwrap();
        for _ in 0..100 {
            while let Some(output) = consensus.poll_output() {
                if let ConsensusOutput::Store(task) = output {
                    let done = perform(&storage, task).now_or_never().unwrap().unwrap();
                    consensus.handle_input(now, ConsensusInput::Stored(done));
                }
            }
            now.time += Duration::from_millis(100);
            consensus.handle_timeout(now);
        }
        assert_eq!(consensus.role() == Role::Leading, is_allowed);
        assert_eq!(log.warnings("founds_when_all_are_new"), usize::from(!is_allowed));
    }
}
