//! The contract of `explore`: what it does to workers, for how long, and in worlds that give it nothing to aim at.

use std::assert_matches;
use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use quorate::recipes::Lock;
use quorate::service::BoxError;
use quorate::{Client, Time};
use quorate_sim::{Failure, World, WorldConfig, check, check_determinism, check_with};

use super::child::report_of;

const SECOND: Duration = Duration::from_secs(1);
const DURATION: Duration = Duration::from_secs(10);

/// Reads a new path every 20 ms. The paths have no digits, so each is a distinct point.
async fn read_new_paths(client: Client) -> Result<(), BoxError> {
    loop {
        let now = client.clock().now().time;
        let name: String =
            now.as_micros().to_string().bytes().map(|digit| char::from(digit - b'0' + b'g')).collect();
        client.exists(format!("/{name}")).await?;
        client.clock().sleep_until(now + SECOND / 50).await;
    }
}

fn faults(world: &World) -> u64 {
    world.counters().faults.iter().filter(|(name, _)| name.starts_with("chaos")).map(|(_, count)| count).sum()
}

#[test]
fn world_without_workers_or_hosts_gets_an_ordinary_chaos() {
    let config = WorldConfig::default();
    let explored = check_determinism(0, &config, async |world: World| world.explore(DURATION).await);
    let drawn = check_determinism(0, &config, async |world: World| world.chaos(DURATION).await);
    assert_eq!(explored.unwrap(), drawn.unwrap());
}

#[test]
fn exploration_that_hits_nothing_is_a_misuse() {
    for duration in [Duration::ZERO, DURATION] {
        let world = World::with(0, WorldConfig::without_servers());
        world.host("brief", async |_| Ok::<_, BoxError>(()));
        let result = world.run(world.explore(duration));
        world.end();
        assert_matches!(result, Err(Failure::Misused(_)));
    }
}

#[test]
fn endless_exploration_stops_at_the_time_limit() {
    let world = World::with(0, WorldConfig { time_limit: DURATION, ..WorldConfig::default() });
    world.process().spawn_worker(read_new_paths);
    let result = world.run(world.explore(Duration::MAX));
    world.end();
    assert_matches!(result, Err(Failure::TooSlow { .. }));
}

#[test]
fn ever_new_paths_neither_prolong_the_exploration_nor_use_up_the_time_limit() {
    let config = WorldConfig { time_limit: DURATION + SECOND, ..WorldConfig::default() };
    check_with(0..6, &config, async |world: World| {
        world.process().spawn_worker(read_new_paths);
        world.explore(DURATION).await;
        let session_timeout = 10 * SECOND;
        assert!(world.now().since(Time::ZERO) <= DURATION + 4 * session_timeout + 90 * SECOND);
    });
}

#[test]
fn seed_replays_alone() {
    let test = async |world: World| {
        world.worker("reader", read_new_paths);
        world.explore(DURATION).await;
    };
    check_determinism(1, &WorldConfig::default(), test).unwrap();
}

#[test]
fn exploration_that_nobody_awaits_injects_nothing_more() {
    check(0..7, async |world: World| {
        world.process().spawn_worker(read_new_paths);
        world.timeout(SECOND, world.explore(DURATION)).await;
        let before = faults(&world);
        world.sleep(2 * DURATION).await;
        assert_eq!(faults(&world), before);
    });
}

#[test]
fn lease_ends_while_its_session_survives() {
    async fn hold(client: Client, has_happened: Arc<AtomicBool>) -> Result<(), BoxError> {
        Lock::new(&client, "/lock")?.acquire().await?.lost().await;
        client.sync().await?;
        has_happened.store(true, Ordering::Relaxed);
        pending().await
    }
    for voters in [1, 3] {
        check_with([9], &WorldConfig { voters, ..WorldConfig::default() }, async |world: World| {
            let has_happened = Arc::<AtomicBool>::default();
            let shared = Arc::clone(&has_happened);
            world.process().spawn_worker(move |client| hold(client, Arc::clone(&shared)));
            world.explore(DURATION).await;
            world.sometimes("a session outlives its lease", has_happened.load(Ordering::Relaxed));
        });
    }
}

/// Returns `Ok` when its session expires.
async fn follow_changes(client: Client) -> Result<(), BoxError> {
    let mut changes = client.watch("/").await?;
    while changes.next().await.is_some() {}
    Ok(())
}

#[test]
fn worker_that_returns_ok_after_an_expiry_starts_again() {
    check(0..1, async |world: World| {
        let worker = world.worker("cache", follow_changes);
        world.explore(DURATION).await;
        assert!(worker.is_running());
    });
}

#[test]
fn without_explore_that_worker_exits_and_the_report_says_why() {
    let test = async |world: World| {
        let worker = world.worker("cache", follow_changes);
        world.sleep(SECOND).await;
        worker.pause();
        world.sleep(12 * SECOND).await;
        worker.resume();
        world.sleep(5 * SECOND).await;
        assert!(worker.is_running());
    };
    let Some(report) = report_of("exit", || check(0..1, test)) else { return };
    assert!(report.contains("cache  returns `Ok` after the expiry, so it never runs again"), "{report}");
}
