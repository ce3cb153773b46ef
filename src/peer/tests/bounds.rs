//! Clients that exceed their limits.

use std::time::Duration;

use super::cluster::{Cluster, Received, create, read, set, sid, write};
use crate::peer::{Answer, CloseReason, ConfigError, Input, PeerEvent, ReadLevel, Request, WatchRequest};
use crate::types::{
    Acl, AclEntry, ClientId, CreateMode, Credentials, ErrorCode, ExpectedVersion, Identity, Password,
    Permissions, Query, Read, Refusal, SessionId, WatchMode, Write,
};

fn code(result: Result<Answer, Refusal>) -> Option<ErrorCode> {
    result.err().map(|refusal| refusal.code)
}

#[test]
fn value_of_a_change_does_not_keep_its_entry_alive() {
    let mut cluster = Cluster::running(1);
    let client = cluster.connect(sid(1));
    let path = cluster.create(client, "/n", CreateMode::PERSISTENT);
    let since = cluster.status(sid(1)).applied;
    cluster.ask(client, write(set("/n", "value"))).unwrap();
    let answer =
        cluster.ask(client, Request::Query(Query::Changes { path: path.into(), since }, ReadLevel::Session));
    let Ok(Answer::Changes(page)) = answer else { panic!("{answer:?}") };
    let entry = cluster.peer(sid(1)).core.protocol.zab().payload(page.through).unwrap();
    let data = page.changes[0].data.as_ref().unwrap();
    assert_eq!(data, "value");
    assert!(!entry.as_ptr_range().contains(&data.as_ptr()));
}

#[test]
fn write_too_large_for_a_frame_is_refused() {
    let mut cluster = Cluster::running(3);
    let name = format!("/{}", "x".repeat(17 << 20));
    for server in [1, 2, 3] {
        let client = cluster.connect(sid(server));
        let parent = format!("/parent-{server}");
        let large = Write::Multi(vec![
            create(&parent, CreateMode::PERSISTENT),
            Write::Create {
                path: name.as_str().into(),
                data: None,
                acl: Acl::open(),
                mode: CreateMode::PERSISTENT,
            },
        ]);
        let tag = cluster.send(client, write(large));
        // The multi is refused, so the leader must not record `parent` as about to be created. Creating a child must
        // therefore fail.
        let child = cluster.ask(client, write(create(&format!("{parent}/child"), CreateMode::PERSISTENT)));
        assert_eq!(code(child), Some(ErrorCode::NoNode));
        assert_eq!(code(cluster.clients[&client].replies[&tag].1.clone()), Some(ErrorCode::BadArguments));
        cluster.create(client, &parent, CreateMode::PERSISTENT);
    }
}

#[test]
fn acl_that_expands_beyond_the_size_limit_is_refused() {
    let mut cluster = Cluster::running(3);
    for server in [1, 2, 3] {
        let client = cluster.connect(sid(server));
        for number in 0..50 {
            let identity = Identity::new("digest", &format!("{number}:{}", "h".repeat(900)));
            cluster.ask(client, Request::AddIdentity(identity)).unwrap();
        }
        let parent = format!("/parent-{server}");
        let mut writes = vec![create(&parent, CreateMode::PERSISTENT)];
        writes.extend((0..900).map(|number| Write::Create {
            path: format!("{parent}/{number}").into(),
            data: None,
            acl: Acl::creator_only(),
            mode: CreateMode::PERSISTENT,
        }));
        cluster.send(client, write(Write::Multi(writes)));
        let child = cluster.ask(client, write(create(&format!("{parent}/child"), CreateMode::PERSISTENT)));
        assert_eq!(code(child), Some(ErrorCode::NoNode));
    }
}

#[test]
fn nested_multi_is_refused_by_every_server() {
    let mut cluster = Cluster::running(3);
    for server in [1, 2, 3] {
        let client = cluster.connect(sid(server));
        let nested = Write::Multi(vec![create("/a", CreateMode::PERSISTENT), Write::Multi(vec![])]);
        let refusal = cluster.ask(client, write(nested)).unwrap_err();
        assert_eq!((refusal.code, refusal.operation), (ErrorCode::MarshallingError, Some(1)));
    }
}

#[test]
fn credentials_of_more_than_4_kib_are_refused() {
    let mut cluster = Cluster::running(1);
    let client = cluster.connect(sid(1));
    let credentials = |len: usize| Request::Authenticate(Credentials::new(&format!("{:x<len$}", "ann:")));
    assert_eq!(cluster.ask(client, credentials(4_096)), Ok(Answer::Done));
    assert_eq!(code(cluster.ask(client, credentials(4_097))), Some(ErrorCode::BadArguments));
}

#[test]
fn identities_per_client_are_limited() {
    let mut cluster = Cluster::new(1).tuned(|config| config.limits.identities_per_client = 3).run();
    let client = cluster.connect(sid(1));
    let identity = |number: u32| Request::AddIdentity(Identity::new("digest", &format!("{number}:x")));
    for number in [1, 2, 3, 2] {
        assert_eq!(cluster.ask(client, identity(number)), Ok(Answer::Done));
    }
    assert_eq!(code(cluster.ask(client, identity(4))), Some(ErrorCode::TooManyIdentities));
    let Ok(Answer::Identities(known)) = cluster.ask(client, Request::WhoAmI) else { panic!() };
    assert_eq!(known.len(), 3);
}

#[test]
fn watch_reports_a_protected_node_once_its_client_has_the_identity() {
    let mut cluster = Cluster::running(1);
    let client = cluster.connect(sid(1));
    let ann = Identity::new("digest", "ann:x");
    let acl = Acl::new([
        AclEntry { permissions: Permissions::WRITE, identity: Identity::anyone() },
        AclEntry { permissions: Permissions::READ, identity: ann.clone() },
    ]);
    cluster.create(client, "/a", CreateMode::PERSISTENT);
    let protect = Write::SetAcl { path: "/a".into(), acl, expected: ExpectedVersion::Any };
    cluster.ask(client, write(protect)).unwrap();
    let watch = WatchRequest::Add { path: "/a".into(), mode: WatchMode::Persistent };
    cluster.ask(client, Request::Watch(watch)).unwrap();
    for (identity, events) in [(Identity::new("digest", "bob:x"), 0), (ann, 1)] {
        cluster.ask(client, Request::AddIdentity(identity)).unwrap();
        cluster.ask(client, write(set("/a", "x"))).unwrap();
        let received = cluster.clients[&client].received.iter();
        assert_eq!(received.filter(|each| matches!(each, Received::Event(_))).count(), events);
    }
}

#[test]
fn outstanding_bytes_of_an_isolated_leader_are_limited() {
    let mut cluster = Cluster::new(3).tuned(|config| config.limits.outstanding_len = 10_000).run();
    let leader = cluster.leader().unwrap();
    let client = cluster.connect(leader);
    cluster.create(client, "/n", CreateMode::PERSISTENT);
    cluster.isolate(leader);
    let tags: Vec<_> = (0..300)
        .map(|_| cluster.send(client, write(set("/n", "a text of thirty-two bytes, or so"))))
        .collect();
    cluster.run_for(Duration::from_millis(100));
    cluster.heal();
    cluster
        .run_until("all answered", |c| tags.iter().all(|tag| c.clients[&client].replies.contains_key(tag)));
    let refused = |tag: &&u64| cluster.clients[&client].replies[tag].1 == Err(ErrorCode::Throttled.into());
    let first = tags.iter().position(|tag| refused(&tag)).unwrap();
    assert!((50..200).contains(&first), "write {first} was the first to be refused");
    assert!(tags[first..].iter().all(|tag| refused(&tag)));
}

#[test]
fn writes_held_back_behind_a_read_are_limited() {
    let mut cluster = Cluster::new(3).tuned(|config| config.limits.outstanding_len = 10_000).run();
    let follower = [1, 2, 3].map(sid).into_iter().find(|server| Some(*server) != cluster.leader()).unwrap();
    let client = cluster.connect(follower);
    cluster.isolate(follower);
    cluster.send(client, Request::Sync);
    for _ in 0..100 {
        cluster.send(client, write(set("/n", "x")));
    }
    assert_eq!(cluster.clients[&client].closed, Some(CloseReason::Overloaded));
}

#[test]
fn client_with_the_most_held_back_writes_is_closed_instead_of_the_last_one() {
    let mut cluster = Cluster::new(3).tuned(|config| config.limits.outstanding_len = 10_000).run();
    let follower = [1, 2, 3].map(sid).into_iter().find(|server| Some(*server) != cluster.leader()).unwrap();
    let greedy = cluster.connect(follower);
    let modest = cluster.connect(follower);
    cluster.isolate(follower);
    for (client, len) in [(greedy, 9_000), (modest, 2_000)] {
        cluster.send(client, Request::Sync);
        let data = Some(vec![0; len].into());
        cluster
            .send(client, write(Write::SetData { path: "/n".into(), data, expected: ExpectedVersion::Any }));
    }
    assert_eq!(cluster.clients[&greedy].closed, Some(CloseReason::Overloaded));
    assert_eq!(cluster.clients[&modest].closed, None);
}

#[test]
fn scn_59_requests_without_an_attached_session_have_no_effect() {
    let mut cluster = Cluster::running(1);
    let keeper = cluster.connect(sid(1));
    let hasty = cluster.begin_connect(sid(1), None);
    // The client's session is still being created.
    cluster.send(hasty, write(create("/too-early", CreateMode::PERSISTENT)));
    cluster.run_until("closed early", |c| c.clients[&hasty].closed.is_some());
    let nobody = cluster.connect(sid(1));
    cluster.send(nobody, Request::CloseSession);
    let late = cluster.send(nobody, write(create("/behind-the-end", CreateMode::PERSISTENT)));
    cluster.run_until("closed", |c| c.clients[&nobody].closed.is_some());
    cluster.send(nobody, write(create("/too-late", CreateMode::PERSISTENT)));
    let refused = cluster.begin_connect(sid(1), Some((SessionId::from_u64(99), Password::new([0; 16]))));
    cluster.run_until("refused", |c| c.clients[&refused].closed.is_some());
    cluster.send(refused, write(create("/not-proved", CreateMode::PERSISTENT)));
    cluster.run_for(Duration::from_millis(100));
    for path in ["/too-early", "/behind-the-end", "/too-late", "/not-proved"] {
        assert!(!cluster.exists(keeper, path), "{path}");
    }
    let answered = cluster.clients[&nobody].replies.get(&late);
    assert!(answered.is_none_or(|(_, result)| result.is_err()));
}

#[test]
fn number_of_sessions_is_limited() {
    let mut cluster = Cluster::new(3).tuned(|config| config.limits.sessions = 3).run();
    let clients = [1, 2, 3].map(|server| cluster.connect(sid(server)));
    let refused = cluster.begin_connect(sid(1), None);
    cluster.run_until("refused", |c| c.clients[&refused].closed.is_some());
    assert_eq!(cluster.clients[&refused].closed, Some(CloseReason::NotServing));
    // Existing sessions can still be resumed.
    let session = cluster.session(clients[1]);
    let back = cluster.begin_connect(sid(3), Some(session));
    cluster.run_until("resumed", |c| c.clients[&back].connected.is_some());
    cluster.ask(clients[0], Request::CloseSession).unwrap();
    cluster.connect(sid(2));
}

#[test]
fn writes_do_not_wait_for_many_expiring_sessions() {
    const MANY: u64 = 1_200;
    let mut cluster = Cluster::running(1);
    let silent: Vec<_> = (0..MANY).map(|_| cluster.begin_connect(sid(1), None)).collect();
    cluster.run_until("all have a session", |c| silent.iter().all(|one| c.clients[one].connected.is_some()));
    let writer = cluster.connect(sid(1));
    cluster.create(writer, "/n", CreateMode::PERSISTENT);
    let expired = |c: &Cluster| {
        c.events.iter().filter(|(_, event)| matches!(event, PeerEvent::SessionExpired { .. })).count()
    };
    while expired(&cluster) == 0 {
        cluster.ask(writer, Request::Ping).unwrap();
        cluster.run_for(Duration::from_millis(1));
    }
    let first = expired(&cluster);
    assert!(first <= 500, "{first} sessions expired in one step");
    cluster.ask(writer, write(set("/n", "x"))).unwrap();
    assert!(expired(&cluster) < MANY as usize, "the write waited until all sessions had expired");
    cluster.run_until("all have expired", |c| expired(c) == MANY as usize && c.status(sid(1)).sessions == 1);
}

#[test]
fn scn_30_leader_resets_a_link_with_an_undecodable_request() {
    let mut cluster = Cluster::new(3).tuned(|config| config.set_keeps_clients_during_election(false)).run();
    let leader = cluster.leader().unwrap();
    let [hostile, other] = match leader.number() {
        1 => [2, 3],
        2 => [1, 3],
        _ => [1, 2],
    }
    .map(sid);
    let client = cluster.connect(hostile);
    let bystander = cluster.connect(other);
    cluster.events.clear();
    cluster.forward_nonsense(hostile);
    cluster.run_until("the client is closed", |c| c.clients[&client].closed == Some(CloseReason::NotServing));
    let is_reported =
        |event: &PeerEvent| matches!(event, PeerEvent::PeerMisbehaved { peer, .. } if *peer == hostile);
    assert!(cluster.events.iter().any(|(server, event)| *server == leader && is_reported(event)));
    cluster.await_serving();
    cluster.create(bystander, "/n", CreateMode::PERSISTENT);
    assert_eq!(cluster.clients[&bystander].closed, None, "other connections are not affected");
    let session = cluster.session(client);
    let back = cluster.begin_connect(hostile, Some(session));
    cluster.run_until("the session is resumed", |c| c.clients[&back].connected.is_some());
}

#[test]
fn client_with_too_many_requests_is_closed() {
    let mut cluster = Cluster::new(3).tuned(|config| config.limits.requests_per_client = 10).run();
    let client = cluster.connect(sid(1));
    for _ in 0..10 {
        cluster.send(client, write(set("/n", "x")));
    }
    assert_eq!(cluster.clients[&client].closed, None);
    cluster.send(client, Request::Ping);
    assert_eq!(cluster.clients[&client].closed, Some(CloseReason::Overloaded));
}

#[test]
fn heartbeats_do_not_count_towards_the_request_limit() {
    let mut cluster = Cluster::new(3).tuned(|config| config.limits.requests_per_client = 10).run();
    let client = cluster.connect(sid(1));
    for _ in 0..10 {
        cluster.send(client, write(set("/n", "x")));
    }
    assert_eq!(cluster.ask(client, Request::Heartbeat), Ok(Answer::Done));
}

#[test]
fn refused_requests_are_answered_in_order() {
    // `Cluster` checks that the zxids of all replies are in order.
    let mut cluster = Cluster::new(3).tuned(|config| config.limits.outstanding = 1).run();
    for server in [1, 2, 3] {
        let client = cluster.connect(sid(server));
        let path = format!("/n{server}");
        let taken = cluster.send(client, write(create(&path, CreateMode::PERSISTENT)));
        let refused = cluster.send(client, write(set(&path, "x")));
        let seen = cluster.send(client, read(Read::Exists { path: path.as_str().into() }));
        cluster.run_until("answers", |c| c.clients[&client].replies.contains_key(&seen));
        let replies = &cluster.clients[&client].replies;
        assert!(replies[&taken].1.is_ok() && replies[&seen].1.is_ok());
        // Writes forwarded by a follower wait until the leader has capacity. This test applies no backpressure to the
        // leader's own client, so that client's second write is refused.
        let expected = (cluster.leader() == Some(sid(server))).then_some(ErrorCode::Throttled);
        assert_eq!(code(replies[&refused].1.clone()), expected);
    }
}

#[test]
fn leader_with_an_exhausted_counter_does_not_spin_on_expired_sessions() {
    // `Cluster` checks after every timeout that the peer's next timeout is in the future.
    let mut cluster = Cluster::new(3).tuned(|config| config.limits.last_counter = 6).run();
    let leader = cluster.leader().unwrap();
    let silent = cluster.connect(leader);
    cluster.run_for(Duration::from_millis(4_800));
    let writer = cluster.connect(leader);
    cluster.create(writer, "/n", CreateMode::PERSISTENT);
    cluster.isolate(leader);
    for _ in 0..10 {
        cluster.send(writer, Request::Write { write: set("/n", "x"), number: None });
    }
    cluster.run_for(Duration::from_millis(800));
    assert_eq!(cluster.leader(), Some(leader), "the leader must not have stepped down yet");
    cluster.heal();
    cluster.run_until("expired", |c| c.clients[&silent].closed.is_some());
    cluster.run_for(Duration::from_secs(10));
    cluster.await_serving();
}

#[test]
fn limits_larger_than_a_frame_are_invalid() {
    let mut cluster = Cluster::running(1);
    let client = cluster.connect(sid(1));
    assert!(
        cluster
            .ask(
                client,
                Request::Read { read: Read::Get { path: "/".into() }, level: ReadLevel::Local, watch: false }
            )
            .is_ok()
    );
    let mut config = cluster.peer(sid(1)).core.config.clone();
    assert_eq!(config.validate(), Ok(()));
    config.limits.data_len = 16 << 20;
    assert_eq!(config.validate(), Err(ConfigError::LargeLimit("data_len")));
    config.limits.data_len = 4 << 20;
    config.limits.snapshot_every = 0;
    assert_eq!(config.validate(), Err(ConfigError::ZeroLimit("snapshot_every")));
    config.limits.snapshot_every = 1;
    config.limits.requests_per_client = 1_025;
    assert_eq!(config.validate(), Err(ConfigError::TooManyRequests));
    config.limits.requests_per_client = 1_024;
    config.timing.sync_limit = config.timing.init_limit + 1;
    assert_eq!(config.validate(), Err(ConfigError::Reversed("sync_limit", "init_limit")));
    config.timing.sync_limit = config.timing.init_limit;
    config.timing.tick = Duration::MAX;
    assert_eq!(config.validate(), Ok(()));
    let _does_not_overflow = config.protocol_config();
}

#[test]
fn long_watched_paths_of_one_client_do_not_block_others() {
    fn watch(cluster: &mut Cluster, client: ClientId, number: u32) -> Option<ErrorCode> {
        let path = format!("/{number:050000}").as_str().into();
        let request = Request::Read { read: Read::Exists { path }, level: ReadLevel::Session, watch: true };
        code(cluster.ask(client, request))
    }
    let mut cluster = Cluster::new(1).tuned(|config| config.limits.watched_len = 200_000).run();
    let [greedy, modest] = [1, 1].map(|server| cluster.connect(sid(server)));
    for number in 1..=3 {
        assert_eq!(watch(&mut cluster, greedy, number), Some(ErrorCode::NoNode));
    }
    assert_eq!(watch(&mut cluster, greedy, 4), Some(ErrorCode::TooManyWatches));
    assert_eq!(watch(&mut cluster, modest, 5), Some(ErrorCode::NoNode), "a first watch is allowed");
    assert_eq!(watch(&mut cluster, modest, 6), Some(ErrorCode::TooManyWatches));
    cluster.input(sid(1), Input::Disconnect(greedy));
    assert_eq!(watch(&mut cluster, modest, 6), Some(ErrorCode::NoNode));
}

#[test]
fn watches_of_many_clients_that_leave_together_are_removed_in_several_steps() {
    let mut cluster = Cluster::running(1);
    let clients = [1, 1, 1].map(|server| cluster.connect(sid(server)));
    for (client, number) in clients.into_iter().flat_map(|client| (0..400).map(move |at| (client, at))) {
        let watch = WatchRequest::Add { path: format!("/{number}").into(), mode: WatchMode::Persistent };
        cluster.ask(client, Request::Watch(watch)).unwrap();
    }
    let has_work_left = |cluster: &Cluster| cluster.peer(sid(1)).clients.watches().needs_clean_up();
    for client in clients {
        cluster.input(sid(1), Input::Disconnect(client));
    }
    assert!(has_work_left(&cluster));
    cluster.run_until("all watches are removed", |cluster| !has_work_left(cluster));
}
