//! What [`Server`](crate::Server), remote clients and backups take from their surroundings. Requires the feature `tokio`.
//!
//! That is the operating system, unless the simulator has put itself in its place. So the code that starts a server runs
//! unchanged in a test.

mod custom_clock;
#[cfg(target_os = "linux")]
mod linux_locks;
mod locks;
mod thread;
mod with_tokio;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::{Arc, LazyLock};

use futures::channel::oneshot;
use futures::future::BoxFuture;

use crate::node::{Clock, Monitor, NodeConnector, SystemClock, entropy};
use crate::peer::PeerConfig;
use crate::storage::fs::{FileSystem, OsFileSystem};
use crate::storage::{FileStorageOptions, IfEmpty, Storage};
use crate::transport::links::{self, Incoming, StreamNetwork, TcpNetwork, TransportError};
use crate::types::{ClusterId, ServerId};

pub(crate) use self::custom_clock::WithCustomClock;
pub use self::locks::{FileLocks, LockedFile};
pub use self::thread::QuorumThread;
pub(crate) use self::thread::{in_context, run_on};
pub use self::with_tokio::with_tokio;

/// A machine: its clock, entropy, disk and network.
pub trait Platform: Send + Sync {
    /// Returns the clock.
    fn clock(&self) -> io::Result<Arc<dyn Clock>>;

    /// Returns fresh random bytes.
    fn entropy(&self) -> io::Result<[u8; 32]>;

    /// Opens a directory, and creates it if it does not exist.
    fn directory(&self, path: &Path) -> io::Result<Arc<dyn FileSystem>>;

    /// Returns the locks on the files of a directory.
    fn file_locks(&self, _dir: &Path) -> io::Result<Arc<dyn FileLocks>> {
        Err(io::Error::new(io::ErrorKind::Unsupported, "this system is not Linux"))
    }

    /// Returns the options for the files of a server.
    fn file_options(&self, cluster: ClusterId, server: ServerId) -> FileStorageOptions {
        FileStorageOptions::new(cluster, server, IfEmpty::SyncBeforeVoting)
    }

    /// Returns the network.
    fn network(&self) -> Arc<dyn StreamNetwork>;

    /// Binds a port.
    fn listen(&self, address: SocketAddr) -> Result<Incoming, TransportError>;

    /// Returns whether slow work may move to threads of its own.
    fn has_threads(&self) -> bool {
        true
    }

    /// Returns a future that completes when a simulated process gets SIGTERM.
    fn sigterm(&self) -> BoxFuture<'static, ()> {
        Box::pin(std::future::pending())
    }

    /// Returns a monitor for a server that starts now, and may wrap its storage.
    fn observe(&self, _server: StartingServer<'_>) -> Option<Arc<dyn Monitor>> {
        None
    }

    /// Learns of a server that has started, so that the clients of a test can reach it.
    fn started(&self, _server: NodeConnector) {}
}

/// A server that is about to start.
#[non_exhaustive]
pub struct StartingServer<'a> {
    /// Its configuration.
    pub config: &'a PeerConfig,
    /// The addresses in its fixed list, or `None` if it has seeds.
    pub list: Option<&'a BTreeMap<ServerId, String>>,
    /// Its directory, or `None` if the host has its own storage.
    pub dir: Option<&'a Path>,
    /// Its storage, which is not recovered yet.
    pub storage: &'a mut Arc<dyn Storage>,
}

thread_local! {
    static SUBSTITUTE: RefCell<Option<Arc<dyn Platform>>> = const { RefCell::new(None) };
}

/// Makes `platform` that of the servers and clients that start on this thread; `None` stands for the operating system. Returns
/// the previous value.
pub fn substitute(platform: Option<Arc<dyn Platform>>) -> Option<Arc<dyn Platform>> {
    links::crypto::set_simulated(platform.is_some());
    SUBSTITUTE.replace(platform)
}

/// Returns the platform of this thread.
pub(crate) fn current() -> Arc<dyn Platform> {
    static SYSTEM: LazyLock<Arc<dyn Platform>> = LazyLock::new(|| Arc::new(System));
    SUBSTITUTE.with_borrow(|substitute| Arc::clone(substitute.as_ref().unwrap_or(&SYSTEM)))
}

/// Returns the platform of this thread, unless that is the operating system.
pub fn simulated() -> Option<Arc<dyn Platform>> {
    SUBSTITUTE.with_borrow(Clone::clone)
}

/// Runs work that may wait long for the disk. It gets a thread of its own, because the end of a runtime waits for its blocking tasks.
pub(crate) async fn off_the_runtime<T: Send + 'static>(
    platform: &dyn Platform,
    work: impl FnOnce() -> T + Send + 'static,
) -> io::Result<T> {
    if !platform.has_threads() {
        return Ok(work());
    }
    let (done, result) = oneshot::channel();
    std::thread::Builder::new().name("quorate-files".to_owned()).spawn(|| drop(done.send(work())))?;
    result.await.map_err(io::Error::other)
}

struct System;

impl Platform for System {
    fn clock(&self) -> io::Result<Arc<dyn Clock>> {
        Ok(Arc::new(SystemClock::shared()?))
    }

    fn entropy(&self) -> io::Result<[u8; 32]> {
        entropy()
    }

    fn directory(&self, path: &Path) -> io::Result<Arc<dyn FileSystem>> {
        Ok(Arc::new(OsFileSystem::new(path)?))
    }

    #[cfg(target_os = "linux")]
    fn file_locks(&self, dir: &Path) -> io::Result<Arc<dyn FileLocks>> {
        Ok(Arc::new(linux_locks::OsLocks::new(dir)?))
    }

    fn network(&self) -> Arc<dyn StreamNetwork> {
        Arc::new(TcpNetwork)
    }

    fn listen(&self, address: SocketAddr) -> Result<Incoming, TransportError> {
        links::listen(address).map(links::incoming)
    }
}
