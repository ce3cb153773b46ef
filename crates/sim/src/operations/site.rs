//! The hosts of a world, and the program that runs on each.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use futures::channel::{mpsc, oneshot};
use futures::future::BoxFuture;
use futures::{FutureExt as _, StreamExt as _};
use parking_lot::{Mutex, MutexGuard};

use quorate::client::{Client, ClientError};
use quorate::service::BoxError;
use quorate::{Node, Server};

use super::own_parts::Stores;
use super::tally::{self, Tally};
use super::way::{Settings, host_name};
use crate::{Actor, Host, World};

/// The parent of the nodes that must never be lost.
const WRITES: &str = "/writes";

/// How long a job may take on its host.
const JOB_TIME: Duration = Duration::from_secs(20);

/// A clone is another handle to the same hosts.
#[derive(Clone)]
pub(super) struct Site {
    pub(super) world: World,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
pub(super) struct State {
    pub(super) computers: BTreeMap<u64, Computer>,
    /// The number of the last write.
    writes: u64,
    pub(super) acknowledged: BTreeSet<u64>,
    /// Whether a fault may begin.
    pub(super) allows_faults: bool,
    pub(super) has_fault: bool,
}

pub(super) struct Computer {
    pub(super) host: Host,
    /// What its next process starts with.
    pub(super) settings: Settings,
    /// Whether the operator wants it to run.
    pub(super) is_desired: bool,
    /// Why the server of its last process did not start.
    pub(super) refusal: Option<String>,
    /// The data, if it has a storage of its own.
    pub(super) stores: Stores,
    /// Reaches its process, once the server has started.
    jobs: Option<mpsc::UnboundedSender<Job>>,
}

/// A server that has started.
#[derive(Clone)]
pub(super) struct Process {
    world: World,
    pub(super) node: Node,
    /// `None` for a bare `Node`, and after the stop.
    pub(super) server: Arc<futures::lock::Mutex<Option<Server>>>,
}

type Job = Box<dyn FnOnce(Process) -> BoxFuture<'static, ()> + Send>;

impl Site {
    pub(super) fn new(world: &World) -> Self {
        Self { world: world.clone(), state: Arc::default() }
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    pub(super) fn with<T>(&self, number: u64, work: impl FnOnce(&mut Computer) -> T) -> Option<T> {
        self.lock().computers.get_mut(&number).map(work)
    }

    pub(super) fn host(&self, number: u64) -> Option<Host> {
        self.with(number, |computer| computer.host.clone())
    }

    /// Starts a process with these settings. Creates its host if that is new.
    pub(super) fn start(&self, number: u64, settings: &Settings) {
        let (site, settings) = (self.clone(), settings.clone());
        let host = match self.host(number) {
            Some(host) => {
                host.restart();
                host
            }
            None => self.world.host(&host_name(number), move |_| site.clone().run(number)),
        };
        let stores = self.with(number, |it| it.stores.clone()).unwrap_or_default();
        let computer = Computer { host, settings, is_desired: true, refusal: None, stores, jobs: None };
        self.lock().computers.insert(number, computer);
    }

    /// Ends a process at once, and keeps it from starting again.
    pub(super) fn kill(&self, number: u64) {
        self.with(number, |computer| computer.is_desired = false);
        self.host(number).inspect(|host| host.crash());
    }

    /// Kills a process, and deletes its data.
    pub(super) fn wipe(&self, number: u64) {
        self.kill(number);
        self.host(number).inspect(|host| host.wipe_disk());
        self.with(number, |computer| computer.stores = Stores::default());
    }

    /// Runs `job` on a host, whose server must have started.
    pub(super) async fn ask<T: Send + 'static, F: Future<Output = Result<T, BoxError>> + Send + 'static>(
        &self,
        number: u64,
        job: impl FnOnce(Process) -> F + Send + 'static,
    ) -> Result<T, String> {
        let (answer, answered) = oneshot::channel();
        let job: Job = Box::new(|process| {
            let timed = tokio::time::timeout(JOB_TIME, job(process));
            timed.map(|result| drop(answer.send(result))).boxed()
        });
        let refusal = self.with(number, |computer| {
            let _has_ended = computer.jobs.as_ref().map(|jobs| jobs.unbounded_send(job));
            computer.refusal.clone()
        });
        let cause = match answered.await {
            Ok(Ok(Ok(result))) => return Ok(result),
            Ok(Ok(Err(error))) => error.to_string(),
            Ok(Err(_)) => format!("no answer within {JOB_TIME:?}"),
            Err(_) => refusal.flatten().unwrap_or_else(|| "no server runs".to_owned()),
        };
        Err(format!("{}: {cause}", host_name(number)))
    }

    /// Writes through a server, and returns the writes that it has then.
    pub(super) async fn find_writes(&self, number: u64) -> Result<BTreeSet<u64>, String> {
        let site = self.clone();
        self.ask(number, async move |process| {
            let client = process.client()?;
            site.write(&client, false).await?;
            let names = client.children(WRITES).await?.names;
            let mut found: BTreeSet<u64> = names.iter().filter_map(|name| name.parse().ok()).collect();
            if process.node.machines().await?.iter().any(|machine| machine.version.is_some()) {
                found.extend(client.machine::<Tally>(tally::NAME).query(()).await?);
            }
            Ok(found)
        })
        .await
    }

    pub(super) fn note(&self, detail: impl FnOnce() -> String) {
        self.world.note(Actor::World, "operator", &[], detail);
    }

    /// Describes the hosts in the message of a failure.
    pub(super) fn describe(&self) -> String {
        let state = self.lock();
        let desired = state.computers.values().filter(|computer| computer.is_desired);
        let describe = |Computer { host, .. }: &Computer| {
            format!("{} {}", host.name(), if host.is_running() { "runs" } else { "is down" })
        };
        desired.map(describe).collect::<Vec<_>>().join(", ")
    }

    /// Drops the hosts, whose programs would keep the site in memory.
    pub(super) fn end(&self) {
        let state = std::mem::take(&mut *self.lock());
        drop(state);
    }

    /// Runs the program of a host.
    async fn run(self, number: u64) -> Result<(), Infallible> {
        let own =
            self.with(number, |it| (it.settings.clone(), it.host.clone(), it.stores.open(&it.settings.dir)));
        let Some((settings, host, memory)) = own else { return Ok(()) };
        let process = match settings.start(number, &host, memory).await {
            Ok((node, server)) => {
                Process { world: self.world.clone(), node, server: Arc::new(server.into()) }
            }
            Err(error) => {
                self.with(number, |computer| computer.refusal = Some(error.to_string()));
                return Ok(());
            }
        };
        let (sender, mut jobs) = mpsc::unbounded();
        self.with(number, |computer| computer.jobs = Some(sender));
        tokio::spawn(self.keep_writing(process.clone(), settings.release.is_some()));
        while let Some(job) = jobs.next().await {
            tokio::spawn(job(process.clone()));
        }
        Ok(())
    }

    async fn keep_writing(self, process: Process, has_machine: bool) {
        let mut rng = self.world.fork_rng();
        while let Ok(client) = process.client() {
            loop {
                tokio::time::sleep(Duration::from_millis(100 + rng.below(1_000))).await;
                if self.write(&client, has_machine && rng.chance(1, 2)).await.is_err() {
                    break;
                }
            }
        }
    }

    /// Adds the next number to the tree or to the machine, and records the acknowledgement.
    async fn write(&self, client: &Client, is_command: bool) -> Result<(), ClientError> {
        let number = {
            let mut state = self.lock();
            state.writes += 1;
            state.writes
        };
        if is_command {
            client.machine::<Tally>(tally::NAME).send(number).await?;
        } else {
            client.create(format!("{WRITES}/{number}"), "").with_parents().await?;
        }
        self.lock().acknowledged.insert(number);
        Ok(())
    }
}

impl Process {
    /// Starts a client of the superuser.
    pub(super) fn client(&self) -> Result<Client, ClientError> {
        let (client, driver) = Client::new([&self.node], self.node.clock(), self.world.superuser_options())?;
        tokio::spawn(driver);
        Ok(client)
    }

    /// Returns an error unless the server is ready.
    pub(super) async fn check_readiness(self) -> Result<(), BoxError> {
        match (self.node.is_ready().await, &*self.server.lock().await) {
            (Ok(true), _) => Ok(()),
            (Ok(false), _) => Err(format!("not ready, as {:?}", self.node.status().await?.role).into()),
            (Err(_), Some(server)) => Err(server.stopped().await.into()),
            (Err(stopped), None) => Err(stopped.into()),
        }
    }

    pub(super) async fn stop(self) -> Result<(), BoxError> {
        let server = self.server.lock().await.take();
        match server {
            Some(server) => server.stop().await,
            None => self.node.stop().await,
        }
        Ok(())
    }
}
