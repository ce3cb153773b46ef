use std::assert_matches;
use std::sync::mpsc;

use bytes::{Bytes, BytesMut};
use quorate::{SessionId, Zxid};
use quorate_zookeeper::record::{
    AuthPacket, ConnectRequest, ConnectResponse, Decoder, Frames, OpCode, ReadRequest, Record, ReplyHeader,
    RequestBody, RequestHeader, WatcherEvent, WatchesRequest, xid,
};

use super::code::KeeperCode;
use super::event::{ConnectionState, Event, WatchKind};
use super::watches::WatchTarget;
use super::wire::{ConnectOutcome, ProtocolError, Wire};

/// A [`Wire`]. The test plays the server at the other end.
struct Scripted {
    wire: Wire,
}

impl Scripted {
    fn connected() -> Self {
        let mut scripted = Self { wire: Wire::new() };
        scripted.connect();
        scripted
    }

    /// Opens a connection. Returns the connect request, and the calls that the client sends after the response.
    fn connect(&mut self) -> (ConnectRequest, Vec<(i32, RequestBody)>) {
        self.wire.start_connection(30_000, false);
        let mut frames = self.frames();
        assert_eq!(frames.len(), 1);
        let request = ConnectRequest::decode(&mut Decoder::new(frames.remove(0))).unwrap();
        let response = ConnectResponse {
            protocol_version: 0,
            timeout: 10_000,
            session: SessionId::from_u64(0x77),
            password: Some(Bytes::from_static(b"0123456789abcdef")),
            read_only: Some(false),
        };
        let outcome = self.wire.handle_connect_response(body(&response)).unwrap();
        assert_eq!(outcome, ConnectOutcome::Connected { timeout: 10_000, read_only: false });
        (request, self.calls())
    }

    fn submit(&mut self, call: RequestBody) -> mpsc::Receiver<Result<Bytes, KeeperCode>> {
        let (answer, receiver) = mpsc::channel();
        self.wire.submit(call, answer);
        receiver
    }

    fn reply(&mut self, xid: i32, zxid: u64, err: i32) -> Result<Vec<Event>, ProtocolError> {
        let events = self.wire.handle_frame(body(&ReplyHeader { xid, zxid: Zxid::from_u64(zxid), err }));
        self.wire.deliver_answers();
        events
    }

    fn event(&mut self, kind: i32, path: &str) -> Vec<Event> {
        let mut bytes = BytesMut::new();
        ReplyHeader { xid: xid::NOTIFICATION, zxid: Zxid::from_u64(u64::MAX), err: 0 }.encode(&mut bytes);
        WatcherEvent { kind, state: 3, path: path.into() }.encode(&mut bytes);
        self.wire.handle_frame(bytes.freeze()).unwrap()
    }

    fn calls(&mut self) -> Vec<(i32, RequestBody)> {
        self.frames()
            .into_iter()
            .map(|frame| {
                let mut input = Decoder::new(frame);
                let header = RequestHeader::decode(&mut input).unwrap();
                (header.xid, RequestBody::decode(header.op, &mut input).unwrap())
            })
            .collect()
    }

    fn frames(&mut self) -> Vec<Bytes> {
        let mut frames = Frames::new(1 << 20);
        frames.push(&self.wire.output().split());
        std::iter::from_fn(|| frames.next_frame().unwrap()).collect()
    }
}

fn body(record: &impl Record) -> Bytes {
    let mut bytes = BytesMut::new();
    record.encode(&mut bytes);
    bytes.freeze()
}

fn get(path: &str, watch: bool) -> RequestBody {
    RequestBody::GetData(ReadRequest { path: path.into(), watch })
}

#[test]
fn answers_are_matched_to_calls_in_order() {
    let mut server = Scripted::connected();
    let first = server.submit(get("/a", false));
    let second = server.submit(get("/b", false));
    assert_eq!(server.calls(), [(1, get("/a", false)), (2, get("/b", false))]);
    server.reply(1, 5, 0).unwrap();
    server.reply(2, 6, -101).unwrap();
    assert_eq!(first.try_recv().unwrap(), Ok(Bytes::new()));
    assert_eq!(second.try_recv().unwrap(), Err(KeeperCode::NO_NODE));
}

#[test]
fn answer_in_the_wrong_order_is_a_protocol_error() {
    let mut server = Scripted::connected();
    let _first = server.submit(get("/a", false));
    assert_eq!(server.reply(2, 5, 0), Err(ProtocolError));
    assert_eq!(Scripted::connected().reply(1, 5, 0), Err(ProtocolError), "a reply must match a call");
}

#[test]
fn pings_and_credentials_can_be_answered_before_earlier_calls() {
    let mut server = Scripted::connected();
    let call = server.submit(get("/a", false));
    server.wire.ping();
    let auth = server.submit(RequestBody::Auth(AuthPacket { kind: 0, scheme: "digest".into(), auth: None }));
    let sent: Vec<i32> = server.calls().into_iter().map(|(xid, _)| xid).collect();
    assert_eq!(sent, [1, xid::PING, xid::AUTH]);
    server.reply(xid::AUTH, 0, 0).unwrap();
    server.reply(xid::PING, 0, 0).unwrap();
    server.reply(1, 5, 0).unwrap();
    assert!(auth.try_recv().unwrap().is_ok());
    assert!(call.try_recv().unwrap().is_ok());
}

#[test]
fn refused_credentials_cause_an_event() {
    let mut server = Scripted::connected();
    let auth = server.submit(RequestBody::Auth(AuthPacket { kind: 0, scheme: "none".into(), auth: None }));
    assert_eq!(server.reply(xid::AUTH, 0, -115).unwrap(), [Event::Connection(ConnectionState::AuthFailed)]);
    assert_eq!(auth.try_recv().unwrap(), Err(KeeperCode::AUTH_FAILED));
}

#[test]
fn reconnect_sends_session_credentials_and_watches_again() {
    let mut server = Scripted::connected();
    let _auth = server.submit(RequestBody::Auth(AuthPacket { kind: 0, scheme: "digest".into(), auth: None }));
    let _watch = server.submit(get("/a", true));
    let lost = server.submit(get("/b", false));
    server.calls();
    server.reply(xid::AUTH, 0, 0).unwrap();
    server.reply(1, 0x2a, 0).unwrap();
    server.wire.fail(KeeperCode::CONNECTION_LOSS);
    assert_eq!(lost.try_recv().unwrap(), Err(KeeperCode::CONNECTION_LOSS));

    let (request, calls) = server.connect();
    assert_eq!(request.session, SessionId::from_u64(0x77));
    assert_eq!(request.password.as_deref(), Some(&b"0123456789abcdef"[..]));
    assert_eq!(request.last_zxid_seen, 0x2a);
    let [(xid::AUTH, RequestBody::Auth(_)), (xid::SET_WATCHES, RequestBody::SetWatches(watches))] = &*calls
    else {
        panic!("{calls:?}");
    };
    assert_eq!(watches.since, Zxid::from_u64(0x2a));
    assert_eq!(watches.data, ["/a".into()]);

    // The server reports a missed change with the zxid -1, which must not become the client's last zxid.
    server.reply(xid::AUTH, 0, 0).unwrap();
    assert_eq!(server.event(3, "/a"), [Event::Watch { kind: WatchKind::NodeDataChanged, path: "/a".into() }]);
    server.reply(xid::SET_WATCHES, 0x30, 0).unwrap();
    server.wire.fail(KeeperCode::CONNECTION_LOSS);
    let (request, calls) = server.connect();
    assert_eq!(request.last_zxid_seen, 0x30);
    assert_matches!(&*calls, [(xid::AUTH, _)], "a fired watch is not registered again: {calls:?}");
}

#[test]
fn event_without_a_watch_is_ignored() {
    let mut server = Scripted::connected();
    assert_eq!(server.event(1, "/a"), []);
    assert_eq!(
        server.wire.handle_frame(body(&ReplyHeader { xid: -1, zxid: Zxid::ZERO, err: 0 })),
        Err(ProtocolError)
    );
}

#[test]
fn watches_are_removed_after_the_server_has_confirmed_it() {
    let mut server = Scripted::connected();
    let _watch = server.submit(get("/a", true));
    server.calls();
    server.reply(1, 1, 0).unwrap();

    let request = |kind| RequestBody::RemoveWatches(WatchesRequest { path: "/a".into(), kind });
    let (answer, receiver) = mpsc::channel();
    assert_eq!(server.wire.remove_watches(request(1), WatchTarget::Children, false, answer), []);
    server.wire.deliver_answers();
    assert_eq!(receiver.try_recv().unwrap(), Err(KeeperCode::NO_WATCHER));
    assert_eq!(server.calls(), [], "the server is not asked to remove a watch that does not exist");

    let (answer, removed) = mpsc::channel();
    assert_eq!(server.wire.remove_watches(request(3), WatchTarget::Any, false, answer), []);
    assert_matches!(&*server.calls(), [(2, call)] if call.op() == OpCode::REMOVE_WATCHES);
    let event = Event::Watch { kind: WatchKind::DataWatchRemoved, path: "/a".into() };
    assert_eq!(server.reply(2, 1, 0).unwrap(), [event]);
    assert!(removed.try_recv().unwrap().is_ok());
}

#[test]
fn answer_is_delivered_after_the_events_before_it() {
    let mut server = Scripted::connected();
    let answer = server.submit(get("/a", false));
    server.wire.handle_frame(body(&ReplyHeader { xid: 1, zxid: Zxid::ZERO, err: 0 })).unwrap();
    assert!(answer.try_recv().is_err());
    server.wire.deliver_answers();
    assert!(answer.try_recv().is_ok());
}

#[test]
fn expired_session_is_recognised_by_the_connect_response() {
    let mut wire = Wire::new();
    wire.start_connection(1000, true);
    assert_eq!(
        wire.handle_connect_response(body(&ConnectResponse::expired(Some(false)))),
        Ok(ConnectOutcome::Expired)
    );
    assert_eq!(wire.handle_connect_response(Bytes::from_static(b"short")), Err(ProtocolError));
}
