//! The order of answers and events that clients rely on.

use std::assert_matches;
use std::time::Duration;

use super::cluster::{Cluster, Received, create, read, set, sid, write};
use crate::peer::{Answer, ReadLevel, Request, WatchRequest};
use crate::types::{
    CreateMode, ErrorCode, ExpectedVersion, NumberedRequest, Read, ReadResult, RequestId, WatchEventKind,
    WatchMode, Write, WriteResult,
};

fn get(path: &str, level: ReadLevel) -> Request {
    Request::Read { read: Read::Get { path: path.into() }, level, watch: false }
}

fn data(answer: &Result<Answer, crate::types::Refusal>) -> &[u8] {
    match answer {
        Ok(Answer::Found(ReadResult::Data { data: Some(data), .. })) => data,
        other => panic!("{other:?}"),
    }
}

#[test]
fn scn_43_answers_come_in_the_order_of_requests() {
    let mut cluster = Cluster::running(3);
    for server in [1, 2, 3] {
        let client = cluster.connect(sid(server));
        let path = format!("/by-{server}");
        let mut tags = vec![cluster.send(client, write(create(&path, CreateMode::PERSISTENT)))];
        for _ in 0..20 {
            tags.push(cluster.send(client, get(&path, ReadLevel::Session)));
            tags.push(cluster.send(client, write(set(&path, "x"))));
            tags.push(cluster.send(client, get(&path, ReadLevel::Linearizable)));
        }
        let last = *tags.last().unwrap();
        cluster.run_until("all answered", |c| c.clients[&client].replies.contains_key(&last));
        let received: Vec<u64> = cluster.clients[&client]
            .received
            .iter()
            .map(|received| match received {
                Received::Reply(tag) => *tag,
                Received::Event(event) => panic!("{event:?}"),
            })
            .collect();
        assert_eq!(received, tags);
        assert_eq!(data(&cluster.clients[&client].replies[&tags[1]].1), path.as_bytes());
        assert_eq!(data(&cluster.clients[&client].replies[&tags[3]].1), b"x");
    }
}

#[test]
fn requests_behind_a_heartbeat_are_answered() {
    let mut cluster = Cluster::running(3);
    for server in [1, 2, 3] {
        let client = cluster.connect(sid(server));
        for request in [get("/", ReadLevel::Session), Request::WhoAmI, Request::Ping] {
            cluster.send(client, Request::Heartbeat);
            let tag = cluster.send(client, request);
            cluster.run_for(Duration::from_secs(1));
            assert!(cluster.clients[&client].replies.contains_key(&tag), "{tag} at {server}");
        }
    }
}

#[test]
fn watch_event_arrives_once_and_before_the_new_data() {
    let mut cluster = Cluster::running(3);
    let writer = cluster.connect(sid(1));
    let watcher = cluster.connect(sid(2));
    cluster.create(writer, "/w", CreateMode::PERSISTENT);
    cluster.ask(watcher, Request::Sync).unwrap();
    let watched =
        Request::Read { read: Read::Get { path: "/w".into() }, level: ReadLevel::Session, watch: true };
    cluster.ask(watcher, watched).unwrap();
    cluster.clients.get_mut(&watcher).unwrap().received.clear();
    cluster.ask(writer, write(set("/w", "1"))).unwrap();
    cluster.ask(writer, write(set("/w", "2"))).unwrap();
    let found = cluster.ask(watcher, get("/w", ReadLevel::Linearizable));
    assert_eq!(data(&found), b"2");
    let received = &cluster.clients[&watcher].received;
    assert_eq!(received.len(), 2, "{received:?}");
    assert_matches!(&received[0], Received::Event(event) if event.kind == WatchEventKind::DataChanged);
    assert_matches!(received[1], Received::Reply(_));
}

#[test]
fn a_linearizable_read_sees_what_was_acknowledged_elsewhere() {
    let mut cluster = Cluster::running(3);
    let leader = cluster.leader().unwrap();
    let followers: Vec<_> = [1, 2, 3].map(sid).into_iter().filter(|server| *server != leader).collect();
    let writer = cluster.connect(followers[0]);
    let reader = cluster.connect(followers[1]);
    cluster.create(writer, "/l", CreateMode::PERSISTENT);
    for _ in 0..10 {
        cluster.ask(writer, write(set("/l", "new"))).unwrap();
        let found = cluster.ask(reader, get("/l", ReadLevel::Linearizable));
        assert_eq!(data(&found), b"new");
        cluster.ask(writer, write(set("/l", "old"))).unwrap();
    }
}

#[test]
fn scn_39_deposed_leader_does_not_answer_sync() {
    let mut cluster = Cluster::running(3);
    let old = cluster.leader().unwrap();
    let client = cluster.connect(old);
    cluster.isolate(old);
    let tag = cluster.send(client, Request::Sync);
    cluster.run_until("a new leader", |c| c.leader().is_some_and(|leader| leader != old));
    cluster.run_for(Duration::from_secs(5));
    assert!(!cluster.clients[&client].replies.contains_key(&tag));
    assert!(cluster.clients[&client].closed.is_some());
}

#[test]
fn a_write_that_is_sent_again_gets_its_first_answer() {
    let mut cluster = Cluster::running(3);
    let client = cluster.connect(sid(1));
    let (session, password) = cluster.session(client);
    let numbered = |id| {
        let write = create("/once-", CreateMode::PERSISTENT_SEQUENTIAL);
        let number = NumberedRequest { id: RequestId::new(id), acknowledged_below: RequestId::new(1) };
        Request::Write { write, number: Some(number) }
    };
    let first = cluster.ask(client, numbered(1)).unwrap();

    // The client loses its connection, and retries the write at another server.
    let again = cluster.begin_connect(sid(3), Some((session, password)));
    cluster.run_until("resumed", |c| c.clients[&again].connected.is_some());
    assert_eq!(cluster.ask(again, numbered(1)).unwrap(), first);
    let second = cluster.ask(again, numbered(2)).unwrap();
    assert_ne!(second, first);
    let names = cluster.ask(again, read(Read::Children { path: "/".into() })).unwrap();
    let Answer::Found(ReadResult::Children { names, .. }) = names else { panic!("{names:?}") };
    assert_eq!(names.iter().filter(|name| name.starts_with("once-")).count(), 2);

    // The old connection is closed.
    cluster.run_until("closed", |c| c.clients[&client].closed.is_some());

    // The stored answer to a write survives a change of leader.
    let leader = cluster.leader().unwrap();
    cluster.stop(leader);
    let next = [1, 2, 3].map(sid).into_iter().find(|server| *server != leader).unwrap();
    cluster.run_until("a new leader", |c| c.leader().is_some_and(|new| new != leader));
    cluster.await_serving();
    let third = cluster.begin_connect(next, Some((session, password)));
    cluster.run_until("resumed", |c| c.clients[&third].connected.is_some());
    assert_eq!(cluster.ask(third, numbered(2)).unwrap(), second);
}

#[test]
fn multi_succeeds_or_fails_as_a_whole() {
    let mut cluster = Cluster::running(3);
    let client = cluster.connect(sid(2));
    let multi = |version| {
        write(Write::Multi(vec![
            create("/m", CreateMode::PERSISTENT),
            create("/m/a", CreateMode::PERSISTENT),
            Write::Check { path: "/m".into(), expected: ExpectedVersion::Exactly(version) },
        ]))
    };
    let refusal = cluster.ask(client, multi(5)).unwrap_err();
    assert_eq!((refusal.code, refusal.operation), (ErrorCode::BadVersion, Some(2)));
    assert!(!cluster.exists(client, "/m"));
    let done = cluster.ask(client, multi(0)).unwrap();
    assert_matches!(done, Answer::Written(WriteResult::Multi(results)) if results.len() == 3);
    assert!(cluster.exists(client, "/m/a"));
}

#[test]
fn pipelined_writes_are_validated_against_earlier_ones() {
    let mut cluster = Cluster::running(3);
    let client = cluster.connect(sid(1));
    let tags = [
        cluster.send(client, write(create("/p", CreateMode::PERSISTENT))),
        cluster.send(client, write(create("/p", CreateMode::PERSISTENT))),
        cluster.send(client, write(create("/p/c", CreateMode::PERSISTENT))),
        cluster.send(client, write(Write::Delete { path: "/p".into(), expected: ExpectedVersion::Any })),
    ];
    cluster.run_until("answered", |c| c.clients[&client].replies.contains_key(&tags[3]));
    let codes: Vec<_> = tags
        .map(|tag| cluster.clients[&client].replies[&tag].1.as_ref().err().map(|refusal| refusal.code))
        .into();
    assert_eq!(codes, [None, Some(ErrorCode::NodeExists), None, Some(ErrorCode::NotEmpty)]);
}

#[test]
fn resumed_watch_returns_missed_events() {
    let mut cluster = Cluster::new(3).tuned(|config| config.limits.remembered_changes = 4).run();
    let client = cluster.connect(sid(1));
    cluster.create(client, "/r", CreateMode::PERSISTENT);
    let since = cluster.status(sid(1)).applied;
    for path in ["/r/1", "/r/2", "/r/3"] {
        cluster.create(client, path, CreateMode::PERSISTENT);
    }
    let resume = |since| {
        let path = "/r".into();
        let mode = WatchMode::PersistentRecursive;
        Request::Watch(WatchRequest::Resume { path, mode, since })
    };
    let answer = cluster.ask(client, resume(since));
    let Ok(Answer::Resumed { missed }) = answer else { panic!("{answer:?}") };
    let missed: Vec<_> = missed.iter().map(|event| (event.kind, event.path.as_str())).collect();
    assert_eq!(missed, ["/r/1", "/r/2", "/r/3"].map(|path| (WatchEventKind::Created, path)));

    for number in 0..10 {
        cluster.create(client, &format!("/r/more-{number}"), CreateMode::PERSISTENT);
    }
    assert_matches!(cluster.ask(client, resume(since)), Ok(Answer::Compacted { through }) if through > since);
}

#[test]
fn read_does_not_see_later_writes_of_its_client() {
    for server in [1, 2, 3] {
        let mut cluster = Cluster::running(3);
        let client = cluster.connect(sid(server));
        cluster.create(client, "/r", CreateMode::PERSISTENT);
        let mut seen = Vec::new();
        for number in 0..40_u8 {
            let data = Some(vec![number].into());
            cluster.send(
                client,
                write(Write::SetData { path: "/r".into(), data, expected: ExpectedVersion::Any }),
            );
            let level = if number % 4 == 0 { ReadLevel::Session } else { ReadLevel::Linearizable };
            seen.push((cluster.send(client, get("/r", level)), number));
            if number % 5 == 0 {
                cluster.run_for(Duration::from_micros(300));
            }
        }
        cluster.ask(client, Request::Sync).unwrap();
        for (tag, number) in seen {
            assert_eq!(data(&cluster.clients[&client].replies[&tag].1), [number], "at server {server}");
        }
    }
}

/// The leader's slow disk makes both read indexes take effect in one step. The first write of a resumed session also makes the
/// leader close the previous connection.
#[test]
fn writes_behind_syncs_keep_their_order_after_a_reconnect() {
    for (server, barrier) in (1..=3).map(sid).flat_map(|server| {
        [Request::Sync, get("/", ReadLevel::Linearizable)].map(|barrier| (server, barrier))
    }) {
        let mut cluster = Cluster::running(3);
        let previous = cluster.connect(server);
        let other = cluster.connect(server);
        cluster.create(other, "/x", CreateMode::PERSISTENT);
        let client = cluster.begin_connect(server, Some(cluster.session(previous)));
        cluster.run_until("the session is resumed", |c| c.clients[&client].connected.is_some());

        cluster.hang_disk(server);
        cluster.send(other, write(set("/", "")));
        cluster.run_for(Duration::from_millis(10));
        for value in ["first", "second"] {
            cluster.send(client, barrier.clone());
            cluster.send(client, write(set("/x", value)));
            cluster.run_for(Duration::from_millis(10));
        }
        cluster.release_disk(server);

        let found = cluster.ask(client, get("/x", ReadLevel::Session));
        assert_eq!(data(&found), b"second", "at {server}, behind {barrier:?}");
    }
}
