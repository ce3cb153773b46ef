//! Recognises a service whose servers never form a quorum, and says what to change.

use std::sync::atomic::Ordering;
use std::time::Duration;

use crate::{Failure, World};

/// How long after a chaos the test may still start the servers that a quorum lacks.
const LATE_START: Duration = Duration::from_secs(60);

/// The file that a replica with seeds writes before it has a server.
const REPLICA_FILE: &str = "replica";

impl World {
    /// Returns the names of the hosts that wait for a first quorum. There are none once a server on a host has served.
    ///
    /// Hosts may also run code whose progress the world cannot see, such as a `Consensus`. Those wait for nothing.
    pub(crate) fn hosts_without_service(&self) -> Vec<String> {
        let hosts = &self.inner().hosts;
        let ensembles = hosts.checks.all();
        if ensembles.iter().any(|ensemble| ensemble.has_served()) {
            return Vec::new();
        }
        let mut waiting = Vec::new();
        for host in hosts.all.lock().values() {
            let mut is_replica = false;
            host.disks.each(|disk| is_replica |= disk.contents(REPLICA_FILE).is_some());
            if is_replica || ensembles.iter().any(|ensemble| ensemble.has_host(&host.name)) {
                waiting.push(host.name.to_string());
            }
        }
        waiting
    }

    /// Fails the world unless its hosts get their first quorum soon, and before the run ends.
    pub(crate) fn demand_service(&self) {
        if self.hosts_without_service().is_empty() {
            return;
        }
        self.inner().hosts.must_serve.store(true, Ordering::Relaxed);
        let world = self.clone();
        self.spawn(async move {
            world.sleep(LATE_START).await;
            world.check_service();
        });
    }

    pub(super) fn check_service(&self) {
        if !self.inner().hosts.must_serve.load(Ordering::Relaxed) {
            return;
        }
        let hosts = self.hosts_without_service().join(", ");
        if !hosts.is_empty() {
            self.inner().checker().fail(Failure::Misused(format!(
                "no server on {hosts} has ever served, so the chaos has tested nothing. A likely cause is a loopback address such as \
                 127.0.0.1, which leads each host to itself: use the names of the hosts, and one secret. Also start a host for each voter"
            )));
        }
    }
}
