//! Servers that answer a write before their own disk has it.

use std::time::Duration;

use futures::executor::block_on;

use super::cluster::{Cluster, set, sid, write};
use super::members::{change, start_new};
use crate::peer::{CloseReason, Ensemble, MemberChange, PeerConfig, PeerEvent};
use crate::storage::Storage as _;
use crate::types::{ClientId, CreateMode, ServerId};

const FOLLOWER: ServerId = ServerId::new(1);
const LEADER: ServerId = ServerId::new(3);
const WINDOW: usize = 20;

/// Enough for a write, and far below the time after which a disk counts as hung.
const MOMENT: Duration = Duration::from_millis(10);

fn answers_early(config: &mut PeerConfig) {
    config.set_answers_before_local_sync(true);
    config.limits.log_window = WINDOW;
}

/// Returns a cluster with the node `/n`, and a client of `server`.
fn with_client(tune: fn(&mut PeerConfig), server: ServerId) -> (Cluster, ClientId) {
    let mut cluster = Cluster::new(3).tuned(tune).run();
    assert_eq!(cluster.leader(), Some(LEADER));
    let client = cluster.connect(server);
    cluster.create(client, "/n", CreateMode::PERSISTENT);
    cluster.run_for(MOMENT);
    (cluster, client)
}

/// Sends `count` writes, and returns how many of them are answered a moment later.
fn answered(cluster: &mut Cluster, client: ClientId, count: usize) -> usize {
    let tags: Vec<_> = (0..count).map(|_| cluster.send(client, write(set("/n", "x")))).collect();
    cluster.run_for(MOMENT);
    tags.iter().filter(|tag| cluster.clients[&client].replies.contains_key(tag)).count()
}

#[test]
fn write_waits_for_the_own_disk_only_by_default() {
    for server in [FOLLOWER, LEADER] {
        for (tune, expected) in [(answers_early as fn(&mut PeerConfig), 1), (|_| {}, 0)] {
            let (mut cluster, client) = with_client(tune, server);
            cluster.hang_disk(server);
            assert_eq!(answered(&mut cluster, client, 1), expected, "at {server}");
        }
    }
}

#[test]
fn write_still_waits_for_a_quorum_of_disks() {
    let (mut cluster, client) = with_client(answers_early, LEADER);
    cluster.hang_disk(LEADER);
    cluster.hang_disk(FOLLOWER);
    assert_eq!(answered(&mut cluster, client, 1), 0);
}

#[test]
fn lead_over_the_disk_is_bounded_by_the_window() {
    for server in [FOLLOWER, LEADER] {
        let (mut cluster, client) = with_client(answers_early, server);
        cluster.hang_disk(server);
        assert_eq!(answered(&mut cluster, client, 3 * WINDOW), WINDOW + 1);
        cluster.release_disk(server);
        cluster.run_for(MOMENT);
        assert_eq!(cluster.clients[&client].replies.len(), 1 + 3 * WINDOW);
    }
}

#[test]
fn hung_disk_is_still_reported() {
    for server in [FOLLOWER, LEADER] {
        let (mut cluster, client) = with_client(answers_early, server);
        cluster.hang_disk(server);
        assert_eq!(answered(&mut cluster, client, 1), 1);
        cluster.run_for(Duration::from_millis(1_100));
        assert!(cluster.events.contains(&(server, PeerEvent::DiskHangs)));
        assert_eq!(cluster.clients[&client].closed, Some(CloseReason::NotServing));
    }
}

#[test]
fn snapshot_waits_for_the_log() {
    let often = |config: &mut PeerConfig| {
        answers_early(config);
        config.limits.snapshot_every = 10;
    };
    let (mut cluster, client) = with_client(often, FOLLOWER);
    let has_saved = |cluster: &Cluster, server| cluster.peer(server).newest_snapshot().is_some();
    cluster.hang_disk(FOLLOWER);
    assert_eq!(answered(&mut cluster, client, 12), 12);
    cluster.run_until("the leader has a snapshot", |c| has_saved(c, LEADER));
    cluster.run_for(MOMENT);
    assert!(!has_saved(&cluster, FOLLOWER));
    cluster.release_disk(FOLLOWER);
    cluster.run_for(MOMENT);
    assert!(has_saved(&cluster, FOLLOWER));
}

#[test]
fn stored_commit_point_covers_a_membership_change_once_that_is_durable() {
    let (mut cluster, _) = with_client(answers_early, LEADER);
    let admin = cluster.connect_admin(LEADER);
    start_new(&mut cluster, 4, &[1, 2, 3]);
    cluster.run_for(MOMENT);
    cluster.hang_disk(FOLLOWER);
    change(&mut cluster, admin, MemberChange::add(Ensemble::majority([]).with_observers([sid(4)]))).unwrap();
    cluster.run_for(MOMENT);
    let status = cluster.status(FOLLOWER);
    assert!(status.members.member(sid(4)).is_some() && status.applied > status.logged);
    cluster.release_disk(FOLLOWER);
    cluster.run_for(MOMENT);
    assert_eq!(block_on(cluster.disk(FOLLOWER).recover()).unwrap().committed, status.applied);
}
