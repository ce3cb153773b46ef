//! Servers that serve reads without a quorum.

use std::time::Duration;

use super::cluster::{Cluster, Received, create, sid, write};
use crate::peer::{Answer, CloseReason, Input, MemberChange, ReadLevel, Request, Role};
use crate::types::{ClientId, CreateMode, ErrorCode, Password, Read, SessionId, WatchEventKind, Zxid};

const DELAY: Duration = Duration::from_secs(2);

fn cluster() -> Cluster {
    Cluster::new(3).tuned(|config| config.timing.read_only_after = Some(DELAY))
}

/// Stops servers 2 and 3, and waits until server 1 is read-only.
fn lose_quorum(cluster: &mut Cluster) {
    cluster.stop(sid(2));
    cluster.stop(sid(3));
    cluster.run_until("server 1 looks for a leader", |c| c.role(sid(1)) == Role::Looking);
    cluster.run_for(DELAY);
    assert!(cluster.status(sid(1)).read_only);
}

fn refusal(cluster: &mut Cluster, resume: Option<(SessionId, Password)>) -> Option<CloseReason> {
    let client = cluster.begin_connect(sid(1), resume);
    cluster.clients[&client].closed
}

fn is_refused(cluster: &mut Cluster, client: ClientId, request: Request) -> bool {
    cluster.ask(client, request).is_err_and(|refusal| refusal.code == ErrorCode::NotReadOnly)
}

#[test]
fn read_only_server_answers_reads_and_refuses_what_needs_a_leader() {
    let mut cluster = cluster().run();
    let writer = cluster.connect(sid(1));
    cluster.create(writer, "/a", CreateMode::PERSISTENT);
    lose_quorum(&mut cluster);
    cluster.accepts_read_only = true;

    let client = cluster.connect(sid(1));
    assert!(cluster.clients[&client].connected.as_ref().unwrap().is_read_only());
    assert!(cluster.exists(client, "/a"));
    assert_eq!(cluster.ask(client, Request::Ping), Ok(Answer::Done));
    assert_eq!(cluster.ask(client, Request::Heartbeat), Ok(Answer::Done));
    let exists = Read::Exists { path: "/a".into() };
    let linearizable = Request::Read { read: exists, level: ReadLevel::Linearizable, watch: false };
    // The write waits behind the read, and both are refused.
    let first = cluster.send(client, linearizable);
    assert!(is_refused(&mut cluster, client, write(create("/b", CreateMode::PERSISTENT))));
    assert!(cluster.clients[&client].replies[&first].1.is_err());
    assert!(is_refused(&mut cluster, client, Request::Sync));
    // A write waits behind a change of the members, which waits behind a sync.
    cluster.send(client, Request::Sync);
    cluster.send(client, Request::ChangeMembers(MemberChange::default()));
    assert!(is_refused(&mut cluster, client, write(create("/b", CreateMode::PERSISTENT))));
    assert!(!cluster.exists(client, "/b"));

    assert_eq!(cluster.ask(client, Request::CloseSession), Ok(Answer::Done));
    assert_eq!(cluster.clients[&client].closed, Some(CloseReason::ClosedByClient));
}

#[test]
fn only_new_clients_that_accept_it_get_a_read_only_session() {
    let mut cluster = cluster().run();
    let owner = cluster.connect(sid(1));
    let session = cluster.session(owner);
    cluster.stop(sid(2));
    cluster.stop(sid(3));
    cluster.run_until("server 1 looks for a leader", |c| c.role(sid(1)) == Role::Looking);
    cluster.accepts_read_only = true;
    assert_eq!(refusal(&mut cluster, None), Some(CloseReason::NotServing), "not read-only yet");
    cluster.run_for(DELAY);

    // A read-only server does not resume a normal session. The other servers may expire the session, and its client
    // must not believe that it still owns its ephemerals.
    assert_eq!(refusal(&mut cluster, Some(session)), Some(CloseReason::NotServing));
    let client = cluster.connect(sid(1));
    let session = cluster.session(client);
    assert_eq!(refusal(&mut cluster, Some(session)), Some(CloseReason::Expired));
    cluster.accepts_read_only = false;
    assert_eq!(refusal(&mut cluster, None), Some(CloseReason::NotServing));
}

#[test]
fn read_only_clients_are_disconnected_when_there_is_a_leader() {
    let mut cluster = cluster().run();
    lose_quorum(&mut cluster);
    cluster.accepts_read_only = true;
    let client = cluster.connect(sid(1));
    let root = Read::Children { path: "/".into() };
    cluster.ask(client, Request::Read { read: root, level: ReadLevel::Session, watch: true }).unwrap();

    cluster.start(sid(2));
    cluster.await_serving();
    assert_eq!(cluster.clients[&client].closed, Some(CloseReason::NotServing));
    assert!(!cluster.status(sid(1)).read_only);
    let session = cluster.session(client);
    let again = cluster.begin_connect(sid(1), Some(session));
    cluster.run_until("an answer", |c| c.clients[&again].closed.is_some());
    assert_eq!(cluster.clients[&again].closed, Some(CloseReason::Expired));

    let writer = cluster.connect(sid(1));
    cluster.create(writer, "/a", CreateMode::PERSISTENT);
    let is_event = |one: &Received| matches!(one, Received::Event(event) if event.kind == WatchEventKind::ChildrenChanged);
    assert!(!cluster.clients[&client].received.iter().any(is_event), "the client's watch must be gone");
}

#[test]
fn server_without_its_data_is_not_read_only() {
    let mut cluster = cluster().run();
    cluster.stop(sid(1));
    cluster.stop(sid(2));
    cluster.stop(sid(3));
    cluster.replace_disk(sid(1));
    cluster.start(sid(1));
    cluster.run_for(DELAY * 2);
    assert!(!cluster.status(sid(1)).read_only);
    cluster.accepts_read_only = true;
    assert_eq!(refusal(&mut cluster, None), Some(CloseReason::NotServing));
}

#[test]
fn read_only_server_that_is_behind_a_resuming_client_sends_it_to_another_server() {
    let mut cluster = cluster().run();
    let owner = cluster.connect(sid(1));
    let session = cluster.session(owner);
    lose_quorum(&mut cluster);
    cluster.accepts_read_only = true;
    cluster.last_seen = Zxid::from_u64(cluster.status(sid(1)).applied.as_u64() + 1);
    assert_eq!(refusal(&mut cluster, Some(session)), Some(CloseReason::NotServing));
}

#[test]
fn hand_over_does_not_delay_read_only_mode_if_the_quorum_has_stopped() {
    // The leader names server 1 if it knows that server 2 has stopped, and otherwise server 2.
    for (notified, role) in [([1, 3].as_slice(), Role::Leading), (&[1], Role::Following)] {
        let mut cluster = cluster().run();
        cluster.run_for(Duration::from_millis(100));
        cluster.stop(sid(2));
        for server in notified.iter() {
            cluster.input(sid(*server), Input::PeerGone(sid(2)));
        }
        cluster.shut_down(sid(3));
        cluster.run_for(Duration::from_millis(10));
        assert_eq!((cluster.role(sid(1)), cluster.status(sid(1)).serving), (role, false));
        cluster.input(sid(1), Input::PeerGone(sid(3)));
        cluster.run_for(DELAY);
        assert!(cluster.status(sid(1)).read_only, "{role:?}");

        cluster.start(sid(2));
        cluster.await_serving_of(&[1, 2]);
    }
}
