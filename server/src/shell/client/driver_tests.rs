use std::io::{Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, mpsc};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use quorate::{SessionId, Zxid};
use quorate_zookeeper::record::{
    ConnectRequest, ConnectResponse, DataResponse, Decoder, OpCode, ReadRequest, Record, ReplyHeader,
    RequestBody, RequestHeader, encode_frame, xid,
};

use super::code::KeeperCode;
use super::event::{ConnectionState, Event};
use super::{Client, ClientState};

/// The timeout that ends a hung test. It is not a performance requirement.
const DEADLINE: Duration = Duration::from_secs(20 * 60);
/// A session timeout in milliseconds that never expires during a test.
const LONG: i32 = 60 * 60 * 1_000;
const SESSION: SessionId = SessionId::from_u64(0x77);

/// Servers that a test controls, and a client that connects to them.
struct Fixture {
    servers: Vec<TcpListener>,
    client: Client,
    events: mpsc::Receiver<Event>,
}

impl Fixture {
    fn new(servers: usize) -> Self {
        let servers: Vec<_> = (0..servers).map(|_| TcpListener::bind("127.0.0.1:0").unwrap()).collect();
        let addresses: Vec<String> =
            servers.iter().map(|server| server.local_addr().unwrap().to_string()).collect();
        let (sender, events) = mpsc::channel();
        let listener = Arc::new(move |event: &Event| sender.send(event.clone()).unwrap_or_default());
        let client =
            Client::open(addresses.join(",").parse().unwrap(), DEADLINE, false, Default::default(), listener)
                .unwrap();
        Self { servers, client, events }
    }

    /// Accepts a connection at this server and reads the connect request.
    fn accept(&self, server: usize) -> (Connection, ConnectRequest) {
        let (stream, _) = self.servers[server].accept().unwrap();
        stream.set_read_timeout(Some(DEADLINE)).unwrap();
        let mut connection = Connection(stream);
        let request = ConnectRequest::decode(&mut Decoder::new(connection.frame().unwrap())).unwrap();
        (connection, request)
    }

    /// Accepts a connection, and replies to its connect request with [`SESSION`] and `timeout`.
    fn accept_session(&self, server: usize, timeout: i32) -> (Connection, ConnectRequest) {
        let (mut connection, request) = self.accept(server);
        connection.send(&ConnectResponse {
            protocol_version: 0,
            timeout,
            session: SESSION,
            password: Some(Bytes::from_static(b"0123456789abcdef")),
            read_only: Some(false),
        });
        (connection, request)
    }

    #[track_caller]
    fn expect_state(&self, state: ConnectionState) {
        assert_eq!(self.events.recv_timeout(DEADLINE).unwrap(), Event::Connection(state));
    }
}

struct Connection(TcpStream);

impl Connection {
    /// Reads the next frame. Returns `None` at the end of the stream.
    fn frame(&mut self) -> Option<Bytes> {
        let mut len = [0; 4];
        self.0.read_exact(&mut len).ok()?;
        let mut body = vec![0; usize::try_from(u32::from_be_bytes(len)).unwrap()];
        self.0.read_exact(&mut body).ok()?;
        Some(body.into())
    }

    fn request(&mut self) -> Option<(i32, RequestBody)> {
        let mut input = Decoder::new(self.frame()?);
        let header = RequestHeader::decode(&mut input).unwrap();
        Some((header.xid, RequestBody::decode(header.op, &mut input).unwrap()))
    }

    fn send(&mut self, record: &impl Record) {
        let mut bytes = BytesMut::new();
        encode_frame(&mut bytes, |output| record.encode(output));
        self.0.write_all(&bytes).unwrap();
    }

    fn reply(&mut self, xid: i32) {
        self.send(&ReplyHeader { xid, zxid: Zxid::from_u64(1), err: 0 });
    }
}

fn get(path: &str) -> RequestBody {
    RequestBody::GetData(ReadRequest { path: path.into(), watch: false })
}

#[test]
fn expired_session_ends_the_client() {
    let fixture = Fixture::new(1);
    let (connection, request) = fixture.accept_session(0, LONG);
    assert_eq!(request.session, SessionId::NONE);
    fixture.expect_state(ConnectionState::SyncConnected);
    drop(connection);
    fixture.expect_state(ConnectionState::Disconnected);

    let pending = fixture.client.submit(get("/a"));
    let (mut connection, request) = fixture.accept(0);
    assert_eq!(request.session, SESSION);
    connection.send(&ConnectResponse::expired(Some(false)));
    fixture.expect_state(ConnectionState::Expired);
    assert_eq!(pending.wait(), Err(KeeperCode::SESSION_EXPIRED));
    assert_eq!(fixture.client.await_connection(DEADLINE), ClientState::Closed);
}

#[test]
fn client_leaves_a_silent_server_for_the_next_one() {
    let fixture = Fixture::new(2);
    let pending = fixture.client.submit(get("/a"));
    let (mut silent, _) = fixture.accept_session(0, 600);
    fixture.expect_state(ConnectionState::SyncConnected);
    // The server receives the call, followed only by the client's pings.
    while let Some((xid, _)) = silent.request() {
        assert!([1, xid::PING].contains(&xid), "{xid}");
    }
    fixture.expect_state(ConnectionState::Disconnected);
    assert_eq!(pending.wait(), Err(KeeperCode::CONNECTION_LOSS));

    let (_conn, request) = fixture.accept_session(1, 600);
    assert_eq!(request.session, SESSION);
    fixture.expect_state(ConnectionState::SyncConnected);
}

#[test]
fn client_disconnects_after_a_protocol_error() {
    let fixture = Fixture::new(1);
    let (mut connection, _) = fixture.accept_session(0, LONG);
    fixture.expect_state(ConnectionState::SyncConnected);
    connection.reply(99);
    fixture.expect_state(ConnectionState::Disconnected);
    let (mut connection, _) = fixture.accept_session(0, LONG);
    fixture.expect_state(ConnectionState::SyncConnected);
    connection.0.write_all(&[0xff; 4]).unwrap();
    fixture.expect_state(ConnectionState::Disconnected);
}

#[test]
fn client_skips_a_server_that_closes_the_connection() {
    let fixture = Fixture::new(2);
    let (connection, _) = fixture.accept(0);
    let pending = fixture.client.submit(get("/a"));
    drop(connection);
    let (mut connection, _) = fixture.accept_session(1, LONG);
    fixture.expect_state(ConnectionState::SyncConnected);
    let (xid, call) = connection.request().unwrap();
    assert_eq!(call, get("/a"), "the queued call must be sent once the client is connected");
    connection.reply(xid);
    assert_eq!(
        pending.record::<DataResponse>(),
        Err(KeeperCode::MARSHALLING_ERROR),
        "a reply without a body must fail to decode"
    );
}

#[test]
fn closing_the_client_ends_its_session() {
    let fixture = Fixture::new(1);
    let (mut connection, _) = fixture.accept_session(0, LONG);
    fixture.expect_state(ConnectionState::SyncConnected);
    std::thread::scope(|scope| {
        scope.spawn(|| fixture.client.close());
        let (xid, call) = connection.request().unwrap();
        assert_eq!(call.op(), OpCode::CLOSE_SESSION);
        connection.reply(xid);
        drop(connection);
    });
    fixture.expect_state(ConnectionState::Closed);
    assert_eq!(fixture.client.state(), ClientState::Closed);
    assert_eq!(fixture.client.submit(get("/a")).wait(), Err(KeeperCode::CONNECTION_LOSS));
}
