//! Answers only shortly after a contact that the leader has confirmed. The session timeout is ten seconds.

use quorate::node::Delivery;
use quorate::peer::{Answer, CloseReason, Reply, Request};
use quorate::types::{ClientId, Time, WatchEvent, WatchEventKind, ZnodePath};

use super::host::{Host, ZXID, connect_request, request_frame};
use crate::record::{ConnectRequest, PathRequest, RequestBody, frame_of};
use crate::{ConnectionEvent, ConnectionOptions};

/// Passes in a request, and returns the tag of the node's request for it.
fn ask(host: &mut Host, millis: u64, xid: i32, body: &RequestBody) -> u64 {
    host.connection.handle_bytes(Time::from_millis(millis), &request_frame(xid, body));
    let Some(ConnectionEvent::Request { tag, .. }) = host.connection.poll_event() else {
        panic!("no request")
    };
    tag
}

/// Passes in a delivery, and returns the tag of the heartbeat that the connection then sends by itself.
fn deliver(host: &mut Host, millis: u64, delivery: Delivery) -> Option<u64> {
    host.connection.handle_delivery(Time::from_millis(millis), delivery);
    host.sent.extend_from_slice(&std::mem::take(host.connection.output()));
    host.connection.poll_event().map(|event| match event {
        ConnectionEvent::Request { tag, request: Request::Heartbeat } => tag,
        other => panic!("{other:?} is no heartbeat"),
    })
}

fn answer(host: &mut Host, millis: u64, tag: u64) -> Option<u64> {
    deliver(
        host,
        millis,
        Delivery::Reply(Reply { client: ClientId::new(1), tag, zxid: ZXID, result: Ok(Answer::Done) }),
    )
}

/// Passes in a request that the node answers at once.
fn call(host: &mut Host, millis: u64, xid: i32) -> Option<u64> {
    let tag = ask(host, millis, xid, &RequestBody::Sync(PathRequest { path: "/".into() }));
    answer(host, millis, tag)
}

fn xids(host: &Host) -> Vec<i32> {
    host.replies().iter().map(|reply| reply.xid).collect()
}

#[test]
fn client_that_sends_no_pings_hears_nothing_after_a_third_of_its_timeout_until_the_leader_confirms() {
    let mut host = Host::open();
    assert_eq!(call(&mut host, 1_000, 1), None);
    let heartbeat = call(&mut host, 2_000, 2).unwrap();
    assert_eq!((call(&mut host, 3_300, 3), call(&mut host, 3_400, 4)), (None, None));
    let event = WatchEvent { kind: WatchEventKind::Deleted, path: ZnodePath::root(), zxid: ZXID };
    deliver(&mut host, 3_500, Delivery::Watch(event));
    assert_eq!(xids(&host), [1, 2, 3]);

    // This confirmation is itself too old.
    let heartbeat = answer(&mut host, 6_000, heartbeat).unwrap();
    assert_eq!(xids(&host), [1, 2, 3]);
    assert_eq!(answer(&mut host, 6_010, heartbeat), None);
    assert_eq!(xids(&host), [1, 2, 3, 4, -1]);
}

#[test]
fn pings_of_the_client_are_confirmations_too() {
    let mut host = Host::open();
    let ping = ask(&mut host, 5_000, -2, &RequestBody::Ping);
    assert_eq!((answer(&mut host, 5_010, ping), call(&mut host, 6_000, 1)), (None, None));
    assert_eq!(xids(&host), [-2, 1]);
}

#[test]
fn events_do_not_keep_the_session_of_a_silent_client_alive() {
    let mut host = Host::open();
    let event =
        || Delivery::Watch(WatchEvent { kind: WatchEventKind::Deleted, path: ZnodePath::root(), zxid: ZXID });
    assert_eq!(call(&mut host, 1_000, 1), None);
    let heartbeat = deliver(&mut host, 2_000, event()).unwrap();
    assert_eq!(answer(&mut host, 2_010, heartbeat), None);
    for millis in [4_000, 6_000, 8_000] {
        assert_eq!(deliver(&mut host, millis, event()), None);
    }
    assert_eq!(xids(&host), [1, -1, -1]);

    let ping = ask(&mut host, 9_000, -2, &RequestBody::Ping);
    answer(&mut host, 9_010, ping);
    assert_eq!(xids(&host), [1, -1, -1, -1, -1, -2]);
}

#[test]
fn held_answers_are_sent_when_the_connection_ends() {
    let mut host = Host::open();
    let close = ask(&mut host, 5_000, 1, &RequestBody::CloseSession);
    answer(&mut host, 5_000, close);
    deliver(&mut host, 5_000, Delivery::Closed(CloseReason::ClosedByClient));
    assert!(xids(&host) == [1] && host.connection.is_closing());
}

#[test]
fn client_that_allows_read_only_mode_gets_heartbeats_but_never_waits_for_them() {
    let mut host = Host::new(ConnectionOptions::default());
    host.feed(&frame_of(&ConnectRequest { read_only: Some(true), ..connect_request() }));
    host.sent.clear();
    let heartbeat = call(&mut host, 60_000, 1).unwrap();
    assert_eq!((call(&mut host, 70_000, 2), xids(&host)), (None, vec![1, 2]));

    // The response to the heartbeat is not for the client.
    answer(&mut host, 70_010, heartbeat);
    assert_eq!(xids(&host), [1, 2]);
}
