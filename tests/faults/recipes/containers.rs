//! The missing parents of a node.

use std::time::Duration;

use futures::future::join_all;
use futures::join;

use quorate::peer::Limits;
use quorate::recipes::{Barrier, Counter, DoubleBarrier, Lock, Queue, Semaphore};
use quorate_sim::{World, WorldConfig};

use super::support::{FEW_SEEDS, check, check_with, client_of, distant, short_lived_containers, writes_of};

#[test]
fn first_lock_takes_one_round_trip_and_later_ones_one_write() {
    check_with(FEW_SEEDS, &distant(), async |world: World| {
        let lock = Lock::new(&client_of(&world, &world.leader().await).await, "/a/b/c").unwrap();
        let cycle = async || {
            let guard = world.timeout(Duration::from_millis(30), lock.acquire()).await.unwrap();
            guard.unwrap().release().await.unwrap();
        };
        cycle().await;
        assert_eq!(writes_of(&world, cycle()).await, 2);
    });
}

#[test]
fn first_lock_needs_room_for_only_one_write() {
    let mut config = distant();
    config.limits.answers_len = 1;
    check_with(FEW_SEEDS, &config, async |world: World| {
        let lock = Lock::new(&client_of(&world, &world.leader().await).await, "/a/b").unwrap();
        lock.acquire().await.unwrap().release().await.unwrap();
    });
}

#[test]
fn cancelled_attempts_leave_no_parents() {
    let config = WorldConfig { timing: short_lived_containers().timing, ..distant() };
    check_with(FEW_SEEDS, &config, async |world: World| {
        let client = client_of(&world, &world.leader().await).await;
        for millis in (0..120).step_by(7) {
            let lock = Lock::new(&client, format!("/lock{millis}/a")).unwrap();
            let semaphore = Semaphore::new(&client, format!("/permit{millis}"), 1).unwrap();
            let both = async { join!(lock.acquire(), semaphore.acquire()) };
            world.timeout(Duration::from_millis(millis), both).await;
        }
        world.sleep(Duration::from_secs(10)).await;
        assert_eq!(client.children("/").await.unwrap().names, ["zookeeper".into()]);
    });
}

#[test]
fn contenders_that_race_to_create_the_same_parents_all_succeed() {
    check(FEW_SEEDS, async |world: World| {
        let cycle = async |key: u32| {
            let lock = Lock::new(&world.client(), format!("/a/{}/{}", key % 2, key % 4)).unwrap();
            lock.acquire().await.unwrap().release().await.unwrap();
        };
        join_all((0..12).map(cycle)).await;
    });
}

#[test]
fn create_with_parents_makes_all_nodes_in_one_transaction() {
    check_with(0..1, &short_lived_containers(), async |world: World| {
        let client = world.client();
        let leaf = client.create("/d".repeat(20), "").with_parents().await.unwrap();
        client.delete(&leaf.path).await.unwrap();
        world.sleep(Duration::from_secs(5)).await;
        for depth in [1, 19] {
            let parent = client.get("/d".repeat(depth)).await.unwrap();
            assert_eq!((parent.data, parent.stat.czxid), (None, leaf.stat.czxid));
        }
    });
}

#[test]
fn parents_that_exceed_one_transaction_are_still_created() {
    let limits = Limits { request_work: 1_000, ..Limits::default() };
    check_with(0..1, &WorldConfig { limits, ..WorldConfig::default() }, async |world: World| {
        let client = world.client();
        let leaf = client.create("/d".repeat(40), "").with_parents().await.unwrap();
        assert!(client.get("/d").await.unwrap().stat.czxid < leaf.stat.czxid);
    });
}

#[test]
fn what_is_stored_at_the_parent_of_a_lock_outlasts_the_lock() {
    check_with(0..1, &short_lived_containers(), async |world: World| {
        let client = world.client();
        let mut guards = Vec::new();
        for parent in ["/value", "/counter", "/barrier", "/unused"] {
            guards.push(Lock::new(&client, format!("{parent}/lock")).unwrap().acquire().await.unwrap());
        }
        let counter = Counter::new(&client, "/counter").unwrap();
        client.put("/value", "100").await.unwrap();
        assert_eq!(counter.add(1).await.unwrap(), 1);
        Barrier::new(&client, "/barrier").unwrap().create().await.unwrap();
        drop(guards);
        world.sleep(Duration::from_secs(10)).await;
        assert!(client.exists("/unused").await.unwrap().is_none());
        assert_eq!(client.get("/value").await.unwrap().bytes(), "100");
        assert_eq!(counter.add(1).await.unwrap(), 2);
        assert!(client.exists("/barrier").await.unwrap().is_some());
    });
}

#[test]
fn idle_queue_keeps_its_nodes_and_double_barrier_leaves_none() {
    check_with(0..1, &short_lived_containers(), async |world: World| {
        let client = world.client();
        let queue = Queue::new(&client, "/queue").unwrap();
        queue.put("item").await.unwrap();
        queue.consumer().take().await.unwrap().done().await.unwrap();
        let barrier = DoubleBarrier::new(&client, "/barrier", 1).unwrap();
        barrier.enter().await.unwrap().leave().await.unwrap();
        world.sleep(Duration::from_secs(10)).await;
        assert_eq!(client.children("/queue").await.unwrap().names.len(), 2);
        assert!(client.exists("/barrier").await.unwrap().is_none());
    });
}

/// The data of 0.1.9 has such nodes. The first write of the barrier makes that node persistent.
#[test]
fn double_barrier_can_be_used_again_at_a_container_without_data() {
    check_with(0..1, &short_lived_containers(), async |world: World| {
        let client = world.client();
        client.create("/barrier", "").container().without_data().await.unwrap();
        for _ in 0..2 {
            let barriers = [(); 2].map(|()| DoubleBarrier::new(&world.client(), "/barrier", 2).unwrap());
            assert!(world.timeout(Duration::from_secs(1), barriers[0].enter()).await.is_none());
            let members = join_all(barriers.iter().map(DoubleBarrier::enter)).await;
            for left in join_all(members.into_iter().map(|member| member.unwrap().leave())).await {
                left.unwrap();
            }
            world.sleep(Duration::from_secs(10)).await;
        }
    });
}
