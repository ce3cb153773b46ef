//! Embedded servers in this process, and their directories. Their streams are in memory, so the addresses in a fixture lead nowhere.
//! `optimised.rs` uses this file too.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{env, fs, io};

use futures::FutureExt as _;
use parking_lot::Mutex;
use quorate::peer::{Limits, PeerEvent};
use quorate::transport::streams::Streams;
use quorate::{Server, ServerBuilder};
use tempfile::TempDir;
use tokio_util::compat::TokioAsyncReadCompatExt as _;

use super::ROOT;
use super::listing::{copy_files, releases};

pub(crate) struct Place {
    pub(crate) dir: PathBuf,
    /// The first three parts of the addresses.
    subnet: &'static str,
    streams: Arc<Mutex<BTreeMap<String, Streams>>>,
    _parent: TempDir,
}

impl Place {
    pub(crate) fn new(test: &str, subnet: &'static str) -> Self {
        let parent = TempDir::new().unwrap();
        Self { dir: parent.path().join(test), subnet, streams: Arc::default(), _parent: parent }
    }

    /// Copies the directories of a fixture, which are named after the ids of their servers.
    pub(crate) fn with(self, fixture: &Path) -> Self {
        for dir in fs::read_dir(fixture).unwrap().map(Result::unwrap) {
            copy_files(&dir.path(), &self.dir.join(dir.file_name()));
        }
        self
    }

    pub(crate) fn address(&self, number: u64) -> String {
        format!("{}.{number}:7100", self.subnet)
    }

    /// Returns a builder that lacks only the way to find the other servers.
    pub(crate) fn builder(&self, number: u64) -> ServerBuilder {
        let all = Arc::clone(&self.streams);
        let streams = Streams::new(move |address| {
            let other = all.lock().get(&address).cloned();
            async move {
                let (near, far) = tokio::io::duplex(1 << 16);
                other.ok_or(io::ErrorKind::ConnectionRefused)?.accept(far.compat());
                Ok(near.compat())
            }
        });
        self.streams.lock().insert(self.address(number), streams.clone());
        let limits = Limits { snapshot_every: 100, ..Limits::default() };
        Server::builder(self.dir.join(number.to_string())).streams(streams).secret([7; 32]).limits(limits)
    }

    /// Copies the directories of running servers, numbered from 1, to a new fixture.
    pub(crate) fn save(&self, servers: &[Server], out: &Path) {
        for (number, server) in (1..).zip(servers) {
            self.save_one(number, &out.join(server.node().server().number().to_string()));
        }
    }

    pub(crate) fn save_one(&self, number: u64, out: &Path) {
        assert!(!out.exists(), "{} already exists; later releases must open it unchanged", out.display());
        copy_files(&self.dir.join(number.to_string()), out);
        shrink(out);
    }
}

/// Returns the fixtures with this name, of all releases that have one.
pub(crate) fn fixtures(name: &str) -> Vec<PathBuf> {
    let folders = releases(ROOT).into_iter().map(|release| release.join(name));
    let fixtures: Vec<_> = folders.filter(|folder| folder.exists()).collect();
    assert!(!fixtures.is_empty());
    fixtures
}

/// Returns where to write the fixture with this name, if the environment asks for the fixtures of this release.
pub(crate) fn new_fixture(name: &str) -> Option<PathBuf> {
    Some(
        Path::new(ROOT)
            .join("tests/releases/fixtures")
            .join(env::var_os("QUORATE_WRITE_RELEASE")?)
            .join(name),
    )
}

/// Writes until the server has saved a snapshot with all earlier writes.
pub(crate) async fn save_snapshot(server: &Server) {
    let (client, mut events) = (server.client().unwrap(), server.node().events());
    let last = client.put("/", "").await.unwrap().mzxid;
    let is_later = |event| matches!(event, PeerEvent::SnapshotSaved { zxid, .. } if zxid > last);
    while !std::iter::from_fn(|| events.next().now_or_never()?).any(is_later) {
        client.put("/", "").await.unwrap();
    }
}

/// Waits until each server has logged all earlier writes.
pub(crate) async fn await_logs(servers: &[Server]) {
    for server in servers {
        // The answer comes after this server has logged everything before.
        server.client().unwrap().put("/", "").await.unwrap();
    }
}

/// Removes what only takes up space: the reserve, and most of the zeros at the end of the log.
fn shrink(dir: &Path) {
    for file in fs::read_dir(dir).unwrap().map(Result::unwrap) {
        let name = file.file_name().into_string().unwrap();
        if ["lock", "reserve"].contains(&name.as_str()) {
            fs::remove_file(file.path()).unwrap();
        } else if name.starts_with("log-") {
            let mut bytes = fs::read(file.path()).unwrap();
            bytes.truncate(bytes.iter().rposition(|byte| *byte != 0).unwrap() + 512);
            fs::write(file.path(), bytes).unwrap();
        }
    }
}
