use std::sync::Arc;

use bytes::Bytes;
use quorate::node::Delivery;
use quorate::peer::{Answer, CloseReason, Connected, Reply, Request};
use quorate::types::{
    Acl, ClientId, Identity, Password, Read, ReadResult, SessionId, Stat, Time, WallTime, Write, WriteResult,
    ZnodePath, Zxid,
};
use quorate_zookeeper::words::WordSet;
use quorate_zookeeper::{ClientConnection, ConnectionEvent, ConnectionOptions};

/// The host of a client connection. Its node accepts every request.
pub(crate) struct Host {
    pub(crate) connection: ClientConnection,
    pub(crate) events: Vec<ConnectionEvent>,
    pub(crate) sent: Vec<u8>,
    pub(crate) had_session: bool,
}

impl Host {
    pub(crate) fn new() -> Self {
        let options = ConnectionOptions {
            outstanding: 4,
            extended_types: true,
            words: WordSet::ALL,
            super_digest: Some("super:D/InIHSb7yEEbrWz8b9l71RjZJU=".into()),
            ..ConnectionOptions::default()
        };
        let identities = vec![Identity::new("ip", "127.0.0.1")];
        Self {
            connection: ClientConnection::new(Arc::new(options), identities),
            events: Vec::new(),
            sent: Vec::new(),
            had_session: false,
        }
    }

    pub(crate) fn feed(&mut self, bytes: &[u8]) {
        self.connection.handle_bytes(Time::ZERO, bytes);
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
            match event {
                ConnectionEvent::Word(word) => self.connection.handle_text(word.as_str()),
                ConnectionEvent::SessionRequest(request) => {
                    self.had_session = true;
                    self.deliver(Delivery::Connected(Connected {
                        client: ClientId::new(1),
                        session: request.resume.map_or(SessionId::from_u64(1), |(session, _)| session),
                        password: Password::new([7; 16]),
                        timeout_millis: request.timeout_millis,
                        resumed: false,
                    }));
                }
                ConnectionEvent::Request { tag, request } => {
                    let result = Ok(answer(&request));
                    let client = ClientId::new(1);
                    let zxid = Zxid::from_u64(tag);
                    self.deliver(Delivery::Reply(Reply { client, tag, zxid, result }));
                    if request == Request::CloseSession {
                        self.deliver(Delivery::Closed(CloseReason::ClosedByClient));
                    }
                }
                _ => unreachable!("an event that this host does not know"),
            }
        }
    }

    fn deliver(&mut self, delivery: Delivery) {
        self.connection.handle_delivery(Time::ZERO, delivery);
    }
}

fn answer(request: &Request) -> Answer {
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
        Read::Children { .. } => ReadResult::Children { names: ["a"].into_iter().collect(), stat: stat() },
        Read::Acl { .. } => ReadResult::Acl { acl: Acl::open(), stat: stat() },
        Read::Ephemerals { .. } => ReadResult::Ephemerals(vec![ZnodePath::root()]),
        Read::CountDescendants { .. } => ReadResult::Count(u64::MAX),
        Read::Multi(reads) => ReadResult::Multi(reads.iter().map(|read| Ok(found(read))).collect()),
        _ => ReadResult::Data { data: Some(Bytes::from_static(b"data")), stat: stat() },
    }
}

fn stat() -> Stat {
    Stat {
        czxid: Zxid::ZERO,
        mzxid: Zxid::ZERO,
        pzxid: Zxid::ZERO,
        ctime: WallTime::from_millis(0),
        mtime: WallTime::from_millis(0),
        version: 0,
        cversion: 0,
        aversion: 0,
        ephemeral_owner: SessionId::NONE,
        data_length: 0,
        num_children: 0,
    }
}
