//! An ensemble is upgraded and downgraded one server at a time, while a client writes.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use crate::World;
use quorate::types::{Time, VersionRange};

/// For each release: the highest feature level that it supports, and the highest that it activates as leader.
const RELEASES: [(u16, u16); 3] = [(1, 1), (2, 1), (3, 2)];

/// The longest time that an ordinary leader failover takes.
const ONE_ELECTION: Duration = Duration::from_millis(1_500);

/// Writes until `is_over`. Returns the longest time between two acknowledged writes.
async fn longest_pause(world: World, is_over: Arc<AtomicBool>) -> Duration {
    let client = world.client();
    let (mut longest, mut last): (_, Time) = (Duration::ZERO, world.now());
    while !is_over.load(Ordering::Relaxed) {
        client.create("/w-", "").sequential().await.unwrap();
        longest = longest.max(world.now().since(last));
        last = world.now();
        world.sleep(Duration::from_millis(5)).await;
    }
    longest
}

#[test]
fn rolling_upgrades_and_downgrades_pause_writes_for_one_election_at_most() {
    for seed in crate::search::chosen_seeds(1..=2) {
        let world = World::new(seed);
        let test = async {
            let is_over = Arc::new(AtomicBool::new(false));
            world.leader().await;
            let writer = world.spawn(longest_pause(world.clone(), Arc::clone(&is_over)));
            // Upgrade step by step to the newest release, and roll back each upgrade once.
            for (release, level) in [(0, 1), (1, 1), (0, 1), (1, 1), (2, 2), (1, 2)] {
                let (supported, introduced) = RELEASES[release];
                for server in world.servers() {
                    server.install(VersionRange::new(1, supported), introduced);
                    while !world.servers().iter().all(|s| s.status().is_some_and(|status| status.serving)) {
                        world.sleep(Duration::from_millis(10)).await;
                    }
                    world.sleep(Duration::from_millis(300)).await;
                }
                for server in world.servers() {
                    assert_eq!(
                        server.status().unwrap().feature_level,
                        level,
                        "seed {seed}, release {release}"
                    );
                }
            }
            is_over.store(true, Ordering::Relaxed);
            writer.await.unwrap()
        };
        let longest = world.run(test).unwrap();
        assert!(longest <= ONE_ELECTION, "seed {seed}: nothing was written for {longest:?}");
        world.end();
    }
}
