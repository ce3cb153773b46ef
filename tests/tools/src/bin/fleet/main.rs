//! Prints what a fleet of simulated replicas costs: `cargo run --release -p quorate-tools --bin fleet -- 50`.

mod replica;
mod traffic;

use std::fmt::Display;
use std::time::Duration;

use clap::{Parser, value_parser};
use quorate::peer::Role;
use quorate::service::BoxError;
use quorate_sim::{World, WorldConfig};

use self::replica::{Replica, SHARDS};
use self::traffic::Traffic;

/// Prints what a fleet of simulated replicas with three voters costs.
///
/// The replicas start ten at a time. They lose their leader, and later their quorum for a minute. Exits with 0 only if all replicas and
/// shards serve again, and no write is lost. The rows on restarts are always those of ten replicas.
#[derive(Parser)]
#[command(name = "fleet", args_override_self = true)]
struct Options {
    /// The number of replicas
    #[arg(default_value_t = 50, value_parser = value_parser!(u16).range(5..=1_000))]
    replicas: u16,
    /// The seed of the worlds
    #[arg(long, default_value_t = 1)]
    seed: u64,
}

struct Fleet {
    world: World,
    traffic: Traffic,
    replicas: Vec<Replica>,
}

fn main() -> Result<(), BoxError> {
    let Options { replicas, seed } = Options::parse();
    println!("| replicas | {replicas} |\n|---|--:|");
    with_fleet(seed, replicas, async |fleet| {
        measure_rest(fleet).await?;
        measure_election(fleet).await?;
        measure_outage(fleet).await
    })?;
    with_fleet(seed, 10, measure_restarts)
}

fn with_fleet(
    seed: u64,
    size: u16,
    measure: impl AsyncFnOnce(&Fleet) -> Result<(), BoxError>,
) -> Result<(), BoxError> {
    let world = World::with(seed, WorldConfig::without_servers());
    let result = world.run(async { measure(&Fleet::start(&world, size).await?).await });
    world.end();
    result.map_err(|failure| failure.to_string())?
}

async fn measure_rest(fleet: &Fleet) -> Result<(), BoxError> {
    const READS: u64 = 100;
    let messages = || fleet.sum(|replica| replica.activity().messages);
    let (before, sent) = (fleet.traffic.totals(), messages());
    fleet.sleep(2).await;
    row("connections", before.open);
    row("idle pings of links, a second", (fleet.traffic.totals().pings - before.pings) / 2);
    row("idle messages, a second", (messages() - sent) / 2);

    let (client, sent) = (fleet.one(Role::Observing)?.client()?, messages());
    for _ in 0..READS {
        client.exists("/shards").linearizable().await?;
    }
    row("messages for a linearizable read, with the idle ones meanwhile", (messages() - sent) / READS);
    Ok(())
}

async fn measure_election(fleet: &Fleet) -> Result<(), BoxError> {
    let (leader, before) = (fleet.one(Role::Leading)?, fleet.traffic.totals());
    leader.host.crash();
    fleet.sleep(3).await;
    fleet.one(Role::Leading)?;
    row("new connections in 3 s after the leader's death", fleet.traffic.totals().opened - before.opened);
    fleet.settle().await?;
    leader.host.restart();
    fleet.settle().await?;
    // After a shorter service, the replicas would take the next outage for a part of this one.
    fleet.sleep(fleet.replicas.len() as u64 / 5).await;
    Ok(())
}

async fn measure_outage(fleet: &Fleet) -> Result<(), BoxError> {
    fleet.one(Role::Observing)?.client()?.put("/written", "").await?;
    let voters = [fleet.one(Role::Leading)?, fleet.one(Role::Following)?];
    let before = fleet.traffic.totals();
    for voter in voters.iter() {
        voter.host.crash();
    }
    fleet.sleep(4).await;
    row("new connections in 4 s without a quorum", fleet.traffic.totals().opened - before.opened);
    fleet.sleep(56).await;
    row("the same in a minute", fleet.traffic.totals().opened - before.opened);
    row("failed attempts to connect in that minute", fleet.traffic.totals().failed - before.failed);

    for voter in voters.iter() {
        voter.host.restart();
    }
    row("until all replicas and shards serve again", in_seconds(fleet.settle().await?));
    for replica in &fleet.replicas {
        replica.client()?.set("/written", "again").await?;
    }
    Ok(())
}

async fn measure_restarts(fleet: &Fleet) -> Result<(), BoxError> {
    let snapshots = || fleet.sum(|replica| replica.activity().snapshots);
    let before = snapshots();
    for replica in &fleet.replicas {
        replica.stop().await;
        replica.host.restart();
        fleet.settle().await?;
    }
    fleet.sleep(2).await;
    row("snapshots in a rollout of ten", snapshots() - before);

    fleet.one(Role::Following)?.host.restart();
    row(
        "shards unserved after `kill -9` and a restart",
        in_seconds(fleet.until(|| fleet.serves_all_shards()).await?),
    );
    Ok(())
}

impl Fleet {
    async fn start(world: &World, size: u16) -> Result<Self, BoxError> {
        let mut fleet = Self { world: world.clone(), traffic: Traffic::default(), replicas: Vec::new() };
        for number in 1..=size {
            fleet.replicas.push(Replica::start(world, &format!("app-{number}.app"), fleet.traffic.clone()));
            if number % 10 == 0 || number == size {
                fleet.settle().await?;
            }
        }
        // The connections that only the starts have needed close meanwhile.
        fleet.sleep(11).await;
        Ok(fleet)
    }

    /// Waits until each running replica serves its share of the shards. Returns how long that took.
    async fn settle(&self) -> Result<Duration, BoxError> {
        let running = || self.replicas.iter().filter(|replica| replica.host.is_running());
        let share = u64::from(SHARDS) / running().count() as u64;
        let serves = |replica: &Replica| {
            replica.role().is_some() && replica.client().is_ok() && replica.shards() >= share
        };
        self.until(|| self.serves_all_shards() && running().all(serves)).await
    }

    async fn until(&self, is_done: impl Fn() -> bool) -> Result<Duration, BoxError> {
        const STEP: Duration = Duration::from_millis(10);
        for steps in 1..=6_000 {
            self.world.sleep(STEP).await;
            if is_done() {
                return Ok(STEP * steps);
            }
        }
        Err("a replica or a shard has not served for a minute".into())
    }

    async fn sleep(&self, seconds: u64) {
        self.world.sleep(Duration::from_secs(seconds)).await;
    }

    fn serves_all_shards(&self) -> bool {
        self.sum(Replica::shards) == u64::from(SHARDS)
    }

    fn one(&self, role: Role) -> Result<&Replica, String> {
        self.replicas
            .iter()
            .find(|replica| replica.role() == Some(role))
            .ok_or_else(|| format!("no replica is {role:?}"))
    }

    fn sum(&self, count: impl Fn(&Replica) -> u64) -> u64 {
        self.replicas.iter().map(count).sum()
    }
}

fn row(name: &str, value: impl Display) {
    println!("| {name} | {value} |");
}

fn in_seconds(time: Duration) -> String {
    format!("{:.1} s", time.as_secs_f64())
}
