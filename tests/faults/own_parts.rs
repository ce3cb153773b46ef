//! Servers with a transport or a storage of the host.

use std::assert_matches;
use std::future::{pending, ready};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::future::join_all;
use parking_lot::Mutex;
use quorate::backup::{self, BackupError, FoundingOptions};
use quorate::client::ClientOptions;
use quorate::peer::{Ensemble, PeerConfig};
use quorate::remote::worker_secret;
use quorate::service::BoxError;
use quorate::storage::{MemoryStorage, Storage};
use quorate::transport::{FrameQueue, Transport};
use quorate::types::{LogOp, WriteBatch};
use quorate::{Client, ClusterId, Lane, Node, Server, ServerBuilder, ServerId};
use quorate_sim::{Failure, World, WorldConfig, check_with};
use tokio::sync::mpsc;

/// Passes a frame to every server with the receiver's id, whatever its ensemble.
#[derive(Clone, Default)]
struct Bus(Arc<Mutex<Vec<Tap>>>);

#[derive(Clone)]
struct Tap {
    bus: Bus,
    server: ServerId,
    inbox: Arc<FrameQueue>,
    /// Whether its server sends and reads plain frames, as with a built-in transport.
    is_old: bool,
}

impl Bus {
    fn join(&self, server: u64, is_old: bool) -> Arc<Tap> {
        let tap = Tap { bus: self.clone(), server: ServerId::new(server), inbox: Arc::default(), is_old };
        self.0.lock().push(tap.clone());
        Arc::new(tap)
    }
}

#[async_trait]
impl Transport for Tap {
    fn send(&self, to: ServerId, lane: Lane, frame: Bytes) {
        for tap in self.bus.0.lock().iter().filter(|tap| tap.server == to) {
            tap.inbox.offer(self.server, lane, frame.clone());
        }
    }

    async fn recv(&self) -> Option<(ServerId, Bytes)> {
        self.inbox.recv().await
    }

    fn has_one_cluster(&self) -> bool {
        self.is_old
    }
}

fn start(world: &World, cluster: u64, tap: Arc<Tap>, storage: MemoryStorage) -> Node {
    start_with(world, cluster, &tap, tap.clone(), storage)
}

/// Starts the server of `tap` with a transport that wraps it.
fn start_with(
    world: &World,
    cluster: u64,
    tap: &Tap,
    transport: Arc<dyn Transport>,
    storage: MemoryStorage,
) -> Node {
    let (ensemble, seed) =
        (Ensemble::majority((1..=3).map(ServerId::new)), [tap.bus.0.lock().len() as u8; 32]);
    let config = PeerConfig::new(ClusterId::new(cluster), tap.server, ensemble, seed);
    let (node, driver) =
        Node::start(config.into(), transport, Arc::new(storage), Arc::new(world.clock())).unwrap();
    world.spawn(driver);
    node
}

/// Creates a node through each server, and returns how many there are.
async fn write_through(world: &World, nodes: &[Node]) -> usize {
    let mut count = 0;
    for node in nodes {
        let (client, driver) = Client::new([node], node.clock(), ClientOptions::new([1; 32])).unwrap();
        world.spawn(driver);
        client.create("/all/n-", [0; 20_000]).sequential().with_parents().await.unwrap();
        count = client.children("/all").await.unwrap().names.len();
    }
    count
}

fn check(test: impl AsyncFn(World)) {
    check_with(
        0..2,
        &WorldConfig { time_limit: Duration::from_secs(60), ..WorldConfig::without_servers() },
        |world| test(world),
    );
}

#[test]
fn two_ensembles_with_the_same_server_ids_share_a_bus() {
    check(async |world| {
        let bus = Bus::default();
        let ensemble =
            |cluster| [1, 2, 3].map(|id| start(&world, cluster, bus.join(id, false), MemoryStorage::new()));
        for nodes in &[1, 2].map(ensemble) {
            assert_eq!(write_through(&world, nodes).await, 3);
        }
    });
}

#[test]
fn rolling_upgrade_and_downgrade_work_over_an_own_transport() {
    check(async |world| {
        let (bus, storages) = (Bus::default(), [(); 3].map(|()| MemoryStorage::new()));
        let start = |index: usize, is_old| {
            start(&world, 1, bus.join(index as u64 + 1, is_old), storages[index].clone())
        };
        let mut nodes = [0, 1, 2].map(|index| start(index, true));
        for step in 0..6 {
            nodes[step % 3].stop().await;
            nodes[step % 3] = start(step % 3, step >= 3);
            assert_eq!(write_through(&world, &nodes).await, 3 * (step + 1));
        }
    });
}

#[test]
fn workers_use_a_port_with_a_secret_beside_an_own_transport() {
    check(async |world| {
        let main = async |_| {
            let builder = || {
                Server::builder("data")
                    .members(1, [(1, "bus")])
                    .transport(Bus::default().join(1, false))
                    .secret([7; 32])
            };
            assert!(builder().start().await.is_err(), "a secret without a port would protect nothing");
            for _ in 0..2 {
                let server = builder().listen("0.0.0.0:7100".parse()?).start().await?;
                Client::builder("app:7100").secret(worker_secret([7; 32])?).await?.put("/worker", "").await?;
                assert!(Client::builder("app:7100").secret([8; 32]).await.is_err());
                server.stop().await;
            }
            Ok::<_, BoxError>(())
        };
        world.host("app", main).exited().await;
    });
}

#[test]
fn storage_with_data_takes_neither_a_restore_nor_a_new_ensemble() {
    check(async |world| {
        let main = async |_| {
            let (used, founding) = (
                MemoryStorage::with_lost_data(),
                FoundingOptions::default().session_max(std::time::Duration::from_secs(1)),
            );
            let start = |dir, storage: MemoryStorage| {
                let builder =
                    Server::builder(dir).address("app:7100").seeds(["app:7100"]).voters(1).secret([7; 32]);
                builder.open_storage(move |_, _| ready(Ok(storage.clone()))).start()
            };
            let server = start("data", used.clone()).await?;
            server.client()?.put("/kept", "").await?;
            server.stop().await;
            assert!(
                start("intact", MemoryStorage::new()).await.unwrap_err().to_string().contains("MaybeLost")
            );
            backup::rescue_from(&used, "backup").await?;
            let before = used.recover().await?;
            assert_matches!(
                backup::restore_into("backup", &used, &founding).await,
                Err(BackupError::NotEmpty(_))
            );
            assert!(start("other", used.clone()).await.unwrap_err().to_string().contains("already contains"));
            assert_eq!(used.recover().await?, before);
            let copy = MemoryStorage::with_lost_data();
            backup::restore_into("backup", &copy, &founding).await?;
            assert!(start("copy", copy).await.unwrap_err().to_string().contains("already contains"));
            let formatted = backup::restore_into("backup", &MemoryStorage::new(), &founding).await;
            assert_matches!(formatted, Err(BackupError::Formatted(_)));
            Ok::<_, BoxError>(())
        };
        world.host("app", main).exited().await;
    });
}

/// Returns the settings of a replica with an own storage. Only the one at port 7100 may bootstrap the ensemble.
fn replica(port: u16, storage: MemoryStorage) -> ServerBuilder {
    let builder = Server::builder(port.to_string()).address(format!("app:{port}")).seeds(["app:7100"]);
    builder
        .voters(1)
        .may_found(port == 7100)
        .secret([7; 32])
        .open_storage(move |_, _| ready(Ok(storage.clone())))
}

#[test]
fn storage_of_a_new_replica_is_checked_also_after_an_interrupted_start() {
    check(async |world| {
        let main = async |_| {
            let join = || replica(7101, MemoryStorage::new()).start();
            assert!(tokio::time::timeout(Duration::from_secs(1), join()).await.is_err());
            let _founder = replica(7100, MemoryStorage::with_lost_data()).start().await?;
            assert!(join().await.unwrap_err().to_string().contains("MaybeLost"));
            Ok::<_, BoxError>(())
        };
        world.host("app", main).exited().await;
    });
}

#[test]
fn own_storage_may_keep_a_log_in_the_directory_of_its_replica() {
    check(async |world| {
        let main = async |storage| {
            let server = replica(7100, storage).start().await?;
            server.client()?.put("/started", "").await?;
            server.stop().await;
            Ok::<_, BoxError>(())
        };
        let storage = MemoryStorage::with_lost_data();
        let kept = storage.clone();
        let host = world.host("app", move |_| main(kept.clone()));
        host.exited().await;
        let before = storage.recover().await.unwrap().tip();
        host.disk("7100").put_file("log-1.redb", b"of the host");
        host.restart();
        host.exited().await;
        assert!(storage.recover().await.unwrap().tip() > before);
    });
}

#[test]
fn storage_that_forgets_a_confirmed_write_fails_the_world() {
    let run = |forgets: bool| {
        let (world, storage) =
            (World::with(1, WorldConfig::without_servers()), MemoryStorage::with_lost_data());
        let main = move |storage: MemoryStorage| async move {
            let found = storage.recover().await?;
            if forgets && found.tip() > found.committed {
                storage.write(WriteBatch { ops: vec![LogOp::TruncateAfter(found.committed)] }).await?;
            }
            let builder = Server::builder("data").members(1, [(1, "app:7100")]).secret([7; 32]);
            let server = builder.storage(Arc::new(storage)).start().await?;
            let client = server.client()?;
            while client.put("/written", "").await.is_ok() {}
            pending::<Result<(), BoxError>>().await
        };
        let host = world.host("app", move |_| main(storage.clone()));
        let result =
            (0..3).try_for_each(|_| world.run_for(Duration::from_millis(300)).map(|()| host.restart()));
        world.end();
        result
    };
    assert_eq!(run(false), Ok(()));
    assert_matches!(run(true), Err(Failure::Violated { invariant: "RecoveryHonest", .. }));
}

/// A transport whose bulk lanes carry a megabyte a second, and drop the frames that do not fit into a short queue.
struct Narrow {
    tap: Arc<Tap>,
    queues: [mpsc::Sender<Bytes>; 3],
    dropped: Arc<AtomicUsize>,
}

impl Narrow {
    fn new(world: &World, tap: Arc<Tap>, dropped: Arc<AtomicUsize>) -> Arc<Self> {
        let queues = [1, 2, 3].map(|to| {
            let (queue, mut frames) = mpsc::channel::<Bytes>(8);
            let (tap, clock) = (tap.clone(), world.clone());
            world.spawn(async move {
                while let Some(frame) = frames.recv().await {
                    clock.sleep(Duration::from_micros(frame.len() as u64)).await;
                    tap.send(ServerId::new(to), Lane::Bulk, frame);
                }
            });
            queue
        });
        Arc::new(Self { tap, queues, dropped })
    }
}

#[async_trait]
impl Transport for Narrow {
    fn send(&self, to: ServerId, lane: Lane, frame: Bytes) {
        if lane == Lane::Urgent {
            self.tap.send(to, lane, frame);
        } else if self.queues[to.number() as usize - 1].try_send(frame).is_err() {
            self.dropped.fetch_add(1, Relaxed);
        }
    }

    async fn recv(&self) -> Option<(ServerId, Bytes)> {
        self.tap.recv().await
    }
}

#[test]
fn transport_that_drops_frames_under_load_keeps_its_leader() {
    check(async |world| {
        let (bus, dropped) = (Bus::default(), Arc::<AtomicUsize>::default());
        let nodes = [1, 2, 3].map(|id| {
            let tap = bus.join(id, false);
            start_with(
                &world,
                1,
                &tap,
                Narrow::new(&world, tap.clone(), dropped.clone()),
                MemoryStorage::new(),
            )
        });
        write_through(&world, &nodes).await;
        let before = nodes[0].status().await.unwrap();
        let leader = &nodes[before.leader.unwrap().number() as usize - 1];
        let (client, driver) = Client::new([leader], leader.clock(), ClientOptions::new([2; 32])).unwrap();
        world.spawn(driver);
        for _ in 0..20 {
            let mut burst = Vec::new();
            for _ in 0..20 {
                burst.push(world.spawn(client.set("/all", [0; 30_000]).into_future()));
                world.sleep(Duration::from_millis(12)).await;
            }
            join_all(burst).await;
        }
        world.sleep(Duration::from_secs(3)).await;
        assert!(dropped.load(Relaxed) > 20);
        assert_eq!(nodes[0].status().await.unwrap().epoch, before.epoch);
    });
}
