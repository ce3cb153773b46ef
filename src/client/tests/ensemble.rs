//! Tests of the client against a whole ensemble. They are deterministic: everything runs in one thread, on a clock that
//! jumps from deadline to deadline.

use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::FutureExt as _;
use futures::executor::{LocalPool, LocalSpawner};
use futures::future::{AbortHandle, abortable, join_all};
use futures::task::LocalSpawnExt as _;
use parking_lot::Mutex;

use super::super::servers::Servers;
use super::super::{Client, ClientError, ClientOptions, SessionState, WatchItem};

use crate::node::manual_clock::ManualClock;
use crate::node::{Clock, Connection, Connector, Node, NodeConfig, NodeError, OpenError};
use crate::peer::{Ensemble, PeerConfig, Role, SessionRequest};
use crate::storage::faulty::{FaultyStorage, disk_full};
use crate::transport::Hub;
use crate::types::{ClusterId, CreateMode, ErrorCode, ExpectedVersion, ServerId, WatchEventKind};

/// The slot of one server, which is empty while the server is down.
#[derive(Clone, Default)]
pub(super) struct ServerSlot(Arc<Mutex<Option<(Node, AbortHandle)>>>);

impl ServerSlot {
    pub(super) fn node(&self) -> Option<Node> {
        self.0.lock().as_ref().map(|(node, _)| node.clone())
    }
}

impl Connector for ServerSlot {
    fn open(&self, request: SessionRequest) -> Result<Connection, OpenError> {
        self.node().ok_or(OpenError::Stopped)?.open(request)
    }
}

pub(super) struct World {
    pool: LocalPool,
    pub(super) spawner: LocalSpawner,
    pub(super) clock: ManualClock,
    hub: Hub,
    pub(super) stores: Vec<FaultyStorage>,
    pub(super) slots: Vec<ServerSlot>,
    starts: u8,
    tune: fn(&mut PeerConfig),
    /// Connects the clients as if they were in another process.
    #[cfg(feature = "tokio-no-provider")]
    remote: Option<super::remote::RemoteServers>,
}

impl World {
    pub(super) fn new(servers: usize) -> Self {
        Self::tuned(servers, |_| {})
    }

    pub(super) fn tuned(servers: usize, tune: fn(&mut PeerConfig)) -> Self {
        let pool = LocalPool::new();
        let mut world = Self {
            spawner: pool.spawner(),
            pool,
            clock: ManualClock::default(),
            hub: Hub::new(ClusterId::new(5)),
            stores: (0..servers).map(|_| FaultyStorage::default()).collect(),
            slots: (0..servers).map(|_| ServerSlot::default()).collect(),
            starts: 0,
            tune,
            #[cfg(feature = "tokio-no-provider")]
            remote: None,
        };
        #[cfg(feature = "tokio-no-provider")]
        if super::remote::is_remote() {
            world.remote = Some(super::remote::RemoteServers::new(&world.spawner));
        }
        for index in 0..servers {
            world.start(index);
        }
        world
    }

    pub(super) fn start(&mut self, index: usize) {
        self.starts += 1;
        let ids = (1..=self.stores.len() as u64).map(ServerId::new);
        let server = ServerId::new(index as u64 + 1);
        let seed = [self.starts; 32];
        let mut peer = PeerConfig::new(self.hub.cluster(), server, Ensemble::majority(ids), seed);
        (self.tune)(&mut peer);
        let transport = Arc::new(self.hub.join(server));
        let storage = Arc::new(self.stores[index].clone());
        let clock: Arc<dyn Clock> = Arc::new(self.clock.clone());
        let (node, driver) = Node::start(NodeConfig::new(peer), transport, storage, clock).unwrap();
        let (driver, abort) = abortable(driver);
        let broken = Arc::clone(&self.stores[index].broken);
        let running = async move {
            if let Ok(Err(error)) = driver.await {
                assert!(broken.load(Ordering::Relaxed), "a server stopped by itself: {error}");
                assert_eq!(error, NodeError::Storage(disk_full()));
            }
        };
        self.spawner.spawn_local(running).unwrap();
        *self.slots[index].0.lock() = Some((node, abort));
    }

    /// Stops a server between two polls of its driver, without a clean shutdown.
    pub(super) fn crash(&mut self, index: usize) {
        let (_, abort) = self.slots[index].0.lock().take().expect("the server must be running");
        abort.abort();
        self.pool.run_until_stalled();
    }

    /// Like `crash`, but only after every task has been polled `rounds` more times.
    fn crash_after(&mut self, index: usize, rounds: usize) {
        let slot = self.slots[index].clone();
        let crash = async move {
            for _ in 0..rounds {
                futures::pending!();
            }
            let (_, abort) = slot.0.lock().take().expect("the server must be running");
            abort.abort();
        };
        // This task wakes itself each time it is polled, so it runs after all other tasks that are awake.
        let mut crash = Box::pin(crash);
        let awake = std::future::poll_fn(move |context| {
            let turn = crash.as_mut().poll(context);
            context.waker().wake_by_ref();
            turn
        });
        self.spawner.spawn_local(awake).unwrap();
    }

    fn servers(&self, slots: Vec<ServerSlot>, _options: &ClientOptions) -> Servers {
        #[cfg(feature = "tokio-no-provider")]
        if let Some(remote) = &self.remote {
            return remote.of(slots, Arc::new(self.clock.clone()), _options.clone());
        }
        Servers::Connectors(slots.into_iter().map(|slot| Arc::new(slot) as Arc<dyn Connector>).collect())
    }

    /// Returns a client that first tries the server at index `first`.
    pub(super) fn client(&mut self, first: usize, window: usize) -> Client {
        self.client_with(first, ClientOptions { window, ..ClientOptions::new([9; 32]) })
    }

    fn client_with(&mut self, first: usize, options: ClientOptions) -> Client {
        let mut slots = self.slots.clone();
        slots.rotate_left(first);
        let servers = self.servers(slots, &options);
        let (client, driver) = Client::with_servers(servers, Arc::new(self.clock.clone()), options).unwrap();
        self.spawner.spawn_local(driver).unwrap();
        client
    }

    /// Advances the clock until the future is done.
    pub(super) fn run<T: 'static>(&mut self, future: impl Future<Output = T> + 'static) -> T {
        let done = Arc::new(Mutex::new(None));
        let result = Arc::clone(&done);
        self.spawner.spawn_local(async move { *result.lock() = Some(future.await) }).unwrap();
        let begin = self.clock.now().time;
        loop {
            self.pool.run_until_stalled();
            if let Some(outcome) = done.lock().take() {
                return outcome;
            }
            assert!(
                self.clock.now().time.since(begin) < Duration::from_secs(120),
                "the future did not complete within 120 simulated seconds"
            );
            self.clock.advance_to_next();
        }
    }

    pub(super) fn run_for(&mut self, duration: Duration) {
        let sleep = self.clock.sleep_until(self.clock.now().time + duration);
        self.run(sleep);
    }

    /// Returns the server that leads, once it serves clients.
    pub(super) fn leader(&mut self) -> usize {
        for _ in 0..1_000 {
            for index in 0..self.slots.len() {
                let Some(node) = self.slots[index].node() else { continue };
                let status = self.run(async move { node.status().await }).unwrap();
                if status.role == Role::Leading && status.serving {
                    return index;
                }
            }
            self.run_for(Duration::from_millis(10));
        }
        panic!("no server leads");
    }
}

#[test]
pub(super) fn three_servers_elect_a_leader_and_any_of_them_answers() {
    let mut world = World::new(3);
    let leader = world.leader();
    for first in 0..3 {
        let client = world.client(first, 16);
        let outcome = world.run(async move {
            let path = format!("/by-{first}");
            let created = client.create(path.as_str(), "one").await?;
            assert_eq!(created.path.as_str(), path);
            let stat = client.set(path.as_str(), "two").version(0).await?;
            assert_eq!(stat.version, 1);
            let stale = client.set(path.as_str(), "three").version(0).await.unwrap_err();
            assert!(stale.is(ErrorCode::BadVersion));
            let data = client.get(path.as_str()).linearizable().await?;
            assert_eq!(data.bytes(), "two");
            assert_eq!(client.exists("/nowhere").await?, None);
            let multi = client.multi().check(path.as_str(), ExpectedVersion::Exactly(1)).create(
                "/m",
                "",
                CreateMode::PERSISTENT,
            );
            assert_eq!(multi.await?.len(), 2);
            client.delete("/m").await?;
            assert!(client.children("/").await?.names.iter().any(|name| **name == path[1..]));
            client.close().await
        });
        assert_eq!(outcome, Ok(()), "server {first}, leader {leader}");
    }
    let digests: Vec<_> = (0..3)
        .map(|index| {
            let node = world.slots[index].node().unwrap();
            let status = world.run(async move { node.status().await }).unwrap();
            (status.applied, status.digest)
        })
        .collect();
    assert!(digests.iter().all(|digest| *digest == digests[0]), "{digests:?}");
}

#[test]
pub(super) fn create_makes_missing_parents_and_only_absent_nodes() {
    let mut world = World::new(3);
    let client = world.client(0, 16);
    let outcome = world.run(async move {
        let made = client.create("/a/b/c/n-", "x").sequential().with_parents().await?;
        assert_eq!(made.path.as_str(), "/a/b/c/n-0000000000");
        assert_eq!(client.get("/a/b").await?.data, None);
        // The parents now exist, so the second create needs only one transaction.
        let again = client.create("/a/b/c/n-", "x").sequential().with_parents().await?;
        assert_eq!(Some(again.stat.czxid), made.stat.czxid.next());

        assert!(client.create("/d/e", "one").if_absent().with_parents().await?.is_some());
        assert_eq!(client.create("/d/e", "two").with_parents().if_absent().await?, None);
        assert_eq!(client.get("/d/e").await?.text().unwrap(), "one");
        let refused = client.create("/x/../y/z", "").with_parents().if_absent().await.unwrap_err();
        assert_eq!(refused.code(), Some(ErrorCode::NoNode));
        assert_eq!(client.exists("/x").await?, None, "for an invalid path, no parents are created");
        let with_timeout = client.with_timeout(Duration::from_secs(30));
        assert!(with_timeout.create("/f/g", "").with_parents().if_absent().await?.is_some());
        Ok::<_, ClientError>(())
    });
    assert_eq!(outcome, Ok(()));
}

#[test]
pub(super) fn timeout_covers_all_requests_of_a_composed_call() {
    let mut world = World::new(3);
    world.leader();
    let client = world.client(0, 16);
    let first = client.clone();
    world.run(async move { first.connected().await }).unwrap();
    // Without a quorum, no write is answered.
    world.crash(1);
    world.crash(2);
    let clock = world.clock.clone();
    let (outcome, took) = world.run(async move {
        let since = clock.now().time;
        let outcome = client.with_timeout(Duration::from_secs(2)).create("/a/b", "").with_parents().await;
        (outcome, clock.now().time.since(since))
    });
    assert_eq!(outcome, Err(ClientError::TimedOut));
    assert!(took >= Duration::from_secs(2) && took < Duration::from_secs(3), "{took:?}");
}

#[test]
pub(super) fn client_keeps_a_server_running_only_if_it_owns_the_node() {
    let mut world = World::new(1);
    let node = world.slots[0].node().unwrap();
    let options = ClientOptions::new([8; 32]);
    let (client, driver) = Client::new([&node], node.clock(), options.clone()).unwrap();
    world.spawner.spawn_local(driver).unwrap();
    let first = client.clone();
    world.run(async move { first.connected().await }).unwrap();
    drop(node);
    drop(world.slots[0].0.lock().take());
    world.pool.run_until_stalled();
    assert_eq!(client.state(), SessionState::Disconnected);

    // A client that is given the `Node` itself keeps it running.
    let mut world = World::new(1);
    let (node, _abort) = world.slots[0].0.lock().take().unwrap();
    let clock = node.clock();
    let (client, driver) = Client::new([node], clock, options).unwrap();
    world.spawner.spawn_local(driver).unwrap();
    let first = client.clone();
    world.run(async move { first.create("/held", "").await }).unwrap();
    assert_eq!(client.state(), SessionState::Connected);
}

#[test]
pub(super) fn client_follows_a_server_that_restarts_in_the_same_process() {
    let mut world = World::new(1);
    let connector = world.slots[0].node().unwrap().connector();
    let clock = Arc::new(world.clock.clone());
    let (client, driver) = Client::new([connector.clone()], clock, ClientOptions::new([8; 32])).unwrap();
    world.spawner.spawn_local(driver).unwrap();
    let first = client.clone();
    let session = world.run(async move { first.connected().await }).unwrap();
    for round in 0..3 {
        world.crash(0);
        world.run_for(Duration::from_secs(1));
        assert_eq!(client.state(), SessionState::Disconnected);
        world.start(0);
        connector.set_node(&world.slots[0].node().unwrap());
        let writer = client.clone();
        world.run(async move { writer.create(format!("/{round}"), "").await }).unwrap();
        assert_eq!(client.session_id(), Some(session));
    }
    // Once the test drops its clone, the client's connector can never be pointed at a restarted server.
    drop(connector);
    world.crash(0);
    let reader = client.clone();
    assert_eq!(world.run(async move { reader.get("/").await }), Err(ClientError::ServersStopped));
    assert_eq!(client.state(), SessionState::Closed);
}

#[test]
pub(super) fn writes_pending_during_a_crash_are_executed_once_and_in_order() {
    // One client connects to the leader and another to a follower. Even iterations crash the leader, and odd iterations
    // crash that follower. Later iterations poll all tasks more often before the crash. Some crashes hit the moment at
    // which writes are committed but not answered.
    for rounds in 0..40 {
        let mut world = World::new(3);
        let leader = world.leader();
        let attached = [leader, (leader + 1) % 3];
        let clients = attached.map(|server| world.client(server, 64));
        for (index, client) in clients.iter().enumerate() {
            let client = client.clone();
            world.run(async move { client.create(format!("/q{index}"), "").await }).unwrap();
        }
        world.crash_after(attached[rounds % 2], rounds / 2);
        let outcome = world.run(async move {
            join_all(clients.iter().enumerate().map(|(index, client)| {
                join_all((0..20).map(move |_| {
                    let create = client.create(format!("/q{index}/n-"), "").sequential();
                    async move { create.await.unwrap().path.name().to_owned() }
                }))
            }))
            .await
        });
        // No sequence number is missing or was used twice, and each answer belongs to its own write.
        let expected: Vec<String> = (0..20).map(|number| format!("n-{number:010}")).collect();
        for names in outcome {
            assert_eq!(names, expected, "after {rounds} rounds");
        }
    }
}

#[test]
pub(super) fn acknowledged_writes_and_sessions_survive_a_crash_of_all_servers() {
    let mut world = World::new(3);
    let client = world.client(0, 16);
    let writer = client.clone();
    let session = world.run(async move {
        writer.create("/kept", "data").await.unwrap();
        writer.create("/mine", "").ephemeral().await.unwrap();
        writer.connected().await.unwrap()
    });
    for index in 0..3 {
        world.crash(index);
    }
    // This is much longer than the session timeout. Without a leader, no session expires.
    world.run_for(Duration::from_secs(60));
    assert_eq!(client.state(), SessionState::Disconnected);
    for index in 0..3 {
        world.start(index);
    }
    let reader = client.clone();
    let (data, owner) = world.run(async move {
        let data = reader.get("/kept").await.unwrap();
        (data.bytes(), reader.exists("/mine").await.unwrap().unwrap().ephemeral_owner)
    });
    assert_eq!(data, "data");
    assert_eq!(owner, session);
    assert_eq!(client.session_id(), Some(session));
}

#[test]
pub(super) fn client_notices_that_its_servers_have_lost_all_data() {
    let mut world = World::new(3);
    let client = world.client(0, 16);
    let writer = client.clone();
    world.run(async move { writer.create("/a", "").ephemeral().await }).unwrap();
    for index in 0..3 {
        world.crash(index);
    }
    for index in 0..3 {
        world.stores[index] = FaultyStorage::default();
        world.start(index);
    }
    let late = client.clone();
    assert_eq!(world.run(async move { late.get("/a").await.map(drop) }), Err(ClientError::OtherHistory));
    assert_eq!(client.state(), SessionState::Expired);
    let new = world.client(0, 16);
    world.run(async move { new.create("/a", "").await }).unwrap();
}

#[test]
pub(super) fn watches_miss_no_event_when_their_server_crashes() {
    let mut world = World::new(3);
    let leader = world.leader();
    let away = (leader + 1) % 3;
    let watcher = world.client(away, 16);
    let writer = world.client(leader, 16);
    let (mut persistent, one_shot) = {
        let watcher = watcher.clone();
        let writer = writer.clone();
        world.run(async move {
            writer.create("/w", "").await.unwrap();
            let persistent = watcher.watch("/w").recursive().await.unwrap();
            let one_shot = watcher.get("/w").watch().await.unwrap().watch;
            (persistent, one_shot)
        })
    };
    for round in 0..30 {
        let path = format!("/w/{round}");
        let writer = writer.clone();
        world.run(async move { writer.create(path, "").await.unwrap() });
        if round == 10 {
            world.crash(away);
        }
    }
    let writer = writer.clone();
    world.run(async move { writer.set("/w", "x").await.unwrap() });
    let fired = world.run(one_shot).unwrap();
    assert_eq!((fired.kind, fired.path.as_str()), (WatchEventKind::DataChanged, "/w"));
    let seen = world.run(async move {
        let mut seen = Vec::new();
        loop {
            match persistent.next().await {
                Some(WatchItem::Event(event)) if event.path.as_str() == "/w" => return seen,
                Some(WatchItem::Event(event)) => seen.push((event.kind, event.path.name().to_owned())),
                other => panic!("{other:?}"),
            }
        }
    });
    let expected: Vec<_> = (0..30).map(|round| (WatchEventKind::Created, round.to_string())).collect();
    assert_eq!(seen, expected);
}

#[test]
pub(super) fn sessions_end_by_close_or_by_local_expiry() {
    let mut world = World::new(3);
    let owner = world.client(0, 16);
    let silent = world.client_with(1, ClientOptions { expire_locally: true, ..ClientOptions::new([9; 32]) });
    let reader = world.client(2, 16);
    let closed = owner.clone();
    let silent_owner = silent.clone();
    world.run(async move {
        closed.create("/closed", "").ephemeral().await.unwrap();
        silent_owner.create("/silent", "").ephemeral().await.unwrap();
        let gone = reader.exists("/closed").watch().await.unwrap();
        assert!(gone.value.is_some());
        closed.close().await.unwrap();
        assert_eq!(gone.watch.await.unwrap().kind, WatchEventKind::Deleted);
    });
    assert_eq!(owner.state(), SessionState::Closed);
    // A client that reaches no server ends its session by itself, but not before the quorum could have ended it.
    let mut states = silent.states();
    for index in 0..3 {
        world.crash(index);
    }
    let cut_off_at = world.clock.now().time;
    let clock = world.clock.clone();
    let expired_at = world.run(async move {
        while states.next().await != Some(SessionState::Expired) {}
        clock.now().time
    });
    assert!(expired_at.since(cut_off_at) >= Duration::from_secs(10));
    let late = world.run(async move { silent.get("/silent").await });
    assert_eq!(late, Err(ClientError::SessionExpired));
}

#[test]
pub(super) fn ephemeral_of_a_killed_client_is_deleted_when_its_session_expires() {
    let mut world = World::new(3);
    let clock = world.clock.clone();
    let slots = world.slots.iter().map(|slot| Arc::new(slot.clone()) as Arc<dyn Connector>);
    let options = ClientOptions::new([1; 32]);
    let (client, driver) = Client::new(slots, Arc::new(clock.clone()), options).unwrap();
    let (driver, abort) = abortable(driver);
    world.spawner.spawn_local(driver.map(|end| assert!(end.is_err(), "the driver ended early"))).unwrap();
    let other = world.client(1, 16);
    let gone = world.run(async move {
        client.create("/e", "").ephemeral().await.unwrap();
        let watched = other.exists("/e").watch().await.unwrap();
        // Stop the client's driver, as if its process had been killed.
        abort.abort();
        let since = clock.now().time;
        let event = watched.watch.await.unwrap();
        (event.kind, clock.now().time.since(since))
    });
    assert_eq!(gone.0, WatchEventKind::Deleted);
    let took = gone.1;
    assert!(took > Duration::from_secs(6) && took < Duration::from_secs(12), "{took:?}");
}
