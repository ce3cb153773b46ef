//! The hosts of a world, and the program that runs on each.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::channel::{mpsc, oneshot};
use futures::future::BoxFuture;
use futures::{FutureExt as _, StreamExt as _};
use parking_lot::{MappedMutexGuard, Mutex, MutexGuard};

use quorate::client::{Client, ClientError};
use quorate::service::BoxError;
use quorate::{Node, Server};

use super::own_parts::Stores;
use super::way::{Settings, host_name};
use crate::soak::deployment::{Computer, Deployment, WriteLedger};
use crate::{Actor, World};

/// How long a job may take on its host.
const JOB_TIME: Duration = Duration::from_secs(20);

/// A clone is another handle to the same hosts.
#[derive(Clone)]
pub(super) struct Site {
    pub(super) world: World,
    pub(super) ledger: WriteLedger,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
pub(super) struct State {
    computers: BTreeMap<u64, Computer<Program>>,
    /// Whether a fault may begin.
    pub(super) allows_faults: bool,
    pub(super) has_fault: bool,
}

/// What the operator knows about the program on a computer.
pub(super) struct Program {
    /// What its next process starts with.
    pub(super) settings: Settings,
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
        Self { world: world.clone(), ledger: WriteLedger::new(world), state: Arc::default() }
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    pub(super) fn with<T>(&self, number: u64, work: impl FnOnce(&mut Computer<Program>) -> T) -> Option<T> {
        self.lock().computers.get_mut(&number).map(work)
    }

    /// Starts a process with these settings. Creates its host if that is new.
    pub(super) fn start(&self, number: u64, settings: &Settings) {
        let site = self.clone();
        let settings = settings.clone();
        if let Some(host) = self.host(number) {
            host.restart();
            self.with(number, |computer| {
                computer.is_desired = true;
                computer.settings = settings;
                computer.refusal = None;
                computer.jobs = None;
            });
        } else {
            let host = self.world.host(&host_name(number), move |_| site.clone().run(number));
            let program = Program { settings, refusal: None, stores: Stores::default(), jobs: None };
            self.lock().computers.insert(number, Computer::new(host, program));
        }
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

    /// Writes through a server, and returns an acknowledged write that it lacks then.
    pub(super) async fn find_lost(&self, number: u64) -> Result<Option<u64>, String> {
        let ledger = self.ledger.clone();
        let has_machine = self.with(number, |computer| computer.settings.release.is_some()) == Some(true);
        self.ask(number, async move |process| Ok(ledger.find_lost(&process.client()?, has_machine).await?))
            .await
    }

    pub(super) fn note(&self, detail: impl FnOnce() -> String) {
        self.world.note(Actor::World, "operator", &[], detail);
    }

    /// Describes the hosts in the message of a failure.
    pub(super) fn describe(&self) -> String {
        let state = self.lock();
        let desired = state.computers.values().filter(|computer| computer.is_desired);
        let describe = |Computer { host, .. }: &Computer<Program>| {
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
    async fn run(self, number: u64) -> Result<(), !> {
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
                if self.ledger.write(&client, has_machine && rng.chance(1, 2)).await.is_err() {
                    break;
                }
            }
        }
    }
}

impl Deployment for Site {
    type Key = u64;
    type Program = Program;

    fn world(&self) -> &World {
        &self.world
    }

    fn keys(&self) -> Vec<u64> {
        self.lock().computers.keys().copied().collect()
    }

    fn computer(&self, number: u64) -> Option<MappedMutexGuard<'_, Computer<Program>>> {
        MutexGuard::try_map(self.lock(), |state| state.computers.get_mut(&number)).ok()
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
