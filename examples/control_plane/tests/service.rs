//! Three replicas in the simulator, and the orchestrator that they drive.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use quorate::Server;
use quorate::service::BoxError;
use quorate_control_plane::controller::Orchestrator;
use quorate_control_plane::{Deployment, replica};
use quorate_sim::{Host, World, net};
use tokio::sync::{mpsc, oneshot};
use tokio::time::sleep;
use tonic::transport::Channel;

use crate::caller::endpoint;

pub const HOSTS: [&str; 3] = ["plane-0.plane", "plane-1.plane", "plane-2.plane"];

/// An image that the orchestrator always rejects.
pub const BROKEN: &str = "broken";

/// The orchestrator's state.
#[derive(Default)]
pub struct Cluster {
    /// For each name, the token and the deployment of the last call that was accepted.
    pub running: BTreeMap<String, (u64, Deployment)>,
    /// The revisions that have run.
    pub applied: BTreeSet<String>,
    /// The token and the name of each call that its controller is waiting for.
    awaited: BTreeSet<(u64, String)>,
    pub calls: u64,
    /// Whether calls are sometimes slow, fail, or get lost.
    pub is_unreliable: bool,
}

pub struct Service {
    pub hosts: [Host; 3],
    pub cluster: Arc<Mutex<Cluster>>,
}

impl Service {
    pub fn start(world: &World) -> Self {
        let (cluster, (calls, received)) = (Arc::<Mutex<Cluster>>::default(), mpsc::unbounded_channel());
        world.spawn(orchestrate(world.clone(), Arc::clone(&cluster), received));
        let shared = Arc::clone(&cluster);
        let orchestrator: Orchestrator = Arc::new(move |token, wanted| {
            let (cluster, calls) = (Arc::clone(&shared), calls.clone());
            Box::pin(async move {
                let _awaited = Awaited::new(cluster, (token, wanted.name.clone()));
                let (sender, response) = oneshot::channel();
                calls.send((token, wanted, sender))?;
                response.await?
            })
        });
        let start = |name: &'static str| {
            let orchestrator = Arc::clone(&orchestrator);
            world.host(name, move |_| {
                let builder = Server::builder("data").address(format!("{name}:80")).seeds(["plane:80"]);
                replica::run(builder.secret([7; 32]), net::listen(80).unwrap(), Arc::clone(&orchestrator))
            })
        };
        Self { hosts: HOSTS.map(start), cluster }
    }
}

type Call = (u64, Deployment, oneshot::Sender<Result<(), BoxError>>);

/// Executes each call after a delay, also if its replica has died meanwhile.
async fn orchestrate(world: World, cluster: Arc<Mutex<Cluster>>, mut calls: mpsc::UnboundedReceiver<Call>) {
    let mut lost = Vec::new();
    while let Some((token, wanted, response)) = calls.recv().await {
        if cluster.lock().is_unreliable && rand::random_ratio(1, 100) {
            lost.push(response);
            continue;
        }
        let misbehaves = || cluster.lock().is_unreliable && rand::random_ratio(1, 8);
        let (longest, fails) =
            (if misbehaves() { 5_000 } else { 20 }, misbehaves() || wanted.image == BROKEN);
        let cluster = Arc::clone(&cluster);
        world.spawn(world.sleep(Duration::from_millis(rand::random_range(1..longest))).map(move |_| {
            let mut cluster = cluster.lock();
            cluster.calls += 1;
            let newest =
                cluster.running.get(&wanted.name).map(|(token, running)| (*token, &running.revision));
            if fails || newest > Some((token, &wanted.revision)) {
                return drop(response.send(Err("the orchestrator has rejected the call".into())));
            }
            cluster.applied.insert(wanted.revision.clone());
            cluster.running.insert(wanted.name.clone(), (token, wanted));
            drop(response.send(Ok(())));
        }));
    }
}

/// A call that a controller is waiting for.
struct Awaited(Arc<Mutex<Cluster>>, (u64, String));

impl Awaited {
    fn new(cluster: Arc<Mutex<Cluster>>, key: (u64, String)) -> Self {
        assert!(cluster.lock().awaited.insert(key.clone()), "two handlers work for {key:?}");
        Self(cluster, key)
    }
}

impl Drop for Awaited {
    fn drop(&mut self) {
        self.0.lock().awaited.remove(&self.1);
    }
}

/// Returns a channel to a host, which calls `on_connect` before each connection. Call it on a host.
pub fn channel(host: &str, on_connect: impl Fn() + Send + 'static) -> Channel {
    let address = format!("{host}:80");
    endpoint(&address).connect_with_connector_lazy(tower::service_fn(move |_| {
        on_connect();
        net::connect(address.clone()).map(|connected| connected.map(TokioIo::new))
    }))
}

/// Runs `work` on a new host, and returns its result.
pub async fn on_host<T: Send + 'static>(world: &World, work: impl Future<Output = T> + Send + 'static) -> T {
    let (sender, result) = oneshot::channel();
    let once = Mutex::new(Some(work.map(|value| drop(sender.send(value)))));
    world.host("tester", move |_| once.lock().take().unwrap().map(Ok::<(), BoxError>));
    result.await.unwrap()
}

/// Waits until every replica answers a list. Call it on a host.
pub async fn await_service() {
    for host in HOSTS {
        let mut replica = quorate_control_plane::plane_client::PlaneClient::new(channel(host, || ()));
        while replica.list(quorate_control_plane::Page::default()).await.is_err() {
            sleep(Duration::from_millis(100)).await;
        }
    }
}
