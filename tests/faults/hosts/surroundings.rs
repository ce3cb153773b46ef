//! Backups and names on a host use its simulated disk and name service.

use std::io;
use std::path::Path;

use quorate::backup::{self, Rescued};
use quorate::transport::streams::Streams;
use quorate_sim::World;

use super::support::{Replica, check, seconds};

const SEEDS: std::ops::Range<u64> = 0..2;
const FILE: &str = "simulated.backup";

/// Starts `count` replicas of another service, which found it from the backup on the disk of `from`.
fn found_from(world: &World, from: &Replica, count: usize) -> Vec<Replica> {
    let bytes = from.host.disk(".").contents(FILE).unwrap();
    let start = |number| {
        let name = format!("new-{number}.new");
        let replica = Replica::with(world, &name, move |builder| builder.voters(count).found_from(FILE));
        replica.host.disk(".").put_file(FILE, &bytes);
        replica
    };
    (0..count).map(start).collect()
}

async fn rescue(replica: &Replica) -> Rescued {
    replica.take(|server| async { (Some(server), backup::rescue("data", FILE).await.unwrap()) }).await
}

#[test]
fn backup_is_saved_checked_and_restored_on_the_disks_of_hosts() {
    check(SEEDS, async |world: World| {
        let old = Replica::with(&world, "old.old", |builder| builder.voters(1));
        old.client().await.put("/a", "x").await.unwrap();
        old.take(|server| async {
            let saved = server.node().backup().await.unwrap().save(FILE).await.unwrap();
            assert_eq!(backup::check(FILE).unwrap(), saved);
            (Some(server), ())
        })
        .await;
        assert!(!Path::new(FILE).exists(), "the backup is on the real disk");
        let new = found_from(&world, &old, 1);
        assert_eq!(new[0].client().await.get("/a").await.unwrap().bytes(), "x");
    });
}

#[test]
fn running_survivors_are_rescued_and_the_newer_one_founds_the_next_ensemble() {
    check(SEEDS, async |world: World| {
        let [a, b, voter] = Replica::three(&world);
        let client = voter.client().await;
        client.put("/early", "").await.unwrap();
        let observer = Replica::start(&world, 3);
        observer.client().await.put("/at-observer", "").await.unwrap();
        observer.host.isolate();
        client.put("/late", "x").await.unwrap();
        a.host.wipe_disk();
        b.host.wipe_disk();
        world.sleep(seconds(10)).await;

        let [older, newer] = [rescue(&observer).await, rescue(&voter).await];
        assert_eq!((older.damage, newer.damage), (None, None));
        assert!((older.facts.epoch, older.facts.zxid) < (newer.facts.epoch, newer.facts.zxid));
        observer.host.crash();
        voter.host.crash();
        for replica in found_from(&world, &voter, 3) {
            assert_eq!(replica.client().await.get("/late").await.unwrap().bytes(), "x");
        }
    });
}

#[test]
fn streams_resolve_a_seed_with_the_name_service_of_the_world() {
    check(SEEDS, async |world: World| {
        let _others = ["one.other", "two.other"]
            .map(|name| world.host(name, |_| std::future::pending::<Result<(), String>>()));
        let (sender, mut opened) = tokio::sync::mpsc::unbounded_channel();
        let streams = Streams::new(move |address| {
            drop(sender.send(address));
            async { Err::<futures::io::Cursor<Vec<u8>>, _>(io::ErrorKind::ConnectionRefused.into()) }
        });
        let _replica = Replica::with(&world, "app-0.app", move |builder| {
            builder.seeds(["other:7100"]).streams(streams.clone())
        });
        world.sleep(seconds(3)).await;
        let first = opened.try_recv().unwrap();
        assert!(first.parse::<std::net::SocketAddr>().is_ok(), "{first} was not resolved");
    });
}
