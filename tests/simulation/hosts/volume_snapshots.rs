//! All replicas are restored from snapshots of their volumes, which were taken at different moments.

use std::time::Duration;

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
    replicas.iter().for_each(|replica| replica.host.crash());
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
