//! Opens the directories of replicas with seeds, which have a machine and shards.
//!
//! `QUORATE_WRITE_REPLICAS=COMMIT` adds those of this release: three voters and an observer, copied while they run.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use std::{env, fs, io};

use futures::channel::mpsc;
use futures::future::{join_all, pending};
use futures::{FutureExt as _, StreamExt as _};
use parking_lot::Mutex;
use quorate::client::ClientOptions;
use quorate::machine::{Context, Machine};
use quorate::peer::{Limits, PeerEvent, Timing};
use quorate::recipes::{Shard, Shards};
use quorate::transport::streams::Streams;
use quorate::{Client, Server, ServerBuilder, Zxid};
use serde::{Deserialize, Serialize};
use tokio_util::compat::TokioAsyncReadCompatExt as _;

use super::ROOT;
use super::listing::{copy_files, releases};

/// The directories of a fixture, which are named after the ids of their replicas. The last one is the observer's.
const IDS: [u64; 4] = [1, 2, 3, 4];
const SHARDS: u32 = 4;

/// The balance of each account.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Accounts(BTreeMap<String, u64>);

impl Machine for Accounts {
    type Command = (String, u64);
    type Reply = u64;
    type Query = ();
    type Answer = Vec<(String, u64)>;

    fn apply(&mut self, (account, amount): Self::Command, _: &Context) -> u64 {
        *self.0.entry(account).and_modify(|balance| *balance += amount).or_insert(amount)
    }

    fn query(&self, (): ()) -> Self::Answer {
        self.0.clone().into_iter().collect()
    }
}

/// Replicas in this process. Their streams are in memory, so the addresses in a fixture lead nowhere.
struct Replicas {
    dir: PathBuf,
    /// The first three parts of their addresses.
    subnet: &'static str,
    streams: Arc<Mutex<BTreeMap<String, Streams>>>,
}

impl Replicas {
    fn new(test: &str, subnet: &'static str) -> Self {
        let dir = env::temp_dir().join(format!("quorate-releases-{test}-{}", std::process::id()));
        Self { dir, subnet, streams: Arc::default() }
    }

    /// Creates replicas with the directories of a fixture, at other addresses than they had.
    fn copy_of(test: &str, fixture: &Path) -> Self {
        let replicas = Self::new(test, "198.51.100");
        for name in IDS.map(|id| id.to_string()) {
            copy_files(&fixture.join(&name), &replicas.dir.join(name));
        }
        replicas
    }

    fn builder(&self, number: u64) -> ServerBuilder {
        let all = Arc::clone(&self.streams);
        let streams = Streams::new(move |address| {
            let other = all.lock().get(&address).cloned();
            async move {
                let (near, far) = tokio::io::duplex(1 << 16);
                other.ok_or(io::ErrorKind::ConnectionRefused)?.accept(far.compat());
                Ok(near.compat())
            }
        });
        let address = |number| format!("{}.{number}:7100", self.subnet);
        self.streams.lock().insert(address(number), streams.clone());
        Server::builder(self.dir.join(number.to_string()))
            .address(address(number))
            .seeds(IDS.map(address))
            .streams(streams)
            .secret([7; 32])
            .machine::<Accounts>("accounts")
            .limits(Limits { snapshot_every: 100, ..Limits::default() })
    }

    async fn start(&self, numbers: &[u64]) -> Vec<Server> {
        join_all(numbers.iter().map(async |number| self.builder(*number).start().await.unwrap())).await
    }
}

impl Drop for Replicas {
    fn drop(&mut self) {
        drop(fs::remove_dir_all(&self.dir));
    }
}

fn fixtures() -> Vec<PathBuf> {
    let folders = releases(ROOT).into_iter().map(|release| release.join("replicas"));
    let fixtures: Vec<_> = folders.filter(|folder| folder.exists()).collect();
    assert!(!fixtures.is_empty());
    fixtures
}

/// Makes `client` the owner of all shards, and keeps it so. Returns their tokens.
async fn own_shards(client: &Client, name: &'static str) -> BTreeMap<u32, Zxid> {
    let (shards, (sender, mut owned)) = (Shards::new(client, "/shards", SHARDS).unwrap(), mpsc::unbounded());
    let work = move |shard: Shard| {
        drop(sender.unbounded_send((shard.number(), shard.token())));
        pending()
    };
    tokio::spawn(async move { shards.serve(name, work).await });
    let mut tokens = BTreeMap::new();
    while tokens.len() < SHARDS as usize {
        tokens.extend([owned.next().await.unwrap()]);
    }
    tokens
}

/// Writes the fixture of this release.
async fn write(out: &Path) {
    assert!(!out.exists(), "{} already exists; later releases must open it unchanged", out.display());
    let replicas = Replicas::new("new-replicas", "192.0.2");
    let mut servers = replicas.start(&[1, 2, 3]).await;
    servers.extend(replicas.start(&[4]).await);
    let observer = servers.last().unwrap();
    observer.node().until(|status| status.serving && status.members.members().count() == 4).await.unwrap();
    let (client, mut events) = (observer.client().unwrap(), observer.node().events());
    let accounts = client.machine::<Accounts>("accounts");
    accounts.send(("in-snapshot".to_owned(), 7)).await.unwrap();
    let tokens = own_shards(&client, "old").await;
    client.put("/tokens", serde_json::to_vec(&tokens).unwrap()).await.unwrap();
    for _ in 0..60 {
        accounts.send(("often".to_owned(), 1)).await.unwrap();
    }
    let last = client.put("/", "").await.unwrap().mzxid;
    let is_later = |event| matches!(event, PeerEvent::SnapshotSaved { zxid, .. } if zxid > last);
    while !std::iter::from_fn(|| events.next().now_or_never()?).any(is_later) {
        client.put("/", "").await.unwrap();
    }
    accounts.send(("in-log".to_owned(), 9)).await.unwrap();
    for server in &servers {
        // The answer comes after this replica has logged everything before.
        server.client().unwrap().put("/", "").await.unwrap();
    }
    for (number, server) in IDS.iter().zip(&servers) {
        let copy = out.join(server.node().server().number().to_string());
        copy_files(&replicas.dir.join(number.to_string()), &copy);
        shrink(&copy);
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

/// Asserts that each server has the machine's state, that the machine continues, and that the shards pass on.
async fn assert_continues(servers: Vec<Server>) {
    let expected =
        [("in-log", 9), ("in-snapshot", 7), ("often", 60)].map(|(name, sum)| (name.to_owned(), sum));
    for server in &servers {
        let client = server.client().unwrap();
        client.sync().await.unwrap();
        assert_eq!(client.machine::<Accounts>("accounts").query(()).await.unwrap(), expected);
    }
    // This session outlasts the pauses of a busy machine. The old owner's session must expire.
    let options = ClientOptions { session_timeout: Duration::from_secs(40), ..ClientOptions::new([0; 32]) };
    let client = servers.last().unwrap().client_with(options).unwrap();
    assert_eq!(client.machine::<Accounts>("accounts").send(("in-log".to_owned(), 1)).await.unwrap(), 10);
    let old: BTreeMap<u32, Zxid> =
        serde_json::from_slice(&client.get("/tokens").await.unwrap().bytes()).unwrap();
    let new = own_shards(&client, "new").await;
    assert!(new.values().min() > old.values().max(), "{new:?} after {old:?}");
    join_all(servers.into_iter().map(Server::stop)).await;
}

#[tokio::test]
async fn replicas_keep_their_ids_machine_and_shards_and_admit_another() {
    if let Some(release) = env::var_os("QUORATE_WRITE_REPLICAS") {
        write(&Path::new(ROOT).join("tests/releases").join(release).join("replicas")).await;
    }
    for fixture in fixtures() {
        let replicas = Replicas::copy_of("replicas", &fixture);
        let mut servers = replicas.start(&IDS).await;
        assert!(servers.iter().map(|server| server.node().server().number()).eq(IDS));
        servers.extend(replicas.start(&[5]).await);
        assert_continues(servers).await;
    }
}

#[tokio::test]
async fn voter_and_observer_are_rescued_with_their_machine_and_shards() {
    let rescue_and_found = async |fixture: &Path, name: &str| {
        let (old, new) =
            (Replicas::copy_of(&format!("old-{name}"), fixture), Replicas::new(name, "203.0.113"));
        let backup = old.dir.join("backup");
        let rescued = quorate::backup::rescue(old.dir.join(name), &backup).await.unwrap();
        assert_eq!((rescued.damage, rescued.facts.feature_level), (None, 4));
        // The founding waits for the longest session timeout.
        let timing = Timing { session_max: Duration::from_secs(10), ..Timing::default() };
        let start = async |number| {
            new.builder(number).timing(timing.clone()).found_from(&backup).start().await.unwrap()
        };
        assert_continues(join_all([1, 2, 3].map(start)).await).await;
    };
    for fixture in fixtures() {
        join_all(["1", "4"].map(|name| rescue_and_found(&fixture, name))).await;
    }
}
