//! Watches the servers inside hosts. It passes their steps to the [checks](super::checks) of their ensemble, and checks that the
//! servers of one domain are one ensemble.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Once};

use parking_lot::Mutex;

use quorate::node::{Monitor, NodeConnector};
use quorate::peer::{Halt, Input, Output, Status};
use quorate::types::{ClusterId, Now, Zxid};

use super::checks::{EnsembleChecks, Run, Starting};
use super::network::domain;
use crate::checks::{Probe, ServerEvent};
use crate::disk::SimDisk;
use crate::env::MACHINES_ADVICE;
use crate::world::world::WeakWorld;
use crate::{Actor, Failure, World};

#[derive(Default)]
pub(super) struct Watcher {
    domains: Mutex<BTreeMap<String, Domain>>,
    /// The hosts whose next process has a faulty machine.
    pub(super) faulty: Mutex<BTreeSet<Actor>>,
}

#[derive(Default)]
struct Domain {
    /// The ensemble in which each host has served since its last wipe.
    served: BTreeMap<Arc<str>, ClusterId>,
    /// Compares the states also after a restore, when the other checks of the history have ended.
    digests: BTreeMap<Zxid, u64>,
    /// All ensembles that have served.
    known: BTreeSet<ClusterId>,
    may_be_split: bool,
}

/// Makes the monitors for the servers of one host.
#[derive(Clone)]
pub(super) struct HostWatcher {
    world: WeakWorld,
    actor: Actor,
    name: Arc<str>,
}

struct ServerMonitor {
    host: HostWatcher,
    checks: EnsembleChecks,
    run: Arc<Run>,
    probe: Probe,
    first_step: Once,
    /// Whether its machine may have another state, and may halt the server.
    is_faulty: bool,
    /// The last status in the trace: whether it served, its epoch, and what it had applied.
    noted: Mutex<[u64; 3]>,
}

impl Watcher {
    /// Forgets a host that has lost its disk. Once all have, a new ensemble may begin.
    pub(super) fn forget(&self, name: &str) {
        self.domains.lock().retain(|_, domain| {
            domain.served.remove(name);
            domain.may_be_split || !domain.served.is_empty()
        });
    }

    /// Forgets the state at each zxid, because a restored ensemble whose epochs are ahead of the clocks can use them again.
    #[cfg(feature = "axum-no-provider")]
    pub(super) fn forget_states(&self) {
        for domain in self.domains.lock().values_mut() {
            domain.digests.clear();
        }
    }

    pub(super) fn allow_second_ensemble(&self, domain: &str) {
        self.domains.lock().entry(domain.to_owned()).or_default().may_be_split = true;
    }

    fn check(
        &self,
        name: &Arc<str>,
        checks: &EnsembleChecks,
        status: &Status,
    ) -> Result<(), (&'static str, String)> {
        let mut domains = self.domains.lock();
        let Domain { served, digests, known, may_be_split } =
            domains.entry(domain(name).to_owned()).or_default();
        if *may_be_split {
            return Ok(());
        }
        let cluster = checks.cluster;
        if known.insert(cluster) && checks.checker.is_restored() {
            // It replaces the ensemble before, whose directories may still exist. If that one serves again, it is the second.
            served.clear();
            digests.clear();
        }
        if let Some((other, _)) = served.iter().find(|(_, other)| **other != cluster) {
            return Err(("OneEnsemble", format!("{name} serves in another ensemble than {other}")));
        }
        served.insert(Arc::clone(name), cluster);
        if *digests.entry(status.applied).or_insert(status.digest) != status.digest {
            return Err((
                "ReplicaEquality",
                format!(
                    "at {}, {name} has another state than an earlier server{MACHINES_ADVICE}",
                    status.applied
                ),
            ));
        }
        Ok(())
    }
}

impl HostWatcher {
    pub(super) fn new(world: &World, actor: Actor, name: &Arc<str>) -> Self {
        Self { world: world.weak(), actor, name: Arc::clone(name) }
    }

    /// Lets the world's clients reach a server that has started on this host.
    pub(super) fn add_server(&self, number: u64, server: NodeConnector) {
        if let Some(world) = self.world.upgrade() {
            world.inner().hosts.embedded.add(number, server);
        }
    }

    /// Returns the monitor for a server that starts now, and wraps its storage. `disk` has its directory.
    pub(super) fn observe(&self, start: Starting<'_>, disk: Option<SimDisk>) -> Option<Arc<dyn Monitor>> {
        let world = self.world.upgrade()?;
        let server = start.config.server;
        let checks = world.inner().hosts.checks.for_server(&world, &self.name, &start);
        if world.inner().ensemble.member(server).is_none() {
            world.inner().timeline.lock().names.insert(Actor::Server(server), Arc::clone(&self.name));
        }
        let run = checks.begin(&world, self.actor, &start, disk.as_ref());
        *start.storage = Arc::new(checks.storage(&world, server, Arc::clone(start.storage), disk));
        let host = self.clone();
        let probe = checks.probe(&world, start.config);
        Some(Arc::new(ServerMonitor {
            host,
            checks,
            run,
            probe,
            first_step: Once::new(),
            is_faulty: world.inner().hosts.watcher.faulty.lock().contains(&self.actor),
            noted: Mutex::default(),
        }))
    }
}

impl ServerMonitor {
    /// Returns the probe, unless the server has ended.
    fn probe(&self) -> Option<&Probe> {
        self.first_step.call_once(|| {
            let Probe { server, checker, executor, .. } = &self.probe;
            self.checks.recovered(*server);
            if self.is_faulty {
                checker.handle_event(executor.now(), *server, &ServerEvent::Flipped);
            }
        });
        (!self.run.has_ended()).then_some(&self.probe)
    }
}

impl Drop for ServerMonitor {
    fn drop(&mut self) {
        self.checks.end(self.probe.server, &self.run, self.probe.executor.now());
    }
}

impl Monitor for ServerMonitor {
    fn input(&self, now: Now, input: &Input) {
        self.probe().inspect(|probe| probe.input(now, input));
    }

    fn output(&self, now: Now, output: &Output) {
        self.probe().inspect(|probe| probe.output(now, output));
        if let (Output::Halt(Halt::Machine(error)), Some(world)) = (output, self.host.world.upgrade())
            && !self.is_faulty
        {
            let what = format!("{} stopped by itself: {error}", self.host.name);
            world.inner().checker().fail(Failure::Violated { at: world.now(), invariant: "NodeRuns", what });
        }
    }

    fn turn(&self, now: Now, status: &Status) {
        let HostWatcher { world, actor, name } = &self.host;
        let Some(world) = world.upgrade() else { return };
        self.probe().inspect(|probe| probe.turn(now, status));
        self.checks.report_to(&world);
        let numbers = [status.serving.into(), status.epoch.number().into(), status.applied.as_u64()];
        if std::mem::replace(&mut *self.noted.lock(), numbers) == numbers {
            return;
        }
        world.note(*actor, "server", &[numbers.as_slice(), &[status.digest]].concat(), || {
            let Status { server, role, serving, epoch, applied, members, .. } = status;
            let members: Vec<_> = members.members().map(|(id, member)| (id.number(), member.voting)).collect();
            format!("{name} is server {server}: {role:?}, serving {serving}, epoch {epoch}, applied {applied}, votes {members:?}")
        });
        if status.serving
            && !self.is_faulty
            && let Err((invariant, what)) = world.inner().hosts.watcher.check(name, &self.checks, status)
        {
            world.inner().checker().fail(Failure::Violated { at: world.now(), invariant, what });
        }
    }
}
