//! The directories, addresses and settings of an ensemble. `../optimised` uses this file too.

use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process;
use std::time::Duration;

use quorate::peer::{Limits, Timing};
use quorate::{Server, ServerBuilder};
use tempfile::TempDir;

/// The directories and addresses of an ensemble. The directories are removed when this is dropped.
pub(super) struct Place {
    pub(super) dir: PathBuf,
    pub(super) addresses: Vec<String>,
    _parent: TempDir,
}

impl Place {
    pub(super) fn new(name: &str, servers: usize) -> Self {
        // On Linux, other test processes have loopback addresses of their own, and so cannot take these ports.
        let [_, high, middle, low] = process::id().to_be_bytes();
        let host =
            if cfg!(target_os = "linux") { [127, 64 + high % 64, middle, low] } else { [127, 0, 0, 1] };
        let listeners: Vec<_> =
            (0..servers).map(|_| TcpListener::bind((std::net::Ipv4Addr::from(host), 0)).unwrap()).collect();
        let parent = TempDir::new().unwrap();
        Self {
            dir: parent.path().join(name),
            addresses: listeners.iter().map(|listener| listener.local_addr().unwrap().to_string()).collect(),
            _parent: parent,
        }
    }

    pub(super) fn builder(&self, id: u64) -> ServerBuilder {
        builder(&self.dir, &self.addresses, id)
    }
}

pub(super) fn builder(dir: &Path, addresses: &[String], id: u64) -> ServerBuilder {
    // A busy machine must not make a server look silent.
    let timing = Timing {
        sync_limit: 200,
        init_limit: 400,
        session_max: Duration::from_secs(600),
        ..Timing::default()
    };
    Server::builder(dir.join(id.to_string()))
        .members(id, (1..).zip(addresses))
        .limits(Limits { snapshot_every: 20, log_window: 4, ..Limits::default() })
        .timing(timing)
        .session_timeout(Duration::from_secs(600))
}
