//! The transport over requests and responses, in the simulator. Each request takes a round trip of 80 ms.

mod requests;

use std::assert_matches;
use std::collections::{BTreeMap, BTreeSet};
use std::future::pending;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::future::{BoxFuture, join_all};
use quorate::service::BoxError;
use quorate::transport::{Transport, conformance};
use quorate::{Lane, Node, Server, ServerId};
use quorate_sim::{World, WorldConfig, simulate_with};
use tokio::time::sleep;

use requests::{Requests, Rpc};

const ROUND_TRIP: Duration = Duration::from_millis(80);
const SECOND: Duration = Duration::from_secs(1);

/// Stands in for the network, and for the RPC server of each process.
#[derive(Clone)]
struct Regions {
    handlers: Arc<Mutex<BTreeMap<ServerId, Weak<Requests>>>>,
    /// How many frames arrive in one round trip.
    frames_per_trip: usize,
}

/// The RPC client of one server.
struct Caller {
    regions: Regions,
    server: ServerId,
}

impl Regions {
    fn new(frames_per_trip: usize) -> Self {
        Self { handlers: Arc::default(), frames_per_trip }
    }

    fn join(&self, server: ServerId) -> Arc<Requests> {
        let transport = Arc::new(Requests::new(Caller { regions: self.clone(), server }));
        self.handlers.lock().unwrap().insert(server, Arc::downgrade(&transport));
        transport
    }

    /// Starts three servers. The list receives each as soon as it runs.
    fn start_servers(&self, world: &World) -> Arc<Mutex<Vec<Arc<Server>>>> {
        let running = Arc::<Mutex<Vec<_>>>::default();
        for id in 1..=3 {
            let (regions, running) = (self.clone(), running.clone());
            world.host(&format!("region-{id}"), move |_| {
                let (regions, running) = (regions.clone(), running.clone());
                async move {
                    let members = (1..=3).map(|id| (id, format!("region-{id}:7100")));
                    let builder = Server::builder("data").members(id, members);
                    let server = builder.transport(regions.join(ServerId::new(id))).start().await?;
                    running.lock().unwrap().push(Arc::new(server));
                    pending::<Result<(), BoxError>>().await
                }
            });
        }
        running
    }
}

#[async_trait]
impl Rpc for Caller {
    async fn call(&self, to: ServerId, lane: Lane, frames: Vec<Bytes>) -> Result<(), BoxError> {
        for trip in frames.chunks(self.regions.frames_per_trip) {
            sleep(ROUND_TRIP / 2).await;
            let handler = self.regions.handlers.lock().unwrap().get(&to).and_then(Weak::upgrade);
            handler.ok_or("connection refused")?.handle(self.server, lane, trip.to_vec());
            sleep(ROUND_TRIP / 2).await;
        }
        Ok(())
    }

    fn spawn(&self, task: BoxFuture<'static, ()>) {
        tokio::spawn(task);
    }
}

/// The suite must own a transport, which the RPC handler shares.
struct Shared(Arc<Requests>);

#[async_trait]
impl Transport for Shared {
    fn send(&self, to: ServerId, lane: Lane, frame: Bytes) {
        self.0.send(to, lane, frame);
    }

    async fn recv(&self) -> Option<(ServerId, Bytes)> {
        self.0.recv().await
    }
}

#[async_trait]
impl conformance::TestNetwork for Regions {
    async fn start(&self, server: ServerId) -> Box<dyn Transport> {
        Box::new(Shared(self.join(server)))
    }

    async fn pause(&self) {
        sleep(ROUND_TRIP / 4).await;
    }
}

fn nodes(servers: &Mutex<Vec<Arc<Server>>>) -> Vec<Node> {
    servers.lock().unwrap().iter().map(|server| server.node().clone()).collect()
}

#[test]
fn transport_passes_the_conformance_suite() {
    simulate_with(0..1, &WorldConfig::without_servers(), async |world: World| {
        let outcome = Arc::new(Mutex::new(None));
        let shared = outcome.clone();
        let suite = world.host("suite", move |_| {
            let outcome = shared.clone();
            async move {
                let result = conformance::check(&Regions::new(usize::MAX)).await;
                *outcome.lock().unwrap() = Some(result);
                Ok::<(), BoxError>(())
            }
        });
        suite.exited().await;
        assert_eq!(*outcome.lock().unwrap(), Some(Ok(())));
    });
}

#[test]
fn first_leader_remains_through_idle_time_and_a_hundred_writes_a_second() {
    simulate_with(0..20, &WorldConfig::without_servers(), async |world: World| {
        let servers = Regions::new(usize::MAX).start_servers(&world);
        world.sleep(10 * SECOND).await;
        let clients: Vec<_> = servers.lock().unwrap().iter().map(|server| server.client().unwrap()).collect();
        assert_eq!(clients.len(), 3);

        let write = async |number: u32| {
            world.sleep(SECOND * number / 100).await;
            let client = &clients[number as usize % clients.len()];
            let written = world.timeout(2 * SECOND, async { client.put("/value", "x").await }).await;
            assert_matches!(written, Some(Ok(_)), "write {number}: {written:?}");
        };
        join_all((0..300).map(write)).await;
        world.sleep(20 * SECOND).await;

        // Each later leader would have begun a new epoch.
        for node in nodes(&servers) {
            let status = node.status().await.unwrap();
            assert!(status.serving && status.epoch.number() == 1, "{status:?}");
            assert_eq!(node.problems().await.unwrap(), []);
        }
    });
}

#[test]
fn servers_with_a_request_for_each_frame_name_their_transport_in_every_problem() {
    simulate_with(0..3, &WorldConfig::without_servers(), async |world: World| {
        let servers = Regions::new(1).start_servers(&world);
        let mut problems = BTreeSet::new();
        for _ in 0..120 {
            world.sleep(SECOND / 2).await;
            for node in nodes(&servers) {
                problems.extend(node.problems().await.unwrap().iter().map(ToString::to_string));
            }
        }
        assert!(problems.iter().any(|text| text.contains("a response for each frame")), "{problems:#?}");
        problems.retain(|text| !text.contains("transport") || text.contains("restarted"));
        assert!(problems.is_empty(), "{problems:#?}");
    });
}
