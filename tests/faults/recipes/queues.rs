use std::assert_matches;
use std::time::Duration;

use futures::future::join_all;

use quorate::client::{Client, ClientOptions};
use quorate::recipes::{Consumer, Loss, Queue, RecipeError};
use quorate::{Acl, AclEntry, CreateMode, ErrorCode, Permissions, SeededRng};
use quorate_sim::{Process, World};

use super::support::{
    SEEDS, TIMEOUT, assert_nothing_left, check, check_with, delete_queue, options, short_lived_containers,
};

fn queue(client: &Client) -> Queue {
    Queue::new(client, "/jobs").unwrap()
}

/// Takes and finishes the next item. Returns its data.
async fn next(consumer: &mut Consumer) -> String {
    let item = consumer.take().await.unwrap();
    let data = String::from_utf8(item.data().to_vec()).unwrap();
    item.done().await.unwrap();
    data
}

#[test]
fn items_follow_by_priority_then_arrival_and_not_before_they_are_due() {
    check(SEEDS, async |world: World| {
        let client = world.client();
        let queue = queue(&client);
        let started = world.now();
        queue.with_delay(TIMEOUT).with_priority(0).put("delayed").await.unwrap();
        queue.put("1").await.unwrap();
        // kazoo adds items like this.
        client.create("/jobs/entries/entry-100-", "2").sequential().await.unwrap();
        client.create("/jobs/entries/foreign", "").await.unwrap();
        queue.with_priority(7).put("urgent").await.unwrap();
        let mut consumer = queue.consumer();
        for expected in ["urgent", "1", "2"] {
            assert_eq!(next(&mut consumer).await, expected);
        }
        assert!(world.now().since(started) < TIMEOUT);
        assert_eq!(next(&mut consumer).await, "delayed");
        assert!(world.now().since(started) >= TIMEOUT);
        drop(consumer);
        client.delete("/jobs/entries/foreign").await.unwrap();
        assert_nothing_left(&world, &client).await;
        assert_eq!(client.children("/jobs/entries").await.unwrap().names, Vec::<Box<str>>::new());
    });
}

#[test]
fn rcp_48_returned_item_keeps_its_name_and_its_turn() {
    check(SEEDS, async |world: World| {
        let (client, process) = (world.client(), world.process());
        let queue = queue(&client);
        queue.put("1").await.unwrap();
        queue.put("2").await.unwrap();
        let names = client.children("/jobs/entries").await.unwrap().names;
        let mut consumer = queue.consumer();
        for _ in 0..3 {
            let item = consumer.take().await.unwrap();
            assert_eq!(item.data(), "1");
            // Another consumer gets the next item meanwhile.
            assert_eq!(queue.consumer().take().await.unwrap().data(), "2");
            drop(item);
            world.sleep(Duration::from_millis(100)).await;
        }
        // An item also returns to the queue if its consumer loses its session.
        let lost = self::queue(&process.client_with(options())).consumer().take().await.unwrap();
        process.cut_off();
        let second = consumer.take().await.unwrap();
        let first = consumer.take().await.unwrap();
        assert_eq!((&first.data()[..], &second.data()[..]), (&b"1"[..], &b"2"[..]));
        assert_eq!(lost.guard().lost().await, Loss::Session);
        assert_eq!(client.children("/jobs/entries").await.unwrap().names, names);
    });
}

#[test]
fn rcp_48_bound_is_kept_although_many_clients_add_items_at_once() {
    check(SEEDS, async |world: World| {
        let client = world.client();
        let bounded = queue(&client).with_bound(7);
        let queues: Vec<_> = (0..5).map(|_| queue(&world.client()).with_bound(7)).collect();
        let mut consumer = bounded.consumer();
        for _ in 0..3 {
            let added = join_all(queues.iter().flat_map(|queue| [queue.put("1"), queue.put("2")])).await;
            let items = client.children("/jobs/entries").linearizable().await.unwrap().names.len();
            assert_eq!(items, 7);
            assert!(added.contains(&Err(RecipeError::Full("/jobs".parse().unwrap()))));
            next(&mut consumer).await;
            next(&mut consumer).await;
        }
    });
}

#[test]
fn rcp_47_consumer_continues_after_a_long_disconnect_and_without_its_nodes() {
    check_with(SEEDS, &short_lived_containers(), async |world: World| {
        let (client, process) = (world.client(), world.process());
        let slow = process.client_with(ClientOptions { watch_buffer: 1, ..options() });
        let consumer = queue(&slow).consumer();
        let run = |mut consumer: Consumer, count: usize| {
            process.spawn(async move {
                let mut taken = Vec::new();
                for _ in 0..count {
                    taken.push(next(&mut consumer).await);
                }
                (consumer, taken)
            })
        };
        let waiting = run(consumer, 1);
        world.sleep(Duration::from_secs(1)).await;
        queue(&client).put("1").await.unwrap();
        let (consumer, taken) = waiting.await.unwrap();
        assert_eq!(taken, ["1"]);
        let waiting = run(consumer, 3);
        world.sleep(Duration::from_secs(5)).await;
        delete_queue(&client, "/jobs").await;
        process.cut_off();
        for data in ["2", "3", "4"] {
            queue(&client).put(data).await.unwrap();
        }
        world.sleep(TIMEOUT / 3).await;
        process.reconnect();
        process.disconnect();
        assert_eq!(waiting.await.unwrap().1, ["2", "3", "4"]);
    });
}

#[test]
fn future_that_is_dropped_at_any_await_takes_nothing() {
    check(SEEDS, async |world: World| {
        let client = world.client();
        let queue = queue(&client);
        queue.put("1").await.unwrap();
        for millis in 0..100 {
            let mut consumer = queue.consumer();
            // The dispatcher works on the driver, so the time decides how far it has come.
            if let Some(item) = world.timeout(Duration::from_millis(millis), consumer.take()).await {
                assert_eq!(item.unwrap().data(), "1");
                assert!(millis > 3);
                break;
            }
        }
        assert_eq!(next(&mut queue.consumer()).await, "1");
        assert_nothing_left(&world, &client).await;
    });
}

#[test]
fn results_are_written_with_the_end_of_the_item_and_not_if_it_was_lost() {
    check(SEEDS, async |world: World| {
        let (client, other) = (world.client(), world.client());
        let queue = queue(&client);
        queue.put("1").await.unwrap();
        let item = queue.consumer().take().await.unwrap();
        let taken = item.guard().path().clone();
        other.delete(&taken).await.unwrap();
        assert_eq!(item.guard().lost().await, Loss::Removed);
        let done = item.done_with(|multi| multi.create("/result", "", CreateMode::PERSISTENT)).await;
        assert_eq!(done, Err(RecipeError::Removed(taken)));
        assert!(client.exists("/result").await.unwrap().is_none());
        world.sleep(Duration::from_millis(100)).await;

        let item = self::queue(&other).consumer().take().await.unwrap();
        assert_eq!(item.data(), "1");
        item.done_with(|multi| multi.create("/result", "", CreateMode::PERSISTENT)).await.unwrap();
        let entries = other.exists("/jobs/entries").await.unwrap().unwrap();
        let result = other.exists("/result").await.unwrap().unwrap();
        assert_eq!((entries.num_children, entries.pzxid), (0, result.czxid), "`done_with` must be atomic");
    });
}

/// Processes items until the process is killed. Opens a new client whenever its session was lost.
async fn work(world: World, process: Process, mut rng: SeededRng) {
    loop {
        let mut consumer = queue(&process.client_with(options())).consumer();
        while let Ok(item) = consumer.take().await {
            world.sleep(Duration::from_micros(rng.below(300_000))).await;
            let result = format!("/done/{}", String::from_utf8_lossy(item.data()));
            let done = item.done_with(|multi| multi.create(result, "", CreateMode::PERSISTENT)).await;
            if let Err(RecipeError::Client(error)) = done {
                assert!(!error.is(ErrorCode::NodeExists), "an item was finished twice");
            }
        }
    }
}

#[test]
fn each_item_is_finished_exactly_once_although_consumers_and_servers_fail() {
    check(SEEDS, async |world: World| {
        let client = world.client();
        client.create("/done", "").await.unwrap();
        let mut rng = SeededRng::seed_from_u64(world.seed());
        let consumers: Vec<_> = (0..3).map(|_| world.process()).collect();
        for process in &consumers {
            process.spawn(work(world.clone(), process.clone(), rng.fork()));
        }
        let queue = queue(&client);
        for number in 0..20 {
            queue.put(number.to_string()).await.unwrap();
            world.sleep(Duration::from_micros(rng.below(100_000))).await;
            let process = &consumers[rng.below(3) as usize];
            match rng.below(12) {
                0 => process.disconnect(),
                1 => {
                    process.expire_session().await;
                    process.reconnect();
                }
                2 => world.leader().await.bounce(),
                _ => {}
            }
        }
        while client.children("/done").await.unwrap().names.len() < 20 {
            world.sleep(Duration::from_millis(100)).await;
        }
        for process in consumers.iter() {
            process.kill();
        }
        world.sleep(TIMEOUT * 2).await;
        assert_nothing_left(&world, &client).await;
        assert_eq!(client.children("/jobs/entries").await.unwrap().names, Vec::<Box<str>>::new());
    });
}

#[test]
fn retried_item_lets_others_pass_and_returns_once_with_its_priority() {
    check(0..2, async |world: World| {
        let queue = queue(&world.client()).with_bound(3);
        queue.with_priority(1).put("failing").await.unwrap();
        for data in ["first", "second"] {
            queue.put(data).await.unwrap();
        }
        let mut consumer = queue.consumer();
        consumer.take().await.unwrap().retry_after(TIMEOUT).await.unwrap();
        for expected in ["first", "failing", "second"] {
            let item = consumer.take().await.unwrap();
            assert_eq!(item.data(), expected);
            item.done().await.unwrap();
            world.sleep(TIMEOUT).await;
        }
        assert!(world.timeout(TIMEOUT, consumer.take()).await.is_none());
    });
}

#[test]
fn retry_keeps_the_acl_or_changes_nothing() {
    check(0..1, async |world: World| {
        let client = world.client();
        client.add_auth("digest", "ann:secret").await.unwrap();
        queue(&client.with_default_acl(Acl::creator_only())).put("private").await.unwrap();
        let only_item = async || {
            let names = client.children("/jobs/entries").await.unwrap().names;
            assert_eq!(names.len(), 1);
            format!("/jobs/entries/{}", names[0])
        };
        let (acl, _) = client.acl(only_item().await).await.unwrap();
        let mut consumer = queue(&client).consumer();
        consumer.take().await.unwrap().retry_after(Duration::ZERO).await.unwrap();
        let path = only_item().await;
        assert_eq!(client.acl(&path).await.unwrap().0, acl);

        let lost = consumer.take().await.unwrap();
        client.delete(lost.guard().path()).await.unwrap();
        assert_matches!(lost.retry_after(TIMEOUT).await, Err(RecipeError::Removed(_)));

        let read_only = AclEntry { permissions: Permissions::READ, ..acl.entries()[0].clone() };
        client.set_acl(&path, Acl::new(vec![read_only])).await.unwrap();
        let refused = consumer.take().await.unwrap().retry_after(TIMEOUT).await;
        assert_eq!(refused, Err(RecipeError::Client(ErrorCode::NoAuth.into())));
        assert_eq!(only_item().await, path);
    });
}

#[test]
fn length_includes_delayed_and_claimed_items() {
    check(0..1, async |world: World| {
        let queue = queue(&world.client());
        assert_eq!(queue.len().await, Ok(0));
        queue.put("now").await.unwrap();
        queue.with_delay(TIMEOUT).put("later").await.unwrap();
        let item = queue.consumer().take().await.unwrap();
        assert_eq!(queue.len().await, Ok(2));
        item.done().await.unwrap();
        assert_eq!(queue.len().await, Ok(1));
    });
}
