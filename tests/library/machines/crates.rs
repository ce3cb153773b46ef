//! Values of the crates that hosts use: each as a command, a reply and a state, across a snapshot and a restart.

use std::collections::BTreeMap;
use std::fmt::Debug;

use bytes::Bytes;
use chrono::{DateTime, NaiveDate, Utc};
use futures::future::join_all;
use quorate::machine::{Context, Machine};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use uuid::Uuid;

use super::{Place, save_snapshot};

/// Keeps its last command, and replies with it.
#[derive(Clone, Serialize, Deserialize)]
struct Last<T>(Option<T>);

impl<T> Default for Last<T> {
    fn default() -> Self {
        Self(None)
    }
}

impl<T: Clone + Serialize + DeserializeOwned + Send + Sync + 'static> Machine for Last<T> {
    type Command = T;
    type Reply = T;
    type Query = ();
    type Answer = Option<T>;

    fn apply(&mut self, value: T, _: &Context) -> T {
        self.0.insert(value).clone()
    }

    fn query(&self, (): ()) -> Option<T> {
        self.0.clone()
    }
}

async fn assert_comes_back<T>(name: &str, value: T)
where
    T: Clone + PartialEq + Debug + Serialize + DeserializeOwned + Send + Sync + 'static,
{
    let place = Place::new(name, 3);
    let start =
        || join_all((1..=3).map(async |id| place.builder(id).machine::<Last<T>>("m").start().await.unwrap()));
    let servers = start().await;
    assert_eq!(
        servers[0].client().unwrap().machine::<Last<T>>("m").send(value.clone()).await.unwrap(),
        value
    );
    join_all(servers.iter().map(save_snapshot)).await;
    join_all(servers.into_iter().map(quorate::Server::stop)).await;
    let servers = start().await;
    for server in &servers {
        assert_eq!(
            server.client().unwrap().machine::<Last<T>>("m").query(()).await.unwrap().as_ref(),
            Some(&value)
        );
        assert_eq!(server.node().machines().await.unwrap()[0].commands, 0, "the command was replayed");
    }
}

#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
struct Values {
    json: Value,
    ids: BTreeMap<Uuid, Uuid>,
    times: (DateTime<Utc>, NaiveDate),
    bytes: Bytes,
    indexed: (indexmap::IndexMap<String, u8>, indexmap::IndexSet<u8>),
    imbl_hashed: (imbl::HashSet<u8>, imbl::HashMap<u8, u8>),
    imbl_sorted: (imbl::OrdSet<u8>, imbl::OrdMap<u8, u8>),
    rpds_hashed: (rpds::HashTrieSetSync<u8>, rpds::HashTrieMapSync<u8, u8>),
    rpds_sorted: (rpds::RedBlackTreeSetSync<u8>, rpds::RedBlackTreeMapSync<u8, u8>),
}

fn values() -> Values {
    let (items, pairs) = (|| (0..50).rev(), || (0..50).zip(100..));
    let time = DateTime::from_timestamp(1_800_000_000, 123_456_789).unwrap();
    Values {
        json: json!({ "a": [null, 1, -2, 0.1, "b", { "c": true }] }),
        ids: [(Uuid::from_u128(1), Uuid::max())].into(),
        times: (time, time.date_naive()),
        bytes: Bytes::from_static(b"text and \xff"),
        indexed: (items().map(|item| (item.to_string(), item)).collect(), items().collect()),
        imbl_hashed: (items().collect(), pairs().collect()),
        imbl_sorted: (items().collect(), pairs().collect()),
        rpds_hashed: (items().collect(), pairs().collect()),
        rpds_sorted: (items().collect(), pairs().collect()),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn values_of_other_crates_come_back() {
    assert_comes_back("plain", values()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn they_also_come_back_below_a_tag_and_beside_a_null_in_an_option() {
    #[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
    #[serde(tag = "kind")]
    enum Tagged {
        All { values: Values, null: Option<Value>, address: std::net::IpAddr },
    }
    let value = Tagged::All { values: values(), null: Some(Value::Null), address: [192, 0, 2, 1].into() };
    assert_comes_back("extended", value).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn state_of_a_thousand_levels_is_saved_and_restored() {
    #[derive(Clone, Default, Serialize, Deserialize)]
    struct Folder {
        children: BTreeMap<u8, Folder>,
    }
    impl Machine for Folder {
        type Command = u32;
        type Reply = ();
        type Query = ();
        type Answer = usize;

        fn apply(&mut self, depth: u32, _: &Context) {
            (0..depth).fold(self, |folder, _| folder.children.entry(0).or_default());
        }

        fn query(&self, (): ()) -> usize {
            std::iter::successors(self.children.get(&0), |folder| folder.children.get(&0)).count()
        }
    }
    let place = Place::new("deep", 1);
    let start = async || place.builder(1).machine::<Folder>("m").start().await.unwrap();
    let server = start().await;
    server.client().unwrap().machine::<Folder>("m").send(1_000).await.unwrap();
    save_snapshot(&server).await;
    server.stop().await;
    let server = start().await;
    assert_eq!(server.client().unwrap().machine::<Folder>("m").query(()).await, Ok(1_000));
}
