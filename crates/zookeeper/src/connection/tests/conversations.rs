//! Conversations between a client and the server in which all input is valid.

use std::assert_matches;

use bytes::{Bytes, BytesMut};

use crate::record::{
    AddWatchRequest, CreateRequest, MultiOp, MultiReadRequest, MultiRequest, MultiResponse, MultiResult,
    PathRequest, ReadRequest, ReconfigRequest, SetDataRequest, SetWatches, VersionedRequest, WhoAmIResponse,
    frame_of,
};
use quorate::peer::{Answer, ReadLevel, SessionRequest, WatchRequest};
use quorate::types::{
    Acl, CreateMode, Lifetime, Read, ReadResult, Refusal, RequestPath, WatchMode, Write, ZnodePath,
};

use super::super::*;
use super::host::{Host, PASSWORD, SESSION, connect_request, connected, request_frame, stat};

fn create(flags: i32) -> CreateRequest {
    CreateRequest { path: "/a".into(), data: None, acl: Acl::open(), flags }
}

fn requested_mode(body: &RequestBody) -> Option<CreateMode> {
    let mut host =
        Host::open_with(ConnectionOptions { extended_types: true, ..ConnectionOptions::default() });
    host.call(1, body);
    match host.events.pop() {
        Some(ConnectionEvent::Request {
            request: Request::Write { write: Write::Create { mode, .. }, .. },
            ..
        }) => Some(mode),
        _ => None,
    }
}

#[test]
fn connect_response_has_a_read_only_flag_if_the_request_has_one() {
    for (read_only, length) in [(Some(true), 37), (Some(false), 37), (None, 36)] {
        let mut host = Host::new(ConnectionOptions::default());
        host.feed(&frame_of(&ConnectRequest { read_only, ..connect_request() }));
        assert_eq!(host.sent.len(), 4 + length);
        let response =
            ConnectResponse::decode(&mut Decoder::new(Bytes::from(host.sent.split_off(4)))).unwrap();
        let expected = ConnectResponse {
            protocol_version: 0,
            timeout: 10_000,
            session: SESSION,
            password: Some(Bytes::copy_from_slice(&PASSWORD)),
            read_only: read_only.map(|_| false),
        };
        assert_eq!(response, expected);
        assert_eq!((host.connection.session(), host.connection.timeout_millis()), (SESSION, 10_000));
    }
}

#[test]
fn session_is_resumed_with_its_number_and_password() {
    let mut host = Host::new(ConnectionOptions::default());
    let request = ConnectRequest {
        session: SESSION,
        password: Some(Bytes::copy_from_slice(&PASSWORD)),
        last_zxid_seen: 9,
        ..connect_request()
    };
    host.feed(&frame_of(&request));
    let expected = SessionRequest {
        resume: Some((SESSION, Password::new(PASSWORD))),
        timeout_millis: 10_000,
        last_seen: Zxid::from_u64(9),
        identities: vec![Identity::new("ip", "127.0.0.1")],
        accepts_read_only: false,
    };
    assert_eq!(host.events, [ConnectionEvent::SessionRequest(expected)]);
}

#[test]
fn requests_sent_along_with_the_connect_request_wait_for_the_session() {
    let mut host = Host::new(ConnectionOptions::default());
    host.is_silent = true;
    let mut bytes = BytesMut::from(&frame_of(&connect_request())[..]);
    bytes.extend_from_slice(&request_frame(1, &RequestBody::WhoAmI));
    host.feed(&bytes);
    assert_eq!(host.events.len(), 1);
    assert!(!host.connection.wants_bytes());
    host.deliver(connected(SESSION, 4_000));
    assert_matches!(host.events[1], ConnectionEvent::Request { tag: 0, request: Request::WhoAmI });
}

#[test]
fn flags_and_operation_determine_the_kind_of_node() {
    let ephemeral = CreateMode::EPHEMERAL;
    let container = |sequential| CreateMode { lifetime: Lifetime::Container, sequential };
    let rows = [
        (RequestBody::Create(create(0)), CreateMode::PERSISTENT),
        (RequestBody::Create(create(1)), ephemeral),
        (RequestBody::Create2(create(2)), CreateMode::PERSISTENT_SEQUENTIAL),
        (RequestBody::Create2(create(3)), CreateMode::EPHEMERAL_SEQUENTIAL),
        // A quirk of ZooKeeper: only the opcode creates a container, not the flag.
        (RequestBody::Create(create(4)), CreateMode::PERSISTENT),
        (RequestBody::CreateContainer(create(4)), container(false)),
        (RequestBody::CreateContainer(create(0)), container(false)),
        (RequestBody::CreateContainer(create(2)), container(true)),
    ];
    for (body, mode) in rows {
        assert_eq!(requested_mode(&body), Some(mode), "{body:?}");
    }
}

#[test]
fn reply_has_the_xid_of_the_client_and_the_zxid_of_the_server() {
    let mut host = Host::open();
    host.call(5, &RequestBody::GetData(ReadRequest { path: "/a".into(), watch: true }));
    let expected = ConnectionEvent::Request {
        tag: 0,
        request: Request::Read {
            read: Read::Get { path: RequestPath::from("/a") },
            level: ReadLevel::Session,
            watch: true,
        },
    };
    assert_eq!(host.events, [expected]);
    // Frame length, xid, zxid, no error, length of the data, the data. The stat follows.
    let header =
        [0, 0, 0, 92, 0, 0, 0, 5, 0, 0, 0, 1, 0, 0, 0, 0x42, 0, 0, 0, 0, 0, 0, 0, 4, b'd', b'a', b't', b'a'];
    assert_eq!(host.sent[..28], header);
    assert_eq!(host.sent.len(), 96);
}

#[test]
fn error_reply_has_no_body() {
    let mut host = Host::open();
    host.refusal = Some(ErrorCode::NoNode.into());
    host.call(5, &RequestBody::GetData(ReadRequest { path: "/a".into(), watch: true }));
    let golden = [0, 0, 0, 16, 0, 0, 0, 5, 0, 0, 0, 1, 0, 0, 0, 0x42, 0xff, 0xff, 0xff, 0x9b];
    assert_eq!(host.sent, golden);
}

#[test]
fn ping_reply_has_the_reserved_xid_whatever_the_request_has() {
    let mut host = Host::open();
    host.call(77, &RequestBody::Ping);
    assert_eq!(host.headers(), [(-2, 0)]);
}

#[test]
fn refusals_are_sent_in_the_order_of_the_requests() {
    let mut host = Host::open();
    host.is_silent = true;
    host.call(1, &RequestBody::Delete(VersionedRequest { path: "/a".into(), version: 3 }));
    let members = ReconfigRequest { joining: None, leaving: None, members: None, current: -1 };
    host.call(2, &RequestBody::Reconfig(members));
    host.call(3, &RequestBody::WhoAmI);
    assert!(host.sent.is_empty(), "no reply may be sent before the delete is answered");
    host.reply(0, Ok(Answer::Written(quorate::types::WriteResult::Deleted)));
    host.reply(1, Ok(Answer::Done));
    host.reply(
        2,
        Ok(Answer::Identities(vec![Identity::new("digest", "ann:hash"), Identity::new("ip", "::1")])),
    );
    assert_eq!(host.headers(), [(1, 0), (2, -123), (3, 0)]);
    let identities = vec![Identity::new("digest", "ann"), Identity::new("ip", "::1")];
    let body = WhoAmIResponse::decode(&mut Decoder::new(host.replies()[2].body.clone()));
    assert_eq!(body, Ok(WhoAmIResponse { identities }));
}

#[test]
fn watch_events_have_xid_minus_one_and_keep_their_order_among_replies() {
    let mut host = Host::open();
    host.is_silent = true;
    host.call(1, &RequestBody::GetData(ReadRequest { path: "/a".into(), watch: false }));
    let event = |zxid, kind| WatchEvent { zxid, kind, path: ZnodePath::parse("/a").unwrap() };
    host.deliver(Delivery::Watch(event(Zxid::from_u64(7), WatchEventKind::DataChanged)));
    host.reply(0, Ok(Answer::Found(ReadResult::Data { data: None, stat: stat() })));
    host.deliver(Delivery::Watch(event(Zxid::ZERO, WatchEventKind::Deleted)));
    assert_eq!(host.headers(), [(-1, 0), (1, 0), (-1, 0)]);
    let first = [0, 0, 0, 30, 0xff, 0xff, 0xff, 0xff, 0, 0, 0, 0, 0, 0, 0, 7, 0, 0, 0, 0];
    let body = [0, 0, 0, 3, 0, 0, 0, 3, 0, 0, 0, 2, b'/', b'a'];
    assert_eq!(host.sent[..34], [&first[..], &body].concat());
    // An event that fires when a watch is restored after a reconnect has no zxid.
    let last = host.sent.len() - 34;
    assert_eq!(host.sent[last + 8..last + 16], [0xff; 8]);
}

#[test]
fn multi_response_has_a_result_for_each_operation() {
    let mut host = Host::open();
    let versioned = || VersionedRequest { path: "/a".into(), version: -1 };
    let ops = vec![
        MultiOp::Create(create(0)),
        MultiOp::Create2(create(0)),
        MultiOp::CreateContainer(create(4)),
        MultiOp::SetData(SetDataRequest { path: "/a".into(), data: None, version: 0 }),
        MultiOp::Check(versioned()),
        MultiOp::Delete(versioned()),
    ];
    host.call(9, &RequestBody::Multi(MultiRequest { ops }));
    let replies = host.replies();
    let created = MultiResult::Created2 { path: "/a".into(), stat: stat() };
    let results = vec![
        MultiResult::Created { path: "/a".into() },
        created.clone(),
        created,
        MultiResult::DataSet(stat()),
        MultiResult::Checked,
        MultiResult::Deleted,
    ];
    assert_eq!((replies[0].xid, replies[0].err), (9, 0));
    assert_eq!(
        MultiResponse::decode(&mut Decoder::new(replies[0].body.clone())),
        Ok(MultiResponse { results })
    );
}

#[test]
fn failed_multi_has_an_error_in_its_header_only_if_it_was_refused_as_a_whole() {
    let check = || MultiOp::Check(VersionedRequest { path: "/a".into(), version: 1 });
    let multi = RequestBody::Multi(MultiRequest { ops: vec![check(), check(), check()] });
    let mut host = Host::open();
    host.refusal = Some(Refusal { code: ErrorCode::BadVersion, operation: Some(1) });
    host.call(9, &multi);
    let results = [0, -103, -2].map(MultiResult::Failed).to_vec();
    let replies = host.replies();
    assert_eq!((replies[0].xid, replies[0].err), (9, 0));
    assert_eq!(
        MultiResponse::decode(&mut Decoder::new(replies[0].body.clone())),
        Ok(MultiResponse { results })
    );

    let mut host = Host::open();
    host.refusal = Some(ErrorCode::Throttled.into());
    host.call(9, &multi);
    assert_eq!(host.headers(), [(9, -127)]);
}

#[test]
fn each_read_of_a_multi_read_succeeds_or_fails_on_its_own() {
    let mut host = Host::open();
    host.is_silent = true;
    let read = || ReadRequest { path: "/a".into(), watch: false };
    let ops = vec![(OpCode::GET_DATA, read()), (OpCode::GET_CHILDREN, read()), (OpCode::GET_DATA, read())];
    host.call(9, &RequestBody::MultiRead(MultiReadRequest { ops }));
    host.reply(
        0,
        Ok(Answer::Found(ReadResult::Multi(vec![
            Ok(ReadResult::Data { data: None, stat: stat() }),
            Ok(ReadResult::Children { names: ["c"].into_iter().collect(), stat: stat() }),
            Err(ErrorCode::NoAuth),
        ]))),
    );
    let results = vec![
        MultiResult::Data { data: None, stat: stat() },
        MultiResult::Children(["c"].into_iter().collect()),
        MultiResult::Failed(-102),
    ];
    let body = host.replies()[0].body.clone();
    assert_eq!(MultiResponse::decode(&mut Decoder::new(body)), Ok(MultiResponse { results }));
}

#[test]
fn watches_can_be_registered_again_in_several_requests() {
    let mut host = Host::open();
    for chunk in 0..3 {
        let data = vec![format!("/{chunk}").into()];
        let since = Zxid::from_u64(5);
        host.call(
            xid::SET_WATCHES,
            &RequestBody::SetWatches(SetWatches { since, data, exist: vec![], child: vec![] }),
        );
    }
    assert_eq!(host.headers(), [(-8, 0); 3]);
    let ConnectionEvent::Request {
        request: Request::Watch(WatchRequest::Restore { since, data, .. }), ..
    } = &host.events[2]
    else {
        panic!("{:?}", host.events)
    };
    assert_eq!((since.as_u64(), data[0].as_str()), (5, "/2"));
}

#[test]
fn persistent_watch_is_acknowledged_with_an_error_record_of_zero() {
    let mut host = Host::open();
    host.call(3, &RequestBody::AddWatch(AddWatchRequest { path: "/a".into(), mode: 1 }));
    assert_eq!(host.replies()[0].body[..], [0; 4]);
    let path = RequestPath::from("/a");
    let watch = WatchRequest::Add { path, mode: WatchMode::PersistentRecursive };
    assert_eq!(host.events, [ConnectionEvent::Request { tag: 0, request: Request::Watch(watch) }]);
}

#[test]
fn sync_returns_the_path_of_the_request() {
    let mut host = Host::open();
    host.call(3, &RequestBody::Sync(PathRequest { path: "/any".into() }));
    assert_eq!(host.replies()[0].body[..], *b"\0\0\0\x04/any");
}

#[test]
fn blank_prefix_means_all_ephemerals() {
    for (prefix, expected) in [("", "/"), ("/", "/"), (" /\u{1}", "/"), ("/a", "/a"), ("/a ", "/a ")] {
        let mut host = Host::open();
        host.call(1, &RequestBody::GetEphemerals(PathRequest { path: prefix.into() }));
        let prefix = RequestPath::from(expected);
        let read =
            Request::Read { read: Read::Ephemerals { prefix }, level: ReadLevel::Session, watch: false };
        assert_eq!(host.events, [ConnectionEvent::Request { tag: 0, request: read }]);
    }
}

#[test]
fn connection_closes_after_the_reply_to_close_session() {
    let mut host = Host::open();
    let mut bytes = request_frame(8, &RequestBody::CloseSession);
    bytes.extend_from_slice(&request_frame(9, &RequestBody::Ping));
    host.feed(&bytes);
    assert_eq!(host.headers(), [(8, 0)]);
    assert!(host.connection.is_closing());
}

#[test]
fn connection_of_a_moved_session_closes_without_a_reply() {
    let mut host = Host::open();
    host.refusal = Some(ErrorCode::SessionMoved.into());
    host.call(1, &RequestBody::Delete(VersionedRequest { path: "/a".into(), version: -1 }));
    assert!(host.sent.is_empty() && host.connection.is_closing());
}

#[test]
fn earlier_replies_are_still_sent_after_the_server_closes_the_connection() {
    let mut host = Host::open();
    host.connection.handle_bytes(Time::ZERO, &request_frame(1, &RequestBody::Ping));
    let ConnectionEvent::Request { tag, .. } = host.connection.poll_event().unwrap() else { panic!() };
    let reply =
        Reply { client: quorate::types::ClientId::new(1), tag, zxid: Zxid::ZERO, result: Ok(Answer::Done) };
    host.connection.handle_delivery(Time::ZERO, Delivery::Reply(reply));
    host.connection.handle_delivery(Time::ZERO, Delivery::Closed(CloseReason::NotServing));
    assert!(host.connection.is_closing());
    assert_eq!(host.connection.output().len(), 20);
}

#[test]
fn host_answers_an_allowed_word_and_the_connection_closes() {
    let mut host = Host::new(ConnectionOptions::default());
    host.feed(b"sr");
    assert!(host.events.is_empty());
    host.feed(b"vr\r\n");
    assert_eq!(host.events, [ConnectionEvent::Word(Word::Srvr)]);
    assert_eq!(host.sent, b"srvr");
    assert!(host.connection.is_closing());
}

#[test]
fn requests_and_replies_are_counted() {
    let mut host = Host::open();
    host.connection.take_activity();
    let now = Time::from_millis;
    host.connection.handle_bytes(now(10), &request_frame(4, &RequestBody::WhoAmI));
    let ConnectionEvent::Request { tag, .. } = host.connection.poll_event().unwrap() else { panic!() };
    let result = Ok(Answer::Identities(Vec::new()));
    let reply = Reply { client: quorate::types::ClientId::new(1), tag, zxid: Zxid::from_u64(3), result };
    host.connection.handle_delivery(now(17), Delivery::Reply(reply));
    let activity = host.connection.take_activity();
    assert_eq!((activity.received, activity.sent, activity.latency.count), (1, 1, 1));
    assert_eq!(activity.latency.max.as_millis(), 7);
    let last = LastRequest { op: OpCode::WHO_AM_I, xid: 4, zxid: Zxid::from_u64(3), answered: now(17) };
    assert_eq!(activity.last, Some(last));
    assert!(host.connection.take_activity().is_empty());
}
