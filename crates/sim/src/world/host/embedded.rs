//! How the clients and workers of a world without servers reach the servers inside its hosts.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;

use quorate::client::{Client, ClientDriver, ClientError, ClientOptions};
use quorate::node::{Connection, Connector, NodeConnector, OpenError};
use quorate::peer::SessionRequest;
use quorate::types::SeededRng;

use super::machine::Machine;
use crate::checks::Checker;
use crate::world::world::WeakWorld;
use crate::{Actor, Failure, World};

/// The last server of each host.
#[derive(Default)]
pub(super) struct Embedded(Mutex<BTreeMap<u64, NodeConnector>>);

impl Embedded {
    pub(super) fn add(&self, host: u64, server: NodeConnector) {
        self.0.lock().insert(host, server);
    }

    pub(super) fn clear(&self) {
        drop(std::mem::take(&mut *self.0.lock()));
    }
}

/// Connects a process to any server that is serving, like a load balancer with health checks.
struct AnyServer {
    world: WeakWorld,
    process: u64,
    rng: Mutex<SeededRng>,
}

impl World {
    /// Creates a client of the servers on hosts, in this process or host. It waits until one of them is serving.
    pub(crate) fn embedded_client(
        &self,
        process: u64,
        options: ClientOptions,
    ) -> Result<(Client, ClientDriver), ClientError> {
        let links = self.client_links(process).ok_or(ClientError::NoServers)?;
        let on_own_host = Machine::current().filter(|machine| machine.number == process);
        let clock = on_own_host.map_or(links.clock, |machine| machine.clock.clone());
        let connector = AnyServer { world: self.weak(), process, rng: Mutex::new(self.fork_rng()) };
        Client::new([Arc::new(connector) as Arc<dyn Connector>], Arc::new(clock), options)
    }

    /// Returns the checker of the newest ensemble on hosts.
    pub(crate) fn embedded_checker(&self) -> Option<Checker> {
        self.inner().hosts.checks.all().pop().map(|checks| checks.checker)
    }
}

impl Connector for AnyServer {
    fn open(&self, request: SessionRequest) -> Result<Connection, OpenError> {
        let world = self.world.upgrade().ok_or(OpenError::PermanentlyStopped)?;
        let hosts = &world.inner().hosts;
        if hosts.checks.all().iter().filter(|checks| !checks.servers().is_empty()).count() > 1 {
            let what = "the hosts run several ensembles, so `client` and `worker` cannot choose one; use `host` and `Client::connect`";
            world.inner().checker().fail(Failure::Misused(what.to_owned()));
        }
        let mut serving = Vec::new();
        for (actor, status) in hosts.servers() {
            if let Actor::Client(host) = actor
                && status.serving
                && !world.inner().executor().is_paused(actor)
                && hosts.network.are_connected(self.process, host)
            {
                serving.push((host, status.server));
            }
        }
        let chosen = self.rng.lock().below(serving.len().max(1) as u64) as usize;
        let &(host, server) = serving.get(chosen).ok_or(OpenError::Stopped)?;
        let connector = hosts.embedded.0.lock().get(&host).cloned().ok_or(OpenError::Stopped)?;
        let links = world.client_links(self.process).ok_or(OpenError::PermanentlyStopped)?;
        let network = hosts.network.clone();
        let process = self.process;
        let gate = Arc::new(move |waker: &_| network.poll_connected(process, host, waker));
        // The next attempt may find a different server, so no refusal is permanent.
        links.open_through(gate, server, request, &connector).map_err(|_| OpenError::Stopped)
    }
}
