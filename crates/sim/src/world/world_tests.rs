use std::assert_matches;

use super::*;
use crate::{Fault, Latency, Rate};
use quorate::client::SessionState;
use quorate::peer::Timing;
use quorate::types::ErrorCode;

#[test]
fn write_survives_crash_of_the_leader() {
    let world = World::new(7);
    world
        .run(async {
            let client = world.client();
            client.create("/motto", "many hands").await.unwrap();
            world.leader().await.crash();
            client.set("/motto", "make light work").await.unwrap();
            let data = client.get("/motto").await.unwrap();
            assert_eq!(data.data.as_deref(), Some(&b"make light work"[..]));
        })
        .unwrap();
}

#[test]
fn world_without_tasks_and_timers_reports_a_deadlock() {
    let config = WorldConfig { time_limit: Duration::from_secs(1), ..WorldConfig::default() };
    let world = World::with(7, config);
    let outcome = world.run(std::future::pending::<()>());
    assert_matches!(outcome, Err(Failure::TooSlow { .. }), "the servers still have deadlines: {outcome:?}");
    for server in world.servers() {
        server.crash();
    }
    let outcome = world.run(std::future::pending::<()>());
    assert_matches!(outcome, Err(Failure::Deadlocked { .. }));
}

/// Applies these faults and writes something. Returns the number of lost, duplicated and reordered frames, and the duration of the writes.
fn network_under(faults: &[Fault]) -> (u64, u64, u64, Duration) {
    let world = World::new(7);
    let took = world
        .run(async {
            let client = world.client();
            client.create("/motto", "").await.unwrap();
            for fault in faults {
                world.apply(*fault);
            }
            let started = world.now();
            for _ in 0..20 {
                client.set("/motto", "many hands").await.unwrap();
            }
            world.now().since(started)
        })
        .unwrap();
    let counters = world.network().counters();
    world.end();
    (counters.dropped, counters.duplicated, counters.reordered, took)
}

#[test]
fn each_link_fault_has_only_its_own_effect() {
    let one_in_ten = Rate::millionths(100_000);
    let (lost, duplicated, reordered, usual) = network_under(&[]);
    assert_eq!((lost, duplicated, reordered), (0, 0, 0));
    let (lost, duplicated, reordered, _) = network_under(&[Fault::DropRate(one_in_ten)]);
    assert!(lost > 0 && (duplicated, reordered) == (0, 0));
    let (lost, duplicated, reordered, _) = network_under(&[Fault::DuplicateRate(one_in_ten)]);
    assert!(duplicated > 0 && (lost, reordered) == (0, 0));
    let (lost, duplicated, reordered, _) = network_under(&[Fault::Reorder(one_in_ten)]);
    assert!(reordered > 0 && (lost, duplicated) == (0, 0));
    let (.., slow) = network_under(&[Fault::Latency(Latency::fixed(Duration::from_millis(20)))]);
    assert!(slow > 2 * usual && slow >= Duration::from_millis(40), "{usual:?}, {slow:?}");
    let (lost, duplicated, reordered, repaired) =
        network_under(&[Fault::DropRate(one_in_ten), Fault::DropRate(Rate::NEVER)]);
    assert_eq!((lost, duplicated, reordered, repaired), (0, 0, 0, usual));
}

#[test]
fn hash_depends_on_client_requests_and_replies() {
    // Use a single server, so that messages between servers cannot be the reason why the hashes differ.
    let hash = |path: &str| {
        let world = World::with(7, WorldConfig { voters: 1, ..WorldConfig::default() });
        world
            .run(async {
                let client = world.client();
                client.create("/motto", "many hands").await.unwrap();
                client.get(path).await.unwrap();
            })
            .unwrap();
        let hash = world.trace_hash();
        world.end();
        hash
    };
    assert_eq!(hash("/motto"), hash("/motto"));
    assert_ne!(hash("/motto"), hash("/"));
}

#[test]
fn server_with_hanging_disk_catches_up_after_repair() {
    let world = World::new(7);
    world
        .run(async {
            let client = world.client();
            client.create("/motto", "").await.unwrap();
            let leader = world.leader().await.id();
            let follower = world.servers().into_iter().find(|server| server.id() != leader).unwrap();
            follower.hang_disk();
            world.sleep(Duration::from_millis(100)).await;
            let before = follower.status().unwrap().logged;
            for _ in 0..10 {
                client.set("/motto", "many hands").await.unwrap();
            }
            assert_eq!(follower.status().unwrap().logged, before);
            follower.repair_disk();
            world.sleep(Duration::from_secs(1)).await;
            assert_eq!(follower.status().unwrap().logged, world.counters().last_committed);
        })
        .unwrap();
    world.end();
}

#[test]
fn no_write_is_confirmed_while_all_disks_hang() {
    let world = World::new(7);
    world
        .run(async {
            let client = world.client();
            client.create("/motto", "").await.unwrap();
            for server in world.servers().iter() {
                server.hang_disk();
            }
            let mut write = std::pin::pin!(client.set("/motto", "many hands").into_future());
            assert!(world.timeout(Duration::from_millis(300), write.as_mut()).await.is_none());
            for server in world.servers().iter() {
                server.repair_disk();
            }
            write.await.unwrap();
        })
        .unwrap();
    world.end();
}

#[test]
fn server_stops_after_long_disk_hang_and_restarts_with_its_data() {
    let world = World::new(7);
    world
        .run(async {
            let client = world.client();
            client.create("/motto", "").await.unwrap();
            let leader = world.leader().await.id();
            let follower = world.servers().into_iter().find(|server| server.id() != leader).unwrap();
            follower.hang_disk();
            client.set("/motto", "many hands").await.unwrap();
            world.sleep(Duration::from_secs(90)).await;
            assert!(!follower.is_running());
            let why = follower.exit_reason().unwrap();
            assert!(why.contains("not done after 30 s"), "{why}");
            follower.repair_disk();
            follower.restart();
            world.sleep(Duration::from_secs(2)).await;
            assert_eq!(follower.status().unwrap().logged, world.counters().last_committed);
        })
        .unwrap();
    world.end();
}

#[test]
fn leader_replaces_corrupt_snapshot_that_a_learner_needs() {
    let mut config = WorldConfig::default();
    config.limits.snapshot_every = 20;
    config.limits.log_window = 4;
    let world = World::with(7, config);
    world
        .run(async {
            let client = world.client();
            let leader = world.leader().await;
            let late = world.servers().into_iter().find(|server| server.id() != leader.id()).unwrap();
            late.crash();
            for _ in 0..200 {
                client.create("/n-", "").sequential().await.unwrap();
            }
            let disk = world.with_machine(leader.id(), |machine| machine.disk.clone()).unwrap();
            for name in disk.files().iter().filter(|name| name.starts_with("snapshot-")) {
                // This bit is in the first block, which is read first.
                assert!(disk.flip_bit(name, 40, 0));
            }
            late.restart();
            world.sleep(Duration::from_secs(5)).await;
            assert_eq!(late.status().unwrap().applied, world.counters().last_committed);
            assert_eq!(world.current_leader().unwrap().id(), leader.id());
            assert_eq!(leader.exit_reason(), None);
        })
        .unwrap();
    world.end();
}

/// Creates nodes with data until the disks are full. Returns how many were created.
async fn fill(client: &quorate::client::Client) -> u64 {
    for number in 0.. {
        match client.create(format!("/n{number}"), vec![7; 1_000]).await {
            Ok(_) => {}
            Err(error) if error.is(ErrorCode::DiskFull) => return number,
            Err(error) => panic!("{error}"),
        }
    }
    0
}

#[test]
fn ensemble_with_full_disks_restarts_and_accepts_deletes() {
    let world = World::new(7);
    world
        .run(async {
            let client = world.client();
            client.create("/first", "").await.unwrap();
            for server in world.servers() {
                world.apply(Fault::DiskFull(server.id(), 20_000));
            }
            let count = fill(&client).await;
            assert!(count > 5, "{count}");
            for server in world.servers().iter() {
                server.bounce();
            }
            client.delete("/first").await.unwrap();
            client.delete("/n0").await.unwrap();
            assert_eq!(fill(&client).await, 0);
            assert!(world.servers().iter().all(|server| server.exit_reason().is_none()));
            for server in world.servers().iter() {
                server.repair_disk();
            }
            world.sleep(Duration::from_secs(15)).await;
            client.create("/first", "again").await.unwrap();
        })
        .unwrap();
    world.end();
}

#[test]
fn one_full_disk_does_not_block_writes() {
    let world = World::new(7);
    world
        .run(async {
            let client = world.client();
            client.create("/first", "").await.unwrap();
            world.apply(Fault::DiskFull(world.leader().await.id(), 0));
            for number in 0..100 {
                client.create(format!("/n{number}"), vec![7; 1_000]).await.unwrap();
            }
        })
        .unwrap();
    world.end();
}

#[test]
fn client_of_an_isolated_server_is_disconnected_before_its_lock_is_released() {
    // With such a long tick, sessions expire before servers detect that another server is silent.
    let timing = Timing { tick: Duration::from_secs(2), ..Timing::default() };
    let world = World::with(7, WorldConfig { timing, ..WorldConfig::default() });
    world
        .run(async {
            let leader = world.leader().await.id();
            let cut_off = world.servers().into_iter().find(|server| server.id() != leader).unwrap();
            let process = world.process();
            let rival = world.process().client_of(&[leader], world.client_options());
            let options = ClientOptions { session_timeout: Duration::from_secs(5), ..world.client_options() };
            let holder = process.client_of(&[cut_off.id()], options);
            holder.create("/lock", "").ephemeral().await.unwrap();
            cut_off.isolate();
            let mut reads = 0;
            while rival.exists("/lock").linearizable().await.unwrap().is_some() {
                let read = world.timeout(Duration::from_millis(10), holder.get("/lock").into_future()).await;
                reads += u32::from(read.is_some());
            }
            assert_eq!(holder.state(), SessionState::Disconnected);
            assert!(reads > 100, "the isolated server answered only {reads} reads");
        })
        .unwrap();
    world.end();
}
