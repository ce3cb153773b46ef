//! Tests with links on which a single message takes longer than any timeout.

use std::cell::Cell;
use std::time::Duration;

use futures::future::join;

use crate::{CoveragePoint, LinkFaults, SimServer, World, WorldConfig};

/// Sends a write of `len` bytes over slow links, and checks the latency of concurrent small writes at every server.
fn write_over(bytes_per_milli: u64, len: usize, seed: u64) {
    let links = LinkFaults { bytes_per_milli, ..LinkFaults::default() };
    let world = World::with(seed, WorldConfig { links, ..WorldConfig::default() });
    let transfer = Duration::from_millis(len as u64 / bytes_per_milli);
    world
        .run(async {
            let leader = world.leader().await;
            let epoch = leader.status().unwrap().epoch;
            let servers: Vec<_> = world.servers().iter().map(SimServer::id).collect();
            let follower = servers.iter().find(|server| **server != leader.id()).unwrap();
            for through in [follower, &leader.id()] {
                let writer = world.process().client_of(&[*through], world.client_options());
                let session = writer.connected().await.unwrap();
                // A write through a follower is transmitted twice: to the leader, and from there to the others.
                let ways = if *through == leader.id() { 1 } else { 2 };
                let longest = ways * transfer + Duration::from_millis(250);
                let large = writer.create("/large-", vec![1_u8; len]).sequential();
                let is_done = &Cell::new(false);
                let large = async {
                    let started = world.now();
                    large.await.unwrap();
                    is_done.set(true);
                    let took = world.now().since(started);
                    assert!(took <= longest, "{took:?} > {longest:?} at {bytes_per_milli} bytes/ms");
                };
                let small = servers.iter().map(|server| {
                    let client = world.process().client_of(&[*server], world.client_options());
                    let world = &world;
                    async move {
                        let session = client.connected().await.unwrap();
                        while !is_done.get() {
                            let started = world.now();
                            client.create("/small-", "").sequential().await.unwrap();
                            let took = world.now().since(started);
                            assert!(took <= longest, "{took:?} > {longest:?} at {bytes_per_milli} bytes/ms");
                            assert_eq!(client.session_id(), Some(session));
                            world.sleep(Duration::from_millis(50)).await;
                        }
                    }
                });
                let small = futures::future::join_all(small);
                join(large, small).await;
                assert_eq!(writer.session_id(), Some(session));
            }
            let now = world.leader().await;
            assert_eq!(
                (now.id(), now.status().unwrap().epoch),
                (leader.id(), epoch),
                "the leader has changed"
            );
        })
        .unwrap();
    world.end();
}

#[test]
fn large_write_over_a_slow_link_keeps_the_leader_and_all_sessions() {
    // 10, 6, 2.5 and 1 Mbit/s.
    for (bytes_per_milli, seed) in [(1_250, 1), (750, 2), (312, 3), (125, 4)] {
        write_over(bytes_per_milli, 1 << 20, seed);
    }
}

#[test]
fn overloaded_links_slow_clients_down_but_break_no_link_or_session() {
    let links = LinkFaults { bytes_per_milli: 4_000, ..LinkFaults::default() };
    let world = World::with(5, WorldConfig { links, ..WorldConfig::default() });
    let resets = || {
        let all = world.counters().coverage;
        all.iter().filter(|(point, _)| *point == CoveragePoint::LinkReset).map(|(_, hits)| *hits).sum::<u64>()
    };
    world
        .run(async {
            let leader = world.leader().await;
            let epoch = leader.status().unwrap().epoch;
            let before = resets();
            // Clients send 6 MB to each server, of which 4 MiB may be in flight to the leader.
            let clients = world.servers().into_iter().flat_map(|server| [server.id(); 6]).map(|server| {
                let client = world.process().client_of(&[server], world.client_options());
                async move {
                    let session = client.connected().await.unwrap();
                    let write = |_| client.create("/large-", vec![1_u8; 100_000]).sequential();
                    futures::future::try_join_all((0..10).map(write).map(|write| async { write.await }))
                        .await
                        .unwrap();
                    assert_eq!(client.session_id(), Some(session));
                }
            });
            futures::future::join_all(clients).await;
            assert_eq!((leader.status().unwrap().epoch, resets()), (epoch, before));
        })
        .unwrap();
    world.end();
}
