mod local_sync;
mod log;
mod monitor;
mod overload;
mod shutdown;
mod storage;
mod turns;

use std::assert_matches;
use std::future::Future as _;
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock, Weak};
use std::task::{Context, Wake, Waker};
use std::time::Duration;

use bytes::Bytes;
use futures::executor::LocalPool;
use futures::future::RemoteHandle;
use futures::task::LocalSpawnExt as _;
use futures::{FutureExt as _, StreamExt as _};
use parking_lot::Mutex;

use super::manual_clock::ManualClock;
use super::{
    Clock, Connection, Connector as _, Delivery, Monitor, Node, NodeConfig, NodeError, NodeStopped, OpenError,
};

use crate::codec;
use crate::election::{Notification, ServerState, Vote};
use crate::peer::{
    Answer, CloseReason, ConfigError, Ensemble, Input, Message, Output, PeerConfig, PeerEvent, ReadLevel,
    Request, Role, SessionRequest, Status, WatchRequest,
};
use crate::storage::faulty::{FaultyStorage, disk_full};
use crate::storage::{MemoryStorage, Storage as _, StorageError};
use crate::transport::{Hub, HubTransport, Transport as _};
use crate::types::{
    ClientId, ClusterId, Epoch, ExpectedVersion, Lane, Now, Password, Read, RequestPath, ServerId, SessionId,
    WatchEvent, WatchEventKind, WatchMode, Write, WriteResult, Zxid,
};

/// A test fixture with one server, by default the only member of its ensemble.
struct World {
    pool: LocalPool,
    clock: ManualClock,
    node: Node,
    end: RemoteHandle<Result<(), NodeError>>,
    transport: Arc<HubTransport>,
    storage: FaultyStorage,
}

fn config() -> NodeConfig {
    let server = ServerId::new(1);
    NodeConfig::new(PeerConfig::new(ClusterId::new(1), server, Ensemble::majority([server]), [3; 32]))
}

impl World {
    fn new(config: NodeConfig) -> Self {
        Self::on(config, FaultyStorage::default())
    }

    fn on(config: NodeConfig, storage: FaultyStorage) -> Self {
        let pool = LocalPool::new();
        let clock = ManualClock::default();
        let transport = Arc::new(Hub::new(ClusterId::new(1)).join(ServerId::new(1)));
        let shared_clock: Arc<dyn Clock> = Arc::new(clock.clone());
        let (node, driver) =
            Node::start(config, Arc::clone(&transport) as _, Arc::new(storage.clone()), shared_clock)
                .unwrap();
        let end = pool.spawner().spawn_local_with_handle(driver).unwrap();
        let mut world = Self { pool, clock, node, end, transport, storage };
        world.settle();
        world
    }

    /// Runs all tasks while two seconds pass.
    fn settle(&mut self) {
        self.run_for(200);
    }

    /// Runs all tasks for this many steps of 10 ms.
    fn run_for(&mut self, steps: u32) {
        for _ in 0..steps {
            self.pool.run_until_stalled();
            self.clock.advance(Duration::from_millis(10));
        }
        self.pool.run_until_stalled();
    }

    fn connect(&mut self) -> Connection {
        let mut connection = self.node.open(session_request()).unwrap();
        self.pool.run_until_stalled();
        let first = connection.next().now_or_never();
        assert_matches!(first, Some(Some(Delivery::Connected(_))));
        connection
    }

    fn send(&mut self, connection: &mut Connection, tag: u64, request: Request) {
        connection.send(tag, request).now_or_never().expect("the request queue has space").unwrap();
        self.pool.run_until_stalled();
    }

    fn end(&mut self) -> Option<Result<(), NodeError>> {
        self.pool.run_until_stalled();
        (&mut self.end).now_or_never()
    }
}

fn session_request() -> SessionRequest {
    SessionRequest {
        resume: None,
        timeout_millis: 30_000,
        last_seen: Zxid::ZERO,
        identities: Vec::new(),
        accepts_read_only: false,
    }
}

fn deliveries(connection: &mut Connection) -> Vec<Delivery> {
    std::iter::from_fn(|| connection.next().now_or_never().flatten()).collect()
}

fn create(path: &str) -> Request {
    Request::Write { write: create_write(path), number: None }
}

fn create_write(path: &str) -> Write {
    Write::Create {
        path: path.into(),
        data: None,
        acl: crate::types::Acl::open(),
        mode: crate::types::CreateMode::PERSISTENT,
    }
}

fn multi(writes: impl Iterator<Item = Write>) -> Request {
    Request::Write { write: Write::Multi(writes.collect()), number: None }
}

#[test]
fn a_quorum_of_one_leads_and_answers() {
    let mut world = World::new(config());
    let mut connection = world.connect();
    world.send(&mut connection, 7, create("/a"));
    let answers = deliveries(&mut connection);
    assert_matches!(&answers[..], [Delivery::Reply(reply)]
            if reply.tag == 7 && matches!(reply.result, Ok(Answer::Written(WriteResult::Created { .. }))),
        "{answers:?}");
    let node = world.node.clone();
    let status = world.pool.run_until(async move { node.status().await }).unwrap();
    assert_eq!((status.role, status.serving, status.clients), (Role::Leading, true, 1));
}

#[test]
fn shutdown_returns_ok_and_disconnects_the_clients() {
    let mut world = World::new(config());
    let mut connection = world.connect();
    world.node.shutdown();
    world.node.shutdown();
    assert_eq!(world.end(), Some(Ok(())));
    assert_eq!(deliveries(&mut connection), [Delivery::Closed(CloseReason::NotServing)]);
    world.node.shutdown();
}

#[test]
fn a_server_without_handles_shuts_down() {
    let world = World::new(config());
    let World { mut pool, node, mut end, .. } = world;
    let other = node.clone();
    drop(node);
    pool.run_until_stalled();
    assert!((&mut end).now_or_never().is_none());
    drop(other);
    pool.run_until_stalled();
    assert_eq!(end.now_or_never(), Some(Ok(())));
}

#[test]
fn a_connector_reaches_the_server_and_does_not_keep_it_running() {
    let mut world = World::new(config());
    let connector = world.node.connector();
    let request = || SessionRequest {
        resume: None,
        timeout_millis: 1_000,
        last_seen: Zxid::ZERO,
        identities: Vec::new(),
        accepts_read_only: false,
    };
    let mut connection = connector.open(request()).unwrap();
    world.pool.run_until_stalled();
    assert_matches!(connection.next().now_or_never(), Some(Some(Delivery::Connected(_))));
    let World { mut pool, node, end, .. } = world;
    drop(node);
    pool.run_until_stalled();
    assert_eq!(end.now_or_never(), Some(Ok(())));
    assert_eq!(connector.open(request()).unwrap_err(), OpenError::Stopped);
}

#[test]
fn until_returns_when_the_status_changes_or_the_server_stops() {
    let mut world = World::new(config());
    let node = world.node.clone();
    let serving = world.pool.run_until(async move { node.until(|status| status.serving).await }).unwrap();
    assert_eq!((serving.role, serving.clients), (Role::Leading, 0));

    let node = world.node.clone();
    let waiting = async move { node.until(|status| status.clients == 2).await };
    let mut waiting = world.pool.spawner().spawn_local_with_handle(waiting).unwrap();
    let _one = world.connect();
    world.pool.run_until_stalled();
    assert!((&mut waiting).now_or_never().is_none());
    let _two = world.connect();
    world.pool.run_until_stalled();
    assert_eq!(waiting.now_or_never().unwrap().unwrap().clients, 2);

    let node = world.node.clone();
    let never = async move { node.until(|status| status.clients == 3).await };
    let never = world.pool.spawner().spawn_local_with_handle(never).unwrap();
    let node = world.node.clone();
    let stopped = world.pool.spawner().spawn_local_with_handle(async move { node.stop().await }).unwrap();
    world.pool.run_until_stalled();
    assert_eq!(stopped.now_or_never(), Some(()));
    assert_eq!(never.now_or_never(), Some(Err(NodeStopped)));
    assert_eq!(world.end(), Some(Ok(())));
    assert_eq!(world.node.stop().now_or_never(), Some(()), "stopping a stopped server returns at once");
}

#[test]
fn writes_do_not_wake_a_caller_that_waits_for_the_role_or_members() {
    let mut world = World::new(config());
    let node = world.node.clone();
    let checks = Arc::new(Mutex::new(0));
    let counted = Arc::clone(&checks);
    let never = move |_: &Status| {
        *counted.lock() += 1;
        false
    };
    let _waiting =
        world.pool.spawner().spawn_local_with_handle(async move { node.until_role_or_members(never).await });
    let mut connection = world.connect();
    world.send(&mut connection, 0, create("/a"));
    assert_eq!((deliveries(&mut connection).len(), *checks.lock()), (1, 1));
}

#[test]
fn written_nodes_exist_after_a_restart() {
    let mut world = World::new(config());
    let mut connection = world.connect();
    world.send(&mut connection, 1, create("/a"));
    assert_eq!(deliveries(&mut connection).len(), 1);
    let mut world = World::on(config(), world.storage.clone());
    let mut connection = world.connect();
    world.send(&mut connection, 1, create("/a"));
    let answers = deliveries(&mut connection);
    assert_matches!(&answers[..], [Delivery::Reply(reply)] if reply.result.is_err(), "{answers:?}");
}

#[test]
fn the_state_is_restored_from_a_snapshot_that_comes_in_pieces() {
    let mut config = config();
    config.peer.limits.snapshot_every = 20;
    config.peer.limits.snapshot_chunk = 100;
    let mut world = World::new(config.clone());
    let mut connection = world.connect();
    for tag in 0..50 {
        world.send(&mut connection, tag, create(&format!("/{tag}")));
    }
    world.settle();
    let recovered = futures::executor::block_on(world.storage.recover()).unwrap();
    assert!(recovered.snapshot.is_some(), "a snapshot was saved");
    let znodes = |world: &mut World| {
        let node = world.node.clone();
        let status = world.pool.run_until(async move { node.status().await }).unwrap();
        status.znodes
    };
    let before = znodes(&mut world);
    let mut world = World::on(config, world.storage.clone());
    assert_eq!(znodes(&mut world), before);
}

#[test]
fn client_that_takes_no_deliveries_is_closed_as_overloaded() {
    let mut config = config();
    config.outbound = 8;
    let mut world = World::new(config);
    let mut greedy = world.connect();
    let mut modest = world.connect();
    for tag in 0..20 {
        world.send(&mut greedy, tag, Request::Ping);
    }
    let taken = deliveries(&mut greedy);
    assert_eq!(taken.last(), Some(&Delivery::Closed(CloseReason::Overloaded)));
    assert!(taken.len() <= 8 + 2, "{} deliveries waited", taken.len());
    world.send(&mut modest, 1, Request::Ping);
    assert_matches!(&deliveries(&mut modest)[..], [Delivery::Reply(_)]);
}

#[test]
fn client_receives_all_events_of_a_large_transaction_and_of_many_watches() {
    let mut world = World::new(config());
    let mut writer = world.connect();
    let mut watcher = world.connect();
    let paths = || (0..2_500).map(|number| format!("/{number}"));
    let deleted = |deliveries: &[Delivery]| {
        let is_it = |delivery: &&Delivery| {
            matches!(delivery, Delivery::Watch(WatchEvent { kind: WatchEventKind::Deleted, .. }))
        };
        deliveries.iter().filter(is_it).count()
    };
    world.send(&mut writer, 1, multi(paths().map(|path| create_write(&path))));
    let watch = WatchRequest::Add { path: "/".into(), mode: WatchMode::PersistentRecursive };
    world.send(&mut watcher, 1, Request::Watch(watch));
    assert_eq!(deliveries(&mut watcher).len(), 1);
    let delete = |path: String| Write::Delete { path: path.as_str().into(), expected: ExpectedVersion::Any };
    world.send(&mut writer, 2, multi(paths().map(delete)));
    let received = deliveries(&mut watcher);
    assert_eq!((received.len(), deleted(&received)), (2_500, 2_500), "{:?}", received.last());

    // Another client reconnects. It had watches on all these nodes, and was disconnected while they were deleted.
    let mut late = world.connect();
    let restore = WatchRequest::Restore {
        since: Zxid::ZERO,
        data: paths().map(|path| RequestPath::from(path.as_str())).collect(),
        exist: Vec::new(),
        child: Vec::new(),
        persistent: Vec::new(),
        recursive: Vec::new(),
    };
    world.send(&mut late, 1, Request::Watch(restore));
    let mut received = deliveries(&mut late);
    // Restoring this many watches takes several steps, and the clock must advance between them.
    for _ in 0..10 {
        world.clock.advance(Duration::from_micros(1));
        world.pool.run_until_stalled();
        received.extend(deliveries(&mut late));
    }
    assert_eq!((received.len(), deleted(&received)), (2_501, 2_500), "{:?}", received.last());
}

#[test]
fn connections_are_counted_while_they_last() {
    let mut config = config();
    config.connections = 2;
    let mut world = World::new(config);
    let _one = world.connect();
    let two = world.connect();
    let request = SessionRequest {
        resume: None,
        timeout_millis: 1,
        last_seen: Zxid::ZERO,
        identities: Vec::new(),
        accepts_read_only: false,
    };
    assert_eq!(world.node.open(request).unwrap_err(), OpenError::Full);
    drop(two);
    world.pool.run_until_stalled();
    let _three = world.connect();
}

#[test]
fn events_report_the_role_and_when_the_server_serves() {
    let mut world = World::new(config());
    let mut events = world.node.events();
    world.node.shutdown();
    world.pool.run_until_stalled();
    assert_eq!(events.next().now_or_never(), Some(Some(PeerEvent::NotServing)));
    let gave_up = events.next().now_or_never().flatten();
    assert_matches!(gave_up, Some(PeerEvent::RoleChanged { role: Role::Looking, .. }));
    assert_eq!(events.next().now_or_never(), Some(None), "the server is gone");

    let storage = FaultyStorage::default();
    let pool = LocalPool::new();
    let clock = ManualClock::default();
    let transport = Arc::new(Hub::new(ClusterId::new(1)).join(ServerId::new(1)));
    let (node, driver) =
        Node::start(config(), transport, Arc::new(storage.clone()), Arc::new(clock.clone())).unwrap();
    let events = node.events();
    let end = pool.spawner().spawn_local_with_handle(driver).unwrap();
    let transport = Arc::clone(&world.transport);
    let mut world = World { pool, clock, node, end, transport, storage };
    world.settle();
    world.node.shutdown();
    world.pool.run_until_stalled();
    let events: Vec<PeerEvent> = futures::executor::block_on(events.collect());
    assert!(events.iter().any(|event| matches!(event, PeerEvent::Serving { .. })), "{events:?}");
}

#[test]
fn closed_transport_stops_the_server() {
    let hub = Hub::new(ClusterId::new(1));
    let transport = Arc::new(hub.join(ServerId::new(1)));
    let storage = Arc::new(MemoryStorage::new());
    let clock = Arc::new(ManualClock::default());
    let (_node, driver) = Node::start(config(), transport, storage, clock).unwrap();
    // Joining a second time closes the first transport.
    let _second = hub.join(ServerId::new(1));
    assert_eq!(futures::executor::block_on(driver), Err(NodeError::TransportClosed));
}

#[test]
fn scn_30_invalid_frames_are_dropped_and_the_server_still_receives_messages() {
    let hub = Hub::new(ClusterId::new(1));
    let [one, two] = [1, 2].map(ServerId::new);
    let mut pool = LocalPool::new();
    let clock = ManualClock::default();
    let start = |server| {
        let ensemble = Ensemble::majority([one, two]);
        let peer = PeerConfig::new(ClusterId::new(1), server, ensemble, [3; 32]);
        let transport = Arc::new(hub.join(server));
        let storage = Arc::new(MemoryStorage::new());
        Node::start(NodeConfig::new(peer), transport, storage, Arc::new(clock.clone())).unwrap()
    };
    let (node, driver) = start(one);
    let mut end = pool.spawner().spawn_local_with_handle(driver).unwrap();

    let vote = Vote { epoch: Epoch::ZERO, zxid: Zxid::ZERO, sid: two };
    let vote = Some(vote);
    let candidate = vote;
    let state = ServerState::Looking;
    let notification = Notification {
        state,
        round: 1,
        vote,
        candidate,
        hears_you: true,
        reaches_quorum: true,
        wants_answer: true,
    };
    let valid = codec::encode_frame(&Message::Election { ensemble: None, members: Zxid::ZERO, notification })
        .unwrap();
    let damaged = (0..valid.len()).map(|at| {
        let mut bytes = valid.to_vec();
        bytes[at] ^= 0x55;
        Bytes::from(bytes)
    });
    let foreign = [codec::encode_frame(&u64::MAX).unwrap(), codec::encode_frame(&"no message").unwrap()];
    let peer = hub.join(two);
    for frame in (0..valid.len()).map(|at| valid.slice(..at)).chain(damaged).chain(foreign) {
        peer.send(one, Lane::Urgent, frame);
        pool.run_until_stalled();
        assert!((&mut end).now_or_never().is_none());
    }
    assert_eq!(hub.dropped(), 0, "every invalid frame reached the server");

    let (_other, driver) = start(two);
    let _runs = pool.spawner().spawn_local_with_handle(driver).unwrap();
    for _ in 0..200 {
        pool.run_until_stalled();
        clock.advance(Duration::from_millis(10));
    }
    let status = pool.run_until(async move { node.status().await }).unwrap();
    assert!(status.serving && status.leader.is_some(), "{status:?}");
}

#[test]
fn invalid_configuration_is_refused() {
    let mut config = config();
    config.outbound = 0;
    assert_eq!(config.validate(), Err(ConfigError::ZeroLimit("outbound")));
    config.outbound = 1;
    config.outbound_len = 0;
    assert_eq!(config.validate(), Err(ConfigError::ZeroLimit("outbound_len")));
}

#[test]
fn stop_returns_after_the_transport_is_dropped() {
    /// A waker that records, on its first wake-up, whether the transport has already been dropped.
    struct TransportCheck(Weak<HubTransport>, OnceLock<bool>);
    impl Wake for TransportCheck {
        fn wake(self: Arc<Self>) {
            self.1.get_or_init(|| self.0.strong_count() == 0);
        }
    }
    let World { mut pool, node, transport, end: _end, .. } = World::new(config());
    let check = Arc::new(TransportCheck(Arc::downgrade(&transport), OnceLock::new()));
    drop(transport);
    let waker = Waker::from(Arc::clone(&check));
    let mut stop = Box::pin(node.stop());
    assert!(stop.as_mut().poll(&mut Context::from_waker(&waker)).is_pending());
    pool.run_until_stalled();
    assert_eq!(check.1.get(), Some(&true));
}

#[test]
fn dropped_event_readers_are_removed_without_an_event() {
    let mut world = World::new(config());
    let reader = world.node.events();
    let sink = Arc::downgrade(&reader.lost);
    drop(reader);
    let _next = world.node.events();
    world.pool.run_until_stalled();
    assert_eq!(sink.strong_count(), 0);
}

#[test]
fn usize_max_means_no_limit() {
    let max = usize::MAX;
    let config = NodeConfig {
        connections: max,
        inbound: max,
        outbound: max,
        outbound_len: max,
        events: max,
        ..config()
    };
    let mut world = World::new(config);
    let _events = world.node.events();
    world.connect();
}

#[test]
fn resuming_client_does_not_wait_for_the_recovery() {
    let transport = Arc::new(Hub::new(ClusterId::new(1)).join(ServerId::new(1)));
    let storage = Arc::new(MemoryStorage::default());
    let clock = Arc::new(ManualClock::default());
    let (node, driver) = Node::start(config(), transport, storage, clock).unwrap();
    let request = SessionRequest {
        resume: Some((SessionId::from_u64(1), Password::new([1; 16]))),
        timeout_millis: 30_000,
        last_seen: Zxid::ZERO,
        identities: Vec::new(),
        accepts_read_only: false,
    };
    assert_eq!(node.open(request.clone()).err(), Some(OpenError::Recovering));

    let mut pool = LocalPool::new();
    let _running = pool.spawner().spawn_local_with_handle(driver).unwrap();
    pool.run_until_stalled();
    assert_eq!(node.open(request).err(), None);
}
