//! Recipes of workers that see only one subtree.

use std::collections::BTreeSet;

use futures::FutureExt as _;
use futures::future::try_join_all;
use quorate::Client;
use quorate::client::{WatchItem, WatchStream};
use quorate::recipes::{Counter, Registration};
use quorate::service::BoxError;
use quorate_sim::World;

use super::support::{Replica, check, seconds};

/// Returns the paths that the watch has reported.
fn reported(mut watch: WatchStream) -> BTreeSet<String> {
    let mut paths = BTreeSet::new();
    while let Some(Some(WatchItem::Event(event))) = watch.next().now_or_never() {
        paths.insert(event.path.to_string());
    }
    paths
}

#[test]
fn contenders_in_a_chroot_take_turns_outside_of_it() {
    check(0..2, async |world: World| {
        let store =
            Replica::with(&world, "one.app", |builder| builder.voters(1).open_clients("0.0.0.0:2181"));
        let admin = store.client().await;
        admin.create("/shop", "").await.unwrap();
        let main = async |_| {
            let mut counters = Vec::new();
            let mut watches = Vec::new();
            for _ in 0..4 {
                let inside = Client::connect("app:2181/shop").await?;
                watches.push(inside.watch("/").recursive().await?);
                counters.push(Counter::new(&inside, "/orders")?);
                counters.push(Counter::new(&Client::connect("app:2181").await?, "/shop/orders")?);
            }
            // A contender that missed the end of a turn would wait for half a second.
            let adds = try_join_all(counters.iter().map(|counter| counter.add(1)));
            assert_eq!(tokio::time::timeout(seconds(1) / 2, adds).await??.iter().max(), Some(&8));
            for watch in watches {
                assert_eq!(reported(watch), ["/orders".to_owned()].into());
            }
            Ok::<_, BoxError>(())
        };
        let lines = admin.watch("/zookeeper/turns").recursive().await.unwrap();
        world.host("worker", main).exited().await;
        assert_eq!(admin.children("/shop").await.unwrap().names.len(), 1);
        assert_eq!(admin.children("/zookeeper/turns").await.unwrap().names.len(), 1);
        assert!(reported(lines).iter().filter(|path| path.contains("-turn-")).count() > 4);
    });
}

#[test]
fn create_with_parents_makes_a_missing_chroot() {
    check(0..1, async |world: World| {
        let store =
            Replica::with(&world, "one.app", |builder| builder.voters(1).open_clients("0.0.0.0:2181"));
        let main = async |_| {
            Client::connect("app:2181/shop").await?.create("/orders/1", "tea").with_parents().await?;
            Ok::<_, BoxError>(())
        };
        world.host("worker", main).exited().await;
        assert_eq!(store.client().await.get("/shop/orders/1").await.unwrap().bytes(), "tea");
    });
}

#[test]
fn recipes_wait_quietly_for_a_missing_chroot_and_continue_when_it_is_created() {
    check(0..1, async |world: World| {
        let store =
            Replica::with(&world, "one.app", |builder| builder.voters(1).open_clients("0.0.0.0:2181"));
        let admin = store.client().await;
        let worker = world.host("worker", async |_| {
            let (registration, driver) =
                Registration::new(|| Client::connect("app:2181/shop"), "/tills/1", "")?;
            tokio::spawn(driver);
            assert_eq!(Counter::new(&Client::connect("app:2181/shop").await?, "/orders")?.add(1).await?, 1);
            registration.registered().await?;
            Ok::<_, BoxError>(())
        });
        world.sleep(seconds(2)).await;
        let before = admin.create("/mark", "").await.unwrap().stat.czxid;
        world.sleep(seconds(3)).await;
        let after = admin.create("/shop", "").await.unwrap().stat.czxid;
        assert_eq!(after.counter() - before.counter(), 1, "the recipes kept writing");
        assert!(world.timeout(seconds(1), worker.exited()).await.is_some());
    });
}
