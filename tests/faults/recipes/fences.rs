//! Whatever a caller adds to a transaction, the library's own conditions still hold.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate::client::{Client, Multi};
use quorate::recipes::{Lock, MultiLock, Queue};
use quorate::types::{Condition, Write};
use quorate::{Acl, CreateMode, ExpectedVersion, SeededRng, Zxid};
use quorate_sim::World;

use super::support::{FEW_SEEDS, check};

const TRANSACTIONS: usize = 150;

const PATHS: [&str; 4] = ["/data/a", "/data/b", "/data/a/child", "/data/missing/child"];

/// Builds random transactions from all public methods of `Multi`.
struct Caller {
    client: Client,
    queue: Queue,
    rng: SeededRng,
}

impl Caller {
    async fn new(world: &World) -> Self {
        let client = world.client();
        client.create("/data/a", "").with_parents().await.unwrap();
        let queue = Queue::new(&client, "/data/queue").unwrap().with_bound(1);
        queue.put("").await.unwrap();
        Self { client, queue, rng: SeededRng::seed_from_u64(world.seed()) }
    }

    fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.rng.below(choices.len() as u64) as usize]
    }

    fn add_any(&mut self, mut multi: Multi) -> Multi {
        for _ in 0..=self.rng.below(3) {
            multi = self.add_operation(multi);
            if self.rng.chance(1, 2) {
                multi = self.add_condition(multi);
            }
        }
        multi
    }

    fn add_operation(&mut self, multi: Multi) -> Multi {
        let (path, any) = (self.pick(&PATHS), ExpectedVersion::Any);
        match self.rng.below(16) {
            0..3 => multi.create(path, "", CreateMode::PERSISTENT),
            3..6 => multi.create(path, "", CreateMode::EPHEMERAL),
            6 => multi.put(path, "put"),
            7 => multi.set(path, "set", any),
            8 => multi.delete(path, any),
            9 => multi.check(path, any),
            10 => multi.check_absent(path),
            11 => multi.enqueue(&self.queue, ""),
            12 => multi.write(Write::SetAcl { path: path.into(), acl: Acl::open(), expected: any }),
            13 => multi.write(Write::DeleteTree { path: path.into(), limit: 10 }),
            14 => multi.followed_by(self.add_any(self.client.multi())),
            _ => multi,
        }
    }

    fn add_condition(&mut self, multi: Multi) -> Multi {
        let or_else = serde_json::from_str(r#""OrElse""#).unwrap();
        let others = [Condition::Absent, Condition::Command, Condition::AtMostChildren(1)];
        match self.rng.below(8) {
            0 => multi.if_created_at(Zxid::ZERO),
            1 => multi.if_modified_at(Zxid::ZERO),
            2 => multi.with_condition(self.pick(&others)),
            3..6 => multi.with_condition(Condition::OrReplace),
            _ => multi.with_condition(or_else),
        }
    }

    /// Returns the last change of each node that the transactions can touch.
    async fn nodes(&self) -> BTreeMap<&'static str, Option<(Zxid, Zxid, i32)>> {
        self.client.sync().await.unwrap();
        let mut nodes = BTreeMap::new();
        for path in PATHS.into_iter().chain(["/data", "/data/queue/entries"]) {
            let stat = self.client.exists(path).await.unwrap();
            nodes.insert(path, stat.map(|stat| (stat.mzxid, stat.pzxid, stat.aversion)));
        }
        nodes
    }
}

#[test]
fn nothing_takes_effect_behind_a_lost_guard() {
    check(FEW_SEEDS, async |world: World| {
        let mut caller = Caller::new(&world).await;
        let client = caller.client.clone();
        let guard = Lock::new(&client, "/lock").unwrap().acquire().await.unwrap();
        let several = MultiLock::new(&client, ["/one", "/two"]).unwrap().acquire().await.unwrap();
        let orders = Queue::new(&client, "/orders").unwrap();
        client.delete(guard.path()).await.unwrap();
        client.delete_tree("/two").await.unwrap();
        let before = caller.nodes().await;
        for _ in 0..TRANSACTIONS {
            assert!(guard.write(|multi| caller.add_any(multi)).await.is_err());
            assert!(several.write(|multi| caller.add_any(multi)).await.is_err());
        }
        orders.put("").await.unwrap();
        for _ in 0..TRANSACTIONS / 5 {
            let item = orders.consumer().take().await.unwrap();
            client.delete(item.guard().path()).await.unwrap();
            assert!(item.done_with(|multi| caller.add_any(multi)).await.is_err());
        }
        assert_eq!(caller.nodes().await, before);
    });
}

#[test]
fn results_commit_only_with_the_removal_of_their_item_and_within_the_bound_of_a_queue() {
    check(FEW_SEEDS, async |world: World| {
        let mut caller = Caller::new(&world).await;
        let orders = Queue::new(&caller.client, "/orders").unwrap();
        let mut committed = 0;
        for _ in 0..TRANSACTIONS {
            if orders.len().await.unwrap() == 0 {
                orders.put("").await.unwrap();
            }
            let item = orders.consumer().take().await.unwrap();
            let is_done = item.done_with(|multi| caller.add_any(multi)).await.is_ok();
            assert_eq!(orders.len().await.unwrap() == 0, is_done);
            assert_eq!(caller.queue.len().await.unwrap(), 1);
            committed += u32::from(is_done);
        }
        assert!(committed > 5, "only {committed} transactions were valid");
    });
}

#[test]
fn only_a_temporary_node_is_owned() {
    check(FEW_SEEDS, async |world: World| {
        let mut caller = Caller::new(&world).await;
        let client = caller.client.clone();
        let mut owned_nodes = 0;
        for number in 0..TRANSACTIONS {
            let record = client.multi().create(format!("/record-{number}"), "", CreateMode::PERSISTENT);
            let record = if caller.rng.chance(1, 4) { caller.add_condition(record) } else { record };
            if let Ok(owned) = caller.add_any(record).own().await {
                assert!(PATHS.contains(&owned.created().path.as_str()), "{owned:?}");
                assert_ne!(owned.created().stat.ephemeral_owner, quorate::SessionId::NONE);
                owned_nodes += 1;
            }
            world.sleep(Duration::from_millis(10)).await;
        }
        assert!(owned_nodes > 0);
    });
}
