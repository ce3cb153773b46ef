//! Opens what the program of each release has stored. `tests/deployments/test_release_fixtures.py` writes and describes the fixtures.
//! `tests/releases/replicas.rs` opens those of replicas with seeds.
#![allow(clippy::unwrap_used, clippy::panic, reason = "a test fails by panicking")]

#[cfg(target_os = "linux")]
mod crashed;
mod directories;
mod fixed_lists;
mod level_7;
mod listing;
mod lone;
mod moved;
mod place;
mod unfinished;

use std::assert_matches;
use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use futures::executor::{ThreadPool, block_on};
use futures::future::RemoteHandle;
use futures::task::SpawnExt as _;
use quorate::backup::{BackupError, FoundingOptions, NewEnsemble, Survivor, restore_with};
use quorate::client::{Client, ClientOptions};
use quorate::node::{Node, NodeError, SystemClock};
use quorate::peer::{Ensemble, PeerConfig};
use quorate::storage::fs::OsFileSystem;
use quorate::storage::{FileStorage, FileStorageOptions, IfEmpty, Storage as _};
use quorate::transport::Hub;
use quorate::types::{LogOp, WriteBatch};
use quorate::{ClusterId, ErrorCode, ServerId, Zxid};
use tempfile::TempDir;

use listing::{assert_nodes, assert_restored_nodes, copy_files, releases};

const ROOT: &str = env!("CARGO_MANIFEST_DIR");
const CLUSTER: ClusterId = ClusterId::new(1);
const HOUR: Duration = Duration::from_secs(60 * 60);

/// The servers of the fixture `ensemble`, with their ids.
const FOLLOWER: (u64, &str) = (1, "follower");
const LEADER: (u64, &str) = (2, "leader");
const STALE: (u64, &str) = (3, "stale");

/// Servers in this process, each with a directory that is named after its id.
struct Servers {
    dir: PathBuf,
    voters: u64,
    hub: Hub,
    pool: ThreadPool,
    running: Vec<(Node, RemoteHandle<Result<(), NodeError>>)>,
    _parent: TempDir,
}

impl Servers {
    fn new(test: &str, voters: u64) -> Self {
        let parent = TempDir::new().unwrap();
        Self {
            dir: parent.path().join(test),
            voters,
            hub: Hub::new(CLUSTER),
            pool: ThreadPool::new().unwrap(),
            running: Vec::new(),
            _parent: parent,
        }
    }

    /// Creates one server with the data of the fixture `standalone`.
    fn standalone(test: &str, release: &Path) -> Self {
        let servers = Self::new(test, 1);
        for part in ["standalone/data", "standalone/log"] {
            copy_files(&release.join(part), &servers.dir.join("1"));
        }
        servers
    }

    fn files(&self, name: &str) -> Arc<OsFileSystem> {
        Arc::new(OsFileSystem::new(self.dir.join(name)).unwrap())
    }

    fn start(&mut self, id: u64) -> Node {
        let (server, ensemble) =
            (ServerId::new(id), Ensemble::majority((1..=self.voters).map(ServerId::new)));
        let mut config = PeerConfig::new(CLUSTER, server, ensemble, [id as u8; 32]);
        config.timing.session_max = HOUR;
        let storage = Arc::new(FileStorage::open_on(self.files(&id.to_string()), options(id)).unwrap());
        let (transport, clock) = (Arc::new(self.hub.join(server)), Arc::new(SystemClock::new().unwrap()));
        let (node, driver) = Node::start(config.into(), transport, storage, clock).unwrap();
        self.running.push((node.clone(), self.pool.spawn_with_handle(driver).unwrap()));
        node
    }

    fn client(&self, node: &Node) -> Client {
        let options = ClientOptions { session_timeout: HOUR, ..ClientOptions::new([9; 32]) };
        let (client, driver) = Client::new([node], node.clock(), options).unwrap();
        self.pool.spawn_ok(driver);
        client
    }

    /// Stops all servers, and asserts that none has failed.
    fn stop(&mut self) {
        for (node, _) in self.running.iter() {
            node.shutdown();
        }
        for (_, end) in self.running.drain(..) {
            block_on(end).unwrap();
        }
    }
}

fn options(id: u64) -> FileStorageOptions {
    FileStorageOptions { reserve: 0, ..FileStorageOptions::new(CLUSTER, ServerId::new(id), IfEmpty::Refuse) }
}

/// Returns the names and the contents of the files that hold data.
fn contents(dir: &Path) -> Vec<(PathBuf, Vec<u8>)> {
    let paths =
        fs::read_dir(dir).unwrap().map(|file| file.unwrap().path()).filter(|path| !path.ends_with("lock"));
    let mut files: Vec<_> = paths.map(|path| (path.clone(), fs::read(path).unwrap())).collect();
    files.sort_unstable();
    files
}

/// Asserts that the nodes below `top` work as before: the quota holds, sequence numbers continue, and zxids grow.
async fn assert_continues(client: &Client, top: &str, after: Zxid) {
    let refused = client.create(format!("{top}/limited/more"), "").await.unwrap_err();
    assert_eq!(refused.code(), Some(ErrorCode::QuotaExceeded));
    let item = client.create(format!("{top}/queue/item-"), "").sequential().await.unwrap();
    assert_eq!(item.path.name(), "item-0000000004");
    assert!(
        item.stat.czxid.epoch() > after.epoch(),
        "{} is not in a later epoch than {after}",
        item.stat.czxid
    );
}

/// Waits until the servers have applied the same transactions, and returns their digests.
async fn digests(nodes: &[Node]) -> BTreeSet<u64> {
    let mut end = Zxid::ZERO;
    loop {
        let (target, mut digests) = (end, BTreeSet::new());
        for node in nodes {
            let status = node.until(|status| status.applied >= target).await.unwrap();
            end = end.max(status.applied);
            digests.insert(status.digest);
        }
        if end == target {
            return digests;
        }
    }
}

#[test]
fn standalone_server_has_all_nodes_and_keeps_them_over_a_restart() {
    for release in releases(ROOT) {
        let mut servers = Servers::standalone("standalone", &release);
        for is_last in [false, true] {
            let node = servers.start(1);
            let client = servers.client(&node);
            block_on(assert_nodes(&client, &release.join("standalone")));
            if is_last {
                let last = block_on(client.get("/in-log/limited/last").into_future()).unwrap().stat.czxid;
                for top in ["/in-snapshot", "/in-log"] {
                    block_on(assert_continues(&client, top, last));
                }
            }
            servers.stop();
        }
    }
}

/// Starts two servers of each release's ensemble, and the third one when they serve. `tails` are the uncommitted nodes that
/// must survive.
fn start_ensemble(first: [(u64, &str); 2], late: (u64, &str), tails: &[&str]) {
    for release in releases(ROOT) {
        let (fixture, mut servers) = (release.join("ensemble"), Servers::new(late.1, 3));
        for (id, name) in [FOLLOWER, LEADER, STALE] {
            copy_files(&fixture.join(name), &servers.dir.join(id.to_string()));
        }
        let mut nodes = first.map(|(id, _)| servers.start(id)).to_vec();
        block_on(async {
            for node in &nodes {
                node.until(|status| status.serving).await.unwrap();
            }
            nodes.push(servers.start(late.0));
            let clients: Vec<_> = nodes.iter().map(|node| servers.client(node)).collect();
            for client in &clients {
                assert_nodes(client, &fixture).await;
                let found = client.children("/tails").await.unwrap().names.to_vec();
                assert!(found.iter().map(|name| &**name).eq(tails.iter().copied()), "{found:?}");
            }
            let client = clients.last().unwrap();
            let last = client.get("/second-epoch").await.unwrap().stat.czxid;
            assert_continues(client, "/first-epoch", last).await;
            let digests = digests(&nodes).await;
            assert_eq!(digests.len(), 1, "the servers of {} differ", release.display());
        });
        servers.stop();
    }
}

#[test]
fn ensemble_commits_the_tail_of_its_last_leader() {
    start_ensemble([FOLLOWER, LEADER], STALE, &["of-leader"]);
}

#[test]
fn ensemble_starts_with_a_server_of_an_earlier_epoch() {
    start_ensemble([LEADER, STALE], FOLLOWER, &["of-leader"]);
}

#[test]
fn ensemble_drops_the_tail_of_a_leader_that_returns_late() {
    start_ensemble([FOLLOWER, STALE], LEADER, &[]);
}

/// Until 0.1.6, a power cut in a batch could leave such a commit point.
#[test]
fn server_whose_commit_point_lies_beyond_its_log_still_votes() {
    for release in releases(ROOT) {
        let (fixture, mut servers) = (release.join("ensemble"), Servers::new("beyond", 3));
        for (id, name) in [FOLLOWER, LEADER] {
            copy_files(&fixture.join(name), &servers.dir.join(id.to_string()));
        }
        block_on(async {
            let storage = FileStorage::open_on(servers.files("1"), options(1)).unwrap();
            let tip = storage.recover().await.unwrap().tip();
            let ops = vec![LogOp::Committed(tip.next().unwrap())];
            storage.write(WriteBatch { ops }).await.unwrap();
            storage.close().await;
        });
        let [follower, _leader] = [FOLLOWER, LEADER].map(|(id, _)| servers.start(id));
        block_on(assert_nodes(&servers.client(&follower), &fixture));
        servers.stop();
    }
}

#[test]
fn survivor_is_recovered_and_its_files_are_unchanged() {
    for release in releases(ROOT) {
        let mut servers = Servers::standalone("survivor", &release);
        fs::rename(servers.dir.join("1"), servers.dir.join("old")).unwrap();
        let before = contents(&servers.dir.join("old"));
        let survivor = Survivor::open(servers.files("old"), &options(1)).unwrap();
        assert_eq!(survivor.damage(), None);
        survivor
            .recover_with(servers.files("1"), &FoundingOptions::default().session_max(Duration::ZERO))
            .unwrap();
        assert!(contents(&servers.dir.join("old")) == before, "a file of {} was changed", release.display());
        let node = servers.start(1);
        block_on(assert_restored_nodes(&servers.client(&node), &release.join("standalone")));
        servers.stop();
    }
}

#[test]
fn backup_is_restored() {
    let with_backup: Vec<_> =
        releases(ROOT).into_iter().filter(|release| release.join("backup").exists()).collect();
    assert!(!with_backup.is_empty());
    for release in with_backup {
        let mut servers = Servers::new("backup", 1);
        let founding = FoundingOptions::default().session_max(Duration::ZERO);
        restore_with(release.join("backup"), servers.files("1"), &options(1), &founding).unwrap();
        let node = servers.start(1);
        block_on(assert_restored_nodes(&servers.client(&node), &release.join("standalone")));
        servers.stop();
    }
}

#[test]
fn new_ensemble_refuses_the_directory_and_leaves_it_unchanged() {
    for release in releases(ROOT) {
        let servers = Servers::standalone("refused", &release);
        let names = || contents(&servers.dir.join("1")).into_iter().map(|(name, _)| name).collect::<Vec<_>>();
        let before = names();
        assert_matches!(NewEnsemble::begin(servers.files("1"), &options(1)), Err(BackupError::NotEmpty(_)));
        assert_eq!(names(), before);
    }
}
