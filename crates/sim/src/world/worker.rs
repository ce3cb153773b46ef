//! Workers: functions that take a client, and start again after an expiry or a kill.

use std::fmt;
use std::future::ready;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use futures::FutureExt as _;
use futures::future::BoxFuture;

use quorate::client::{Client, SessionState};
use quorate::recipes::across_sessions;

#[cfg(feature = "tokio-no-provider")]
use crate::Host;
use crate::env::report::timeline::EntryKind;
#[cfg(feature = "tokio-no-provider")]
use crate::world::world::WeakWorld;
use crate::{Actor, Failure, Process, World};

const OK_AFTER_EXPIRY: &str = "returns `Ok` after the expiry, so it never runs again; in production and with `explore`, it would restart";

type Work = dyn Fn(Client) -> BoxFuture<'static, Result<(), String>> + Send + Sync;

pub(super) struct Worker {
    process: u64,
    work: Arc<Work>,
}

#[cfg(feature = "tokio-no-provider")]
impl World {
    /// Creates a [host](Self::host) that runs `work` with a client of the world's servers. Requires the feature `tokio`.
    /// In a world without servers, the client connects to those on its hosts, as that of [`client`](Self::client) does.
    ///
    /// `work` starts again with a new client after its session has expired, as in [`across_sessions`], and after each restart of the
    /// host. Any other error fails the world. If it returns `Ok`, it never runs again: its session is closed, and the host exits.
    /// If it returns after the [chaos](Self::chaos) has sent SIGTERM, it starts again, whatever its result.
    ///
    /// Once the test has called [`explore`](Self::explore), `work` also starts again if it returns `Ok` after its session has expired, as
    /// in production. That matters for a `while let` loop over a watch, which an expiry ends.
    pub fn worker<F, E>(&self, name: &str, work: impl Fn(Client) -> F + Send + Sync + 'static) -> Host
    where
        F: Future<Output = Result<(), E>> + Send + 'static,
        E: fmt::Display,
    {
        self.boxed_worker(name, boxed(work))
    }

    fn boxed_worker(&self, name: &str, work: Arc<Work>) -> Host {
        let work = supervised(self, name.to_owned(), work);
        let world = self.weak();
        let servers = crate::world::host::connection_string(self);
        self.host(name, move |_| {
            let world = world.clone();
            let servers = servers.clone();
            let work = Arc::clone(&work);
            let connect = move || connect_worker(world.clone(), servers.clone());
            across_sessions(connect, move |client| work(client)).map(Result::flatten)
        })
    }
}

/// Connects the current host to the world's own `servers` or, if there are none, to those on its hosts.
#[cfg(feature = "tokio-no-provider")]
async fn connect_worker(world: WeakWorld, servers: String) -> Result<Client, String> {
    if !servers.is_empty() {
        return Client::builder(&servers).await.map_err(|error| error.to_string());
    }
    let world = world.upgrade().ok_or("the world has ended")?;
    let Some(Actor::Client(host)) = world.inner().timeline.lock().running else {
        return Err("no host is running".to_owned());
    };
    let (client, driver) =
        world.embedded_client(host, world.client_options()).map_err(|error| error.to_string())?;
    tokio::spawn(driver);
    Ok(client)
}

impl Process {
    /// Runs `work` in this process with a new client. It is faster than a worker on a host, but has no tokio: use the client's
    /// [clock](Client::clock), or [`World::sleep`](crate::World::sleep).
    ///
    /// `work` starts again with a new client after its session has expired, as in [`across_sessions`], and after the
    /// [chaos](crate::World::chaos) has killed the process. Any other error fails the world.
    pub fn spawn_worker<F, E>(&self, work: impl Fn(Client) -> F + Send + Sync + 'static)
    where
        F: Future<Output = Result<(), E>> + Send + 'static,
        E: fmt::Display,
    {
        let worker = Arc::new(Worker {
            process: self.number(),
            work: supervised(&self.world, self.actor().to_string(), boxed(work)),
        });
        self.world.lock().workers.push(Arc::clone(&worker));
        self.start_worker(worker);
    }

    pub(crate) fn has_worker(&self) -> bool {
        !self.workers().is_empty()
    }

    pub(crate) fn restart_workers(&self) {
        for worker in self.workers() {
            self.start_worker(worker);
        }
    }

    fn workers(&self) -> Vec<Arc<Worker>> {
        self.world.lock().workers.iter().filter(|worker| worker.process == self.number()).cloned().collect()
    }

    fn start_worker(&self, worker: Arc<Worker>) {
        let process = self.clone();
        self.spawn(across_sessions(
            move || ready(Ok::<_, !>(process.client())),
            move |client| (worker.work)(client),
        ));
    }
}

/// Handles the result of `work` at once, because the process may be killed while it closes its session.
fn supervised(world: &World, host: String, work: Arc<Work>) -> Arc<Work> {
    let checker = world.inner().checker().clone();
    let executor = world.inner().executor().clone();
    let timeline = world.inner().timeline.clone();
    let chaos = world.inner().chaos.clone();
    let shared = Arc::new((checker, executor, timeline, chaos, host, work, AtomicBool::new(false)));
    Arc::new(move |client| {
        let shared = Arc::clone(&shared);
        Box::pin(async move {
            let (checker, executor, timeline, chaos, host, work, is_done) = &*shared;
            if is_done.load(Ordering::Relaxed) {
                return Ok(());
            }
            let result = work(client.clone()).await;
            let process = timeline.lock().running.unwrap_or(Actor::World);
            let is_stopping = chaos.lock().stopping.contains(&process);
            let has_expired = client.state() == SessionState::Expired;
            match &result {
                _ if is_stopping => {}
                Ok(()) if has_expired && chaos.has_explored() => {}
                Ok(()) => {
                    is_done.store(true, Ordering::Relaxed);
                    if has_expired {
                        timeline.add(process, EntryKind::Session, || OK_AFTER_EXPIRY.to_owned());
                    }
                }
                Err(_) if has_expired => {}
                Err(error) => checker.fail(Failure::HostFailed {
                    at: executor.now(),
                    host: host.clone(),
                    error: error.clone(),
                }),
            }
            result
        })
    })
}

fn boxed<F, E>(work: impl Fn(Client) -> F + Send + Sync + 'static) -> Arc<Work>
where
    F: Future<Output = Result<(), E>> + Send + 'static,
    E: fmt::Display,
{
    Arc::new(move |client| {
        let work = work(client);
        async move { work.await.map_err(|error| error.to_string()) }.boxed()
    })
}
