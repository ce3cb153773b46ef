//! A platform whose time and entropy come from the host.

use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;

use futures::future::BoxFuture;
use parking_lot::Mutex;

use super::{FileLocks, Platform, StartingServer};
use crate::node::{Clock, Monitor, NodeConnector};
use crate::storage::FileStorageOptions;
use crate::storage::fs::FileSystem;
use crate::transport::links::{Incoming, StreamNetwork, TransportError};
use crate::types::{ClusterId, SeededRng, ServerId};

/// A clock and a seed of the host, with the disk and the network of another platform.
pub(crate) struct WithCustomClock {
    base: Arc<dyn Platform>,
    clock: Arc<dyn Clock>,
    rng: Mutex<SeededRng>,
}

impl WithCustomClock {
    pub(crate) fn new(base: Arc<dyn Platform>, clock: Arc<dyn Clock>, seed: [u8; 32]) -> Self {
        Self { base, clock, rng: Mutex::new(SeededRng::new(seed)) }
    }
}

impl Platform for WithCustomClock {
    fn clock(&self) -> io::Result<Arc<dyn Clock>> {
        Ok(Arc::clone(&self.clock))
    }

    fn entropy(&self) -> io::Result<[u8; 32]> {
        let mut bytes = [0; 32];
        self.rng.lock().fill(&mut bytes);
        Ok(bytes)
    }

    fn has_threads(&self) -> bool {
        self.base.has_threads() && !self.clock.is_virtual()
    }

    fn directory(&self, path: &Path) -> io::Result<Arc<dyn FileSystem>> {
        self.base.directory(path)
    }

    fn file_locks(&self, dir: &Path) -> io::Result<Arc<dyn FileLocks>> {
        self.base.file_locks(dir)
    }

    fn file_options(&self, cluster: ClusterId, server: ServerId) -> FileStorageOptions {
        self.base.file_options(cluster, server)
    }

    fn network(&self) -> Arc<dyn StreamNetwork> {
        self.base.network()
    }

    fn listen(&self, address: SocketAddr) -> Result<Incoming, TransportError> {
        self.base.listen(address)
    }

    fn sigterm(&self) -> BoxFuture<'static, ()> {
        self.base.sigterm()
    }

    fn observe(&self, server: StartingServer<'_>) -> Option<Arc<dyn Monitor>> {
        self.base.observe(server)
    }

    fn started(&self, server: NodeConnector) {
        self.base.started(server);
    }
}
