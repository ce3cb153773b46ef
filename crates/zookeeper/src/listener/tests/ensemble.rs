//! Test helpers: in-process servers with one listener each, and a minimal client that writes ZooKeeper records directly to a
//! socket.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};

use crate::record::{
    ConnectRequest, ConnectResponse, CreateRequest, Decoder, Record, ReplyHeader, RequestBody, RequestHeader,
    encode_frame, frame_of,
};
use crate::{ServeOptions, Service, serve};
use quorate::node::{Clock, Node, SystemClock};
use quorate::peer::{Ensemble, PeerConfig, PeerEvent};
use quorate::storage::MemoryStorage;
use quorate::transport::Hub;
use quorate::types::{Acl, ClusterId, ServerId, SessionId};

/// A timeout in milliseconds for sessions and handshakes. It does not expire during a test, even on a busy machine.
pub(super) const LONG: u32 = 60 * 60 * 1_000;

pub(super) struct Servers {
    pub(super) nodes: Vec<Node>,
    pub(super) services: Vec<Service>,
    _hub: Hub,
}

impl Servers {
    /// Starts `count` servers and waits until all of them serve. Calls `options` to configure each listener, but
    /// overrides the handshake timeout with [`LONG`].
    pub(super) async fn start(count: u64, options: impl Fn() -> ServeOptions) -> Self {
        let cluster = ClusterId::new(7);
        let hub = Hub::new(cluster);
        let clock: Arc<dyn Clock> = Arc::new(SystemClock::new().unwrap());
        let servers: Vec<ServerId> = (1..=count).map(ServerId::new).collect();
        let mut nodes = Vec::new();
        let mut services = Vec::new();
        let mut events = Vec::new();
        for server in servers.clone() {
            let seed = [server.number() as u8; 32];
            let mut config = PeerConfig::new(cluster, server, Ensemble::majority(servers.clone()), seed);
            config.limits.requests_per_client = 16;
            // Very high limits, so that the leader does not drop slow followers on a busy machine.
            config.timing.init_limit = 10_000;
            config.timing.sync_limit = 10_000;
            let long = Duration::from_millis(LONG.into());
            config.timing.session_max = long;
            let transport = Arc::new(hub.join(server));
            let storage = Arc::new(MemoryStorage::new());
            let (node, driver) = Node::start(config.into(), transport, storage, Arc::clone(&clock)).unwrap();
            events.push(node.events());
            tokio::spawn(driver);
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let options = ServeOptions { handshake: long, ..options() };
            let (service, driver) = serve(&node, listener, options).unwrap();
            tokio::spawn(driver);
            nodes.push(node);
            services.push(service);
        }
        for mut events in events {
            while !matches!(events.next().await.unwrap(), PeerEvent::Serving { .. }) {}
        }
        Self { nodes, services, _hub: hub }
    }

    pub(super) fn address(&self, server: usize) -> SocketAddr {
        self.services[server].local_addr()
    }

    /// Returns a client with a session at this server.
    pub(super) async fn client(&self, server: usize) -> Client<TcpStream> {
        let mut client = Client::dial(self.address(server)).await;
        client.connect(&connect_request()).await.unwrap();
        client
    }
}

/// A client, with or without a session.
pub(super) struct Client<S> {
    pub(super) stream: S,
    pub(super) session: SessionId,
    pub(super) password: Bytes,
    pub(super) timeout: i32,
    next: i32,
}

/// A reply or a watch event: its header, and a decoder for its body.
pub(super) type Answer = (ReplyHeader, Decoder);

impl Client<TcpStream> {
    pub(super) async fn dial(address: SocketAddr) -> Self {
        Self::over(TcpStream::connect(address).await.unwrap())
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> Client<S> {
    pub(super) fn over(stream: S) -> Self {
        Self { stream, session: SessionId::NONE, password: Bytes::new(), timeout: 0, next: 1 }
    }

    /// Requests a session and returns the response, or `None` if the server closes the connection.
    pub(super) async fn connect(&mut self, request: &ConnectRequest) -> Option<ConnectResponse> {
        self.stream.write_all(&frame_of(request)).await.unwrap();
        let response = ConnectResponse::decode(&mut Decoder::new(self.frame().await?)).unwrap();
        self.session = response.session;
        self.password = response.password.clone().unwrap();
        self.timeout = response.timeout;
        Some(response)
    }

    /// Sends a request and returns its xid.
    pub(super) async fn send(&mut self, body: &RequestBody) -> i32 {
        let xid = self.next;
        self.next += 1;
        let mut frame = BytesMut::new();
        encode_frame(&mut frame, |output| {
            RequestHeader { xid, op: body.op() }.encode(output);
            body.encode(output);
        });
        self.stream.write_all(&frame).await.unwrap();
        xid
    }

    pub(super) async fn call(&mut self, body: &RequestBody) -> Answer {
        self.send(body).await;
        self.answer().await.unwrap()
    }

    /// Returns the next reply or watch event, or `None` if the server has closed the connection.
    pub(super) async fn answer(&mut self) -> Option<Answer> {
        let mut input = Decoder::new(self.frame().await?);
        let header = ReplyHeader::decode(&mut input).unwrap();
        Some((header, input))
    }

    /// Sends a request and returns the error code of the reply.
    pub(super) async fn error_of(&mut self, body: &RequestBody) -> i32 {
        self.call(body).await.0.err
    }

    async fn frame(&mut self) -> Option<Bytes> {
        let mut prefix = [0; 4];
        self.stream.read_exact(&mut prefix).await.ok()?;
        let mut frame = vec![0; u32::from_be_bytes(prefix) as usize];
        self.stream.read_exact(&mut frame).await.ok()?;
        Some(frame.into())
    }
}

pub(super) fn connect_request() -> ConnectRequest {
    ConnectRequest {
        protocol_version: 0,
        last_zxid_seen: 0,
        timeout: LONG as i32,
        session: SessionId::NONE,
        password: None,
        read_only: Some(false),
    }
}

pub(super) fn create(path: &str, flags: i32) -> RequestBody {
    RequestBody::Create(CreateRequest {
        path: path.into(),
        data: Some(Bytes::from_static(b"x")),
        acl: Acl::open(),
        flags,
    })
}
