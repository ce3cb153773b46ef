use std::assert_matches;

use futures::FutureExt as _;

use super::super::{ClientError, ClientOptions, OneShotWatch, SessionState, WatchItem, WatchStream};
use super::world::{ServerLink, TIMEOUT, World, event, stat, zxid};

use crate::peer::{Answer, CloseReason, Request, WatchRequest};
use crate::types::{ErrorCode, ReadResult, WatchEvent, WatchEventKind, WatchMode, WatchTarget, Zxid};

use WatchEventKind::{ChildrenChanged, Created, DataChanged, Deleted};

fn data() -> Answer {
    Answer::Found(ReadResult::Data { data: None, stat: stat() })
}

fn watch_requests(link: &mut ServerLink) -> Vec<(u64, WatchRequest)> {
    link.requests()
        .into_iter()
        .map(|(tag, request)| match request {
            Request::Watch(request) => (tag, request),
            other => panic!("{other:?}"),
        })
        .collect()
}

fn items(stream: &mut WatchStream) -> Vec<WatchItem> {
    std::iter::from_fn(|| stream.next().now_or_never().flatten()).collect()
}

fn event_items(events: &[WatchEvent]) -> Vec<WatchItem> {
    events.iter().cloned().map(WatchItem::Event).collect()
}

fn reconnect(world: &mut World) -> ServerLink {
    world.advance(TIMEOUT / 9);
    world.attach()
}

#[test]
fn one_shot_watch_reports_one_change() {
    let mut world = World::new();
    let mut link = world.attach();
    let read = world.issue(world.client.get("/a").watch());
    let requests = link.requests();
    assert_matches!(requests[0].1, Request::Read { watch: true, .. });
    link.zxid = 4;
    link.answer(requests[0].0, data());
    world.run();
    let watch = world.issue(read.take().unwrap().unwrap().watch);
    link.event(zxid(5), DataChanged, "/b");
    link.event(zxid(6), ChildrenChanged, "/a");
    world.run();
    assert!(watch.is_open(), "the watch must ignore other nodes and other kinds of change");
    link.event(zxid(7), DataChanged, "/a");
    world.run();
    assert_eq!(watch.take(), Some(Ok(event(zxid(7), DataChanged, "/a"))));
}

#[test]
fn exists_watch_reports_the_creation() {
    let mut world = World::new();
    let mut link = world.attach();
    let read = world.issue(world.client.exists("/a").watch());
    let tag = link.requests()[0].0;
    link.refuse(tag, ErrorCode::NoNode);
    world.run();
    let watched = read.take().unwrap().unwrap();
    assert_eq!(watched.value, None);
    let watch = world.issue(watched.watch);
    link.event(zxid(7), Created, "/a");
    world.run();
    assert_eq!(watch.take(), Some(Ok(event(zxid(7), Created, "/a"))));
}

#[test]
fn failed_read_registers_no_watch() {
    let mut world = World::new();
    let mut link = world.attach();
    let read = world.issue(world.client.get("/a").watch());
    let tag = link.requests()[0].0;
    link.refuse(tag, ErrorCode::NoNode);
    world.run();
    assert!(read.take().unwrap().unwrap_err().is(ErrorCode::NoNode));
    link.close(CloseReason::NotServing);
    assert!(reconnect(&mut world).requests().is_empty());
}

#[test]
fn one_shot_watches_are_restored_with_the_last_complete_zxid() {
    let mut world = World::new();
    let mut link = world.attach();
    let reads = [
        world.issue(world.client.get("/data").watch()).clone(),
        world.issue(world.client.get("/gone").watch()).clone(),
    ];
    let exists = world.issue(world.client.exists("/exist").watch());
    let children = world.issue(world.client.children("/child").watch());
    let tags: Vec<u64> = link.requests().into_iter().map(|(tag, _)| tag).collect();
    link.zxid = 30;
    link.answer(tags[0], data());
    link.answer(tags[1], data());
    link.refuse(tags[2], ErrorCode::NoNode);
    link.answer(tags[3], Answer::Found(ReadResult::Children { names: vec![].into(), stat: stat() }));
    world.run();
    let watch = world.issue(reads[0].take().unwrap().unwrap().watch);
    drop(reads[1].take());
    let created = world.issue(exists.take().unwrap().unwrap().watch);
    let child = world.issue(children.take().unwrap().unwrap().watch);
    let _under_way = world.issue(world.client.set("/x", ""));
    link.close(CloseReason::NotServing);

    let mut link = reconnect(&mut world);
    let requests = link.requests();
    assert_eq!(
        requests[0].1,
        Request::Watch(WatchRequest::Restore {
            since: zxid(30),
            data: vec!["/data".into()],
            exist: vec!["/exist".into()],
            child: vec!["/child".into()],
            persistent: vec![],
            recursive: vec![],
        }),
        "the watches must be restored before the pending calls are sent again"
    );
    assert_matches!(requests[1].1, Request::Write { .. });
    link.event(Zxid::ZERO, Deleted, "/data");
    link.answer(requests[0].0, Answer::Done);
    world.run();
    assert_eq!(watch.take(), Some(Ok(event(Zxid::ZERO, Deleted, "/data"))));
    assert!(created.is_open() && child.is_open());
    link.event(zxid(40), ChildrenChanged, "/child");
    world.run();
    assert_eq!(child.take(), Some(Ok(event(zxid(40), ChildrenChanged, "/child"))));
}

/// Registers a one-shot watch on the data of a node.
fn watch(world: &mut World, link: &mut ServerLink, path: &str) -> OneShotWatch {
    let read = world.issue(world.client.get(path).watch());
    let requests = link.requests();
    assert_matches!(requests[..], [(_, Request::Read { watch: true, .. })], "{requests:?}");
    link.answer(requests[0].0, data());
    world.run();
    read.take().unwrap().unwrap().watch
}

fn remove(path: &str) -> WatchRequest {
    WatchRequest::Remove { path: path.into(), target: WatchTarget::Data }
}

#[test]
fn dropped_one_shot_watch_is_removed_at_the_server() {
    let mut world = World::new();
    let mut link = world.attach();
    let dropped = watch(&mut world, &mut link, "/a");
    drop(dropped);
    world.run();
    assert_eq!(watch_requests(&mut link)[0].1, remove("/a"));

    // Two watches share one registration.
    let one = watch(&mut world, &mut link, "/b");
    let other = watch(&mut world, &mut link, "/b");
    drop(one);
    world.run();
    assert!(link.requests().is_empty());
    drop(other);
    world.run();
    assert_eq!(watch_requests(&mut link)[0].1, remove("/b"));

    // Dropping a fired watch sends no request, because the server has already removed the watch.
    let fired = watch(&mut world, &mut link, "/c");
    link.event(zxid(5), DataChanged, "/c");
    world.run();
    drop(fired);
    world.run();
    assert!(link.requests().is_empty());
}

#[test]
fn watch_of_a_dropped_read_is_removed_at_the_server() {
    let mut world = World::new();
    let mut link = world.attach();
    assert!(world.client.get("/a").watch().now_or_never().is_none());
    world.run();
    let tag = link.requests()[0].0;
    link.answer(tag, data());
    world.run();
    assert_eq!(watch_requests(&mut link)[0].1, remove("/a"));
}

#[test]
fn removal_never_removes_a_later_watch() {
    let mut world = World::new();
    let mut link = world.attach();
    // A read is under way when the older watch is dropped: the server may have registered the watch of the read
    // already.
    for answer in [Ok(data()), Err(ErrorCode::NoAuth)] {
        let older = watch(&mut world, &mut link, "/a");
        let read = world.issue(world.client.get("/a").watch());
        let tag = link.requests()[0].0;
        drop(older);
        world.run();
        assert!(link.requests().is_empty());
        let is_registered = answer.is_ok();
        link.reply(tag, answer);
        world.run();
        // If the read was refused, the server's registration served only the dropped watch, so the client removes it.
        let removals = link.requests();
        assert_eq!(removals.is_empty(), is_registered);
        for (tag, _) in removals {
            link.answer(tag, Answer::Done);
        }
        if let Some(Ok(watched)) = read.take() {
            link.event(zxid(5), DataChanged, "/a");
            world.run();
            assert_matches!(watched.watch.now_or_never(), Some(Ok(_)));
        }
    }
    // A local read can overtake earlier requests, so it waits until the removal is done.
    drop(watch(&mut world, &mut link, "/a"));
    world.run();
    let removal = watch_requests(&mut link)[0].0;
    let read = world.issue(world.client.get("/a").local().watch());
    assert!(link.requests().is_empty());
    link.answer(removal, Answer::Done);
    world.run();
    let tag = link.requests()[0].0;
    link.answer(tag, data());
    world.run();
    assert_matches!(read.take(), Some(Ok(_)));
}

#[test]
fn interrupted_restore_does_not_advance_the_zxid_of_watches() {
    let mut world = World::new();
    let mut link = world.attach();
    let proved = world.issue(world.client.add_auth("digest", "a:b"));
    let read = world.issue(world.client.get("/a").watch());
    let tags: Vec<u64> = link.requests().into_iter().map(|(tag, _)| tag).collect();
    link.zxid = 30;
    link.answer(tags[0], Answer::Done);
    link.answer(tags[1], data());
    world.run();
    assert!(proved.take().is_some());
    let _watch = world.issue(read.take().unwrap().unwrap().watch);
    link.close(CloseReason::NotServing);

    // The server answers the `Authenticate` request at zxid 90. It does not answer the request that restores the
    // watches.
    let mut link = reconnect(&mut world);
    let tag = link.requests()[0].0;
    link.zxid = 90;
    link.answer(tag, Answer::Done);
    world.run();
    link.close(CloseReason::NotServing);
    let mut link = reconnect(&mut world);
    let restore = &link.requests()[1].1;
    assert_matches!(restore, Request::Watch(WatchRequest::Restore { since, .. }) if *since == zxid(30));
}

#[test]
fn many_watches_are_restored_in_pieces_of_bounded_size() {
    let mut world = World::new();
    let mut link = world.attach();
    let count = 1_000;
    let mut watches = Vec::new();
    for index in 0..count {
        let path = format!("/{}/{index}", "x".repeat(1_000));
        let read = world.issue(world.client.get(path).watch());
        let tag = link.requests()[0].0;
        link.answer(tag, data());
        world.run();
        watches.push(read.take().unwrap().unwrap().watch);
    }
    link.close(CloseReason::NotServing);
    let mut link = reconnect(&mut world);
    let requests = watch_requests(&mut link);
    assert!(requests.len() >= 8, "{} pieces", requests.len());
    let mut restored = 0;
    for (_, request) in requests {
        let WatchRequest::Restore { data, .. } = request else { panic!("{request:?}") };
        assert!(data.iter().map(|path| path.as_str().len()).sum::<usize>() <= 128 << 10);
        restored += data.len();
    }
    assert_eq!(restored, count);
}

/// Registers a persistent recursive watch on `/a`. The watch starts at zxid `at`.
fn subscribe(world: &mut World, link: &mut ServerLink, at: u32) -> WatchStream {
    let stream = world.issue(world.client.watch("/a").recursive());
    let requests = watch_requests(link);
    assert_eq!(
        requests[0].1,
        WatchRequest::Resume { path: "/a".into(), mode: WatchMode::PersistentRecursive, since: Zxid::MAX }
    );
    link.zxid = at;
    link.answer(requests[0].0, Answer::Done);
    world.run();
    stream.take().unwrap().unwrap()
}

fn resume_since(link: &mut ServerLink) -> (u64, Zxid) {
    match &watch_requests(link)[..] {
        [(tag, WatchRequest::Resume { since, .. })] => (*tag, *since),
        other => panic!("{other:?}"),
    }
}

#[test]
fn recursive_watch_reports_only_changes_below_its_node() {
    let mut world = World::new();
    let mut link = world.attach();
    let mut stream = subscribe(&mut world, &mut link, 10);
    let events = [
        event(zxid(11), Created, "/a/b"),
        event(zxid(12), DataChanged, "/a/b"),
        event(zxid(13), Deleted, "/a/b"),
    ];
    link.event(zxid(10), Created, "/a/earlier");
    for event in &events {
        link.deliver(crate::node::Delivery::Watch(event.clone()));
    }
    link.event(zxid(14), Created, "/ab");
    link.event(zxid(15), ChildrenChanged, "/a");
    world.run();
    assert_eq!(items(&mut stream), event_items(&events));
}

#[test]
fn equal_events_of_one_transaction_are_all_reported() {
    let mut world = World::new();
    let mut link = world.attach();
    let mut stream = subscribe(&mut world, &mut link, 10);
    let events = [
        event(zxid(11), Created, "/a/b"),
        event(zxid(11), Deleted, "/a/b"),
        event(zxid(11), Created, "/a/b"),
    ];
    for event in &events {
        link.deliver(crate::node::Delivery::Watch(event.clone()));
    }
    world.run();
    assert_eq!(items(&mut stream), event_items(&events));
}

#[test]
fn persistent_watch_resumes_without_gaps_or_repeats() {
    let mut world = World::new();
    let mut link = world.attach();
    let mut stream = subscribe(&mut world, &mut link, 10);
    // Only the first event of transaction 12 arrived.
    link.event(zxid(11), Created, "/a/b");
    link.event(zxid(12), Created, "/a/c");
    world.run();
    assert_eq!(items(&mut stream).len(), 2);
    link.close(CloseReason::NotServing);

    let mut link = reconnect(&mut world);
    let (tag, since) = resume_since(&mut link);
    assert_eq!(since, zxid(11), "transaction 12 may have more events");
    let missed = [(12, "/a/c"), (12, "/a/d"), (13, "/a/e")];
    let missed = missed.map(|(at, path)| event(zxid(at), Created, path)).into();
    link.zxid = 13;
    link.answer(tag, Answer::Resumed { missed });
    world.run();
    assert_eq!(
        items(&mut stream),
        event_items(&[event(zxid(12), Created, "/a/d"), event(zxid(13), Created, "/a/e")])
    );
    link.event(zxid(14), Deleted, "/a/e");
    world.run();
    assert_eq!(items(&mut stream), event_items(&[event(zxid(14), Deleted, "/a/e")]));
}

#[test]
fn idle_watch_resumes_from_the_last_answer() {
    let mut world = World::new();
    let mut link = world.attach();
    let _stream = subscribe(&mut world, &mut link, 10);
    let _synced = world.issue(world.client.sync());
    let tag = link.requests()[0].0;
    link.zxid = 5_000;
    link.answer(tag, Answer::Done);
    world.run();
    link.close(CloseReason::NotServing);
    let mut link = reconnect(&mut world);
    assert_eq!(resume_since(&mut link).1, zxid(5_000));
}

#[test]
fn scn_63_watch_that_cannot_resume_reports_lost_events_and_continues() {
    let mut world = World::new();
    let mut link = world.attach();
    let mut stream = subscribe(&mut world, &mut link, 10);
    link.close(CloseReason::NotServing);
    let mut link = reconnect(&mut world);
    let (tag, _) = resume_since(&mut link);
    link.zxid = 900;
    link.answer(tag, Answer::Compacted { through: zxid(500) });
    world.run();
    let requests = watch_requests(&mut link);
    assert_matches!(requests[0].1, WatchRequest::Resume { since: Zxid::MAX, .. });
    assert!(items(&mut stream).is_empty());
    link.zxid = 901;
    link.answer(requests[0].0, Answer::Done);
    link.event(zxid(902), Created, "/a/b");
    world.run();
    let mut expected = vec![WatchItem::Lost { through: zxid(901) }];
    expected.extend(event_items(&[event(zxid(902), Created, "/a/b")]));
    assert_eq!(items(&mut stream), expected);
}

#[test]
fn watch_from_a_zxid_starts_with_the_events_after_it() {
    let mut world = World::new();
    let mut link = world.attach();
    let mut first = subscribe(&mut world, &mut link, 10);
    let second = world.issue(world.client.watch("/a").recursive().since(zxid(3)));
    let (tag, since) = resume_since(&mut link);
    assert_eq!(since, zxid(3));
    // Before the server handles this request, it sends the event of transaction 11 to the other watch.
    let created = |at| event(zxid(at), Created, "/a/k");
    link.event(zxid(11), Created, "/a/k");
    link.zxid = 11;
    link.answer(tag, Answer::Resumed { missed: [4, 9, 11].map(created).into() });
    world.run();
    let mut second = second.take().unwrap().unwrap();
    assert_eq!(items(&mut first), event_items(&[created(11)]));
    assert_eq!(items(&mut second), event_items(&[created(4), created(9), created(11)]));
}

#[test]
fn scn_63_slow_reader_is_notified_of_lost_events() {
    let options = ClientOptions { session_timeout: TIMEOUT, watch_buffer: 2, ..ClientOptions::new([7; 32]) };
    let mut world = World::with(1, options);
    let mut link = world.attach();
    let mut stream = subscribe(&mut world, &mut link, 10);
    for at in 11..=15 {
        link.event(zxid(at), DataChanged, "/a");
    }
    world.run();
    let mut expected = event_items(&[event(zxid(11), DataChanged, "/a"), event(zxid(12), DataChanged, "/a")]);
    expected.push(WatchItem::Lost { through: zxid(15) });
    assert_eq!(items(&mut stream), expected);
    link.event(zxid(16), DataChanged, "/a");
    world.run();
    assert_eq!(items(&mut stream), event_items(&[event(zxid(16), DataChanged, "/a")]));
}

#[test]
fn dropping_the_last_stream_removes_the_watch() {
    let mut world = World::new();
    let mut link = world.attach();
    let one = subscribe(&mut world, &mut link, 10);
    let other = subscribe(&mut world, &mut link, 10);
    drop(one);
    world.run();
    assert!(link.requests().is_empty());
    drop(other);
    world.run();
    assert_eq!(
        watch_requests(&mut link)[0].1,
        WatchRequest::Remove { path: "/a".into(), target: WatchTarget::PersistentRecursive }
    );
    link.close(CloseReason::NotServing);
    assert!(reconnect(&mut world).requests().is_empty());
}

#[test]
fn watches_end_with_the_session() {
    let mut world = World::new();
    let mut link = world.attach();
    let mut stream = subscribe(&mut world, &mut link, 10);
    let read = world.issue(world.client.get("/a").watch());
    let tag = link.requests()[0].0;
    link.answer(tag, data());
    world.run();
    let watch = world.issue(read.take().unwrap().unwrap().watch);
    link.event(zxid(11), Deleted, "/a/b");
    link.close(CloseReason::Expired);
    world.run();
    assert_eq!(watch.take(), Some(Err(ClientError::SessionExpired)));
    assert_eq!(world.client.state(), SessionState::Expired);
    assert_eq!(items(&mut stream), event_items(&[event(zxid(11), Deleted, "/a/b")]));
    assert_eq!(stream.next().now_or_never(), Some(None));
}
