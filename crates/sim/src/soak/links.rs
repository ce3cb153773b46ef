//! Worlds in which single links have lasting faults, while the links within one majority of the voters are sound.
//!
//! The servers cannot know that majority, and another one may work too. So each voter has a writer, and any majority counts.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use quorate::client::ClientOptions;
use quorate::{SeededRng, ServerId, Time};

use super::story;
use crate::{
    Failure, Fault, Impairment, Latency, LinkFaults, Rate, SimServer, Swarm, SwarmReport, World, WorldConfig,
};

/// A write that takes longer than the sync timeout is an outage, from its start.
const SLOW_WRITE: Duration = Duration::from_secs(1);

/// How long the outages of a majority of three voters may last in all. That covers a failing leader and three failing bids.
const OUTAGE_LIMIT: Duration = Duration::from_secs(10);

/// The same for five voters, of which two can be faulty. Each of those must get its try.
const OUTAGE_LIMIT_OF_FIVE: Duration = Duration::from_secs(15);

/// When the last leader must be found. A hand-over may have to wait for a doubled cool-down.
const SETTLING_LIMIT: Duration = Duration::from_secs(75);

/// How long that leader must stay. A cool-down, and the memory of a lost probe, end before.
const STABLE_TIME: Duration = Duration::from_secs(40);

const SAMPLE_INTERVAL: Duration = Duration::from_millis(250);

impl Swarm {
    /// Runs the world of this seed.
    #[must_use]
    pub fn run_links(&self, seed: u64) -> SwarmReport {
        let mut rng = SeededRng::seed_from_u64(seed ^ 0x4c69_6e6b_7300_0000);
        let voters = if rng.chance(1, 2) { 3 } else { 5 };
        let observers = rng.below(2);
        let config = WorldConfig {
            voters,
            observers,
            disk_latency: Latency::fixed(Duration::from_micros(500)),
            time_limit: Duration::from_secs(600),
            keep: self.keep,
            ..WorldConfig::default()
        };
        let world = World::with(seed, config);
        story::run(&world, (voters, observers), check(&world, &mut rng, voters))
    }
}

async fn check(world: &World, rng: &mut SeededRng, voters: u64) -> Result<(), Failure> {
    let first_leader = world.leader().await.id();
    let mut writers: Vec<_> = (1..=voters).map(|voter| Writer::start(world, ServerId::new(voter))).collect();
    world.sleep(Duration::from_millis(1_500 + rng.below(1_500))).await;
    let majority = draw_majority(rng, voters, first_leader);
    let faulty = break_links(world, rng, &majority);
    if rng.chance(1, 3) {
        for server in world.servers().iter() {
            server.bounce();
        }
    }

    let began = world.now();
    let mut last_change = began;
    let mut samples = 0;
    while world.now() < last_change + STABLE_TIME && last_change <= began + SETTLING_LIMIT {
        let epochs = world.counters().epochs;
        world.sleep(SAMPLE_INTERVAL).await;
        if world.counters().epochs != epochs {
            last_change = world.now();
        }
        for writer in writers.iter_mut() {
            writer.sample(world.now(), samples);
        }
        samples += 1;
    }

    let is_outage = |sample: &u32| {
        writers.iter().filter(|writer| writer.outages.contains(sample)).count() >= majority.len()
    };
    let outage: Duration = (0..samples).filter(is_outage).map(|_| SAMPLE_INTERVAL).sum();
    let limit = if voters == 5 { OUTAGE_LIMIT_OF_FIVE } else { OUTAGE_LIMIT };
    writers.retain(|writer| writer.waited(world.now()) > limit);
    let reaches_leader = |writer: &&Writer| {
        world.current_leader().is_some_and(|leader| !faulty.contains(&(writer.voter, leader.id())))
    };
    let what = if writers.len() >= majority.len() {
        "service, which has stopped for good".to_owned()
    } else if outage > limit {
        format!("writes, which a majority could not make for {outage:?}")
    } else if last_change > began + SETTLING_LIMIT {
        "a leader that stays".to_owned()
    } else if let Some(writer) = writers.iter().find(reaches_leader) {
        format!("a write at S{}, whose links to the leader are sound", writer.voter)
    } else {
        return Ok(());
    };
    let what = format!("{what} ({} leaderships; sound majority {majority:?})", world.counters().epochs);
    Err(Failure::TooSlow { at: world.now(), what })
}

/// Draws a bare majority. It usually lacks the leader, which must then be replaced.
fn draw_majority(rng: &mut SeededRng, voters: u64, leader: ServerId) -> BTreeSet<ServerId> {
    let may_have_leader = rng.chance(1, 2);
    let mut majority = BTreeSet::new();
    while majority.len() as u64 <= voters / 2 {
        let voter = ServerId::new(1 + rng.below(voters));
        if voter != leader || may_have_leader {
            majority.insert(voter);
        }
    }
    majority
}

/// Gives some directions a fault, but none within `majority`. Returns the ends of their links, in both orders.
fn break_links(
    world: &World,
    rng: &mut SeededRng,
    majority: &BTreeSet<ServerId>,
) -> BTreeSet<(ServerId, ServerId)> {
    let servers: Vec<_> = world.servers().iter().map(SimServer::id).collect();
    let percent = 20 + rng.below(71);
    let mut faulty = BTreeSet::new();
    for &from in &servers {
        for &to in &servers {
            let is_spared = from == to || majority.contains(&from) && majority.contains(&to);
            if !is_spared && rng.chance(percent, 100) {
                world.apply(draw_fault(rng, from, to));
                faulty.extend([(from, to), (to, from)]);
            }
        }
    }
    faulty
}

fn draw_fault(rng: &mut SeededRng, from: ServerId, to: ServerId) -> Fault {
    match rng.below(7) {
        0 => Fault::PartitionOneway(from, to),
        1 => Fault::Impair(from, to, Impairment::LosesBulk),
        2 => Fault::Impair(from, to, Impairment::LosesUrgent),
        3 => Fault::Impair(from, to, Impairment::LosesAbove(1_400)),
        4 => Fault::Impair(from, to, Impairment::Flaps(Duration::from_millis(100 + rng.below(1_500)))),
        5 => {
            let drop = Rate::percent(5 + u32::try_from(rng.below(46)).unwrap_or(0));
            Fault::Link(from, to, LinkFaults { drop, ..LinkFaults::default() })
        }
        _ => {
            let latency = Latency::fixed(Duration::from_millis(20 + rng.below(131)));
            Fault::Link(from, to, LinkFaults { latency, ..LinkFaults::default() })
        }
    }
}

/// A client that knows only one voter, and writes about once a second.
struct Writer {
    voter: ServerId,
    /// When its pending or next write begins, in microseconds.
    begins: Arc<AtomicU64>,
    /// The numbers of the samples that fell into a slow write.
    outages: BTreeSet<u32>,
}

impl Writer {
    fn start(world: &World, voter: ServerId) -> Self {
        let begins = Arc::new(AtomicU64::new(world.now().as_micros()));
        drop(world.spawn(keep_writing(world.clone(), voter, Arc::clone(&begins))));
        Self { voter, begins, outages: BTreeSet::new() }
    }

    fn sample(&mut self, now: Time, number: u32) {
        let waited = self.waited(now);
        if waited > SLOW_WRITE {
            let during = (0..=number).rev().take_while(|first| SAMPLE_INTERVAL * (number - first) <= waited);
            for sample in during {
                if !self.outages.insert(sample) {
                    break;
                }
            }
        }
    }

    fn waited(&self, now: Time) -> Duration {
        now.since(Time::from_micros(self.begins.load(Ordering::Relaxed)))
    }
}

async fn keep_writing(world: World, voter: ServerId, begins: Arc<AtomicU64>) {
    let mut rng = SeededRng::seed_from_u64(world.seed() ^ voter.number() << 56);
    let process = world.process();
    loop {
        let mut seed = [0; 32];
        rng.fill(&mut seed);
        let options = ClientOptions { session_timeout: Duration::from_secs(30), ..ClientOptions::new(seed) };
        let client = process.client_of(&[voter], options);
        while client.set("/", vec![0; if rng.chance(1, 3) { 3_000 } else { 8 }]).await.is_ok() {
            let next = world.now() + Duration::from_millis(800 + rng.below(400));
            begins.store(next.as_micros(), Ordering::Relaxed);
            world.sleep_until(next).await;
        }
        world.sleep(SAMPLE_INTERVAL).await;
    }
}
