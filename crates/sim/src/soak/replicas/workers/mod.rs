//! Remote workers, each of which holds a lock. They connect with `Client::builder`, as in production.
//!
//! `WorkerKeepsLock` demands that a worker keeps its lock unless it had no way to a working quorum for more than a quarter of
//! its session timeout. The world measures such [outages] from the state of the hosts, and never from what the client reports.
//! A rival waits for each lock, so that `OneHolder` notices a lease that outlasts its session.
//!
//! ```text
//! worker ── link ── (balancer) ── replicas ── rival
//!    └── resolver
//! ```

mod balancer;
mod gateway;
mod link;
mod outages;
mod profile;
mod program;
mod quorum;
mod resolver;
mod rival;
mod worker;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use futures::FutureExt as _;

use quorate::Client;
use quorate::hooks::StreamNetwork;
use quorate::remote::{ClientBuilder, worker_secret};
use quorate::service::BoxError;

use self::gateway::Gateway;
use self::outages::{SAMPLE_PERIOD, SESSION_TIMEOUT};
use self::worker::Worker;
use super::draws::seconds;
use super::program::{CLIENT_PORT, PORT, SECRET};
use super::service::{Service, State};
use super::setup::WorkerPort;
use crate::Host;

pub(super) use self::profile::Profile;

/// The remote workers of a service, and their rival. A clone is another handle to the same hosts.
#[derive(Clone)]
pub(super) struct Workers {
    service: Service,
    workers: Vec<(Arc<Worker>, Host)>,
    rival: Option<Host>,
    is_stopped: Arc<AtomicBool>,
}

impl Workers {
    /// Starts the workers that the service's setup lists. Without any, it does not touch the world.
    pub(super) fn start(service: &Service) -> Self {
        let profiles = service.setup.workers.iter().enumerate();
        let workers: Vec<_> =
            profiles.map(|(number, profile)| start_worker(service, number, *profile)).collect();
        let mut all = Self { service: service.clone(), workers, rival: None, is_stopped: Arc::default() };
        if !all.workers.is_empty() {
            let service = service.clone();
            let locks: Vec<_> = all.workers.iter().map(|(worker, _)| worker.lock.clone()).collect();
            let main = move |_| rival::run(service.clone(), locks.clone()).map(Ok::<(), !>);
            all.rival = Some(all.service.world.host("rival", main));
            all.service.world.spawn(all.clone().supervise());
        }
        all
    }

    /// Partitions the first worker from everything, and returns once its session must have expired.
    pub(super) async fn isolate_first(&self) {
        let Some((_, host)) = self.workers.first() else { return };
        self.service.world.count_fault("isolate_worker");
        host.isolate();
        self.service.world.sleep(SESSION_TIMEOUT + seconds(1)).await;
    }

    /// Kills the workers and the rival, which ends all demands on them.
    pub(super) fn stop(&self) {
        self.is_stopped.store(true, Ordering::Relaxed);
        for host in self.hosts() {
            host.crash();
        }
    }

    /// Restarts each process that exits, and records the outages of each worker.
    async fn supervise(self) {
        while !self.is_stopped.load(Ordering::Relaxed) {
            for host in self.hosts().filter(|host| !host.is_running()) {
                host.restart();
            }
            let available = quorum::available_hosts(&self.service);
            for (worker, host) in &self.workers {
                worker.observe(host, &available);
            }
            self.service.world.sleep(SAMPLE_PERIOD).await;
        }
    }

    fn hosts(&self) -> impl Iterator<Item = &Host> {
        self.workers.iter().map(|(_, host)| host).chain(&self.rival)
    }
}

/// Starts a worker on a new host.
fn start_worker(service: &Service, number: usize, profile: Profile) -> (Arc<Worker>, Host) {
    let worker = Arc::new(Worker::new(service, number, profile));
    let for_gateway = Arc::clone(&worker);
    let for_main = Arc::clone(&worker);
    let gateway = move |network| -> Arc<dyn StreamNetwork> {
        Arc::new(Gateway { worker: Arc::clone(&for_gateway), network })
    };
    let main = move |_| Arc::clone(&for_main).run().map(Ok::<(), !>);
    (worker, service.world.host_behind(&format!("worker-{number}"), Arc::new(gateway), main))
}

/// Waits until the operator has started all replicas, and they have bootstrapped an ensemble.
async fn await_ensemble(service: &Service) {
    let is_deployed =
        |state: &State| state.replicas.len() >= service.setup.replicas && state.foundings.serving().is_some();
    while !service.within(seconds(60), is_deployed).await {}
}

/// Returns the builder of a client with the default options, which finds the service by these names or IP addresses.
fn client_builder(service: &Service, names: &[String]) -> Result<ClientBuilder, BoxError> {
    let is_open = service.setup.worker_port == WorkerPort::Open;
    let port = if is_open { CLIENT_PORT } else { PORT };
    let servers: Vec<_> = names.iter().map(|name| format!("{name}:{port}")).collect();
    let builder = Client::builder(servers.join(","));
    #[cfg(feature = "axum-no-provider")]
    let builder = if service.setup.is_in_http_port() {
        builder.streams(quorate::transport::streams::Streams::over_http(crate::soak::deployment::HTTP_PATH))
    } else {
        builder
    };
    Ok(if is_open { builder } else { builder.secret(worker_secret(SECRET)?) })
}
