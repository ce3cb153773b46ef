//! Disks that are slow or hang.

use std::time::Duration;

use super::cluster::{Cluster, create, sid, write};
use crate::peer::{CloseReason, PeerEvent, Role};
use crate::types::{ClientId, CreateMode, ServerId};

/// The sync timeout plus the time for an election.
const IN_TIME: Duration = Duration::from_millis(1_000 + 500);

fn others(than: ServerId) -> [ServerId; 2] {
    let others: Vec<_> = [1, 2, 3].map(sid).into_iter().filter(|server| *server != than).collect();
    [others[0], others[1]]
}

/// Creates `path` through any server that is serving clients. Tries again with another connection if the connection is
/// closed.
#[track_caller]
fn write_anywhere(cluster: &mut Cluster, path: &str) {
    let serving = |c: &Cluster| [1, 2, 3].map(sid).into_iter().find(|server| c.status(*server).serving);
    cluster.run_until("a server that serves", |c| serving(c).is_some());
    let client = cluster.begin_connect(serving(cluster).unwrap(), None);
    let closed = |c: &Cluster, client: ClientId| c.clients[&client].closed.is_some();
    cluster.run_until("an answer", |c| closed(c, client) || c.clients[&client].connected.is_some());
    if !closed(cluster, client) {
        let tag = cluster.send(client, write(create(path, CreateMode::PERSISTENT)));
        cluster
            .run_until("an answer", |c| closed(c, client) || c.clients[&client].replies.contains_key(&tag));
        if cluster.clients[&client].replies.contains_key(&tag) {
            return;
        }
    }
    write_anywhere(cluster, path);
}

#[test]
fn leader_with_a_hung_disk_steps_down_until_the_disk_recovers() {
    let mut cluster = Cluster::running(3);
    let old = cluster.leader().unwrap();
    let stuck = cluster.connect(old);
    let reader = cluster.connect(old);
    let began = cluster.now;
    cluster.hang_disk(old);
    cluster.send(stuck, write(create("/stuck", CreateMode::PERSISTENT)));
    cluster.run_until("the old leader's clients are disconnected", |c| {
        [stuck, reader].iter().all(|client| c.clients[client].closed == Some(CloseReason::NotServing))
    });
    cluster.run_until("a new leader", |c| c.leader().is_some_and(|leader| leader != old));
    write_anywhere(&mut cluster, "/next");
    assert!(cluster.now.since(began) < IN_TIME, "{:?}", cluster.now.since(began));
    assert!(cluster.events.contains(&(old, PeerEvent::DiskHangs)));
    cluster.events.clear();
    cluster.run_for(Duration::from_secs(600));
    assert_eq!(cluster.role(old), Role::Looking);
    let roles = cluster.events.iter().filter(|(_, event)| !matches!(event, PeerEvent::SessionExpired { .. }));
    assert_eq!(roles.count(), 0, "no server may report an event other than a session expiry");
    cluster.release_disk(old);
    cluster.await_serving();
    assert_eq!(cluster.role(old), Role::Following);
    let client = cluster.connect(old);
    assert!(cluster.exists(client, "/stuck") && cluster.exists(client, "/next"));
}

#[test]
fn leader_with_a_hung_disk_does_not_wait_for_its_next_heartbeat() {
    let mut cluster = Cluster::new(3).tuned(|config| config.timing.tick = Duration::from_secs(2)).run();
    let old = cluster.leader().unwrap();
    let client = cluster.connect(old);
    let began = cluster.now;
    cluster.hang_disk(old);
    cluster.send(client, write(create("/stuck", CreateMode::PERSISTENT)));
    cluster.run_until("the client is disconnected", |c| c.clients[&client].closed.is_some());
    assert_eq!(cluster.now.since(began).as_millis() / 100, 100, "the sync timeout is 10 s");
}

#[test]
fn leader_with_a_hung_disk_releases_its_only_follower() {
    let mut cluster = Cluster::new(3).tuned(|config| config.set_gives_way(false)).run();
    let old = cluster.leader().unwrap();
    let [follower, unreachable] = others(old);
    cluster.cut(old, unreachable);
    cluster.run_until("the cut-off server stops following", |c| c.role(unreachable) == Role::Looking);
    let client = cluster.connect(follower);
    let began = cluster.now;
    cluster.hang_disk(old);
    cluster.send(client, write(create("/stuck", CreateMode::PERSISTENT)));
    cluster.run_for(IN_TIME);
    assert_eq!(cluster.role(old), Role::Leading, "a single slow write must not cause an election");
    cluster.run_until("a new leader", |c| c.leader().is_some_and(|leader| leader != old));
    write_anywhere(&mut cluster, "/next");
    assert!(cluster.now.since(began) < IN_TIME * 2, "{:?}", cluster.now.since(began));
}

#[test]
fn follower_with_a_hung_disk_disconnects_its_clients() {
    let mut cluster = Cluster::running(3);
    let leader = cluster.leader().unwrap();
    let [hung, other] = others(leader);
    let here = cluster.connect(hung);
    let there = cluster.connect(other);
    let began = cluster.now;
    cluster.hang_disk(hung);
    cluster.create(there, "/a", CreateMode::PERSISTENT);
    cluster.run_until("the client is disconnected", |c| {
        c.clients[&here].closed == Some(CloseReason::NotServing)
    });
    assert!(cluster.now.since(began) < IN_TIME, "{:?}", cluster.now.since(began));
    cluster.create(there, "/b", CreateMode::PERSISTENT);
    assert_eq!(cluster.leader(), Some(leader));
    cluster.release_disk(hung);
    cluster.await_serving();
    let client = cluster.connect(hung);
    assert!(cluster.exists(client, "/b"));
}

#[test]
fn leader_that_cannot_read_its_log_is_not_elected_again() {
    let mut cluster = Cluster::new(3).tuned(|config| config.limits.log_window = 5).run();
    cluster.stop(sid(1));
    let client = cluster.connect(sid(3));
    for number in 0..20 {
        cluster.create(client, &format!("/{number}"), CreateMode::PERSISTENT);
    }
    assert_eq!(cluster.leader(), Some(sid(3)));
    // Server 3 needs server 1 for a quorum, but cannot read the entries that server 1 lacks.
    cluster.hung_reader = Some(sid(3));
    cluster.start(sid(1));
    cluster.run_until("server 1 joins", |c| c.role(sid(1)) == Role::Following);
    cluster.run_for(Duration::from_millis(100));
    cluster.cut(sid(2), sid(3));
    cluster.run_until("server 3 steps down", |c| c.role(sid(3)) == Role::Looking);
    cluster.heal();
    cluster.await_serving_of(&[1, 2]);
    assert_eq!((cluster.leader(), cluster.role(sid(3))), (Some(sid(2)), Role::Looking));
}

/// Writes five times a second for half a minute. Returns the number of elections and of completed writes.
fn under_load(cluster: &mut Cluster) -> (usize, usize) {
    let client = cluster.connect(cluster.leader().unwrap());
    cluster.events.clear();
    for number in 0..150 {
        cluster.send(client, write(create(&format!("/{number}"), CreateMode::PERSISTENT)));
        cluster.run_for(Duration::from_millis(200));
    }
    let is_election = |event: &PeerEvent| matches!(event, PeerEvent::ElectionStarted { .. });
    let elections = cluster.events.iter().filter(|(_, event)| is_election(event)).count();
    (elections, cluster.clients[&client].replies.len())
}

#[test]
fn slow_disks_do_not_cause_elections() {
    for millis in [400, 800, 1_100, 1_500, 3_000] {
        let mut cluster = Cluster::running(3);
        let client = cluster.connect(sid(1));
        cluster.create(client, "/before", CreateMode::PERSISTENT);
        cluster.disk_latency = Duration::from_millis(millis);
        let (elections, done) = under_load(&mut cluster);
        assert_eq!(elections, 0, "disk latency {millis} ms");
        assert!(done >= 100, "disk latency {millis} ms: only {done} writes completed");
    }
}

#[test]
fn servers_with_slow_disks_elect_a_leader_and_keep_it() {
    for millis in [400, 1_500, 3_000] {
        let mut cluster = Cluster::new(3);
        cluster.disk_latency = Duration::from_millis(millis);
        cluster.start_all();
        cluster.await_serving();
        let (elections, done) = under_load(&mut cluster);
        assert_eq!(elections, 0, "disk latency {millis} ms");
        assert!(done >= 100, "disk latency {millis} ms: only {done} writes completed");
    }
}
