//! A few simulated worlds that are quick without optimisation. `tests/faults/` has the others.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::time::Duration;

use quorate_sim::{Swarm, World, WorldConfig};

#[test]
fn same_seed_gives_the_same_trace() {
    let swarm = Swarm { fault_duration: Duration::from_secs(2), ..Swarm::default() };
    let (first, second) = (swarm.run(5), swarm.run(5));
    assert_eq!(first.failure, None);
    assert_eq!(first.hash, second.hash);
    assert_eq!(first.counters, second.counters);
    assert_ne!(first.hash, swarm.run(6).hash);
}

async fn ten_writes(world: World) {
    let client = world.client();
    for number in 0..10 {
        client.create(format!("/node-{number}").as_str(), "").await.unwrap();
    }
}

#[test]
fn user_test_repeats_from_its_seed() {
    let config = WorldConfig::default();
    let hash = quorate_sim::check_determinism(3, &config, ten_writes).unwrap();
    assert_ne!(hash, quorate_sim::check_determinism(4, &config, ten_writes).unwrap());
}

#[test]
fn acknowledged_writes_survive_a_power_cut_of_all_servers() {
    quorate_sim::check(0..5, async |world: World| {
        let client = world.client();
        client.create("/kept", "safe").await.unwrap();
        for server in world.servers() {
            server.power_loss();
        }
        world.sleep(Duration::from_secs(1)).await;
        for server in world.servers() {
            server.restart();
        }
        assert_eq!(client.get("/kept").await.unwrap().bytes(), "safe");
    });
}

#[test]
fn isolated_leader_stops_serving_and_the_others_continue() {
    quorate_sim::check(0..5, async |world: World| {
        let old = world.leader().await;
        old.isolate();
        let client = world.client();
        client.create("/goes-on", "").await.unwrap();
        world.sleep(Duration::from_secs(5)).await;
        let now = world.leader().await;
        assert_ne!(now.id(), old.id());
        assert!(!old.status().unwrap().serving);
    });
}

#[test]
fn server_with_a_replaced_disk_is_synchronised() {
    quorate_sim::check(0..5, async |world: World| {
        let client = world.client();
        client.create("/before", "").await.unwrap();
        let leader = world.leader().await;
        let follower = world.servers().into_iter().find(|server| server.id() != leader.id()).unwrap();
        follower.wipe_disk();
        client.create("/meanwhile", "").await.unwrap();
        follower.restart();
        while follower.status().is_none_or(|status| !status.serving) {
            world.sleep(Duration::from_millis(100)).await;
        }
        let status = follower.status().unwrap();
        assert_eq!(status.znodes, leader.status().unwrap().znodes);
    });
}
