//! Transactions that cause too many watch events.

use super::cluster::{Cluster, Received, create, set, sid, write};
use crate::peer::{Answer, CloseReason, Input, PeerEvent, ReadLevel, Request, WatchRequest};
use crate::types::{ClientId, CreateMode, Read, WatchMode, Write, Zxid};

/// Creating this many nodes fills a step.
const NODES: usize = 2_000;

#[test]
fn watcher_with_too_many_events_is_disconnected_and_misses_nothing() {
    let mut cluster = Cluster::new(3).tuned(|config| config.limits.events_per_transaction = 25).run();
    let (path, mode) = ("/", WatchMode::PersistentRecursive);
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
    assert!(matches!(resumed, Ok(Answer::Resumed { missed }) if missed.len() == 10));
}

/// A server that has applied a large multi, and has not yet found the watchers to disconnect.
struct Overloaded {
    cluster: Cluster,
    /// Two clients that watch everything. There are enough events for the first one only.
    watchers: [ClientId; 2],
    before: Zxid,
}

fn overloaded_server() -> Overloaded {
    let mut cluster = Cluster::new(3).tuned(|config| config.limits.events_per_transaction = NODES).run();
    let [first, second, writer] = [2, 2, 1].map(|server| cluster.connect(sid(server)));
    for watcher in [first, second] {
        let watch = WatchRequest::Add { path: "/".into(), mode: WatchMode::PersistentRecursive };
        cluster.ask(watcher, Request::Watch(watch)).unwrap();
    }
    let before = cluster.status(sid(1)).applied;
    let creates = (0..NODES).map(|number| create(&format!("/{number}"), CreateMode::PERSISTENT));
    cluster.send(writer, write(Write::Multi(creates.collect())));
    cluster.send(writer, write(set("/0", "later")));
    cluster.run_until("the multi is applied", |c| c.status(sid(2)).applied > before);
    assert_eq!(cluster.clients[&first].received.len(), 1, "the events are left to a later step");
    Overloaded { cluster, watchers: [first, second], before }
}

#[test]
fn no_reply_precedes_events_that_take_several_steps() {
    let get = |level| Request::Read { read: Read::Get { path: "/1".into() }, level, watch: false };
    for request in [get(ReadLevel::Local), get(ReadLevel::Session), Request::Ping, Request::Heartbeat] {
        let Overloaded { mut cluster, watchers: [kept, dropped], .. } = overloaded_server();
        cluster.send(dropped, request.clone());
        cluster.ask(kept, request).unwrap();

        let received = &cluster.clients[&kept].received;
        assert!(received[1..=NODES].iter().all(|one| matches!(one, Received::Event(_))));
        let dropped = &cluster.clients[&dropped];
        assert_eq!((dropped.received.len(), dropped.closed), (1, Some(CloseReason::Overloaded)));
    }
}

#[test]
fn clients_are_answered_between_transactions_with_too_many_events() {
    let mut cluster = Cluster::new(1).tuned(|config| config.limits.events_per_transaction = 10).run();
    let [writer, other] = [1, 1].map(|server| cluster.connect(sid(server)));
    let watch = WatchRequest::Add { path: "/".into(), mode: WatchMode::PersistentRecursive };
    cluster.ask(writer, Request::Watch(watch)).unwrap();
    let before = cluster.status(sid(1)).applied;
    let multis = [1, 2, 3].map(|multi| {
        let creates = (0..NODES).map(|number| create(&format!("/{multi}-{number}"), CreateMode::PERSISTENT));
        cluster.send(writer, write(Write::Multi(creates.collect())))
    });
    cluster.run_until("the first multi is applied", |c| c.status(sid(1)).applied > before);
    cluster.ask(other, Request::Ping).unwrap();
    assert!(!cluster.clients[&writer].replies.contains_key(&multis[2]));
}

#[test]
fn events_that_take_several_steps_precede_those_of_later_transactions() {
    let Overloaded { mut cluster, watchers: [kept, _], .. } = overloaded_server();
    cluster.run_until("all events arrive", |c| c.clients[&kept].received.len() == NODES + 2);
    let zxid = |one: &Received| if let Received::Event(event) = one { Some(event.zxid) } else { None };
    assert!(cluster.clients[&kept].received.iter().filter_map(zxid).is_sorted());
}

#[test]
fn server_that_loses_its_leader_before_the_events_keeps_them_for_clients_that_resume() {
    let Overloaded { mut cluster, before, .. } = overloaded_server();
    cluster.input(sid(2), Input::PeerGone(cluster.leader().unwrap()));
    cluster.run_until("it stops serving", |c| !c.status(sid(2)).serving);
    cluster.await_serving();

    let again = cluster.connect(sid(2));
    let resume =
        WatchRequest::Resume { path: "/".into(), mode: WatchMode::PersistentRecursive, since: before };
    let resumed = cluster.ask(again, Request::Watch(resume));
    assert!(matches!(resumed, Ok(Answer::Resumed { missed }) if missed.len() == NODES + 1));
}
