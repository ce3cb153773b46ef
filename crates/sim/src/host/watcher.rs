//! Watches the servers inside hosts: it records their steps in the trace, and checks that those of one domain are one ensemble
//! with one history.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;

use quorate::node::{Monitor, NodeConnector};
use quorate::peer::{Halt, Input, Output, Status};
use quorate::types::{ClusterId, Now, Zxid};

use super::network::domain;
use crate::report::advice_for_machines;
use crate::world::WeakWorld;
use crate::{Actor, Failure, World};

#[derive(Default)]
pub(super) struct Watcher {
    domains: Mutex<BTreeMap<String, Domain>>,
}

#[derive(Default)]
struct Domain {
    /// The ensemble in which each host has served since its last wipe.
    served: BTreeMap<Arc<str>, ClusterId>,
    digests: BTreeMap<Zxid, u64>,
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
    cluster: OnceLock<ClusterId>,
    /// The last status in the trace: whether it served, its epoch, and what it had applied.
    noted: Mutex<[u64; 3]>,
}

impl Watcher {
    /// Forgets a host that has lost its disk. Once all have, a new ensemble may begin.
    pub(super) fn forget(&self, name: &str) {
        self.domains.lock().retain(|_, domain| {
            domain.served.remove(name);
            !domain.served.is_empty()
        });
    }

    fn check(
        &self,
        name: &Arc<str>,
        cluster: ClusterId,
        status: &Status,
    ) -> Result<(), (&'static str, String)> {
        let mut domains = self.domains.lock();
        let Domain { served, digests } = domains.entry(domain(name).to_owned()).or_default();
        if let Some((other, _)) = served.iter().find(|(_, other)| **other != cluster) {
            return Err(("OneEnsemble", format!("{name} serves in another ensemble than {other}")));
        }
        served.insert(Arc::clone(name), cluster);
        if *digests.entry(status.applied).or_insert(status.digest) != status.digest {
            return Err((
                "ReplicaEquality",
                format!(
                    "at {}, {name} has another state than an earlier server{}",
                    status.applied,
                    advice_for_machines(status)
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

    pub(super) fn monitor(&self) -> Arc<dyn Monitor> {
        Arc::new(ServerMonitor { host: self.clone(), cluster: OnceLock::new(), noted: Mutex::default() })
    }
}

impl Monitor for ServerMonitor {
    fn attach(&self, node: NodeConnector) {
        node.upgrade().map(|node| self.cluster.get_or_init(|| node.cluster()));
    }

    fn input(&self, _: Now, _: &Input) {}

    fn output(&self, _: Now, output: &Output) {
        if let (Output::Halt(Halt::Machine(error)), Some(world)) = (output, self.host.world.upgrade()) {
            let what = format!("{} stopped by itself: {error}", self.host.name);
            world.inner().checker().fail(Failure::Violated { at: world.now(), invariant: "NodeRuns", what });
        }
    }

    fn turn(&self, _: Now, status: &Status) {
        let numbers = [status.serving.into(), status.epoch.number().into(), status.applied.as_u64()];
        let is_news = std::mem::replace(&mut *self.noted.lock(), numbers) != numbers;
        let HostWatcher { world, actor, name } = &self.host;
        let (true, Some(world), Some(cluster)) = (is_news, world.upgrade(), self.cluster.get()) else {
            return;
        };
        world.note(*actor, "server", &[numbers.as_slice(), &[status.digest]].concat(), || {
            let Status { server, role, serving, epoch, applied, members, .. } = status;
            let members: Vec<_> = members.members().map(|(id, member)| (id.number(), member.voting)).collect();
            format!("{name} is server {server}: {role:?}, serving {serving}, epoch {epoch}, applied {applied}, votes {members:?}")
        });
        if status.serving
            && let Err((invariant, what)) = world.inner().hosts.watcher.check(name, *cluster, status)
        {
            world.inner().checker().fail(Failure::Violated { at: world.now(), invariant, what });
        }
    }
}
