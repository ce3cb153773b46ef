//! Networks on which each frame has its own delay, below a heartbeat. Half of them also lose up to a fifth of all frames.

use std::time::Duration;

use futures::future::try_join_all;
use quorate::client::ClientOptions;
use quorate::{SeededRng, ServerId};
use quorate_sim::{
    Case, CoveragePoint, Failure, Latency, LinkFaults, Mode, Rate, SimServer, Swarm, SwarmReport, World,
    WorldConfig,
};

use super::story;

const HEARTBEAT: Duration = Duration::from_millis(100);

/// How many writes a client makes in a row.
const WRITES: u32 = 20;

/// How long a write may take with an election or with losses.
const OUTAGE_LIMIT: Duration = Duration::from_secs(30);

/// Returns the case, in one of five seeds of the mode `safety` on such a network.
pub fn add(mut case: Case) -> Case {
    let mut rng = rng_of(case.seed);
    if case.mode == Mode::Safety && rng.chance(1, 5) {
        case.plan.links = draw(&mut rng, case.plan.links);
    }
    case
}

/// Runs the world of `Consensus` of this seed, in one of three seeds on such a network.
pub fn run_consensus(swarm: &Swarm, seed: u64) -> SwarmReport {
    let mut rng = rng_of(seed);
    if rng.chance(1, 3) {
        swarm.run_consensus_on(seed, draw(&mut rng, LinkFaults::default()))
    } else {
        swarm.run_consensus(seed)
    }
}

/// Runs whole servers on such a network. It is never healed.
pub fn run(swarm: &Swarm, seed: u64) -> SwarmReport {
    let mut rng = rng_of(seed);
    let voters = if rng.chance(1, 2) { 3 } else { 5 };
    let observers = rng.below(2);
    let config = WorldConfig {
        voters,
        observers,
        disk_latency: Latency::fixed(Duration::from_micros(500)),
        time_limit: Duration::from_secs(600),
        keep: swarm.keep,
        ..WorldConfig::default()
    };
    let world = World::with(seed, config);
    let links = draw(&mut rng, LinkFaults::default());
    world.network().set_all_faults(links);
    story::run(&world, (voters, observers), check(&world, &mut rng, links))
}

fn rng_of(seed: u64) -> SeededRng {
    SeededRng::seed_from_u64(seed ^ 0x4e65_7477_6f72_6b73)
}

fn draw(rng: &mut SeededRng, others: LinkFaults) -> LinkFaults {
    let latency = Latency { min: Duration::ZERO, spread: HEARTBEAT / (1 << rng.below(7)), tail: Rate::NEVER };
    let percent = if rng.chance(1, 2) { 0 } else { 1 + rng.below(20) as u32 };
    LinkFaults { latency, drop: Rate::percent(percent), reorder: Rate::ALWAYS, ..others }
}

/// Demands writes at each server: after the start, in a steady ensemble, and after a restart of the leader.
async fn check(world: &World, rng: &mut SeededRng, links: LinkFaults) -> Result<(), Failure> {
    write_everywhere(world, rng, 1, OUTAGE_LIMIT).await?;
    if links.drop == Rate::NEVER {
        // Messages of the election may still be on their way.
        world.sleep(10 * HEARTBEAT).await;
        let before = interruptions(world);
        // A write takes four frames in a row, and so does the opening of its session.
        write_everywhere(world, rng, WRITES, 8 * links.latency.spread + 2 * HEARTBEAT).await?;
        if interruptions(world) != before {
            let what = format!("a link was reset or a server stopped serving, with {:?}", links.latency);
            return Err(Failure::Violated { at: world.now(), invariant: "NobodyIsInterrupted", what });
        }
    } else {
        write_everywhere(world, rng, WRITES, OUTAGE_LIMIT).await?;
    }
    world.leader().await.bounce();
    write_everywhere(world, rng, 1, OUTAGE_LIMIT).await
}

fn interruptions(world: &World) -> u64 {
    let hits = world.counters().coverage.into_iter();
    hits.filter(|(point, _)| matches!(point, CoveragePoint::LinkReset | CoveragePoint::StopsServing))
        .map(|(_, count)| count)
        .sum()
}

async fn write_everywhere(
    world: &World,
    rng: &mut SeededRng,
    count: u32,
    limit: Duration,
) -> Result<(), Failure> {
    let servers = world.servers();
    try_join_all(
        servers.iter().map(SimServer::id).map(|server| write_at(world, rng.fork(), server, count, limit)),
    )
    .await?;
    Ok(())
}

/// Makes `count` writes with a new client that knows only `server`. Each must succeed within `limit`.
async fn write_at(
    world: &World,
    mut rng: SeededRng,
    server: ServerId,
    count: u32,
    limit: Duration,
) -> Result<(), Failure> {
    let mut seed = [0; 32];
    rng.fill(&mut seed);
    let options = ClientOptions { session_timeout: OUTAGE_LIMIT, ..ClientOptions::new(seed) };
    let client = world.process().client_of(&[server], options);
    for _ in 0..count {
        let result = world.timeout(limit, client.set("/", vec![0; 1 << rng.below(13)]).into_future()).await;
        if !matches!(result, Some(Ok(_))) {
            let what = format!("a write at S{server} within {limit:?}: {result:?}");
            return Err(Failure::TooSlow { at: world.now(), what });
        }
        world.sleep(Duration::from_millis(1 << rng.below(9))).await;
    }
    Ok(())
}
