//! A random client in the process of a server on a host.

use std::sync::Arc;

use parking_lot::Mutex;

use quorate::Server;
use quorate::types::{Time, Zxid};

use super::{Worker, Workload};
use crate::World;

impl Workload {
    /// Works with clients of `server`, one session after the other, until the future is dropped. `seen` is the largest zxid
    /// that any client of its ensemble has seen.
    pub(crate) async fn work_in_host(&self, world: &World, server: &Server, seen: Arc<Mutex<Zxid>>) {
        let Some(checks) = world.inner().hosts.checks_of(server.node().cluster()) else { return };
        let mut worker = Worker {
            options: self.clone(),
            weak: world.weak(),
            process: world.process(),
            checker: checks.checker,
            oracle: checks.oracle,
            registers: world.inner().registers.clone(),
            rng: world.fork_rng(),
            seen,
            until: Time::from_micros(u64::MAX),
        };
        while let Ok(client) = server.client() {
            // Faults explain any error.
            let _ended = worker.session(&client).await;
            world.sleep(self.pause).await;
        }
    }
}
