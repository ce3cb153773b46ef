//! One set of the world's checks for each ensemble on hosts.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;

use quorate::hooks::AddressParts;
use quorate::peer::{PeerConfig, Status};
use quorate::storage::Storage;
use quorate::types::{ClusterId, ServerId, Time, Zxid};

use super::network::domain;
use crate::checks::{
    Checker, Ensembles, Holders, Leases, Ledger, Oracle, Probe, Reach, ServerEvent, ServerSettings,
};
use crate::disk::SimDisk;
use crate::world::servers::SimStorage;
use crate::{Actor, CoveragePoint, Trace, World, WorldCounters};

/// The checks of all ensembles on the hosts of a world.
#[derive(Default)]
pub(super) struct AllChecks(Mutex<Vec<EnsembleChecks>>);

/// The invariants and the oracle of one ensemble. A clone is another handle to the same checks.
#[derive(Clone)]
pub(crate) struct EnsembleChecks {
    pub(super) cluster: ClusterId,
    pub(crate) checker: Checker,
    pub(crate) oracle: Oracle,
    leases: Leases,
    ensembles: Ensembles,
    trace: Trace,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    /// The hosts that have data of the ensemble.
    hosts: BTreeSet<Arc<str>>,
    /// The domains of its hosts and of its fixed lists. They tell apart ensembles that have the same id.
    domains: BTreeSet<String>,
    last_runs: BTreeMap<ServerId, Arc<Run>>,
}

/// A server that is about to start, by the builder or as a bare `Node`.
pub(crate) struct Starting<'a> {
    pub(crate) config: &'a PeerConfig,
    /// The addresses in its fixed list, or `None` if it has seeds.
    pub(crate) list: Option<&'a BTreeMap<ServerId, String>>,
    /// Its directory, or `None` with a storage of the host.
    pub(crate) dir: Option<&'a Path>,
    pub(crate) storage: &'a mut Arc<dyn Storage>,
}

/// A server from its start to its end.
pub(super) struct Run {
    host: Actor,
    /// The directory and the number of its edits at the start, or `None` with a storage of the host.
    dir: Option<(PathBuf, u64)>,
    has_ended: AtomicBool,
    is_wiped: AtomicBool,
}

impl AllChecks {
    pub(super) fn all(&self) -> Vec<EnsembleChecks> {
        self.0.lock().clone()
    }

    /// Returns the checks for a server that starts on `host`. Creates them for the first server of an ensemble.
    pub(super) fn for_server(&self, world: &World, host: &Arc<str>, server: &Starting<'_>) -> EnsembleChecks {
        let listed =
            server.list.into_iter().flat_map(BTreeMap::values).filter_map(|address| domain_at(address));
        let domains: BTreeSet<_> = listed.chain([domain(host)]).map(str::to_owned).collect();
        let is_own = |checks: &&EnsembleChecks| {
            let state = checks.state.lock();
            // With seeds, the id is random.
            checks.cluster == server.config.cluster
                && (server.list.is_none() || !state.hosts.is_empty() && !state.domains.is_disjoint(&domains))
        };
        let mut all = self.0.lock();
        let checks = all.iter().find(is_own).cloned().unwrap_or_else(|| {
            let new = EnsembleChecks::new(world, server.config);
            all.push(new.clone());
            new
        });
        let mut state = checks.state.lock();
        state.hosts.insert(Arc::clone(host));
        state.domains.extend(domains);
        drop(state);
        checks
    }

    /// Handles the end of a host's process.
    pub(super) fn end_runs_on(&self, host: Actor, at: Time) {
        for checks in self.all() {
            let runs = checks.state.lock().last_runs.clone();
            for (server, run) in runs.iter().filter(|(_, run)| run.host == host) {
                checks.end(*server, run, at);
            }
        }
    }

    /// Forgets a host that has lost its disk. Once all hosts of an ensemble have, its id is free.
    pub(super) fn forget(&self, name: &str, host: Actor) {
        for checks in self.all() {
            let mut state = checks.state.lock();
            state.hosts.remove(name);
            for run in state.last_runs.values().filter(|run| run.host == host) {
                run.is_wiped.store(true, Ordering::Relaxed);
            }
        }
    }
}

impl EnsembleChecks {
    fn new(world: &World, config: &PeerConfig) -> Self {
        let inner = world.inner();
        let timing = &config.timing;
        let checker = Checker::new(config.ensemble.members().map(|(server, member)| (server, member.voting)))
            .with_coverage(inner.coverage.clone());
        let reach = Reach::new(inner.executor().clone(), inner.network.clone());
        let holders = Holders::new(checker.clone(), inner.executor().clone());
        Self {
            cluster: config.cluster,
            oracle: Oracle::new(&config.limits, inner.coverage.clone()),
            leases: Leases::new(timing.tick, timing.sync_timeout() / 2),
            ensembles: Ensembles::new(checker.clone(), reach, holders, inner.coverage.clone()),
            checker,
            trace: inner.trace.clone(),
            state: Arc::default(),
        }
    }

    /// Returns whether all its servers have run on hosts of this domain.
    pub(crate) fn is_only_in(&self, domain: &str) -> bool {
        self.state.lock().domains.iter().all(|own| own == domain)
    }

    pub(super) fn has_served(&self) -> bool {
        self.checker.with_cluster(|cluster| !cluster.established_epochs.is_empty())
    }

    /// Returns whether the host with this name has data of the ensemble.
    pub(super) fn has_host(&self, name: &str) -> bool {
        self.state.lock().hosts.contains(name)
    }

    /// Returns the status of each running server, with its host.
    pub(super) fn servers(&self) -> Vec<(Actor, Status)> {
        let status =
            |server| self.checker.with_cluster(|cluster| cluster.servers.get(server)?.status.clone());
        let runs = self.state.lock().last_runs.clone();
        runs.iter().filter_map(|(server, run)| Some((run.host, status(server)?))).collect()
    }

    /// Handles the start of a server. `disk` has its directory.
    pub(super) fn begin(
        &self,
        world: &World,
        host: Actor,
        start: &Starting<'_>,
        disk: Option<&SimDisk>,
    ) -> Arc<Run> {
        let dir = start.dir.zip(disk).map(|(dir, disk)| (dir.to_owned(), disk.edits()));
        let server = start.config.server;
        let run = Arc::new(Run { host, dir, has_ended: false.into(), is_wiped: false.into() });
        let last = self.state.lock().last_runs.insert(server, Arc::clone(&run));
        if let Some(last) = &last {
            if last.host != host && !last.has_ended() {
                // The checks know one server for each id, and a copy runs beside its original.
                self.checker.disable();
                world.inner().coverage.sometimes(CoveragePoint::CopyRunsBesideOriginal);
            }
            self.end(server, last, world.now());
        }
        if !last.as_ref().is_some_and(|last| {
            last.host == host && last.dir == run.dir && !last.is_wiped.load(Ordering::Relaxed)
        }) {
            self.checker.change_view(server, |view| {
                view.is_unknown = true;
                view.pending = None;
                view.damaged |= last.is_some();
            });
        }
        self.checker.change_view(server, |view| view.settings = ServerSettings::of(start.config));
        run
    }

    /// Handles the first step of a server.
    pub(super) fn recovered(&self, server: ServerId) {
        let (is_restored, is_founded) = self.checker.with_cluster(|cluster| {
            let tip = cluster.servers.get(&server).map_or(Zxid::ZERO, |view| view.durable.tip());
            let is_founded = !cluster.established_epochs.is_empty();
            (tip > Zxid::ZERO && !is_founded && cluster.largest_led_epoch < tip.epoch(), is_founded)
        });
        if is_restored {
            self.checker.end_history();
        }
        // Any member may get a vote.
        self.checker.change_view(server, |view| view.voting |= is_founded);
    }

    /// Handles the end of a server, unless that was handled before.
    pub(super) fn end(&self, server: ServerId, run: &Run, at: Time) {
        if !run.has_ended.swap(true, Ordering::Relaxed) {
            self.trace.note(at, Actor::Server(server), "down", &[], String::new);
            self.oracle.down(server);
            self.leases.down(server);
            self.checker.handle_event(at, server, &ServerEvent::Down);
        }
    }

    /// Returns what passes the steps of a server to these checks.
    pub(super) fn probe(&self, world: &World, config: &PeerConfig) -> Probe {
        let inner = world.inner();
        Probe {
            server: config.server,
            executor: inner.executor().clone(),
            trace: inner.trace.clone(),
            checker: self.checker.clone(),
            timeline: inner.timeline.clone(),
            oracle: self.oracle.clone(),
            coverage: inner.coverage.clone(),
            leases: self.leases.with_timing(&config.timing),
            ledger: Ledger::default(),
            ensembles: self.ensembles.clone(),
            led: Mutex::new(false),
            kept: Mutex::default(),
            work_time: Duration::ZERO,
        }
    }

    /// Wraps the storage of a server, so that its writes take time and reach these checks.
    pub(super) fn storage(
        &self,
        world: &World,
        server: ServerId,
        storage: Arc<dyn Storage>,
        disk: Option<SimDisk>,
    ) -> SimStorage {
        let inner = world.inner();
        SimStorage {
            server,
            inner: storage,
            is_of_host: disk.is_none(),
            disk: disk.unwrap_or_default(),
            opened_before: Arc::default(),
            executor: inner.executor().clone(),
            trace: inner.trace.clone(),
            checker: self.checker.clone(),
            coverage: inner.coverage.clone(),
            reach: None,
            // The host's own code decides what follows an error of the disk.
            lose_power: Box::new(|| {}),
            latency: inner.config.disk_latency,
            rng: Mutex::new(world.fork_rng()),
        }
    }

    /// Fails the world if one of these checks has failed.
    pub(super) fn report_to(&self, world: &World) {
        if let Some(failure) = self.checker.failure() {
            world.inner().checker().fail(failure);
        }
    }

    pub(super) fn add_to(&self, counters: &mut WorldCounters) {
        let oracle = self.oracle.counters();
        counters.oracle.reads += oracle.reads;
        counters.oracle.writes += oracle.writes;
        counters.oracle.events += oracle.events;
        counters.checks += self.checker.checks();
        self.checker.with_cluster(|cluster| {
            counters.committed += cluster.ghost.len() as u64;
            counters.epochs += cluster.established_epochs.len() as u64;
        });
    }
}

impl Run {
    pub(super) fn has_ended(&self) -> bool {
        self.has_ended.load(Ordering::Relaxed)
    }
}

/// Returns the domain or the IP address in `host:port`, unless that means another machine on each host.
fn domain_at(address: &str) -> Option<&str> {
    let parts = AddressParts::of(address);
    let host = parts.port.and(Some(parts.host))?;
    match parts.bare_host().parse::<IpAddr>() {
        Ok(ip) => (!ip.is_loopback()).then_some(host),
        Err(_) => (host != "localhost").then(|| domain(host)),
    }
}
