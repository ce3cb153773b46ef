//! Tests of closing a session that has more ephemerals than one step can delete.

use std::time::Duration;

use super::cluster::{Cluster, create, sid, write};
use crate::peer::{CloseReason, Detail, ListCursor, PeerConfig, ReadLevel, Request};
use crate::types::{ClientId, CreateMode, Read, ServerId, Write, ZnodePath};

const EPHEMERALS: usize = 100;

fn few_removals(config: &mut PeerConfig) {
    config.limits.deletions_per_step = 10;
}

/// Starts three servers, and connects a client to `server`. The client creates many ephemerals.
fn with_owner(server: u64) -> (Cluster, ClientId) {
    let mut cluster = Cluster::new(3).tuned(few_removals).run();
    let owner = cluster.connect(sid(server));
    cluster.create(owner, "/e", CreateMode::PERSISTENT);
    let nodes = (0..EPHEMERALS).map(|number| create(&format!("/e/{number}"), CreateMode::EPHEMERAL));
    cluster.ask(owner, write(Write::Multi(nodes.collect()))).unwrap();
    (cluster, owner)
}

fn ephemerals(cluster: &Cluster, server: ServerId) -> usize {
    cluster.peer(server).state().unwrap().tree.ephemeral_count()
}

#[test]
fn session_close_is_answered_after_the_last_batch_of_ephemerals() {
    for server in [1, 2, 3] {
        let (mut cluster, owner) = with_owner(server);
        let tag = cluster.send(owner, Request::CloseSession);
        let mut counts = Vec::new();
        let mut last = EPHEMERALS;
        while cluster.clients[&owner].closed.is_none() {
            let now = ephemerals(&cluster, sid(server));
            assert!(last - now <= 10, "one transaction deleted {} ephemerals", last - now);
            if now != last {
                counts.push(now);
            }
            last = now;
            cluster.run_for(Duration::from_micros(100));
        }
        assert!(counts.len() >= 10, "{counts:?}");
        assert_eq!(cluster.clients[&owner].closed, Some(CloseReason::ClosedByClient));
        assert!(cluster.clients[&owner].replies[&tag].1.is_ok());
        assert_eq!(ephemerals(&cluster, sid(server)), 0, "all ephemerals must be deleted before the reply");
        assert_eq!(cluster.status(sid(server)).sessions, 0);
    }
}

#[test]
fn new_leader_finishes_closing_a_session() {
    let (mut cluster, owner) = with_owner(1);
    let (session, password) = cluster.session(owner);
    let leader = cluster.leader().unwrap();
    cluster.send(owner, Request::CloseSession);
    let others: Vec<ServerId> = [1, 2, 3].map(sid).into_iter().filter(|server| *server != leader).collect();
    cluster.run_until("deletion is under way", |c| others.iter().all(|other| ephemerals(c, *other) < 60));
    cluster.stop(leader);
    assert!(ephemerals(&cluster, others[0]) > 0);
    cluster.run_until("a new leader", |c| c.leader().is_some_and(|new| new != leader));
    cluster.await_serving();
    let again = cluster.begin_connect(others[0], Some((session, password)));
    cluster.run_until("refused", |c| c.clients[&again].closed.is_some());
    assert_eq!(
        cluster.clients[&again].closed,
        Some(CloseReason::Expired),
        "a closing session cannot be resumed"
    );
    let began = cluster.now;
    cluster.run_until("no ephemeral is left", |c| others.iter().all(|other| ephemerals(c, *other) == 0));
    assert!(cluster.now < began + Duration::from_secs(1), "closing must not wait for the session timeout");
    cluster.run_until("no session is left", |c| others.iter().all(|other| c.status(*other).sessions == 0));
}

#[test]
fn expired_client_is_closed_with_the_first_batch_of_ephemerals() {
    let (mut cluster, owner) = with_owner(2);
    cluster.run_until("the first ephemerals are deleted", |c| ephemerals(c, sid(2)) < EPHEMERALS);
    assert!(ephemerals(&cluster, sid(2)) >= EPHEMERALS - 10);
    assert_eq!(cluster.clients[&owner].closed, Some(CloseReason::Expired));
}

#[test]
fn session_with_many_ephemerals_does_not_delay_the_end_of_others() {
    let (mut cluster, owner) = with_owner(1);
    let other = cluster.connect(sid(2));
    cluster.create(other, "/other", CreateMode::EPHEMERAL);
    cluster.send(owner, Request::CloseSession);
    cluster.run_until("deletion is under way", |c| ephemerals(c, sid(2)) < EPHEMERALS);
    cluster.ask(other, Request::CloseSession).unwrap();
    assert!(ephemerals(&cluster, sid(2)) > EPHEMERALS / 2);
}

#[test]
fn inspection_lists_are_complete_after_several_steps() {
    let mut cluster = Cluster::running(1);
    let owner = cluster.connect(sid(1));
    let watcher = cluster.connect(sid(1));
    let paths: Vec<String> = (0..2_500).map(|number| format!("/{number:04}")).collect();
    let nodes = paths.iter().map(|path| create(path, CreateMode::EPHEMERAL));
    cluster.ask(owner, write(Write::Multi(nodes.collect()))).unwrap();
    for path in &paths {
        let watch =
            Request::Read { read: Read::Exists { path: path.into() }, level: ReadLevel::Local, watch: true };
        cluster.ask(watcher, watch).unwrap();
    }
    let peer = cluster.peer(sid(1));
    let mut inspection = peer.inspect(Detail::Counts).unwrap();
    let mut parts = 0;
    let mut cursor = ListCursor::start(Detail::Lists);
    while let Some(from) = cursor {
        let before = peer.work_done();
        cursor = peer.list_more(&mut inspection, from);
        assert!(peer.work_done() - before < 5_000);
        parts += 1;
    }
    assert!(parts >= 5);
    let sorted = |found: &[ZnodePath]| {
        let mut found: Vec<String> = found.iter().map(|path| path.as_str().to_owned()).collect();
        found.sort_unstable();
        found
    };
    assert_eq!(inspection.sessions.len(), 2);
    assert_eq!(sorted(&inspection.sessions[0].ephemerals), paths);
    assert_eq!(inspection.watches.len(), 1);
    assert_eq!(sorted(&inspection.watches[0].paths), paths);
}

/// A client must not learn that its session has ended before the close is proposed: if the leader failed before
/// proposing it, the session would continue.
#[test]
fn client_does_not_learn_of_an_end_that_is_not_proposed_yet() {
    let (mut cluster, owner) = with_owner(3);
    assert_eq!(cluster.leader(), Some(sid(3)));
    let session = cluster.session(owner);
    cluster.send(owner, Request::CloseSession);
    let early = cluster.begin_connect(sid(3), Some(session));
    cluster.run_until("the end of the session is known", |c| {
        c.peer(sid(3))
            .state()
            .unwrap()
            .sessions
            .get(session.0)
            .is_none_or(crate::session::Session::is_closing)
    });
    let late = cluster.begin_connect(sid(3), Some(session));
    cluster.run_for(Duration::from_secs(1));
    assert_eq!(cluster.clients[&early].closed, Some(CloseReason::NotServing));
    assert_eq!(cluster.clients[&late].closed, Some(CloseReason::Expired));
}

/// A write that arrives before the close is proposed must not reveal the end of the session either.
#[test]
fn write_before_the_end_of_its_session_is_proposed_does_not_report_the_end() {
    let (mut cluster, owner) = with_owner(3);
    let session = cluster.session(owner);
    cluster.send(owner, Request::CloseSession);
    cluster.send(owner, write(create("/late", CreateMode::PERSISTENT)));
    cluster.run_until("the connection is closed", |c| c.clients[&owner].closed.is_some());
    assert_eq!(cluster.clients[&owner].closed, Some(CloseReason::Moved));
    cluster.run_for(Duration::from_secs(1));
    let late = cluster.begin_connect(sid(3), Some(session));
    cluster.run_for(Duration::from_secs(1));
    assert_eq!(cluster.clients[&late].closed, Some(CloseReason::Expired));
}
