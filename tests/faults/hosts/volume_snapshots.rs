//! All replicas are restored from snapshots of their volumes, which were taken at different moments.

use std::time::Duration;

use futures::future::join_all;
use quorate::peer::EnsembleProblem;
use quorate_sim::World;

use super::support::{Replica, check, seconds};

/// The name and the content of each file.
type Snapshot = Vec<(String, Vec<u8>)>;

/// Writes `/before-N` and waits until that is recorded as acknowledged, before the snapshot of each replica `N`.
async fn take_snapshots(world: &World, replicas: &[Replica]) -> Vec<Snapshot> {
    let mut snapshots = Vec::new();
    for (number, replica) in replicas.iter().enumerate() {
        replica.ready(world).await;
        replica.client().await.put(format!("/before-{number}"), "").await.unwrap();
        world.sleep(seconds(2)).await;
        let disk = replica.host.disk("data");
        let with_content = |name: String| (name.clone(), disk.contents(&name).unwrap());
        snapshots.push(disk.files().into_iter().map(with_content).collect());
    }
    snapshots
}

fn restore(replicas: &[Replica], snapshots: &[Snapshot], keeps: impl Fn(&str) -> bool) {
    for replica in replicas.iter() {
        replica.host.crash();
    }
    for (replica, snapshot) in replicas.iter().zip(snapshots) {
        let disk = replica.host.disk("data");
        disk.wipe();
        for (name, content) in snapshot.iter().filter(|(name, _)| keeps(name)) {
            disk.put_file(name, content);
        }
        replica.host.restart();
    }
}

#[test]
fn each_replica_reports_the_outage_without_a_gap_until_the_records_are_deleted() {
    check(0..1, async |world| {
        let replicas = Replica::three(&world);
        let snapshots = take_snapshots(&world, &replicas).await;
        restore(&replicas, &snapshots, |_| true);
        let mut nodes = Vec::new();
        for replica in &replicas {
            nodes.push(replica.node().await);
        }
        world.sleep(seconds(15)).await;
        for _ in 0..300 {
            let mut reasons = String::new();
            for node in &nodes {
                let problems = node.problems().await.unwrap();
                let [EnsembleProblem::NotServing { reason, .. }] = &problems[..] else {
                    panic!("server {} at {:?}: {problems:?}", node.server(), world.now());
                };
                assert!(!node.is_ready().await.unwrap());
                reasons += reason;
            }
            assert!(reasons.contains("delete the file `acknowledged` of each"), "{reasons}");
            world.sleep(Duration::from_millis(210)).await;
        }

        restore(&replicas, &snapshots, |name| name != "acknowledged");
        for replica in &replicas {
            replica.ready(&world).await;
            assert!(replica.client().await.exists("/before-2").await.unwrap().is_some());
            assert_eq!(replica.node().await.problems().await.unwrap(), []);
        }
    });
}

#[test]
fn restored_replicas_begin_a_later_epoch_even_if_each_restarts_before_the_first_election() {
    check(0..2, async |world| {
        let replicas = Replica::three(&world);
        let snapshots = take_snapshots(&world, &replicas).await;
        let epoch = async || {
            join_all(replicas.iter().map(|replica| replica.ready(&world))).await;
            replicas[0].node().await.status().await.unwrap().epoch
        };
        let before = epoch().await;
        for replica in replicas.iter() {
            replica.host.crash();
        }
        world.sleep(seconds(60)).await;

        restore(&replicas, &snapshots, |name| name != "acknowledged");
        for replica in replicas.iter() {
            replica.host.crash();
        }
        for replica in &replicas {
            replica.host.restart();
            world.sleep(seconds(1)).await;
            replica.host.crash();
        }
        for replica in replicas.iter() {
            replica.host.restart();
        }
        let after = epoch().await;
        assert!(after.number() > before.number() + 60, "{after} after {before}");

        // Later elections count up from there.
        world.sleep(seconds(100)).await;
        for replica in replicas.iter() {
            replica.host.restart();
        }
        assert!(epoch().await.number() < after.number() + 10);
    });
}

#[test]
fn torn_record_is_not_mistaken_for_a_restore() {
    check(0..1, async |world| {
        let replicas = Replica::three(&world);
        take_snapshots(&world, &replicas).await;
        world.sleep(seconds(100)).await;
        for replica in &replicas {
            replica.host.crash();
            replica.host.disk("data").put_file("acknowledged", b"torn");
            replica.host.restart();
        }
        replicas[0].ready(&world).await;
        assert!(replicas[0].node().await.status().await.unwrap().epoch.number() < 10);
    });
}
