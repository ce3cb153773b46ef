//! Machines on servers with real files and ports.

mod crates;
mod processes;
mod slow_start;
mod unsaved;

use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process;
use std::time::Duration;

use quorate::peer::{Limits, PeerEvent, Timing};
use quorate::{Server, ServerBuilder};
use tempfile::TempDir;

/// The directories and addresses of an ensemble. The directories are removed when this is dropped.
struct Place {
    dir: PathBuf,
    addresses: Vec<String>,
    _parent: TempDir,
}

impl Place {
    fn new(name: &str, servers: usize) -> Self {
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

    fn builder(&self, id: u64) -> ServerBuilder {
        builder(&self.dir, &self.addresses, id)
    }
}

fn builder(dir: &Path, addresses: &[String], id: u64) -> ServerBuilder {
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

/// Writes until the server has saved a snapshot that includes all earlier writes.
async fn save_snapshot(server: &Server) {
    let (client, mut events) = (server.client().unwrap(), server.node().events());
    let after = client.put("/filler", "").await.unwrap().mzxid;
    let saved = async {
        while !matches!(events.next().await.unwrap(), PeerEvent::SnapshotSaved { zxid, .. } if zxid >= after)
        {
        }
    };
    tokio::select! {
        () = saved => {}
        () = fill(server) => {}
    }
}

/// Writes for ever, so that snapshots are due.
async fn fill(server: &Server) {
    let client = server.client().unwrap();
    loop {
        client.put("/filler", "").await.unwrap();
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
}
