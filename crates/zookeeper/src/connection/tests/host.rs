//! A test host for one connection. It stands in for the server, and by default accepts every request. It also decodes
//! the replies that a client would receive.

use bytes::{Bytes, BytesMut};

use crate::record::frame_of;
use quorate::types::{
    Acl, ClientId, Read, ReadResult, Refusal, Stat, WallTime, Write, WriteResult, ZnodePath,
};

use super::super::*;

pub(super) const SESSION: SessionId = SessionId::from_u64(0x1_0000_0001);
pub(super) const PASSWORD: [u8; 16] = *b"sixteen bytes ok";
pub(super) const ZXID: Zxid = Zxid::from_u64(0x1_0000_0042);

/// Hosts one connection: answers its events at once, and records the events and the output.
pub(super) struct Host {
    pub(super) connection: ClientConnection,
    pub(super) events: Vec<ConnectionEvent>,
    pub(super) sent: Vec<u8>,
    /// If set, the host refuses every request except [`Request::Ping`] with this error.
    pub(super) refusal: Option<Refusal>,
    /// Whether events are only recorded, and not answered.
    pub(super) is_silent: bool,
}

/// A reply as a client sees it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct ClientReply {
    pub(super) xid: i32,
    pub(super) err: i32,
    pub(super) body: Bytes,
}

impl Host {
    pub(super) fn new(options: ConnectionOptions) -> Self {
        let identities = vec![Identity::new("ip", "127.0.0.1")];
        Self {
            connection: ClientConnection::new(Arc::new(options), identities),
            events: Vec::new(),
            sent: Vec::new(),
            refusal: None,
            is_silent: false,
        }
    }

    /// Creates a host whose client has a session. The events and the output of the handshake are discarded.
    pub(super) fn open() -> Self {
        Self::open_with(ConnectionOptions::default())
    }

    pub(super) fn open_with(options: ConnectionOptions) -> Self {
        let mut host = Self::new(options);
        host.feed(&frame_of(&connect_request()));
        assert!(host.connection.is_open());
        host.events.clear();
        host.sent.clear();
        host
    }

    pub(super) fn feed(&mut self, bytes: &[u8]) {
        self.connection.handle_bytes(Time::ZERO, bytes);
        self.settle();
    }

    pub(super) fn call(&mut self, xid: i32, body: &RequestBody) {
        self.feed(&request_frame(xid, body));
    }

    pub(super) fn deliver(&mut self, delivery: Delivery) {
        self.connection.handle_delivery(Time::ZERO, delivery);
        self.settle();
    }

    pub(super) fn reply(&mut self, tag: u64, result: Result<Answer, Refusal>) {
        self.deliver(Delivery::Reply(Reply { client: ClientId::new(1), tag, zxid: ZXID, result }));
    }

    /// Returns the replies and watch events in the recorded output.
    pub(super) fn replies(&self) -> Vec<ClientReply> {
        let mut frames = Frames::new(usize::MAX >> 1);
        frames.push(&self.sent);
        let mut replies = Vec::new();
        while let Some(frame) = frames.next_frame().unwrap() {
            let mut input = Decoder::new(frame.clone());
            let ReplyHeader { xid, err, .. } = ReplyHeader::decode(&mut input).unwrap();
            replies.push(ClientReply { xid, err, body: frame.slice(16..) });
        }
        assert_eq!(frames.buffered_len(), 0);
        replies
    }

    /// Returns the xid and the error code of each reply.
    pub(super) fn headers(&self) -> Vec<(i32, i32)> {
        self.replies().into_iter().map(|reply| (reply.xid, reply.err)).collect()
    }

    fn settle(&mut self) {
        loop {
            self.handle_events();
            let output = std::mem::take(self.connection.output());
            if output.is_empty() {
                return;
            }
            self.sent.extend_from_slice(&output);
            self.connection.handle_sent(Time::ZERO);
        }
    }

    fn handle_events(&mut self) {
        while let Some(event) = self.connection.poll_event() {
            self.events.push(event.clone());
            if self.is_silent {
                continue;
            }
            match event {
                ConnectionEvent::Word(word) => self.connection.handle_text(word.as_str()),
                ConnectionEvent::SessionRequest(request) => {
                    let session = request.resume.map_or(SESSION, |(session, _)| session);
                    self.connection.handle_delivery(Time::ZERO, connected(session, request.timeout_millis));
                }
                ConnectionEvent::Request { tag, request } => {
                    let closes_session = request == Request::CloseSession;
                    let result = match self.refusal {
                        Some(refusal) if request != Request::Ping => Err(refusal),
                        _ => Ok(accept(&request)),
                    };
                    let reply = Reply { client: ClientId::new(1), tag, zxid: ZXID, result };
                    self.connection.handle_delivery(Time::ZERO, Delivery::Reply(reply));
                    if closes_session {
                        let closed = Delivery::Closed(CloseReason::ClosedByClient);
                        self.connection.handle_delivery(Time::ZERO, closed);
                    }
                }
            }
        }
    }
}

pub(super) fn connect_request() -> ConnectRequest {
    ConnectRequest {
        protocol_version: 0,
        last_zxid_seen: 0,
        timeout: 10_000,
        session: SessionId::NONE,
        password: Some(Bytes::from_static(&[0; 16])),
        read_only: Some(false),
    }
}

pub(super) fn connected(session: SessionId, timeout_millis: u32) -> Delivery {
    Delivery::Connected(Connected {
        client: ClientId::new(1),
        session,
        password: Password::new(PASSWORD),
        timeout_millis,
        resumed: false,
    })
}

pub(super) fn request_frame(xid: i32, body: &RequestBody) -> BytesMut {
    let mut frame = BytesMut::new();
    encode_frame(&mut frame, |output| {
        RequestHeader { xid, op: body.op() }.encode(output);
        body.encode(output);
    });
    frame
}

/// Returns a frame with a header and any bytes after it.
pub(super) fn raw_frame(xid: i32, op: i32, body: &[u8]) -> BytesMut {
    let mut frame = BytesMut::new();
    encode_frame(&mut frame, |output| {
        RequestHeader { xid, op: OpCode::new(op) }.encode(output);
        output.extend_from_slice(body);
    });
    frame
}

pub(super) fn stat() -> Stat {
    Stat {
        czxid: ZXID,
        mzxid: ZXID,
        pzxid: ZXID,
        ctime: WallTime::from_millis(1),
        mtime: WallTime::from_millis(1),
        version: 0,
        cversion: 0,
        aversion: 0,
        ephemeral_owner: SessionId::NONE,
        data_length: 0,
        num_children: 0,
    }
}

fn accept(request: &Request) -> Answer {
    match request {
        Request::Write { write, .. } => Answer::Written(written(write)),
        Request::Read { read, .. } => Answer::Found(found(read)),
        Request::WhoAmI => Answer::Identities(vec![Identity::new("digest", "ann:hash")]),
        _ => Answer::Done,
    }
}

fn written(write: &Write) -> WriteResult {
    match write {
        Write::Create { path, .. } => {
            WriteResult::Created { path: path.parse().unwrap_or_else(|_| ZnodePath::root()), stat: stat() }
        }
        Write::SetData { .. } => WriteResult::DataSet(stat()),
        Write::SetAcl { .. } => WriteResult::AclSet(stat()),
        Write::Check { .. } => WriteResult::Checked,
        Write::Multi(writes) => WriteResult::Multi(writes.iter().map(written).collect()),
        _ => WriteResult::Deleted,
    }
}

fn found(read: &Read) -> ReadResult {
    match read {
        Read::Exists { .. } => ReadResult::Stat(stat()),
        Read::Children { .. } => {
            ReadResult::Children { names: ["a", "b"].into_iter().collect(), stat: stat() }
        }
        Read::Acl { .. } => ReadResult::Acl { acl: Acl::open(), stat: stat() },
        Read::Ephemerals { .. } => ReadResult::Ephemerals(vec![ZnodePath::parse("/e").unwrap()]),
        Read::CountDescendants { .. } => ReadResult::Count(7),
        Read::Multi(reads) => ReadResult::Multi(reads.iter().map(|read| Ok(found(read))).collect()),
        _ => ReadResult::Data { data: Some(Bytes::from_static(b"data")), stat: stat() },
    }
}
