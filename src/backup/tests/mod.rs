mod files;
mod recovery;
mod rescue;
mod running;

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use futures::executor::ThreadPool;

use super::{BackupError, BackupFacts, FoundingOptions, restore_with};
use crate::client::{Client, ClientOptions};
use crate::node::{Node, NodeConfig, SystemClock};
use crate::peer::{Ensemble, PeerConfig};
use crate::storage::fs::{FileSystem, OsFileSystem};
use crate::storage::{FileStorage, FileStorageOptions, IfEmpty, Storage};
use crate::transport::Hub;
use crate::types::{ClusterId, ServerId};

const CLUSTER: ClusterId = ClusterId::new(7);

/// A directory that is deleted at the end of the test.
pub(super) struct TempDir(tempfile::TempDir);

impl TempDir {
    pub(super) fn new() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    pub(super) fn files(&self, name: &str) -> Arc<dyn FileSystem> {
        Arc::new(OsFileSystem::new(self.path(name)).unwrap())
    }
}

/// Runs servers that are connected by a network in memory.
struct Servers {
    hub: Hub,
    clock: Arc<SystemClock>,
    pool: ThreadPool,
}

impl Servers {
    fn new() -> Self {
        Self {
            hub: Hub::new(CLUSTER),
            clock: Arc::new(SystemClock::new().unwrap()),
            pool: ThreadPool::builder().pool_size(2).create().unwrap(),
        }
    }

    /// Starts `server`, which is configured with these voters.
    fn start(&self, server: u64, voters: &[u64], storage: impl Storage + 'static) -> Node {
        self.start_with(server, voters, storage, |_| {})
    }

    fn start_with(
        &self,
        server: u64,
        voters: &[u64],
        storage: impl Storage + 'static,
        change: impl FnOnce(&mut NodeConfig),
    ) -> Node {
        let server = ServerId::new(server);
        let ensemble = Ensemble::majority(voters.iter().copied().map(ServerId::new));
        let mut config = PeerConfig::new(CLUSTER, server, ensemble, [server.number() as u8; 32]).into();
        change(&mut config);
        let transport = Arc::new(self.hub.join(server));
        let (node, driver) = Node::start(config, transport, Arc::new(storage), self.clock.clone()).unwrap();
        self.pool.spawn_ok(driver.map(move |end| {
            if let Err(error) = end {
                eprintln!("server {server}: {error}");
            }
        }));
        node
    }

    fn client(&self, node: &Node) -> Client {
        let (client, driver) = Client::new([node], self.clock.clone(), ClientOptions::new([0; 32])).unwrap();
        self.pool.spawn_ok(driver);
        client
    }
}

pub(super) fn options(server: u64) -> FileStorageOptions {
    FileStorageOptions {
        reserve: 0,
        ..FileStorageOptions::new(CLUSTER, ServerId::new(server), IfEmpty::Refuse)
    }
}

fn without_wait() -> FoundingOptions {
    FoundingOptions::default().session_max(Duration::ZERO)
}

/// Restores a backup without waiting for old locks.
fn restore(
    backup: PathBuf,
    into: Arc<dyn FileSystem>,
    options: &FileStorageOptions,
) -> Result<BackupFacts, BackupError> {
    restore_with(backup, into, options, &without_wait())
}

/// Opens the storage of a server that already has data.
fn open(dir: PathBuf, server: u64) -> FileStorage {
    FileStorage::open(dir, options(server)).unwrap()
}

/// Returns the contents of all files in a directory.
pub(super) fn contents(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let entries = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    entries.map(|path| (path.clone(), fs::read(path).unwrap())).collect()
}
