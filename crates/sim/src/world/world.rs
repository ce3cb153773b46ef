use std::collections::BTreeMap;
use std::fmt;
use std::future::Future;
use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};

use quorate::client::ClientOptions;
use quorate::machine::Machines;
use quorate::peer::{Ensemble, Role};
use quorate::types::{Identity, SeededRng, ServerId, Time};

use crate::checks::{
    Checker, Coverage, Ensembles, Holders, Leases, Ledger, Oracle, QueueItems, Reach, Registers, SessionCheck,
};
use crate::env::disk::FaultCounters;
use crate::env::executor::ForeignWakes;
#[cfg(feature = "tokio-no-provider")]
use crate::env::executor::TokioTimers;
use crate::env::report::timeline::Timeline;
use crate::world::chaos::Chaos;
use crate::world::clients::ActiveClients;
use crate::world::connections::ClientLinks;
#[cfg(feature = "tokio-no-provider")]
use crate::world::host::{Hosts, beside_runtime};
use crate::world::servers::Machine;
use crate::world::worker::Worker;
use crate::{
    Actor, Executor, Failure, JoinHandle, KeptEvents, Network, Process, SimClock, SimServer, SimSleep, Step,
    Trace, WorldConfig, WorldCounters,
};

/// A simulated ensemble with its clients, network, disks and clocks: in one thread, on virtual time, from one seed.
///
/// Servers run the production [`Node`](quorate::node::Node) and codec, and clients are the production [`Client`](quorate::client::Client). Only
/// their environment is simulated. Everything that happens depends only on the seed and the test, so a failure can be
/// reproduced and traced.
///
/// A clone is another handle to the same world.
///
/// ```
/// use quorate_sim::{Failure, World};
///
/// # fn main() -> Result<(), Failure> {
/// let world = World::new(7);
/// world.run(async {
///     let client = world.client();
///     client.create("/motto", "many hands").await.unwrap();
///     world.leader().await.crash();
///     client.set("/motto", "make light work").await.unwrap();
/// })?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct World {
    inner: Arc<WorldParts>,
}

pub(crate) struct WorldParts {
    seed: u64,
    pub(crate) config: WorldConfig,
    pub(crate) ensemble: Ensemble,
    executor: Executor,
    pub(crate) trace: Trace,
    pub(crate) timeline: Timeline,
    pub(crate) chaos: Chaos,
    pub(crate) network: Network,
    checker: Checker,
    pub(crate) oracle: Oracle,
    pub(crate) sessions: SessionCheck,
    pub(crate) leases: Leases,
    pub(crate) registers: Registers,
    pub(crate) coverage: Coverage,
    pub(crate) active_clients: ActiveClients,
    pub(crate) ledger: Ledger,
    pub(crate) reach: Reach,
    pub(crate) ensembles: Ensembles,
    pub(crate) holders: Holders,
    pub(crate) queue_items: QueueItems,
    #[cfg(feature = "tokio-no-provider")]
    pub(crate) hosts: Hosts,
    state: Mutex<WorldState>,
    running: AtomicBool,
}

pub(crate) struct WorldState {
    pub(crate) rng: SeededRng,
    pub(crate) machines: BTreeMap<ServerId, Machine>,
    pub(crate) processes: BTreeMap<u64, ClientLinks>,
    /// In a rollout under faults: the program that a server gets when it stops because its own is too old.
    pub(crate) newer_program: Option<Machines>,
    pub(super) workers: Vec<Arc<Worker>>,
    /// Under `check`: whether each statement of [`World::sometimes`] has held.
    pub(crate) statements: Option<BTreeMap<String, bool>>,
    faults: BTreeMap<&'static str, u64>,
}

/// # Creation
impl World {
    /// Creates a world of three servers on a good network, and starts the servers.
    #[must_use]
    pub fn new(seed: u64) -> Self {
        Self::with(seed, WorldConfig::default())
    }

    /// Creates a world with this configuration, and starts its servers.
    #[must_use]
    pub fn with(seed: u64, config: WorldConfig) -> Self {
        let mut rng = SeededRng::seed_from_u64(seed);
        let executor = Executor::new(rng.fork(), config.shuffle);
        let trace = Trace::new(config.keep);
        let network = Network::new(executor.clone(), trace.clone(), rng.fork());
        network.set_all_faults(config.links);
        let voters = (1..=config.voters).map(ServerId::new);
        let observers = (config.voters + 1..=config.voters + config.observers).map(ServerId::new);
        let ensemble = Ensemble::majority(voters).with_observers(observers);
        let checker = Checker::new(ensemble.members().map(|(server, member)| (server, member.voting)));
        let machines = ensemble
            .members()
            .map(|(server, _)| {
                let machine = Machine::new(server, SimClock::new(executor.clone()), config.files);
                (server, machine)
            })
            .collect();
        let coverage = checker.coverage().clone();
        let reach = Reach::new(executor.clone(), network.clone());
        let holders = Holders::new(checker.clone(), executor.clone());
        let state = WorldState {
            rng,
            machines,
            processes: BTreeMap::new(),
            newer_program: None,
            workers: Vec::new(),
            statements: None,
            faults: BTreeMap::new(),
        };
        let world = Self {
            inner: Arc::new(WorldParts {
                seed,
                timeline: Timeline::new(executor.clone(), config.keep != KeptEvents::Nothing),
                chaos: Chaos::default(),
                oracle: Oracle::new(&config.limits, coverage.clone()),
                ensembles: Ensembles::new(checker.clone(), reach.clone(), holders.clone(), coverage.clone()),
                reach,
                holders,
                queue_items: QueueItems::default(),
                coverage,
                leases: Leases::new(config.timing.tick, config.timing.sync_timeout() / 2),
                registers: Registers::default(),
                active_clients: ActiveClients::default(),
                ledger: Ledger::default(),
                sessions: SessionCheck::new(checker.clone()),
                config,
                ensemble,
                executor,
                trace,
                network,
                checker,
                #[cfg(feature = "tokio-no-provider")]
                hosts: Hosts::default(),
                state: Mutex::new(state),
                running: AtomicBool::new(false),
            }),
        };
        world.inner.timeline.without_entries(|| {
            for server in world.servers().iter() {
                server.restart();
            }
        });
        world
    }

    /// Returns the seed.
    #[must_use]
    pub fn seed(&self) -> u64 {
        self.inner.seed
    }
}

/// # Time and tasks
impl World {
    /// Returns the virtual time since the world was created.
    #[must_use]
    pub fn now(&self) -> Time {
        self.inner.executor.now()
    }

    /// Returns an accurate clock, for code that takes a [`Clock`](quorate::node::Clock).
    #[must_use]
    pub fn clock(&self) -> SimClock {
        SimClock::new(self.inner.executor.clone())
    }

    /// Waits for `duration` of virtual time.
    pub fn sleep(&self, duration: Duration) -> SimSleep {
        self.inner.executor.sleep(duration)
    }

    /// Waits until virtual time reaches `time`.
    pub async fn sleep_until(&self, time: Time) {
        self.inner.executor.sleep_until(time).await;
    }

    /// Returns the result of `future`, or `None` if it does not complete within `limit` of virtual time.
    pub async fn timeout<T>(&self, limit: Duration, future: impl Future<Output = T>) -> Option<T> {
        match futures::future::select(pin!(future), self.sleep(limit)).await {
            futures::future::Either::Left((value, _)) => Some(value),
            futures::future::Either::Right(_) => None,
        }
    }

    /// Spawns a task that belongs to no process, and so is never killed or paused.
    pub fn spawn<T: Send + 'static>(
        &self,
        future: impl Future<Output = T> + Send + 'static,
    ) -> JoinHandle<T> {
        self.inner.executor.spawn(Actor::World, "task", future)
    }
}

/// # Servers and clients
impl World {
    /// Returns all servers, voters first.
    #[must_use]
    pub fn servers(&self) -> Vec<SimServer> {
        self.inner.ensemble.members().map(|(server, _)| SimServer::new(self.clone(), server)).collect()
    }

    /// Returns the server with this id. Ids start at 1.
    ///
    /// # Panics
    ///
    /// Panics if the world has no such server.
    #[must_use]
    #[track_caller]
    pub fn server(&self, number: u64) -> SimServer {
        let server = ServerId::new(number);
        assert!(self.inner.ensemble.member(server).is_some(), "the world has no server {number}");
        SimServer::new(self.clone(), server)
    }

    /// Restarts all servers with these machines. From then on, the world also checks that they are deterministic.
    pub fn set_machines(&self, machines: &Machines) {
        for server in self.servers().iter() {
            server.set_machines(machines);
        }
    }

    /// Returns the network between the servers.
    #[must_use]
    pub fn network(&self) -> &Network {
        &self.inner.network
    }

    /// Returns the established leader. If an old leader has not stepped down yet, returns the leader with the newest epoch.
    #[must_use]
    pub fn current_leader(&self) -> Option<SimServer> {
        let leader = self.inner.checker.with_cluster(|cluster| {
            cluster
                .servers
                .values()
                .filter_map(|view| view.status.as_ref())
                .filter(|status| status.role == Role::Leading && status.serving)
                .max_by_key(|status| status.epoch)
                .map(|status| status.server)
        });
        leader.map(|server| SimServer::new(self.clone(), server))
    }

    /// Waits until there is an established leader, and returns it. For servers on hosts, use `leading_host`.
    pub async fn leader(&self) -> SimServer {
        self.demand_servers("`leader`", "use `leading_host`");
        loop {
            if let Some(leader) = self.current_leader() {
                return leader;
            }
            self.sleep(Duration::from_millis(5)).await;
        }
    }

    /// Creates a client process. It can reach all servers.
    #[must_use]
    pub fn process(&self) -> Process {
        let mut state = self.lock();
        let number = state.processes.len() as u64;
        let links = ClientLinks::new(
            number,
            self.inner.executor.clone(),
            self.inner.trace.clone(),
            self.inner.sessions.clone(),
            self.inner.config.client_latency,
            state.rng.fork(),
        );
        #[cfg(feature = "tokio-no-provider")]
        let links = if self.inner.config.remote_clients {
            #[expect(clippy::expect_used, reason = "remote clients cannot run without tokio's timers")]
            links.with_remote_clients(TokioTimers::new(self.inner.executor.clone()).expect("tokio starts"))
        } else {
            links
        };
        for (server, machine) in &state.machines {
            links.set_node(*server, machine.node.clone());
        }
        state.processes.insert(number, links);
        drop(state);
        Process::new(self.clone(), number)
    }

    /// Returns the client process with this index. Processes are counted from 0, in order of creation.
    #[must_use]
    pub fn process_numbered(&self, number: u64) -> Option<Process> {
        self.lock().processes.contains_key(&number).then(|| Process::new(self.clone(), number))
    }

    /// Returns all client processes, in order of creation.
    #[must_use]
    pub fn processes(&self) -> Vec<Process> {
        (0..).map_while(|number| self.process_numbered(number)).collect()
    }

    /// Creates a client with the default options in a new process. It can connect to all servers.
    ///
    /// In a world [without servers](WorldConfig::without_servers), it connects to those that its hosts start with `Server::builder`, and needs
    /// no secret for that. Its calls wait until one of them is serving.
    #[must_use]
    pub fn client(&self) -> quorate::client::Client {
        self.process().client()
    }
}

/// # Running, and the trace
impl World {
    /// Runs the world until `future` completes, and returns its result.
    ///
    /// # Errors
    ///
    /// Returns an error if an invariant is violated, a server stops without a fault that explains it, the world stalls,
    /// leaks or deadlocks, or [`WorldConfig::time_limit`] is exceeded. Also fails if the world is used incorrectly, for
    /// example by a call of `run` inside `run`, or by a wake from another thread.
    pub fn run<T>(&self, future: impl Future<Output = T>) -> Result<T, Failure> {
        if self.inner.running.swap(true, Ordering::Relaxed) {
            return Err(Failure::Misused(
                "`run` was called inside `run`; await the future instead".to_owned(),
            ));
        }
        #[cfg(feature = "tokio-no-provider")]
        let result = beside_runtime(&self.inner.config, || self.drive(pin!(future)));
        #[cfg(not(feature = "tokio-no-provider"))]
        let result = self.drive(pin!(future));
        self.inner.running.store(false, Ordering::Relaxed);
        result
    }

    /// Runs the world for `duration` of virtual time.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`run`](Self::run).
    pub fn run_for(&self, duration: Duration) -> Result<(), Failure> {
        self.run(self.sleep(duration))
    }

    /// Kills all processes and drops all tasks. Call it at the end of a test: tasks that hold a handle to their world would otherwise keep it in
    /// memory forever.
    pub fn end(&self) {
        let state = self.lock();
        let processes: Vec<_> = state.processes.keys().copied().collect();
        drop(state);
        for number in processes {
            self.inner.executor.kill(Actor::Client(number));
        }
        // This includes the servers of a bare `Consensus`, which the world does not list.
        for server in
            self.inner.executor.actors().into_iter().filter(|actor| matches!(actor, Actor::Server(_)))
        {
            self.inner.executor.kill(server);
        }
        self.inner.executor.kill(Actor::World);
        self.inner.executor.clear_timers();
        let mut state = self.lock();
        let nodes: Vec<_> = state.machines.values_mut().filter_map(|machine| machine.node.take()).collect();
        let workers = std::mem::take(&mut state.workers);
        state.processes.clear();
        drop(state);
        drop((nodes, workers));
        #[cfg(feature = "tokio-no-provider")]
        self.inner.hosts.end();
    }

    /// Returns the hash of the trace. Deterministic tests with equal seeds have equal hashes.
    #[must_use]
    pub fn trace_hash(&self) -> u64 {
        self.inner.trace.hash()
    }

    /// Returns the trace, with the events that [`WorldConfig::keep`] selects.
    #[must_use]
    pub fn trace(&self) -> &Trace {
        &self.inner.trace
    }

    /// Returns the counters.
    #[must_use]
    pub fn counters(&self) -> WorldCounters {
        let committed =
            self.inner.checker.with_cluster(|cluster| (cluster.ghost.len() as u64, cluster.ghost.last()));
        #[cfg_attr(not(feature = "tokio-no-provider"), expect(unused_mut, reason = "only hosts add to it"))]
        let mut counters = WorldCounters {
            executor: self.inner.executor.counters(),
            network: self.inner.network.counters(),
            oracle: self.inner.oracle.counters(),
            checks: self.inner.checker.checks(),
            committed: committed.0,
            last_committed: committed.1,
            events: self.inner.trace.count(),
            faults: self.faults(),
            coverage: self.inner.coverage.hits(),
            epochs: self.inner.checker.with_cluster(|cluster| cluster.established_epochs.len() as u64),
        };
        #[cfg(feature = "tokio-no-provider")]
        self.inner.hosts.add_to(&mut counters);
        counters
    }

    /// Returns how often each fault has happened. A scheduled disk fault counts only once it has hit an operation.
    fn faults(&self) -> BTreeMap<&'static str, u64> {
        let state = self.lock();
        let mut faults = state.faults.clone();
        for machine in state.machines.values() {
            let FaultCounters { io_errors, fsync_errors, full, torn, .. } = machine.disk.fault_counters();
            for (name, count) in [
                ("io_error", io_errors),
                ("fsync_error", fsync_errors),
                ("disk_full", full),
                ("torn_write", torn),
            ] {
                if count > 0 {
                    *faults.entry(name).or_default() += count;
                }
            }
        }
        faults
    }

    /// Takes a trait object, so that this loop is not compiled again for each test.
    fn drive<T>(&self, mut future: Pin<&mut dyn Future<Output = T>>) -> Result<T, Failure> {
        let executor = &self.inner.executor;
        let mut until = executor.now() + self.inner.config.time_limit;
        self.inner.chaos.lock().overtime = Duration::ZERO;
        let woken = Arc::new(Flag(AtomicBool::new(true)));
        let foreign_wakes = ForeignWakes::default();
        let waker = foreign_wakes.watch(Waker::from(Arc::clone(&woken)));
        loop {
            let is_woken = woken.0.swap(false, Ordering::Acquire);
            if foreign_wakes.has_any() {
                return Err(Failure::ForeignWake);
            }
            if is_woken && let Poll::Ready(value) = future.as_mut().poll(&mut Context::from_waker(&waker)) {
                self.inner.checker.finish(executor.now());
                #[cfg(feature = "tokio-no-provider")]
                self.inner.hosts.finish(self);
                return self.inner.checker.failure().map_or(Ok(value), Err);
            }
            if let Some(failure) = self.inner.checker.failure() {
                return Err(failure);
            }
            if executor.step(until)? == Step::Idle && !woken.0.load(Ordering::Relaxed) {
                let overtime = std::mem::take(&mut self.inner.chaos.lock().overtime);
                if !overtime.is_zero() {
                    until += overtime;
                    continue;
                }
                let at = executor.now();
                return Err(if executor.has_timers() {
                    Failure::TooSlow { at, what: "the future given to `run`".to_owned() }
                } else {
                    Failure::Deadlocked { at, what: "the future given to `run`" }
                });
            }
        }
    }

    /// Returns whether tokio may have made random choices that the seed does not decide.
    pub(crate) fn may_not_replay(&self) -> bool {
        #[cfg(feature = "tokio-no-provider")]
        return !cfg!(tokio_unstable) && !self.inner.hosts.is_empty();
        #[cfg(not(feature = "tokio-no-provider"))]
        false
    }

    /// Fails the world unless it has servers of its own.
    pub(crate) fn demand_servers(&self, call: &str, advice: &str) {
        if self.servers().is_empty() {
            let what = format!(
                "{call} reaches only the world's own servers, and there are none; for hosts, {advice}"
            );
            self.inner.checker.fail(Failure::Misused(what));
        }
    }

    pub(crate) fn inner(&self) -> &WorldParts {
        &self.inner
    }

    pub(crate) fn weak(&self) -> WeakWorld {
        WeakWorld { inner: Arc::downgrade(&self.inner) }
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, WorldState> {
        self.inner.state.lock()
    }

    pub(crate) fn with_machine<T>(
        &self,
        server: ServerId,
        work: impl FnOnce(&mut Machine) -> T,
    ) -> Option<T> {
        self.lock().machines.get_mut(&server).map(work)
    }

    pub(crate) fn client_links(&self, process: u64) -> Option<ClientLinks> {
        self.lock().processes.get(&process).cloned()
    }

    pub(crate) fn fork_rng(&self) -> SeededRng {
        self.lock().rng.fork()
    }

    pub(crate) fn count_fault(&self, name: &'static str) {
        *self.lock().faults.entry(name).or_default() += 1;
    }

    pub(crate) fn client_options(&self) -> ClientOptions {
        let mut seed = [0; 32];
        self.lock().rng.fill(&mut seed);
        ClientOptions::new(seed)
    }

    /// Returns the options of a client that may do everything.
    pub(crate) fn superuser_options(&self) -> ClientOptions {
        ClientOptions { identities: vec![Identity::new("super", "")], ..self.client_options() }
    }

    pub(crate) fn note(
        &self,
        actor: Actor,
        kind: &'static str,
        numbers: &[u64],
        detail: impl FnOnce() -> String,
    ) {
        self.inner.trace.note(self.now(), actor, kind, numbers, detail);
    }
}

impl fmt::Debug for World {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("World")
            .field("seed", &self.inner.seed)
            .field("now", &self.now())
            .field("trace", &self.inner.trace)
            .finish_non_exhaustive()
    }
}

impl WorldParts {
    pub(crate) fn executor(&self) -> &Executor {
        &self.executor
    }

    pub(crate) fn checker(&self) -> &Checker {
        &self.checker
    }
}

/// A weak handle, for objects that the world itself owns.
#[derive(Clone)]
pub(crate) struct WeakWorld {
    inner: Weak<WorldParts>,
}

impl WeakWorld {
    pub(crate) fn upgrade(&self) -> Option<World> {
        self.inner.upgrade().map(|inner| World { inner })
    }
}

struct Flag(AtomicBool);

impl Wake for Flag {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Ordering::Release);
    }
}

#[cfg(test)]
#[path = "world_tests.rs"]
mod tests;
