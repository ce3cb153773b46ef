//! Checks the data directories that were written by the current release and by earlier releases. Each later release must
//! open them and find the same content.
//!
//! `QUORATE_WRITE_DIRECTORY=1` adds the directory of this release. An existing directory is never replaced.

use std::fmt::Write as _;
use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures::executor::LocalPool;
use futures::task::LocalSpawnExt as _;
use quorate::client::{Client, ClientError, ClientOptions};
use quorate::node::{Node, SystemClock};
use quorate::peer::{Ensemble, PeerConfig, PeerEvent};
use quorate::storage::{FileStorage, FileStorageOptions, IfEmpty};
use quorate::transport::Hub;
use quorate::types::AclEntry;
use quorate::{Acl, ClusterId, ServerId};

const CLUSTER: ClusterId = ClusterId::new(1);
const SERVER: ServerId = ServerId::new(1);
/// The file in each directory that lists the expected nodes.
const LIST: &str = "nodes.txt";
const HOUR: Duration = Duration::from_secs(60 * 60);

fn options() -> FileStorageOptions {
    FileStorageOptions {
        preallocate: 512,
        reserve: 0,
        ..FileStorageOptions::new(CLUSTER, SERVER, IfEmpty::Refuse)
    }
}

/// Runs a standalone server on the data in `dir`, with one client, until `use_client` completes.
fn with_server<T>(dir: &Path, use_client: impl AsyncFnOnce(&Client, &Node) -> Result<T, ClientError>) -> T {
    let (mut pool, hub, clock) = (LocalPool::new(), Hub::new(CLUSTER), Arc::new(SystemClock::new().unwrap()));
    let mut config = PeerConfig::new(CLUSTER, SERVER, Ensemble::majority([SERVER]), [1; 32]);
    config.limits.snapshot_every = 8;
    config.timing.session_max = HOUR;
    let storage = Arc::new(FileStorage::open(dir, options()).unwrap());
    let (node, run) = Node::start(config.into(), Arc::new(hub.join(SERVER)), storage, clock.clone()).unwrap();
    let client_options = ClientOptions { session_timeout: HOUR, ..ClientOptions::new([2; 32]) };
    let (client, driver) = Client::new([&node], clock, client_options).unwrap();
    pool.spawner().spawn_local(driver).unwrap();
    let (server, result) = pool.run_until(futures::future::join(run, async {
        let result = use_client(&client, &node).await;
        node.shutdown();
        result
    }));
    server.unwrap();
    result.unwrap()
}

/// Creates nodes of all kinds, some before a snapshot and some after it. The session stays open.
async fn write_nodes(client: &Client, node: &Node) -> Result<(), ClientError> {
    let mut events = node.events();
    client.create("/plain", "data").await?;
    client.create("/plain/empty", "").await?;
    client.create("/plain/none", "").without_data().await?;
    client.create("/private", "x").acl(Acl::read_only()).await?;
    client.create("/container", "").container().await?;
    client.create("/container/ephemeral", "mine").ephemeral().await?;
    while !matches!(events.next().await, Some(PeerEvent::SnapshotSaved { .. }) | None) {
        client.create("/plain/number-", "").sequential().await?;
    }
    client.set("/plain", "changed after the snapshot").await?;
    client.create("/ttl", "long").ttl(HOUR * 24 * 365 * 30).await?;
    client
        .multi()
        .delete("/plain/empty", Default::default())
        .set("/container", "y", Default::default())
        .await?;
    Ok(())
}

/// Returns a line for each node, with everything that clients can see.
async fn list_nodes(client: &Client) -> Result<String, ClientError> {
    let (mut list, mut open) = (String::new(), vec!["/".to_owned()]);
    while let Some(path) = open.pop() {
        let mut names = client.children(path.as_str()).await?.names.to_vec();
        names.sort_unstable_by(|one, other| other.cmp(one));
        open.extend(names.iter().map(|name| format!("{}/{name}", path.trim_end_matches('/'))));
        let (data, stat) = client.get(path.as_str()).await.map(|node| (node.data, node.stat))?;
        let (acl, _) = client.acl(path.as_str()).await?;
        let acl: Vec<String> = acl
            .entries()
            .iter()
            .map(|AclEntry { permissions, identity }| format!("{identity}:{}", permissions.bits()))
            .collect();
        writeln!(
            list,
            "{path} {data:?} acl {} versions {} {} {} zxids {} {} {} times {} {} owner {:x}",
            acl.join(","),
            stat.version,
            stat.cversion,
            stat.aversion,
            stat.czxid,
            stat.mzxid,
            stat.pzxid,
            stat.ctime.as_millis(),
            stat.mtime.as_millis(),
            stat.ephemeral_owner.as_u64(),
        )
        .unwrap();
    }
    Ok(list)
}

/// Writes the directory of this release.
fn write(dir: &Path) {
    assert!(!dir.exists(), "{} already exists; later releases must open it unchanged", dir.display());
    FileStorage::format(dir, &options()).unwrap();
    let list = with_server(dir, async |client, node| {
        write_nodes(client, node).await?;
        list_nodes(client).await
    });
    fs::write(dir.join(LIST), list).unwrap();
    fs::remove_file(dir.join("lock")).unwrap();
}

#[test]
fn data_of_every_release_is_opened_with_its_content() {
    let directories = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/releases/directories");
    if std::env::var_os("QUORATE_WRITE_DIRECTORY").is_some() {
        write(&directories.join(env!("CARGO_PKG_VERSION")));
    }
    let mut opened = 0;
    for release in fs::read_dir(directories).unwrap() {
        let release = release.unwrap();
        let name = release.file_name().into_string().unwrap();
        let dir = tempfile::tempdir().unwrap();
        let copy = dir.path();
        for file in fs::read_dir(release.path()).unwrap() {
            let file = file.unwrap();
            fs::copy(file.path(), copy.join(file.file_name())).unwrap();
        }
        let expected = fs::read_to_string(copy.join(LIST)).unwrap();
        let found = with_server(copy, async |client, _| list_nodes(client).await);
        assert_eq!(found, expected, "the nodes in the directory of release {name} differ from its list");
        opened += 1;
    }
    assert!(opened > 0, "there is no directory to open");
}
