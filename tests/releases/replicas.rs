//! Opens the directories of replicas with seeds, which have a machine and shards.
//!
//! `QUORATE_WRITE_RELEASE=COMMIT` adds those of this release: three voters and an observer, copied while they run.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use futures::StreamExt as _;
use futures::channel::mpsc;
use futures::future::{join_all, pending};
use quorate::client::ClientOptions;
use quorate::machine::{Context, Machine};
use quorate::peer::Timing;
use quorate::recipes::{Shard, Shards};
use quorate::{Client, Server, ServerBuilder, Zxid};
use serde::{Deserialize, Serialize};

use super::place::{Place, await_logs, fixtures, new_fixture, save_snapshot};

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

/// The replicas of a fixture start at other addresses than they had.
const OTHER_SUBNET: &str = "198.51.100";

fn builder(place: &Place, number: u64) -> ServerBuilder {
    let builder = place.builder(number).address(place.address(number)).seeds(IDS.map(|id| place.address(id)));
    builder.machine::<Accounts>("accounts")
}

async fn start(place: &Place, numbers: &[u64]) -> Vec<Server> {
    join_all(numbers.iter().map(async |number| builder(place, *number).start().await.unwrap())).await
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
    let place = Place::new("new-replicas", "192.0.2");
    let voters = [1, 2, 3];
    // A bootstrap needs an answer from every seed.
    let start_voter = async |number| {
        builder(&place, number).seeds(voters.map(|id| place.address(id))).start().await.unwrap()
    };
    let mut servers = join_all(voters.map(start_voter)).await;
    servers.extend(start(&place, &[4]).await);
    let observer = servers.last().unwrap();
    observer.node().until(|status| status.serving && status.members.members().count() == 4).await.unwrap();
    let client = observer.client().unwrap();
    let accounts = client.machine::<Accounts>("accounts");
    accounts.send(("in-snapshot".to_owned(), 7)).await.unwrap();
    let tokens = own_shards(&client, "old").await;
    client.put("/tokens", serde_json::to_vec(&tokens).unwrap()).await.unwrap();
    for _ in 0..60 {
        accounts.send(("often".to_owned(), 1)).await.unwrap();
    }
    save_snapshot(observer).await;
    accounts.send(("in-log".to_owned(), 9)).await.unwrap();
    await_logs(&servers).await;
    place.save(&servers, out);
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

/// Each fixture waits for the session of its old owner to expire, so several run together. With all of them on one thread, the TLS
/// handshakes of a slow machine time out, and their retries take minutes.
async fn run_a_few_at_once(runs: impl Iterator<Item = impl Future<Output = ()>>) {
    futures::stream::iter(runs).buffer_unordered(3).collect().await
}

#[tokio::test]
async fn replicas_keep_their_ids_machine_and_shards_and_admit_another() {
    if let Some(out) = new_fixture("replicas") {
        write(&out).await;
    }
    let open = async |fixture: &Path| {
        let place = Place::new("replicas", OTHER_SUBNET).with(fixture);
        let mut servers = start(&place, &IDS).await;
        assert!(servers.iter().map(|server| server.node().server().number()).eq(IDS));
        servers.extend(start(&place, &[5]).await);
        assert_continues(servers).await;
    };
    run_a_few_at_once(fixtures("replicas").iter().map(|fixture| open(fixture))).await;
}

#[tokio::test]
async fn voter_and_observer_are_rescued_with_their_machine_and_shards() {
    let rescue_and_found = async |fixture: &Path, name: &str| {
        let (old, new) =
            (Place::new(&format!("old-{name}"), OTHER_SUBNET).with(fixture), Place::new(name, "203.0.113"));
        let backup = old.dir.join("backup");
        let rescued = quorate::backup::rescue(old.dir.join(name), &backup).await.unwrap();
        assert_eq!((rescued.damage, rescued.facts.feature_level), (None, 4));
        // The founding waits for the longest session timeout.
        let timing = Timing { session_max: Duration::from_secs(10), ..Timing::default() };
        let start = async |number| {
            builder(&new, number).timing(timing.clone()).found_from(&backup).start().await.unwrap()
        };
        assert_continues(join_all([1, 2, 3].map(start)).await).await;
    };
    let fixtures = fixtures("replicas");
    run_a_few_at_once(
        fixtures.iter().flat_map(|fixture| ["1", "4"].map(|name| rescue_and_found(fixture, name))),
    )
    .await;
}
