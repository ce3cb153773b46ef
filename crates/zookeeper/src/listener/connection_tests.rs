use std::assert_matches;
use std::net::{Ipv4Addr, SocketAddr};

use bytes::BytesMut;
use futures::task::noop_waker_ref;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream};

use crate::listener::protocol::serve_client;
use crate::record::{
    ConnectRequest, PathRequest, Record as _, RequestBody, RequestHeader, encode_frame, frame_of,
};
use crate::{ConnectionOptions, ServeOptions};
use quorate::node::{Connection, Delivery, Node, ServerEnd, SystemClock};
use quorate::peer::{Answer, CloseReason, Connected, Ensemble, PeerConfig, Reply};
use quorate::remote::RemoteClients;
use quorate::storage::MemoryStorage;
use quorate::transport::Hub;
use quorate::types::{ClientId, ClusterId, Password, ReadResult, ServerId, SessionId, Time, ZnodePath, Zxid};

use super::*;

/// A session timeout in milliseconds that does not expire during a test.
const LONG: u32 = 60 * 60 * 1_000;

/// A `ConnectionTask` with an established session. The test acts as the client through `socket`, and as the node through `node`.
struct TestConnection {
    task: ConnectionTask<DuplexStream>,
    socket: DuplexStream,
    node: ServerEnd,
    registry: Arc<crate::ConnectionRegistry>,
}

impl TestConnection {
    /// Creates a connection whose socket buffers 64 bytes, and whose node accepts only a few requests at a time.
    fn new(connection: ConnectionOptions, timeout_millis: u32) -> Self {
        let options = ServeOptions { connection: Arc::new(connection), ..ServeOptions::default() };
        let registry = Arc::clone(&options.registry);
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, 1));
        let registration = registry.register(address, false, 0, 0).unwrap();
        let node = idle_node();
        let server =
            Arc::new(Server { remote: RemoteClients::new(&node), node, options, access: Arc::default() });
        let (stream, socket) = tokio::io::duplex(64);
        let deadline = Instant::now() + server.options.handshake;
        let mut task =
            ConnectionTask::new(server, Arc::default(), registration, stream, Vec::new(), deadline).unwrap();
        task.connection.handle_bytes(Time::ZERO, &frame_of(&connect_request()));
        assert_matches!(task.connection.poll_event(), Some(ConnectionEvent::SessionRequest(_)));
        let (connection, node) = Connection::pair(ClientId::new(1), 1, 100);
        task.node = Some(connection.split());
        let connected = Connected {
            client: ClientId::new(1),
            session: SessionId::from_u64(1),
            password: Password::new([7; 16]),
            timeout_millis,
            resumed: false,
        };
        task.connection.handle_delivery(Time::ZERO, Delivery::Connected(connected));
        task.connection.output().clear();
        Self { task, socket, node, registry }
    }

    fn send(&mut self, bodies: impl Iterator<Item = RequestBody>) {
        for (body, xid) in bodies.zip(1..) {
            let mut frame = BytesMut::new();
            encode_frame(&mut frame, |output| {
                RequestHeader { xid, op: body.op() }.encode(output);
                body.encode(output);
            });
            self.task.connection.handle_bytes(Time::ZERO, &frame);
        }
    }

    fn reply(&mut self, tag: u64, answer: Answer) {
        let client = ClientId::new(1);
        let zxid = Zxid::ZERO;
        self.node.outbound.deliver(Delivery::Reply(Reply { client, tag, zxid, result: Ok(answer) })).unwrap();
    }

    /// Makes the node send a reply so long that the output is full and no more deliveries are taken.
    fn fill(&mut self) {
        self.send(std::iter::once(RequestBody::GetEphemerals(PathRequest { path: "/".into() })));
        let path = ZnodePath::parse(format!("/{}", "n".repeat(FULL_OUTPUT + 10_000))).unwrap();
        self.reply(0, Answer::Found(ReadResult::Ephemerals(vec![path])));
    }
}

/// Returns a node that does nothing, because its driver is dropped.
fn idle_node() -> Node {
    let cluster = ClusterId::new(1);
    let server = ServerId::new(1);
    let config = PeerConfig::new(cluster, server, Ensemble::majority([server]), [1; 32]);
    let transport = Arc::new(Hub::new(cluster).join(server));
    let clock = Arc::new(SystemClock::new().unwrap());
    Node::start(config.into(), transport, Arc::new(MemoryStorage::new()), clock).unwrap().0
}

fn connect_request() -> ConnectRequest {
    ConnectRequest {
        protocol_version: 0,
        last_zxid_seen: 0,
        timeout: 10_000,
        session: SessionId::NONE,
        password: None,
        // Such a client is answered without the heartbeats that a node would have to acknowledge.
        read_only: Some(true),
    }
}

fn sync() -> RequestBody {
    RequestBody::Sync(PathRequest { path: "/".repeat(300).into() })
}

#[tokio::test]
async fn client_that_reads_nothing_for_a_session_timeout_is_disconnected() {
    let mut test = TestConnection::new(ConnectionOptions::default(), 50);
    test.fill();
    let TestConnection { task, socket, node, registry } = test;
    // The client never learns that its session has expired, because it does not read the earlier output.
    node.outbound.close(CloseReason::Expired);
    assert_eq!(registry.len(), 1);
    task.await;
    assert!(registry.is_empty());
    drop(socket);
}

#[tokio::test]
async fn client_that_reads_nothing_is_disconnected_while_its_last_requests_are_answered() {
    let mut test = TestConnection::new(ConnectionOptions::default(), 50);
    test.fill();
    test.send(std::iter::once(sync()));
    // After an invalid frame, no more requests are accepted.
    test.task.connection.handle_bytes(Time::ZERO, &[0xff; 4]);
    assert!(test.task.connection.is_open() && !test.task.connection.wants_bytes());
    test.task.await;
    drop(test.socket);
}

#[tokio::test]
async fn timeout_of_a_client_restarts_when_it_reads_a_little() {
    let mut test = TestConnection::new(ConnectionOptions::default(), LONG);
    let mut context = Context::from_waker(noop_waker_ref());
    let mut deadline = |task: &mut ConnectionTask<DuplexStream>| {
        assert!(Pin::new(&mut *task).poll(&mut context).is_pending());
        task.stalled.as_ref().map(|stalled| stalled.deadline())
    };
    assert_eq!(deadline(&mut test.task), None);
    test.fill();
    let first = deadline(&mut test.task).expect("the output is full");
    assert_eq!(deadline(&mut test.task), Some(first));
    test.socket.read_exact(&mut [0; 32]).await.unwrap();
    assert!(deadline(&mut test.task).expect("the output is still full") > first);
    test.task.connection.output().advance(20_000);
    assert_eq!(deadline(&mut test.task), None);
}

#[tokio::test]
async fn requests_that_wait_for_unsent_output_continue_when_it_is_sent() {
    let options = ConnectionOptions { unsent_len: 100, outstanding: 1, ..ConnectionOptions::default() };
    let mut test = TestConnection::new(options, LONG);
    test.send([sync(), sync()].into_iter());
    test.reply(0, Answer::Done);
    let TestConnection { task, mut socket, mut node, .. } = test;
    let mut task = Box::pin(task);
    let mut context = Context::from_waker(noop_waker_ref());
    assert!(task.as_mut().poll(&mut context).is_pending());
    assert_eq!(node.inbound.next().now_or_never().unwrap().unwrap().0, 0);
    assert!(node.inbound.next().now_or_never().is_none(), "the second request must wait");
    let _task = tokio::spawn(task);
    socket.read_exact(&mut [0; 320]).await.unwrap();
    let second = node.inbound.next().await;
    assert_eq!(second.unwrap().0, 1);
}

#[tokio::test]
async fn at_the_limit_for_all_clients_only_those_without_outstanding_requests_are_read() {
    let mut context = Context::from_waker(noop_waker_ref());
    let mut test = TestConnection::new(ConnectionOptions::default(), LONG);
    Arc::get_mut(&mut test.task.server).unwrap().options.outstanding_len = 100;
    test.send(std::iter::once(sync()));
    // Send the beginning of a frame, byte by byte.
    test.socket.write_all(&[0]).await.unwrap();
    assert!(test.task.read(&mut context).unwrap(), "the registry does not count the request yet");
    test.socket.write_all(&[0]).await.unwrap();
    test.task.registration.update(&mut test.task.connection);
    assert!(!test.task.read(&mut context).unwrap(), "the outstanding request exceeds the limit");
    test.reply(0, Answer::Done);
    assert!(test.task.run_round(&mut context).unwrap());
    test.task.registration.update(&mut test.task.connection);
    assert!(test.task.read(&mut context).unwrap(), "reading must resume after the reply");
}

#[tokio::test]
async fn socket_is_read_again_when_the_node_accepts_requests() {
    let mut test = TestConnection::new(ConnectionOptions::default(), LONG);
    let mut context = Context::from_waker(noop_waker_ref());
    // Send as many requests as the node accepts, and one that has to wait.
    let mut sent = 0;
    while test.task.delayed.is_none() {
        test.send(std::iter::once(sync()));
        sent += 1;
        test.task.handle_events(&mut context);
        assert!(sent < 10, "the node must stop accepting requests at some point");
    }
    test.socket.write_all(&[0]).await.unwrap();
    assert!(!test.task.run_round(&mut context).unwrap(), "reading must pause while a request waits");
    assert!(test.node.inbound.next().now_or_never().is_some());
    assert!(test.task.run_round(&mut context).unwrap(), "the waiting request was not sent");
    assert!(test.task.run_round(&mut context).unwrap(), "reading from the socket must resume");
    assert!(!test.task.run_round(&mut context).unwrap());
}

#[tokio::test(start_paused = true)]
async fn first_bytes_do_not_extend_the_time_for_getting_a_session() {
    let options = ServeOptions::default();
    let node = idle_node();
    let limit = options.handshake;
    let address = SocketAddr::from((Ipv4Addr::LOCALHOST, 1));
    let registration = options.registry.register(address, false, 0, 0).unwrap();
    let server =
        Arc::new(Server { remote: RemoteClients::new(&node), node, options, access: Arc::default() });
    let (stream, mut socket) = tokio::io::duplex(64);
    let began = Instant::now();
    let client = async {
        tokio::time::sleep(limit / 2).await;
        socket.write_all(&frame_of(&connect_request())[..20]).await.unwrap();
        assert_eq!(socket.read(&mut [0; 1]).await.unwrap(), 0);
    };
    tokio::join!(serve_client(server, Arc::default(), registration, stream, Vec::new()), client);
    assert_eq!(began.elapsed(), limit);
}
