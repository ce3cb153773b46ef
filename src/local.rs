//! [`LocalEnsemble`], servers and clients in one process, for getting started and for tests.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::{io, thread};

use futures::channel::mpsc::{self, UnboundedSender};
use futures::executor::block_on;
use futures::future::BoxFuture;
use futures::{FutureExt as _, StreamExt as _};

use crate::client::{Client, ClientDriver, ClientError, ClientOptions};
use crate::machine::Machines;
use crate::node::{Connection, Connector, Node, NodeConnector, OpenError, SystemClock, entropy};
use crate::peer::{Ensemble, PeerConfig, SessionRequest};
use crate::storage::MemoryStorage;
use crate::transport::Hub;
use crate::types::{ClusterId, ServerId};

/// Servers in this process that keep their data in memory, for getting started and for tests.
///
/// A dedicated thread runs the servers and their clients, so calls can be awaited on any executor. Dropping the
/// ensemble stops everything: calls fail from then on, and the thread ends. The exception is a server whose [`Node`]
/// was cloned: it runs until the clone is dropped.
///
/// That thread runs in real time. A test with tokio's paused time would time out at once; use the simulator for it.
///
/// ```
/// use futures::executor::block_on;
/// use quorate::LocalEnsemble;
///
/// # fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let ensemble = LocalEnsemble::start(3)?;
/// let client = ensemble.client()?;
/// block_on(async {
///     client.create("/app", "v1").await?;
///     // The other two servers continue.
///     ensemble.nodes()[0].shutdown();
///     client.set("/app", "v2").await
/// })?;
/// # Ok(())
/// # }
/// ```
pub struct LocalEnsemble {
    nodes: Vec<Node>,
    servers: Vec<Arc<LocalServer>>,
    isolated: BTreeSet<ServerId>,
    surroundings: Surroundings,
}

/// What outlasts the restarts of a server.
struct LocalServer {
    storage: MemoryStorage,
    connector: NodeConnector,
    /// Whether its clients should wait for a restart.
    may_return: AtomicBool,
}

/// What all servers share.
struct Surroundings {
    ensemble: Ensemble,
    machines: Machines,
    hub: Hub,
    clock: Arc<SystemClock>,
    /// Passes futures to the thread. The thread ends when this sender is dropped and all futures have ended.
    tasks: UnboundedSender<BoxFuture<'static, ()>>,
}

impl LocalEnsemble {
    /// Starts an ensemble with the given number of servers.
    ///
    /// # Errors
    ///
    /// Returns an error if the operating system provides no entropy or no thread, or if there are too many servers.
    pub fn start(servers: u8) -> io::Result<Self> {
        Self::start_with(servers, &Machines::new())
    }

    /// Like [`start`](Self::start), with the host's own machines.
    ///
    /// # Errors
    ///
    /// Also returns an error if a machine is invalid.
    pub fn start_with(servers: u8, machines: &Machines) -> io::Result<Self> {
        let (tasks, receiver) = mpsc::unbounded::<BoxFuture<'static, ()>>();
        let run = move || block_on(receiver.for_each_concurrent(None, |task| task));
        thread::Builder::new().name("quorate-ensemble".into()).spawn(run)?;

        let hub = Hub::new(ClusterId::new(1));
        let clock = Arc::new(SystemClock::new()?);
        let ids = (1..=servers).map(|number| ServerId::new(number.into()));
        let ensemble = Ensemble::majority(ids.clone());
        let machines = machines.clone();
        let surroundings = Surroundings { ensemble, machines, hub, clock, tasks };
        let mut nodes = Vec::new();
        let mut servers = Vec::new();
        for id in ids {
            let storage = MemoryStorage::new();
            let node = surroundings.start(id, storage.clone())?;
            servers.push(Arc::new(LocalServer {
                storage,
                connector: node.connector(),
                may_return: false.into(),
            }));
            nodes.push(node);
        }
        Ok(Self { nodes, servers, isolated: BTreeSet::new(), surroundings })
    }

    /// Starts a client that can connect to any of the servers, with a new session and the default options. For other
    /// options, pass the [`nodes`](Self::nodes) to [`Client::new`].
    ///
    /// # Errors
    ///
    /// Returns an error if the ensemble was started with zero servers.
    pub fn client(&self) -> Result<Client, ClientError> {
        self.start_client(|driver| driver)
    }

    /// Returns the servers, in the order of their ids.
    #[must_use]
    pub fn nodes(&self) -> &[Node] {
        &self.nodes
    }

    /// Stops the server with this index in [`nodes`](Self::nodes). It keeps its data for a [restart](Self::restart).
    ///
    /// # Errors
    ///
    /// Returns an error if there is no such server.
    pub async fn stop(&self, index: usize) -> io::Result<()> {
        let (node, server) = self.find(index)?;
        server.may_return.store(true, Ordering::Relaxed);
        node.stop().await;
        Ok(())
    }

    /// Starts the server with this index again, with its data. If it runs, stops it first.
    ///
    /// # Errors
    ///
    /// Returns an error if there is no such server, or no entropy.
    pub async fn restart(&mut self, index: usize) -> io::Result<()> {
        self.stop(index).await?;
        let (old, server) = self.find(index)?;
        let node = self.surroundings.start(old.server(), server.storage.clone())?;
        server.connector.set_node(&node);
        self.nodes.splice(index..=index, [node]);
        Ok(())
    }

    /// Cuts the server with this index off from the other servers, or connects it again. Clients still reach it.
    ///
    /// # Errors
    ///
    /// Returns an error if there is no such server.
    pub fn set_isolated(&mut self, index: usize, is_isolated: bool) -> io::Result<()> {
        let server = self.find(index)?.0.server();
        let hub = &self.surroundings.hub;
        self.isolated.remove(&server);
        self.isolated.extend(is_isolated.then_some(server));
        for other in self.nodes.iter().map(Node::server) {
            if is_isolated || self.isolated.contains(&other) {
                hub.disconnect(server, other);
            } else {
                hub.reconnect(server, other);
            }
        }
        Ok(())
    }

    /// Ends the session of `client` as if it had expired, and waits until the client knows. That needs a quorum.
    ///
    /// Unlike a real expiry, this does not wait for the client's lease. So another client may get its lock a moment before it
    /// learns of the loss.
    ///
    /// # Errors
    ///
    /// Returns an error if the session has ended before, or is not one of this ensemble.
    pub async fn expire_session(&self, client: &Client) -> Result<(), ClientError> {
        client.connected().await?;
        let session = client.session().ok_or(ClientError::Stopped)?;
        let mut states = client.states();
        let closer = self.start_client(|driver| driver.resume(session))?;
        closer.connected().await?;
        closer.close().await?;
        while states.next().await.is_some() {}
        Ok(())
    }

    fn start_client(
        &self,
        prepare: impl FnOnce(ClientDriver) -> ClientDriver,
    ) -> Result<Client, ClientError> {
        let servers = self.servers.iter().map(|server| Arc::clone(server) as Arc<dyn Connector>);
        // A fixed seed is enough: it is only used for the jitter of reconnect delays.
        let (client, driver) =
            Client::new(servers, self.surroundings.clock.clone(), ClientOptions::new([0; 32]))?;
        // If the thread has ended, the driver is dropped, and the calls of the client fail.
        drop(self.surroundings.tasks.unbounded_send(prepare(driver).boxed()));
        Ok(client)
    }

    fn find(&self, index: usize) -> io::Result<(&Node, &Arc<LocalServer>)> {
        self.nodes.get(index).zip(self.servers.get(index)).ok_or_else(|| {
            let problem = format!("no server has the index {index}; there are {}, from 0", self.nodes.len());
            io::Error::new(io::ErrorKind::InvalidInput, problem)
        })
    }
}

impl Drop for LocalEnsemble {
    fn drop(&mut self) {
        for server in self.servers.iter() {
            server.may_return.store(false, Ordering::Relaxed);
        }
    }
}

impl Connector for LocalServer {
    fn open(&self, request: SessionRequest) -> Result<Connection, OpenError> {
        self.connector.open(request).map_err(|error| match error {
            OpenError::Stopped if !self.may_return.load(Ordering::Relaxed) => OpenError::PermanentlyStopped,
            error => error,
        })
    }
}

impl Surroundings {
    fn start(&self, server: ServerId, storage: MemoryStorage) -> io::Result<Node> {
        let mut config = PeerConfig::new(self.hub.cluster(), server, self.ensemble.clone(), entropy()?);
        config.set_machines(self.machines.clone());
        let transport = Arc::new(self.hub.join(server));
        let clock = self.clock.clone();
        let (node, driver) =
            Node::start(config.into(), transport, Arc::new(storage), clock).map_err(io::Error::other)?;
        let run = driver.map(move |end| {
            if let Err(error) = end {
                tracing::error!(%server, %error, "the server has stopped");
            }
        });
        drop(self.tasks.unbounded_send(run.boxed()));
        Ok(node)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn client_outlasts_stops_restarts_and_an_isolation() {
        let mut ensemble = LocalEnsemble::start(3).unwrap();
        let client = ensemble.client().unwrap();
        block_on(async {
            client.create("/app", "v1").await.unwrap();
            for index in 0..3 {
                ensemble.stop(index).await.unwrap();
            }
            for index in 0..3 {
                ensemble.restart(index).await.unwrap();
            }
            for is_isolated in [false, true, false] {
                ensemble.set_isolated(0, is_isolated).unwrap();
                ensemble.nodes()[0].until(|status| status.serving != is_isolated).await.unwrap();
                assert_eq!(client.get("/app").linearizable().await.unwrap().bytes(), "v1");
            }
            assert!(ensemble.stop(3).await.unwrap_err().to_string().contains("index 3"));
        });
    }

    #[test]
    fn expired_session_loses_its_ephemeral_nodes() {
        let ensemble = LocalEnsemble::start(3).unwrap();
        let other = ensemble.client().unwrap();
        block_on(async {
            for _ in 0..50 {
                let client = ensemble.client().unwrap();
                client.create("/here", "").ephemeral().await.unwrap();
                ensemble.expire_session(&client).await.unwrap();
                assert_eq!(client.sync().await, Err(ClientError::SessionExpired));
                assert_eq!(other.exists("/here").linearizable().await, Ok(None));
            }
        });
    }

    #[test]
    fn dropped_ensemble_stops_its_servers_and_clients() {
        let ensemble = LocalEnsemble::start(3).unwrap();
        let client = ensemble.client().unwrap();
        let text = block_on(async {
            client.create("/app", "v1").await.unwrap();
            client.get("/app").await.unwrap().bytes()
        });
        assert_eq!(text, "v1");
        drop(ensemble);
        let error = loop {
            // The servers may still answer calls that arrive before they stop.
            if let Err(error) = block_on(client.sync()) {
                break error;
            }
        };
        assert_eq!(error, ClientError::ServersStopped);
    }
}
