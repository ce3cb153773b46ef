//! Taking and receiving snapshots during normal operation.

use std::time::Duration;

use bytes::Bytes;

use super::cluster::{Cluster, create, sid, write};
use crate::peer::{Ensemble, PeerConfig, PeerEvent};
use crate::types::{Acl, CreateMode, ServerId, Write};
use crate::zab::SyncMode;

/// Configures frequent snapshots, small chunks, and few log entries in memory.
fn small_limits(config: &mut PeerConfig) {
    config.limits.snapshot_every = 10;
    config.limits.snapshot_chunk = 200;
    config.limits.log_window = 5;
}

/// Starts three servers, and stops a follower. The follower then misses more entries than the leader keeps in its log.
/// Returns the stopped server.
fn far_behind() -> (Cluster, ServerId) {
    let mut cluster = Cluster::new(3).tuned(small_limits).run();
    let leader = cluster.leader().unwrap();
    let late = [1, 2, 3].map(sid).into_iter().find(|server| *server != leader).unwrap();
    cluster.stop(late);
    let client = cluster.connect(leader);
    for first in (0..100).step_by(2) {
        let pair = [first, first + 1].map(|number| create(&format!("/n{number}"), CreateMode::PERSISTENT));
        cluster.ask(client, write(Write::Multi(pair.into()))).unwrap();
    }
    cluster.run_for(Duration::from_secs(2));
    cluster.events.clear();
    (cluster, late)
}

fn sent_snapshot(cluster: &Cluster) -> bool {
    let snap =
        |event: &PeerEvent| matches!(event, PeerEvent::LearnerSync { mode: SyncMode::Snapshot(_), .. });
    cluster.events.iter().any(|(_, event)| snap(event))
}

#[test]
fn server_far_behind_receives_a_snapshot() {
    let (mut cluster, late) = far_behind();
    cluster.start(late);
    cluster.await_serving();
    assert!(sent_snapshot(&cluster));
    let leader = cluster.leader().unwrap();
    assert_eq!(cluster.status(late).digest, cluster.status(leader).digest);

    // The server has also saved the received state, so the state survives a restart.
    cluster.stop(late);
    cluster.start(late);
    assert!(cluster.status(late).znodes > 100);
}

#[test]
fn scn_14_interrupted_snapshot_transfer_leaves_the_old_or_the_new_state() {
    let mut interrupted = 0;
    for late_by in 0..60 {
        let (mut cluster, late) = far_behind();
        let before = cluster.disk(late);
        let tip = futures::executor::block_on(crate::storage::Storage::recover(&before)).unwrap().tip();
        cluster.start(late);
        cluster.run_for(Duration::from_micros(late_by * 1_500));
        cluster.stop(late);
        cluster.start(late);
        let logged = cluster.status(late).logged;
        interrupted += u32::from(logged == tip && sent_snapshot(&cluster));
        let leader = cluster.leader().unwrap();
        let whole = cluster.status(leader).logged;
        assert!(logged == tip || logged > tip && cluster.status(late).applied > tip && logged <= whole);
        cluster.await_serving();
        assert_eq!(cluster.status(late).digest, cluster.status(leader).digest);
    }
    assert!(interrupted > 5, "only {interrupted} transfers were interrupted");
}

#[test]
fn snapshot_transfer_restarts_after_the_leader_is_lost() {
    for late_by in 0..60 {
        let (mut cluster, late) = far_behind();
        cluster.start(late);
        cluster.run_for(Duration::from_micros(late_by * 1_500));
        let leader = cluster.leader().unwrap();
        cluster.stop(leader);
        cluster.run_until("a new leader", |c| c.leader().is_some());
        cluster.await_serving();
        cluster.start(leader);
        cluster.await_serving();
        assert_eq!(cluster.status(late).digest, cluster.status(leader).digest);
        assert!(cluster.status(late).znodes > 100);
    }
}

#[test]
fn abandoned_transfer_does_not_block_own_snapshots() {
    let mut abandoned = 0;
    for late_by in 0..20 {
        // Server 2 keeps its whole log, so that it can synchronise server 1 without a snapshot.
        let mut cluster = Cluster::new(3)
            .tuned(|config| {
                small_limits(config);
                if config.server == sid(2) {
                    config.limits.snapshot_every = u64::MAX;
                }
            })
            .run();
        assert_eq!(cluster.leader(), Some(sid(3)));
        let before = cluster.status(sid(1)).logged;
        cluster.stop(sid(1));
        let client = cluster.connect(sid(3));
        for number in 0..100 {
            cluster.create(client, &format!("/n{number}"), CreateMode::PERSISTENT);
        }
        cluster.run_for(Duration::from_secs(1));
        cluster.start(sid(1));
        cluster.run_for(Duration::from_millis(late_by * 3));
        abandoned += u32::from(sent_snapshot(&cluster) && cluster.status(sid(1)).logged == before);
        cluster.stop(sid(3));
        cluster.run_until("server 2 leads", |c| c.leader() == Some(sid(2)));
        cluster.await_serving();
        cluster.events.clear();
        let client = cluster.connect(sid(2));
        for number in 0..25 {
            cluster.create(client, &format!("/m{number}"), CreateMode::PERSISTENT);
        }
        cluster.run_for(Duration::from_secs(1));
        let saved = |(server, event): &(ServerId, PeerEvent)| {
            *server == sid(1) && matches!(event, PeerEvent::SnapshotSaved { .. })
        };
        assert!(cluster.events.iter().any(saved), "{late_by}: no snapshot in 25 transactions");
    }
    assert!(abandoned > 3, "only {abandoned} transfers were abandoned");
}

/// Creates 100 nodes with names of `len` digits. Returns, for each server, the zxid counters of the snapshots that it
/// saved meanwhile.
fn saved_while_writing(len: usize, tuned: fn(&mut PeerConfig)) -> Vec<Vec<u32>> {
    let mut cluster = Cluster::new(3).tuned(tuned).run();
    let client = cluster.connect(cluster.leader().unwrap());
    cluster.events.clear();
    for number in 0..100 {
        let path = format!("/n{number:0len$}");
        cluster.create(client, &path, CreateMode::PERSISTENT);
        // Gives the servers time to compare their states, at least after every second write. Without a comparison, they
        // save no snapshots.
        cluster.run_for(Duration::from_millis(200));
    }
    let saved_by = |server| {
        let saved = cluster.events.iter().filter(|(by, _)| *by == server);
        let saved = saved.filter_map(|(_, event)| match event {
            PeerEvent::SnapshotSaved { zxid, .. } => Some(zxid.counter()),
            _ => None,
        });
        saved.collect()
    };
    [1, 2, 3].map(sid).into_iter().map(saved_by).collect()
}

#[test]
fn servers_save_snapshots_at_different_zxids() {
    let saved = saved_while_writing(3, |config| config.limits.snapshot_every = 30);
    for positions in &saved {
        assert!(positions.len() >= 3, "{saved:?}");
        assert!(positions.windows(2).all(|pair| (15..=33).contains(&(pair[1] - pair[0]))), "{saved:?}");
    }
    assert!(saved[0] != saved[1] && saved[1] != saved[2] && saved[0] != saved[2], "{saved:?}");
}

#[test]
fn servers_with_a_large_state_take_turns_although_all_are_due_at_once() {
    let mut cluster = Cluster::new(3).tuned(|config| config.limits.snapshot_len = 17 << 20).run();
    let client = cluster.connect(cluster.leader().unwrap());
    let data = Some(Bytes::from(vec![0; 1 << 20]));
    let acl = Acl::open();
    let mode = CreateMode::PERSISTENT;
    for number in 0..18 {
        let path = format!("/{number}").into();
        cluster.send(client, write(Write::Create { path, data: data.clone(), acl: acl.clone(), mode }));
    }
    for number in 0..15 {
        cluster.create(client, &format!("/n{number}"), mode);
        cluster.run_for(Duration::from_millis(200));
    }
    let saved = cluster.events.iter().filter_map(|(_, event)| match event {
        PeerEvent::SnapshotSaved { zxid, .. } => Some(*zxid),
        _ => None,
    });
    let saved: Vec<_> = saved.collect();
    assert!(saved.len() == 3 && saved.is_sorted_by(|earlier, later| earlier < later), "{saved:?}");
}

#[test]
fn large_transactions_trigger_snapshots_sooner() {
    // Each write adds a name of 200 bytes to the state as well as to the log, so both grow equally fast.
    let saved = saved_while_writing(200, |config| config.limits.snapshot_len = 2_000);
    for positions in &saved {
        assert!((3..=7).contains(&positions.len()), "{saved:?}");
        assert!(positions[0] <= 12, "{saved:?}");
        assert!(positions.windows(2).all(|pair| pair[1] > pair[0] + 3), "{saved:?}");
    }
}

#[test]
fn observers_of_a_single_voter_save_snapshots_too() {
    let ensemble = Ensemble::majority([sid(2)]).with_observers([1, 3].map(sid));
    let mut cluster = Cluster::of(ensemble).tuned(small_limits).run();
    let client = cluster.connect(sid(2));
    for number in 0..100 {
        cluster.create(client, &format!("/n{number}"), CreateMode::PERSISTENT);
        cluster.run_for(Duration::from_millis(50));
    }
    for server in [1, 2, 3].map(sid) {
        let saved = |(who, event): &(ServerId, PeerEvent)| {
            *who == server && matches!(event, PeerEvent::SnapshotSaved { .. })
        };
        assert!(cluster.events.iter().any(saved), "{server} has no snapshot");
    }
}
