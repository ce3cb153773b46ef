use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use quorate::types::{ServerId, Time};

use crate::env::disk::SimDisk;
use crate::{Actor, Executor, Fault, LinkFaults, Network};

/// How long a server must have run before others can be expected to have heard from it.
const START_TIME: Duration = Duration::from_millis(200);

/// How long two servers may take to notice that a fault has ended. This is the longest pause between two votes.
const RECOVERY_TIME: Duration = Duration::from_secs(3);

/// Knows which servers can certainly reach each other. A clone is another handle to the same state.
#[derive(Clone)]
pub(crate) struct Reach {
    executor: Executor,
    network: Network,
    state: Arc<Mutex<ReachState>>,
}

#[derive(Default)]
struct ReachState {
    /// The running servers that list the others: since when they run, and their disks.
    running: BTreeMap<ServerId, (Time, SimDisk)>,
    /// When the last fault that hinders communication began or ended, for each server.
    hindered: BTreeMap<ServerId, Time>,
}

impl Reach {
    pub(crate) fn new(executor: Executor, network: Network) -> Self {
        Self { executor, network, state: Arc::default() }
    }

    /// Records that a server which lists the others has recovered its data from `disk`.
    pub(crate) fn up(&self, server: ServerId, disk: &SimDisk) {
        self.state.lock().running.insert(server, (self.executor.now(), disk.clone()));
    }

    /// Records that the process of a server has ended.
    pub(crate) fn down(&self, server: ServerId) {
        self.state.lock().running.remove(&server);
    }

    /// Records a fault, or the end of one.
    pub(crate) fn fault(&self, fault: Fault) {
        if fault.hinders_communication() {
            let now = self.executor.now();
            self.state.lock().hindered.extend(fault.servers().map(|server| (server, now)));
        }
    }

    /// Returns whether `server` reaches `other`, and has done so long enough to know what `other` has.
    pub(super) fn reaches(&self, server: ServerId, other: ServerId) -> bool {
        let now = self.executor.now();
        let state = self.state.lock();
        let responds = state.running.get(&other).is_some_and(|(since, disk)| {
            *since + START_TIME <= now && !disk.is_hung() && !self.executor.is_paused(Actor::Server(other))
        });
        let is_good = |(from, to)| {
            let faults = self.network.faults(from, to);
            let good = LinkFaults::default();
            self.network.is_connected(from, to)
                && (faults.drop, faults.latency, faults.bytes_per_milli) == (good.drop, good.latency, 0)
                && state.hindered.get(&from).is_none_or(|at| *at + RECOVERY_TIME <= now)
        };
        server == other || responds && [(server, other), (other, server)].into_iter().all(is_good)
    }
}
