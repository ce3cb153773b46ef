//! What a process on a host has in place of the operating system.

use std::cell::RefCell;
use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;

use futures::future::BoxFuture;
use parking_lot::Mutex;

use quorate::hooks::{FileLocks, Incoming, LockedFile, Platform, StartingServer, StreamNetwork};
use quorate::node::{Clock, Monitor, NodeConnector};
use quorate::storage::fs::FileSystem;
use quorate::storage::{FileStorageOptions, IfEmpty};
use quorate::transport::tcp::TransportError;
use quorate::types::{ClusterId, SeededRng, ServerId};

use super::checks::Starting;
use super::disks::Disks;
use super::network::Interface;
use super::own_io::OwnIo;
use super::sigterm::Sigterm;
use super::watcher::HostWatcher;
use crate::disk::SimDisk;
use crate::{SimClock, StorageConfig};

/// The locks on the files of one disk.
struct DiskLocks {
    disk: SimDisk,
    device: String,
}

impl FileLocks for DiskLocks {
    fn lock(&self, name: &str) -> io::Result<LockedFile> {
        self.disk.lock_file(&self.device, name)
    }
}

pub(super) struct Machine {
    /// The number of its host.
    pub(super) number: u64,
    pub(super) interface: Arc<Interface>,
    /// The interface, as seen through the host's gateway.
    pub(super) network: Arc<dyn StreamNetwork>,
    pub(super) clock: SimClock,
    pub(super) disks: Arc<Disks>,
    pub(super) files: StorageConfig,
    pub(super) rng: Mutex<SeededRng>,
    pub(super) sigterm: Arc<Sigterm>,
    pub(super) watcher: HostWatcher,
    pub(super) own_io: OwnIo,
}

thread_local! {
    static CURRENT: RefCell<Option<Arc<Machine>>> = const { RefCell::new(None) };
}

impl Machine {
    /// Returns the machine whose process is running on this thread.
    pub(super) fn current() -> Option<Arc<Self>> {
        CURRENT.with_borrow(Clone::clone)
    }

    /// Like [`current`](Self::current), for a call of `net` or `fs`.
    pub(super) fn of_caller() -> io::Result<Arc<Self>> {
        Self::current().ok_or_else(|| {
            io::Error::other("the sockets and files of `quorate_sim` work only on a host; run this code with `World::host`")
        })
    }

    /// Fails unless the caller runs in this machine's process.
    pub(super) fn check_caller(self: &Arc<Self>) -> io::Result<()> {
        if Arc::ptr_eq(self, &Self::of_caller()?) {
            return Ok(());
        }
        Err(io::Error::other(
            "a socket or file of `quorate_sim` works only on its own host, in the process that has opened it",
        ))
    }

    /// Returns the previous one.
    pub(super) fn set_current(machine: Option<Arc<Self>>) -> Option<Arc<Self>> {
        CURRENT.replace(machine)
    }
}

impl Platform for Machine {
    fn clock(&self) -> io::Result<Arc<dyn Clock>> {
        Ok(Arc::new(self.clock.clone()))
    }

    fn entropy(&self) -> io::Result<[u8; 32]> {
        let mut bytes = [0; 32];
        self.rng.lock().fill(&mut bytes);
        Ok(bytes)
    }

    fn directory(&self, path: &Path) -> io::Result<Arc<dyn FileSystem>> {
        Ok(Arc::new(self.disks.get(path)))
    }

    fn file_locks(&self, dir: &Path) -> io::Result<Arc<dyn FileLocks>> {
        let device = format!("{}:{}", self.number, dir.display());
        Ok(Arc::new(DiskLocks { disk: self.disks.get(dir), device }))
    }

    /// The sizes are the world's, because filling 16 MiB at each start would take half the time of a test.
    fn file_options(&self, cluster: ClusterId, server: ServerId) -> FileStorageOptions {
        let StorageConfig { segment_len, preallocate, reserve, .. } = self.files;
        let usual = FileStorageOptions::new(cluster, server, IfEmpty::SyncBeforeVoting);
        FileStorageOptions { segment_len, preallocate, reserve, ..usual }
    }

    fn network(&self) -> Arc<dyn StreamNetwork> {
        Arc::clone(&self.network)
    }

    fn listen(&self, address: SocketAddr) -> Result<Incoming, TransportError> {
        self.interface.listen(address.port()).map_err(|source| TransportError::Listen { address, source })
    }

    fn has_threads(&self) -> bool {
        false
    }

    fn sigterm(&self) -> BoxFuture<'static, ()> {
        self.sigterm.listen()
    }

    fn started(&self, server: NodeConnector) {
        self.watcher.add_server(self.number, server);
    }

    fn observe(&self, server: StartingServer<'_>) -> Option<Arc<dyn Monitor>> {
        let StartingServer { config, list, dir, storage, .. } = server;
        self.watcher.observe(Starting { config, list, dir, storage }, dir.map(|dir| self.disks.get(dir)))
    }
}
