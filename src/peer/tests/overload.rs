//! Transactions that cause too many watch events.

use std::assert_matches;
use std::time::Duration;

use super::cluster::{Cluster, Received, create, set, sid, write};
use crate::peer::{Answer, CloseReason, PeerConfig, PeerEvent, ReadLevel, Request, WatchRequest};
use crate::types::{ClientId, CreateMode, Read, WatchMode, Write};

/// Creating this many nodes uses up the work budget of one step.
const NODES: usize = 2_000;

#[test]
fn watcher_with_too_many_events_is_disconnected_and_misses_nothing() {
    let mut cluster = Cluster::new(3).tuned(|config| config.limits.events_per_transaction = 25).run();
    let path = "/";
    let mode = WatchMode::PersistentRecursive;
    let watchers = [2, 2, 2].map(|server| cluster.connect(sid(server)));
    for watcher in watchers {
        cluster.ask(watcher, Request::Watch(WatchRequest::Add { path: path.into(), mode })).unwrap();
    }
    let writer = watchers[2];
    let since = cluster.status(sid(2)).applied;
    let creates = (0..10).map(|number| create(&format!("/{number}"), CreateMode::PERSISTENT));
    cluster.ask(writer, write(Write::Multi(creates.collect()))).unwrap();

    let outcomes = watchers.map(|watcher| {
        let client = &cluster.clients[&watcher];
        (client.received.iter().filter(|one| matches!(one, Received::Event(_))).count(), client.closed)
    });
    assert_eq!(outcomes, [(10, None), (0, Some(CloseReason::Overloaded)), (10, None)]);
    assert!(cluster.events.contains(&(sid(2), PeerEvent::TooManyEvents { limit: 25, disconnected: 1 })));

    let again = cluster.connect(sid(2));
    let resumed = cluster.ask(again, Request::Watch(WatchRequest::Resume { path: path.into(), mode, since }));
    assert_matches!(resumed, Ok(Answer::Resumed { missed }) if missed.len() == 10);
}

/// Starts three servers, with two clients at server 2 that watch everything.
fn watched_cluster(tune: fn(&mut PeerConfig)) -> (Cluster, [ClientId; 2]) {
    let mut cluster = Cluster::new(3).tuned(tune).run();
    let watchers = [2, 2].map(|server| cluster.connect(sid(server)));
    for watcher in watchers {
        let watch = WatchRequest::Add { path: "/".into(), mode: WatchMode::PersistentRecursive };
        cluster.ask(watcher, Request::Watch(watch)).unwrap();
    }
    (cluster, watchers)
}

fn events_for_one_watcher(config: &mut PeerConfig) {
    config.limits.events_per_transaction = NODES;
}

/// Commits two large multis. Returns when server 2 has applied the first multi, but has not sent its watch events yet.
fn overload(cluster: &mut Cluster, writer: ClientId) {
    // Server 2's disk hangs while it logs the new session. Both multis queue up behind that write, and are then logged
    // in one batch.
    cluster.hang_disk(sid(2));
    cluster.connect(sid(1));
    for multi in 0..2 {
        let creates = (0..NODES).map(|number| create(&format!("/{multi}-{number}"), CreateMode::PERSISTENT));
        cluster.send(writer, write(Write::Multi(creates.collect())));
    }
    cluster.run_for(Duration::from_millis(400));
    cluster.release_disk(sid(2));
    cluster.run_until("events are pending", |c| c.status(sid(2)).has_pending_events);
    let status = cluster.status(sid(2));
    assert!(status.logged > status.applied, "the second multi is ready to be applied");
}

#[test]
fn no_reply_precedes_pending_events() {
    let get = |level| Request::Read { read: Read::Get { path: "/0-1".into() }, level, watch: false };
    for request in [get(ReadLevel::Local), get(ReadLevel::Session), Request::Ping] {
        let (mut cluster, [kept, dropped]) = watched_cluster(events_for_one_watcher);
        let writer = cluster.connect(sid(1));
        overload(&mut cluster, writer);
        cluster.send(dropped, request.clone());
        cluster.ask(kept, request).unwrap();

        let received = &cluster.clients[&kept].received;
        assert!(received[1..=NODES].iter().all(|one| matches!(one, Received::Event(_))));
        let dropped = &cluster.clients[&dropped];
        assert_eq!((dropped.received.len(), dropped.closed), (1, Some(CloseReason::Overloaded)));
    }
}

#[test]
fn pending_events_precede_those_of_later_transactions() {
    let (mut cluster, [kept, _]) = watched_cluster(events_for_one_watcher);
    let writer = cluster.connect(sid(1));
    overload(&mut cluster, writer);
    cluster.run_until("all events arrive", |c| c.clients[&kept].received.len() == 1 + 2 * NODES);
    let zxid = |one: &Received| if let Received::Event(event) = one { Some(event.zxid) } else { None };
    assert!(cluster.clients[&kept].received.iter().filter_map(zxid).is_sorted());
}

#[test]
fn clients_are_answered_between_two_transactions_with_too_many_events() {
    let (mut cluster, [writer, _]) = watched_cluster(|config| config.limits.events_per_transaction = 10);
    let other = cluster.connect(sid(2));
    overload(&mut cluster, writer);
    let first = cluster.status(sid(2)).applied;
    cluster.ask(other, Request::Ping).unwrap();
    assert!(cluster.clients[&other].replies.values().all(|(zxid, _)| *zxid == first));
}

#[test]
fn server_that_loses_its_link_keeps_pending_events_for_clients_that_resume() {
    let (mut cluster, [watcher, _]) = watched_cluster(|config| {
        events_for_one_watcher(config);
        config.set_keeps_clients_during_election(false);
    });
    let writer = cluster.connect(sid(1));
    let since = cluster.status(sid(1)).applied;
    overload(&mut cluster, writer);
    cluster.reset_link(sid(2));
    cluster.run_until("server 2 stops serving", |c| !c.status(sid(2)).serving);
    assert_eq!(cluster.clients[&watcher].received.len(), 1);
    cluster.await_serving();

    let again = cluster.connect(sid(2));
    let resume = WatchRequest::Resume { path: "/".into(), mode: WatchMode::PersistentRecursive, since };
    let resumed = cluster.ask(again, Request::Watch(resume));
    assert_matches!(resumed, Ok(Answer::Resumed { missed }) if missed.len() == 2 * NODES);
}

/// Commits the given number of bursts, each of 1,000 writes to one node. The node is watched by 30 clients of server 2.
/// The disks are slow, and one step of server 2 takes `slow_step`. Returns how many of the 30 clients were disconnected.
fn disconnected_watchers(bursts: usize, slow_step: Duration) -> usize {
    let mut cluster = Cluster::new(3).tuned(|config| config.limits.events_per_transaction = 600).run();
    let writers: Vec<_> = (0..bursts).map(|_| cluster.connect(sid(3))).collect();
    let mut watch = |path: &str| {
        let watcher = cluster.connect(sid(2));
        let watch = WatchRequest::Add { path: path.into(), mode: WatchMode::Persistent };
        cluster.ask(watcher, Request::Watch(watch)).unwrap();
        watcher
    };
    let quiet = watch("/quiet");
    let busy = ["/busy"; 30].map(watch);
    cluster.create(writers[0], "/busy", CreateMode::PERSISTENT);
    let before = cluster.status(sid(3)).applied.counter();
    cluster.disk_latency = Duration::from_millis(100);
    cluster.send(writers[0], write(create("/quiet", CreateMode::PERSISTENT)));
    for writer in writers {
        for _ in 0..1_000 {
            cluster.send(writer, write(set("/busy", "x")));
        }
    }
    cluster.run_until("server 2 applies the bursts", |c| c.status(sid(2)).applied.counter() > before + 100);
    cluster.now += slow_step;
    cluster.run_for(Duration::from_millis(500));

    assert_eq!(cluster.status(sid(2)).applied, cluster.status(sid(3)).logged);
    assert_eq!(cluster.clients[&quiet].closed, None);
    busy.iter().filter(|watcher| cluster.clients[watcher].closed == Some(CloseReason::Overloaded)).count()
}

#[test]
fn watchers_that_make_their_server_fall_behind_are_disconnected() {
    assert_eq!(disconnected_watchers(3, Duration::from_millis(60)), 29);
}

#[test]
fn neither_a_slow_disk_nor_a_short_burst_disconnects_watchers() {
    assert_eq!(disconnected_watchers(3, Duration::ZERO), 0);
    assert_eq!(disconnected_watchers(1, Duration::from_millis(60)), 0);
}
