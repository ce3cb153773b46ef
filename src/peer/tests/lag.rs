//! A follower that is slower than the quorum.

use std::time::Duration;

use super::cluster::{Cluster, set, sid, write};
use crate::peer::{CloseReason, PeerConfig, PeerEvent, Request};
use crate::types::{ClientId, CreateMode, ExpectedVersion, ServerId, Write};
use crate::zab::SyncMode;

/// An ensemble whose follower `slow` can take 1 MiB for each write to its disk.
struct Uneven {
    cluster: Cluster,
    slow: ServerId,
    writer: ClientId,
}

fn small_windows(config: &mut PeerConfig) {
    config.limits.snapshot_chunk = 1 << 16;
    config.limits.log_window = 4;
}

impl Uneven {
    fn new(tune: fn(&mut PeerConfig)) -> Self {
        let mut cluster = Cluster::new(3).tuned(tune).run();
        let leader = cluster.leader().unwrap();
        let slow = [1, 2].map(sid).into_iter().find(|server| *server != leader).unwrap();
        let writer = cluster.connect(leader);
        cluster.create(writer, "/n", CreateMode::PERSISTENT);
        Self { cluster, slow, writer }
    }

    /// Writes `count` values of 100 kB in 300 ms, while the disk of `slow` finishes no write. Returns the longest wait.
    fn write_for_one_sync(&mut self, count: usize) -> Duration {
        let Self { cluster, slow, writer } = self;
        let end = cluster.now + Duration::from_millis(300);
        let mut longest = Duration::ZERO;
        cluster.hang_disk(*slow);
        for _ in 0..count {
            let began = cluster.now;
            let data = Some(vec![0; 100_000].into());
            let set = Write::SetData { path: "/n".into(), data, expected: ExpectedVersion::Any };
            cluster.ask(*writer, write(set)).unwrap();
            longest = longest.max(cluster.now.since(began));
        }
        cluster.run_for(end.since(cluster.now));
        cluster.release_disk(*slow);
        cluster.run_for(Duration::from_millis(1));
        longest
    }

    fn count(&self, is: impl Fn(&PeerEvent) -> bool) -> usize {
        self.cluster.events.iter().filter(|(_, event)| is(event)).count()
    }
}

#[test]
fn follower_far_behind_sends_its_clients_away_until_it_has_caught_up() {
    let mut uneven = Uneven::new(small_windows);
    let slow = uneven.slow;
    let usual = uneven.write_for_one_sync(1);
    let client = uneven.cluster.connect(slow);
    for _ in 0..8 {
        assert!(uneven.write_for_one_sync(5) <= usual);
    }
    assert_eq!(uneven.cluster.clients[&client].closed, None, "it is slow, but keeps up");
    for _ in 0..12 {
        assert!(uneven.write_for_one_sync(30) <= usual);
    }
    assert_eq!(uneven.cluster.clients[&client].closed, Some(CloseReason::NotServing));
    assert!(!uneven.cluster.status(slow).serving);
    let refused = uneven.cluster.begin_connect(slow, None);
    assert_eq!(uneven.cluster.clients[&refused].closed, Some(CloseReason::NotServing));

    uneven.cluster.run_until("it serves", |cluster| cluster.status(slow).serving);
    let leader = uneven.cluster.leader().unwrap();
    assert_eq!(uneven.cluster.status(slow).digest, uneven.cluster.status(leader).digest);
    assert_eq!(uneven.count(|event| matches!(event, PeerEvent::LinkReset { .. })), 0);
    assert_eq!(uneven.count(|event| matches!(event, PeerEvent::NotServing)), 1);
}

/// Makes small writes for three seconds, while each write to the disks of `slow` takes almost the sync timeout.
/// The `other` client only keeps its session.
fn write_to_slow_disks(cluster: &mut Cluster, writer: ClientId, other: ClientId, slow: &[ServerId]) {
    for _ in 0..4 {
        for server in slow.iter() {
            cluster.hang_disk(*server);
        }
        for _ in 0..17 {
            cluster.send(writer, write(set("/n", "small")));
            cluster.send(other, Request::Ping);
            cluster.run_for(Duration::from_millis(50));
        }
        for server in slow.iter() {
            cluster.release_disk(*server);
        }
    }
}

#[test]
fn lag_within_the_window_counts_unless_the_quorum_is_as_slow() {
    let Uneven { mut cluster, slow, writer } = Uneven::new(|_| {});
    let client = cluster.connect(slow);
    let followers = Vec::from_iter((1..=3).map(sid).filter(|server| Some(*server) != cluster.leader()));
    write_to_slow_disks(&mut cluster, writer, client, &followers);
    assert_eq!(cluster.clients[&client].closed, None);
    write_to_slow_disks(&mut cluster, writer, client, &[slow]);
    assert_eq!(cluster.clients[&client].closed, Some(CloseReason::NotServing));
    cluster.run_until("it serves", |cluster| cluster.status(slow).serving);
}

#[test]
fn follower_that_loses_ground_gets_a_snapshot_instead_of_holding_the_log() {
    let mut uneven = Uneven::new(|config| {
        small_windows(config);
        config.limits.snapshot_every = 20;
    });
    let is_snapshot =
        |event: &PeerEvent| matches!(event, PeerEvent::LearnerSync { mode: SyncMode::Snapshot(_), .. });
    for _ in 0..8 {
        _ = uneven.write_for_one_sync(5);
    }
    assert_eq!(uneven.count(is_snapshot), 0, "it is slow, but keeps up");
    for _ in 0..15 {
        _ = uneven.write_for_one_sync(30);
    }
    assert!(uneven.count(is_snapshot) > 0);
    let slow = uneven.slow;
    let leader = uneven.cluster.leader().unwrap();
    uneven.cluster.run_until("it has caught up", |cluster| {
        cluster.status(slow).serving && cluster.status(slow).digest == cluster.status(leader).digest
    });
}
