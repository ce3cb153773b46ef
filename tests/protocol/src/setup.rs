//! What is fixed for a whole schedule: the servers, their settings, and the rate of each fault.

use std::collections::BTreeSet;

use quorate::peer::{Ensemble, Limits, Member};
use quorate::types::{ServerId, Voter, VoterList};

use crate::clients::CLIENTS;
use crate::random::Random;

#[derive(Clone, Debug)]
pub struct Setup {
    pub seed: u64,
    pub subject: Subject,
    /// The number of servers. Their ids start at 0, and all of them are always members.
    pub servers: usize,
    /// The initial voters. The other servers are observers.
    pub voters: VoterList,
    pub clocks: Clocks,
    /// The limits of a `Peer`. Of these, a `Consensus` has only `snapshot_every`.
    pub limits: Limits,
    /// The size of a `Consensus`'s snapshots. Large ones have several chunks.
    pub snapshot_len: usize,
    /// The clients that send their writes without request numbers.
    pub unnumbered: BTreeSet<usize>,
    /// The servers that keep their clients during an election.
    pub keeping: BTreeSet<usize>,
    /// The servers that answer before their own disks have synced.
    pub answering_early: BTreeSet<usize>,
    /// The server whose disk usually completes a task only after all messages in flight have arrived.
    pub slow_disk: Option<usize>,
    pub rates: Rates,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Subject {
    Consensus,
    Peer,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Clocks {
    /// All servers read the same clock, although their timers may fire late. Only then can leases be checked.
    Shared,
    /// A server's clock can stand still or jump.
    Independent,
}

/// The probability of each fault, for each round unless it says otherwise.
///
/// Most rates are zero in many schedules, because frequent faults of one kind prevent the states in which another kind does harm.
#[derive(Clone, Copy, Debug)]
pub struct Rates {
    pub partition: f64,
    pub crash: f64,
    /// A server loses its leader while requests are in flight, and usually finds one within a tick.
    pub failover: f64,
    /// For each step: a request for a membership change.
    pub change_voters: f64,
    /// For each list of voters: it has weights.
    pub weights: f64,
    /// Old messages arrive again.
    pub replay: f64,
    /// Forged votes decide an election. Half of this rate applies to each Join, which then requests a snapshot.
    pub forge: f64,
    /// A leader's timers stop, so that it does not notice that it was deposed.
    pub freeze: f64,
    /// For each disk in each round: it completes nothing.
    pub stall: f64,
    /// All disks are full, so the leader denies the writes that add data.
    pub full_disks: f64,
    /// For each step: a small fault, such as a lost, duplicated or reordered message.
    pub noise: f64,
    /// For each step: a proposal, or some requests of a client.
    pub load: f64,
}

impl Setup {
    /// Draws a setup. Even seeds run `Consensus`, and odd seeds run `Peer`.
    pub fn draw(seed: u64) -> Self {
        let random = &mut Random::new(seed, "setup");
        let (voters, observers) =
            random.pick(&[(1, 2), (2, 1), (3, 0), (3, 0), (3, 0), (3, 1), (3, 2), (4, 0), (5, 0), (5, 1)]);
        let servers = voters + observers;
        let subject = if seed.is_multiple_of(2) { Subject::Consensus } else { Subject::Peer };
        let peers = if subject == Subject::Peer { servers } else { 0 };
        let voters = random.sample(0..servers, voters);
        let mut rates = Rates::draw(random);
        let unnumbered = random.share(CLIENTS, &[0.0, 0.6, 1.0, 1.0]);
        // The model of numbered writes expects that each of them is logged.
        if unnumbered.len() < CLIENTS {
            rates.full_disks = 0.0;
        }
        // A client is kept only if its server and both leaders have the setting.
        let keeping = random.share(peers, &[0.0, 0.7, 1.0, 1.0, 1.0]);
        if keeping.is_empty() {
            rates.failover = 0.0;
        }
        Self {
            seed,
            subject,
            servers,
            voters: draw_weights(random, voters, rates.weights),
            clocks: random.pick(&[Clocks::Shared, Clocks::Independent, Clocks::Independent]),
            limits: Limits {
                snapshot_every: random.pick(&[1, 3, 8, 1_000, 1_000]),
                snapshot_chunk: random.pick(&[128, 512, 1 << 18]),
                log_window: random.pick(&[1, 4, 10_000]),
                last_counter: random.pick(&[4, 12, u32::MAX, u32::MAX]),
                // With a small budget responses are deferred, and committed entries wait behind them.
                answer_work: random.pick(&[1, 4_000]),
                ..Limits::default()
            },
            snapshot_len: if random.chance(0.02) { 300_000 } else { 8 },
            unnumbered,
            keeping,
            answering_early: random.share(peers, &[0.0, 0.5, 1.0]),
            slow_disk: random.chance(0.3).then(|| random.below(servers)),
            rates,
        }
    }

    /// Returns the ensemble of all servers in which `voters` vote.
    pub fn ensemble(&self, voters: &VoterList) -> Ensemble {
        let mut ensemble = Ensemble::default().with_observers((0..self.servers).map(server_id));
        for Voter { server, weight, group } in voters.iter() {
            ensemble = ensemble.with_members([server], Member { voting: true, weight, group });
        }
        ensemble
    }
}

impl Rates {
    fn draw(random: &mut Random) -> Self {
        Self {
            partition: random.pick(&[0.1, 0.4, 0.7]),
            crash: random.pick(&[0.0, 0.2, 0.6]),
            failover: random.pick(&[0.0, 0.2, 0.5]),
            change_voters: random.pick(&[0.0, 0.005, 0.03]),
            weights: random.pick(&[0.0, 0.8]),
            replay: random.pick(&[0.0, 0.2, 0.6]),
            forge: random.pick(&[0.0, 0.0, 0.5]),
            freeze: random.pick(&[0.0, 0.1, 0.4]),
            stall: random.pick(&[0.0, 0.1, 0.3]),
            full_disks: random.pick(&[0.0, 0.0, 0.3]),
            noise: random.pick(&[0.0, 0.0, 0.01, 0.08]),
            load: random.pick(&[0.02, 0.05, 0.12]),
        }
    }
}

/// Returns a list of these voters. With the probability `weights` they have different weights, and perhaps groups.
pub fn draw_weights(random: &mut Random, servers: BTreeSet<usize>, weights: f64) -> VoterList {
    let voter = |server| Voter { server: server_id(server), weight: 1, group: 0 };
    let mut voters: Vec<_> = servers.into_iter().map(voter).collect();
    if random.chance(weights) {
        let groups = random.pick(&[1, 1, 3]);
        for voter in &mut voters {
            voter.weight = random.pick(&[0, 0, 0, 1, 1, 2, 3]);
            voter.group = random.below(groups) as u32;
        }
        // A list without any weight is invalid.
        let index = random.below(voters.len());
        voters[index].weight = voters[index].weight.max(1);
    }
    voters.into_iter().collect()
}

pub fn server_id(index: usize) -> ServerId {
    ServerId::new(index as u64)
}

pub fn server_index(id: ServerId) -> usize {
    id.number() as usize
}
