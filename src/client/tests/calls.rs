use std::assert_matches;
use std::future::IntoFuture as _;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt as _;

use super::super::{Client, ClientError, ClientOptions, NodeData};
use super::world::{TIMEOUT, World, number, set, set_of, stat, zxid};

use crate::peer::{Answer, CloseReason, MemberChange, ReadLevel, Request};
use crate::types::{
    ChildCursor, CreateMode, Credentials, ErrorCode, ExpectedVersion, Identity, Lifetime, Read, ReadResult,
    Refusal, ServerId, Stat, Write, WriteResult, ZnodePath, Zxid,
};

#[test]
fn calls_are_pipelined_in_the_order_of_issue() {
    let mut world = World::new();
    let mut link = world.attach();
    let outcomes: Vec<_> =
        ["/a", "/b", "/c"].map(|path| world.issue(world.client.set(path, "x"))).into_iter().collect();
    let requests = link.requests();
    let sent: Vec<_> = requests.iter().map(|(_, request)| set_of(request)).collect();
    assert_eq!(sent, [("/a".into(), number(1, 1)), ("/b".into(), number(2, 1)), ("/c".into(), number(3, 1))]);
    for (tag, _) in &requests {
        link.answer(*tag, set());
    }
    world.run();
    for outcome in outcomes {
        assert_eq!(outcome.take(), Some(Ok(stat())));
    }
}

#[test]
fn calls_wait_for_the_first_session() {
    let mut world = World::new();
    let outcome = world.issue(world.client.set("/a", "x"));
    let mut link = world.attach();
    let requests = link.requests();
    assert_eq!(requests.len(), 1);
    link.answer(requests[0].0, set());
    world.run();
    assert_eq!(outcome.take(), Some(Ok(stat())));
}

#[test]
fn call_times_out_without_affecting_other_calls() {
    let mut world =
        World::with(1, ClientOptions { session_timeout: TIMEOUT, window: 1, ..ClientOptions::new([7; 32]) });
    let mut link = world.attach();
    let impatient = world.client.with_timeout(Duration::from_millis(500));
    let issued = world.issue(impatient.set("/issued", "x"));
    world.advance(Duration::from_millis(400));
    // The window is full, so this call waits until its timeout.
    let waiting = world.issue(impatient.set("/waiting", "x"));
    let patient = world.issue(world.client.set("/patient", "x"));
    assert!(issued.is_open() && waiting.is_open());
    world.advance(Duration::from_millis(100));
    assert_eq!(issued.take(), Some(Err(ClientError::TimedOut)));
    assert!(waiting.is_open(), "the timeout starts when the call is first awaited");
    world.advance(Duration::from_millis(400));
    assert_eq!(waiting.take(), Some(Err(ClientError::TimedOut)));

    let sent = link.requests();
    assert_eq!(set_of(&sent[0].1), ("/issued".into(), number(1, 1)));
    link.answer(sent[0].0, set());
    world.run();
    let sent: Vec<_> = link.requests().iter().map(|(tag, request)| (*tag, set_of(request))).collect();
    assert_eq!(sent.len(), 1, "a call that timed out before it was sent is never sent");
    assert_eq!(sent[0].1, ("/patient".into(), number(2, 2)));
    link.answer(sent[0].0, set());
    world.run();
    assert_eq!(patient.take(), Some(Ok(stat())));
}

#[test]
fn unanswered_calls_are_resent_in_order_with_their_old_numbers() {
    let mut world = World::new();
    let mut link = world.attach();
    let first = world.issue(world.client.set("/1", "x"));
    let second = world.issue(world.client.set("/2", "x"));
    let read = world.issue(world.client.get("/r"));
    let third = world.issue(world.client.set("/3", "x"));
    let requests = link.requests();
    link.zxid = 5;
    link.answer(requests[0].0, set());
    link.close(CloseReason::NotServing);
    world.run();
    assert_eq!(first.take(), Some(Ok(stat())));
    assert!(second.is_open() && read.is_open() && third.is_open());

    world.advance(TIMEOUT / 9);
    let mut link = world.attach();
    let again = link.requests();
    assert_eq!(again.len(), 3);
    assert_eq!(set_of(&again[0].1), ("/2".into(), number(2, 2)));
    assert_matches!(&again[1].1, Request::Read { .. });
    assert_eq!(set_of(&again[2].1), ("/3".into(), number(3, 2)));

    link.answer(again[0].0, set());
    link.answer(again[1].0, Answer::Found(ReadResult::Data { data: None, stat: stat() }));
    link.answer(again[2].0, set());
    world.run();
    assert_eq!(second.take(), Some(Ok(stat())));
    assert_eq!(read.take(), Some(Ok(NodeData { data: None, stat: stat() })));
    assert_eq!(third.take(), Some(Ok(stat())));

    // Nothing is sent a third time, and the next write acknowledges all answers so far.
    drop(world.issue(world.client.set("/4", "x")));
    let requests = link.requests();
    assert_eq!(requests.len(), 1);
    assert_eq!(set_of(&requests[0].1), ("/4".into(), number(4, 4)));
}

#[test]
fn calls_wait_while_the_window_is_full() {
    let options = ClientOptions { session_timeout: TIMEOUT, window: 2, ..ClientOptions::new([7; 32]) };
    let mut world = World::with(1, options);
    let mut link = world.attach();
    let outcomes: Vec<_> =
        (1..=5).map(|index| world.issue(world.client.set(format!("/{index}"), "x"))).collect();
    let turns = [vec!["/1", "/2"], vec!["/3"], vec!["/4"], vec!["/5"], vec![]];
    for (tag, expected) in (1..).zip(turns) {
        let requests = link.requests();
        let paths: Vec<_> = requests.iter().map(|(_, request)| set_of(request).0).collect();
        assert_eq!(paths, expected);
        // The oldest call is answered, which makes space for one more call in the window.
        link.answer(tag, set());
        world.run();
    }
    assert!(outcomes.iter().all(|outcome| outcome.take() == Some(Ok(stat()))));
}

#[test]
fn unpolled_call_does_not_block_others() {
    let options = ClientOptions { session_timeout: TIMEOUT, window: 1, ..ClientOptions::new([7; 32]) };
    let mut world = World::with(1, options);
    let mut link = world.attach();
    let first = world.issue(world.client.set("/1", "x"));
    // This call is polled once and then left alone, as in a `select!` whose task is busy with another branch.
    let mut held = world.client.set("/2", "x").into_future();
    assert!((&mut held).now_or_never().is_none());
    let third = world.issue(world.client.set("/3", "x"));
    for path in ["/1", "/2", "/3"] {
        let requests = link.requests();
        let paths: Vec<_> = requests.iter().map(|(_, request)| set_of(request).0).collect();
        assert_eq!(paths, [path]);
        link.answer(requests[0].0, set());
        world.run();
    }
    assert_eq!((first.take(), third.take()), (Some(Ok(stat())), Some(Ok(stat()))));
    assert_eq!(held.now_or_never(), Some(Ok(stat())));
}

#[test]
fn write_that_no_server_accepts_is_refused_without_being_sent() {
    let mut world = World::with(1, ClientOptions { session_timeout: TIMEOUT, ..ClientOptions::new([7; 32]) });
    let mut link = world.attach();
    let huge = world.issue(world.client.set("/huge", vec![0; 17 << 20]));
    let _next = world.issue(world.client.set("/next", ""));
    world.run();
    assert_matches!(huge.take(), Some(Err(ClientError::TooLarge { .. })));
    let requests = link.requests();
    assert_eq!(Vec::from_iter(requests.iter().map(|(_, request)| set_of(request).0)), ["/next"]);
}

#[test]
fn calls_wait_while_too_many_bytes_are_under_way() {
    let options =
        ClientOptions { session_timeout: TIMEOUT, window_len: 5_000, ..ClientOptions::new([7; 32]) };
    let mut world = World::with(1, options);
    let mut link = world.attach();
    let sizes = [("/1", 2_000), ("/2", 2_000), ("/3", 2_000), ("/large", 9_000), ("/5", 10)];
    let outcomes = sizes.map(|(path, len)| world.issue(world.client.set(path, vec![0; len])));
    // A call that is larger than the window is sent when no other call is under way.
    for expected in [vec!["/1", "/2"], vec!["/3"], vec!["/large"], vec!["/5"]] {
        let requests = link.requests();
        let paths: Vec<_> = requests.iter().map(|(_, request)| set_of(request).0).collect();
        assert_eq!(paths, expected);
        for (tag, _) in requests {
            link.answer(tag, set());
        }
        world.run();
    }
    assert!(outcomes.iter().all(|outcome| outcome.take() == Some(Ok(stat()))));
}

#[test]
fn dropped_call_is_executed_if_sent_and_skipped_if_waiting() {
    let options = ClientOptions { session_timeout: TIMEOUT, window: 1, ..ClientOptions::new([7; 32]) };
    let mut world = World::with(1, options);
    let mut link = world.attach();
    // This call is dropped after it has entered the window, so it is still sent.
    assert!(world.client.set("/1", "x").into_future().now_or_never().is_none());
    // This call is dropped while it waits for space in the window.
    assert!(world.client.set("/2", "x").into_future().now_or_never().is_none());
    let third = world.issue(world.client.set("/3", "x"));
    let requests = link.requests();
    assert_eq!(set_of(&requests[0].1), ("/1".into(), number(1, 1)));
    link.answer(requests[0].0, set());
    world.run();
    let requests = link.requests();
    assert_eq!(set_of(&requests[0].1), ("/3".into(), number(2, 2)));
    link.answer(requests[0].0, set());
    world.run();
    assert_eq!(third.take(), Some(Ok(stat())));
}

#[test]
fn dropping_a_waiting_call_admits_the_next() {
    let options = ClientOptions { session_timeout: TIMEOUT, window: 1, ..ClientOptions::new([7; 32]) };
    let mut world = World::with(1, options);
    let mut link = world.attach();
    let _first = world.issue(world.client.set("/1", "x"));
    let (abort, registration) = futures::future::AbortHandle::new_pair();
    let client = world.client.clone();
    let second = futures::future::Abortable::new(async move { client.set("/2", "x").await }, registration);
    let second = world.issue(second);
    let _third = world.issue(world.client.set("/3", "x"));
    abort.abort();
    world.run();
    assert_matches!(second.take(), Some(Err(_)));
    let tag = link.requests()[0].0;
    link.answer(tag, set());
    world.run();
    assert_eq!(set_of(&link.requests()[0].1).0, "/3");
}

#[test]
fn refusal_is_returned_to_the_caller() {
    let mut world = World::new();
    let mut link = world.attach();
    let outcome = world.issue(world.client.delete("/a").version(3));
    let requests = link.requests();
    assert_matches!(
        &requests[0].1,
        Request::Write { write: Write::Delete { expected: ExpectedVersion::Exactly(3), .. }, .. }
    );
    link.refuse(requests[0].0, ErrorCode::BadVersion);
    world.run();
    let error = outcome.take().unwrap().unwrap_err();
    assert!(error.is(ErrorCode::BadVersion), "{error}");
    let multi = world
        .issue(world.client.multi().check("/a", ExpectedVersion::Any).delete("/b", ExpectedVersion::Any));
    let requests = link.requests();
    link.answer(
        requests[0].0,
        Answer::Written(WriteResult::Multi(vec![WriteResult::Checked, WriteResult::Deleted])),
    );
    world.run();
    assert_eq!(multi.take(), Some(Ok(vec![WriteResult::Checked, WriteResult::Deleted])));
}

#[test]
fn write_refused_with_session_moved_is_resent_on_a_new_connection() {
    let mut world = World::new();
    let mut link = world.attach();
    let outcome = world.issue(world.client.set("/a", "x"));
    let tag = link.requests()[0].0;
    link.refuse(tag, ErrorCode::SessionMoved);
    world.run();
    assert!(link.is_dropped());
    world.advance(TIMEOUT / 9);
    let mut link = world.attach();
    let requests = link.requests();
    assert_eq!(set_of(&requests[0].1), ("/a".into(), number(1, 1)));
    link.answer(requests[0].0, set());
    world.run();
    assert_eq!(outcome.take(), Some(Ok(stat())));
}

#[test]
fn builders_send_the_options_that_they_were_given() {
    let mut world = World::new();
    let mut link = world.attach();
    let client = world.client.clone();
    let created = world.issue(client.create("/locks/n-", "me").ephemeral().sequential());
    let _ = world.issue(client.create("/c", "").container().without_data());
    let _ = world.issue(client.create("/t", "").ttl(std::time::Duration::from_millis(5)));
    let _ = world.issue(client.get("/a").linearizable());
    let _ = world.issue(client.children("/a").local());
    let _ = world.issue(client.delete_tree("/d").limit(7));
    let requests: Vec<Request> = link.requests().into_iter().map(|(_, request)| request).collect();
    let modes: Vec<(CreateMode, Option<Bytes>)> = requests
        .iter()
        .filter_map(|request| match request {
            Request::Write { write: Write::Create { mode, data, .. }, .. } => Some((*mode, data.clone())),
            _ => None,
        })
        .collect();
    assert_eq!(modes[0], (CreateMode::EPHEMERAL_SEQUENTIAL, Some(Bytes::from("me"))));
    assert_eq!(modes[1], (CreateMode::CONTAINER, None));
    assert_matches!(modes[2].0.lifetime, Lifetime::Ttl(ttl) if ttl.as_millis() == 5);
    assert_matches!(requests[3], Request::Read { level: ReadLevel::Linearizable, watch: false, .. });
    assert_matches!(requests[4], Request::Read { level: ReadLevel::Local, .. });
    assert_matches!(requests[5], Request::Write { write: Write::DeleteTree { limit: 7, .. }, .. });

    let path = ZnodePath::parse("/locks/n-0000000003").unwrap();
    link.answer(1, Answer::Written(WriteResult::Created { path: path.clone(), stat: stat() }));
    world.run();
    assert_eq!(created.take().unwrap().unwrap().path, path);
}

#[test]
fn invalid_ttl_fails_without_a_request() {
    let mut world = World::new();
    let mut link = world.attach();
    let outcome = world.issue(world.client.create("/t", "").ttl(std::time::Duration::ZERO));
    assert_matches!(outcome.take(), Some(Err(ClientError::InvalidTtl(_))));
    assert!(link.requests().is_empty());
}

#[test]
fn children_are_fetched_page_by_page() {
    let mut world = World::new();
    let mut link = world.attach();
    let mut pages = world.client.child_pages("/p", 2);
    let all = world.issue(async move {
        let mut names = Vec::new();
        while let Some(name) = pages.next().await {
            names.push(name?.to_string());
        }
        Ok::<_, ClientError>(names)
    });
    let page = |names: &[&str], next: Option<u64>| {
        Answer::Found(ReadResult::ChildrenPage {
            names: names.iter().map(|name| (*name).into()).collect(),
            next: next.map(ChildCursor::new),
            stat: stat(),
        })
    };
    let cursor_of = |request: &Request| match request {
        Request::Read { read: Read::ChildrenPage { after, limit: 2, .. }, .. } => *after,
        other => panic!("{other:?}"),
    };
    let requests = link.requests();
    assert_eq!(cursor_of(&requests[0].1), None);
    link.answer(requests[0].0, page(&["a", "b"], Some(9)));
    world.run();
    let requests = link.requests();
    assert_eq!(cursor_of(&requests[0].1), Some(ChildCursor::new(9)));
    link.answer(requests[0].0, page(&["c"], None));
    world.run();
    assert_eq!(all.take(), Some(Ok(vec!["a".into(), "b".into(), "c".into()])));
}

#[test]
fn credentials_are_sent_first_on_every_connection() {
    let mut world = World::new();
    let mut link = world.attach();
    let proved = world.issue(world.client.add_auth("digest", "ann:secret"));
    let credentials = Credentials::new("ann:secret");
    let requests = link.requests();
    assert_eq!(requests[0].1, Request::Authenticate(credentials.clone()));
    link.answer(requests[0].0, Answer::Done);
    world.run();
    assert_eq!(proved.take(), Some(Ok(())));
    let _under_way = world.issue(world.client.set("/a", "x"));
    link.close(CloseReason::NotServing);
    world.advance(TIMEOUT / 9);
    let mut link = world.attach();
    let requests = link.requests();
    assert_eq!(requests[0].1, Request::Authenticate(credentials));
    assert_eq!(set_of(&requests[1].1), ("/a".into(), number(1, 1)));
    assert_matches!(
        world.issue(world.client.add_auth("kerberos", "x")).take(),
        Some(Err(ClientError::UnknownScheme(_)))
    );
}

#[test]
fn sync_and_who_am_i_return_the_servers_answer() {
    let mut world = World::new();
    let mut link = world.attach();
    let synced = world.issue(world.client.sync());
    let who = world.issue(world.client.who_am_i());
    let requests = link.requests();
    link.zxid = 12;
    link.answer(requests[0].0, Answer::Done);
    link.answer(requests[1].0, Answer::Identities(vec![Identity::anyone()]));
    world.run();
    assert_eq!(synced.take(), Some(Ok(zxid(12))));
    assert_eq!(who.take(), Some(Ok(vec![Identity::anyone()])));
    assert_eq!(world.client.last_seen(), zxid(12));
}

#[test]
fn unexpected_answer_is_an_error_not_a_panic() {
    let mut world = World::new();
    let mut link = world.attach();
    let outcome = world.issue(world.client.get("/a"));
    let requests = link.requests();
    link.answer(requests[0].0, set());
    world.run();
    assert_eq!(outcome.take(), Some(Err(ClientError::UnexpectedAnswer)));
}

#[test]
fn client_without_servers_or_window_is_rejected() {
    let clock: std::sync::Arc<dyn crate::node::Clock> =
        std::sync::Arc::new(crate::node::manual_clock::ManualClock::default());
    let none: Vec<std::sync::Arc<dyn crate::node::Connector>> = Vec::new();
    let error = Client::new(none.clone(), clock.clone(), ClientOptions::new([0; 32])).unwrap_err();
    assert_eq!(error, ClientError::NoServers);
    let options = ClientOptions { window: 0, ..ClientOptions::new([0; 32]) };
    let error = Client::new(none, clock, options).unwrap_err();
    assert_eq!(error, ClientError::ZeroOption("window"));
}

#[test]
fn refusals_of_a_multi_name_the_operation() {
    let refusal = Refusal { code: ErrorCode::NoNode, operation: Some(2) };
    assert!(ClientError::from(refusal).is(ErrorCode::NoNode));
}

#[test]
fn change_of_the_members_is_begun_again_only_if_no_other_came_in_between() {
    // The client has seen zxid 5 when it asks for the change.
    for (last_change, is_begun_again) in [(zxid(5), true), (zxid(6), false)] {
        let mut world = World::new();
        let mut link = world.attach();
        link.zxid = 5;
        world.issue(world.client.set("/a", "x"));
        let (tag, _) = link.requests().remove(0);
        link.answer(tag, set());
        world.run();
        let change = MemberChange::remove([ServerId::new(2)]);
        let with = |expected| Request::ChangeMembers(MemberChange { expected, ..change.clone() });
        let outcome = world.issue(world.client.change_members(change.clone()));
        assert_eq!(link.requests().remove(0).1, with(None));

        link.close(CloseReason::NotServing);
        world.advance(TIMEOUT / 9);
        let mut link = world.attach();
        let (tag, resent) = link.requests().remove(0);
        assert_eq!(resent, with(Some(Zxid::from_u64(u64::MAX))));
        link.refuse(tag, ErrorCode::BadVersion);
        world.run();
        let (tag, _) = link.requests().remove(0);
        let stat = Stat { mzxid: last_change, version: 3, ..stat() };
        link.answer(tag, Answer::Found(ReadResult::Data { data: Some("server.2=participant".into()), stat }));
        world.run();
        let requests: Vec<_> = link.requests().into_iter().map(|(_, request)| request).collect();
        if is_begun_again {
            assert_eq!(requests, [with(Some(last_change))]);
        } else {
            assert!(requests.is_empty() && outcome.take().unwrap().unwrap_err().is(ErrorCode::BadVersion));
        }
    }
}

#[test]
fn write_is_sent_after_the_answer_to_a_read_that_it_changes() {
    let mut world = World::new();
    let mut link = world.attach();
    let read = world.issue(world.client.exists("/a"));
    for path in ["/b", "/a", "/c"] {
        world.issue(world.client.set(path, "x"));
    }
    assert_eq!(link.requests().len(), 2);
    link.close(CloseReason::NotServing);
    world.advance(TIMEOUT / 9);
    let mut link = world.attach();
    let requests = link.requests();
    assert_eq!(requests.len(), 2);
    link.refuse(requests[0].0, ErrorCode::NoNode);
    world.run();
    assert_eq!(read.take(), Some(Ok(None)));
    let sent = Vec::from_iter(link.requests().iter().map(|(_, request)| set_of(request)));
    assert_eq!(sent, [("/a".into(), number(2, 1)), ("/c".into(), number(3, 1))]);
}

#[test]
fn local_read_passes_a_write_that_waits_and_does_not_hold_it_up() {
    let mut world = World::new();
    let mut link = world.attach();
    world.issue(world.client.exists("/a"));
    world.issue(world.client.set("/a", "x"));
    world.issue(world.client.exists("/a").local());
    let requests = link.requests();
    assert_matches!(requests[..], [_, (_, Request::Read { level: ReadLevel::Local, .. })]);
    link.refuse(requests[0].0, ErrorCode::NoNode);
    world.run();
    assert_eq!(
        Vec::from_iter(link.requests().iter().map(|(_, request)| set_of(request))),
        [("/a".into(), number(1, 1))]
    );
}
