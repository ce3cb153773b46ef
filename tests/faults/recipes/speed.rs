//! Callers that need not wait for each other travel together. Times are virtual: a round trip takes 1 ms, and so does a sync.

use std::assert_matches;
use std::cell::{Cell, RefCell};
use std::pin::pin;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::{Either, join_all, select};

use quorate::recipes::{Counter, DoubleBarrier, Mirror, Queue, RecipeError, RwLock, Semaphore, contenders};
use quorate::{Client, ErrorCode, ExpectedVersion};
use quorate_sim::{Latency, World, WorldConfig};

use super::support::{check_with, writes_of};

const fn millis(count: u64) -> Duration {
    Duration::from_millis(count)
}

/// Runs `test` with three connected clients.
fn check(test: impl AsyncFn(&World, &[Client; 3])) {
    let half = Latency::fixed(Duration::from_micros(500));
    let mut config = WorldConfig {
        client_latency: half,
        disk_latency: Latency::fixed(millis(1)),
        ..WorldConfig::default()
    };
    config.links.latency = half;
    check_with(0..1, &config, async |world: World| {
        let clients = [(); 3].map(|()| world.client());
        join_all(clients.iter().map(async |client| client.sync().await.unwrap())).await;
        test(&world, &clients).await;
    });
}

fn callers(clients: &[Client], count: usize) -> impl Iterator<Item = &Client> {
    clients.iter().cycle().take(count)
}

async fn within<T>(world: &World, limit: u64, work: impl Future<Output = T>) -> T {
    world.timeout(millis(limit), work).await.unwrap_or_else(|| panic!("this takes more than {limit} ms"))
}

async fn fill(client: &Client, items: usize) -> Queue {
    let queue = Queue::new(client, "/jobs").unwrap();
    (0..items).fold(client.multi(), |multi, number| multi.enqueue(&queue, number.to_string())).await.unwrap();
    queue
}

#[test]
fn free_permits_are_granted_together() {
    check(async |world, clients| {
        let acquire = async |client| Semaphore::new(client, "/limit", 100).unwrap().acquire().await.unwrap();
        let permits = within(world, 100, join_all(callers(clients, 100).map(acquire))).await;
        join_all(permits.into_iter().map(|permit| permit.release())).await;
        assert_eq!(writes_of(world, acquire(&clients[0]).map(std::mem::forget)).await, 1);
    });
}

#[test]
fn saturated_semaphore_keeps_its_permits_in_use() {
    check(async |world, clients| {
        let holders = Cell::new(0);
        let work = async |client| {
            for _ in 0..3 {
                let permit = Semaphore::new(client, "/limit", 40).unwrap().acquire().await.unwrap();
                assert!(holders.replace(holders.get() + 1) < 40);
                world.sleep(millis(100)).await;
                holders.set(holders.get() - 1);
                permit.release().await.unwrap();
            }
        };
        within(world, 1_200, join_all(callers(clients, 120).map(work))).await;
    });
}

#[test]
fn waiter_misses_no_release_while_its_client_is_writing() {
    check(async |world, clients| {
        let work = async |client| {
            for _ in 0..5 {
                Semaphore::new(client, "/limit", 3)
                    .unwrap()
                    .acquire()
                    .await
                    .unwrap()
                    .release()
                    .await
                    .unwrap();
            }
        };
        within(world, 2_000, join_all(callers(clients, 30).map(work))).await;
    });
}

#[test]
fn paused_waiter_keeps_only_its_own_permit() {
    check(async |world, clients| {
        let semaphore = Semaphore::new(&clients[0], "/limit", 3).unwrap();
        let held = join_all([(); 3].map(|()| semaphore.acquire())).await;
        // The first of them stands among the leases, and the second in the line.
        let mut paused = pin!(join_all([(); 2].map(|()| semaphore.acquire())));
        assert!(world.timeout(millis(100), &mut paused).await.is_none());
        let turn = async |client| {
            Semaphore::new(client, "/limit", 3).unwrap().acquire().await.unwrap().release().await.unwrap()
        };
        let mut others = pin!(join_all(callers(clients, 40).map(turn)));
        assert!(world.timeout(millis(100), &mut others).await.is_none());
        drop(held);
        within(world, 2_000, others).await;
    });
}

#[test]
fn additions_of_one_client_share_a_write_and_fail_alone() {
    check(async |world, [client, ..]| {
        let counter = Counter::new(client, "/sum").unwrap();
        counter.add(1).await.unwrap();
        let add = async |amount| Counter::new(client, "/sum").unwrap().add(amount).await;
        let sums = within(world, 20, join_all([1, 1, i64::MAX].into_iter().chain([1; 50]).map(add))).await;
        assert_matches!(sums[2], Err(RecipeError::Overflow(_)));
        assert!(sums.into_iter().flatten().eq(2..=53));
    });
}

#[test]
fn paused_or_dropped_addition_holds_up_no_other() {
    check(async |world, [client, ..]| {
        let counter = Counter::new(client, "/sum").unwrap();
        let (mut paused, mut dropped) = (pin!(counter.add(1)), Box::pin(counter.add(10)));
        assert!((&mut paused).now_or_never().is_none() && (&mut dropped).now_or_never().is_none());
        drop(dropped);
        assert_eq!(within(world, 20, counter.add(100)).await, Ok(101));
        assert_eq!(paused.await, Ok(1));
    });
}

#[test]
fn addition_survives_the_caller_that_has_begun_its_write() {
    check(async |world, [client, ..]| {
        let counter = Counter::new(client, "/sum").unwrap();
        counter.add(0).await.unwrap();
        for wait in 0..12 {
            let (before, mut first, mut late) =
                (counter.get().await.unwrap(), pin!(counter.add(1)), pin!(counter.add(10)));
            if world.timeout(millis(wait), &mut first).await.is_some() {
                break;
            }
            assert!((&mut late).now_or_never().is_none());
            first.await.unwrap();
            drop(counter.add(0).now_or_never());
            assert_eq!(within(world, 100, late).await, Ok(before + 11));
        }
    });
}

#[test]
fn item_of_a_full_queue_can_be_replaced() {
    check(async |_, [client, ..]| {
        let queue = fill(client, 2).await.with_bound(2);
        queue
            .consumer()
            .take()
            .await
            .unwrap()
            .done_with(|multi| multi.enqueue(&queue, "next"))
            .await
            .unwrap();
        assert_eq!(queue.len().await, Ok(2));
    });
}

#[test]
fn busy_calls_of_try_acquire_do_not_starve_a_waiter() {
    check(async |world, clients| {
        let semaphore = |client| Semaphore::new(client, "/limit", 1).unwrap();
        let shed_load = async |(number, client): (u32, _)| {
            world.sleep(Duration::from_micros(300) * number).await;
            loop {
                if let Ok(_permit) = semaphore(client).try_acquire().await {
                    world.sleep(millis(50)).await;
                }
            }
        };
        let waiter = async {
            world.sleep(millis(100)).await;
            drop(within(world, 200, semaphore(&clients[0]).acquire()).await.unwrap());
        };
        select(pin!(join_all((0_u32..).zip(callers(clients, 20)).map(shed_load))), pin!(waiter)).await;
    });
}

#[test]
fn bounded_puts_travel_together_and_keep_the_bound() {
    check(async |world, clients| {
        let queue = fill(&clients[0], 1).await.with_bound(41);
        let put = async |client| Queue::new(client, "/jobs").unwrap().with_bound(41).put("7").await;
        let results = within(world, 20, join_all(callers(clients, 90).map(put))).await;
        assert_eq!(results.iter().filter(|result| matches!(result, Err(RecipeError::Full(_)))).count(), 50);
        let refused = clients[0].multi().put("/order", "").enqueue(&queue, "7").await.unwrap_err();
        assert_eq!(refused, quorate::Refusal { code: ErrorCode::NotEmpty, operation: Some(1) }.into());
        assert_eq!((queue.len().await, clients[0].exists("/order").await), (Ok(41), Ok(None)));
        assert_eq!(clients[0].multi().enqueue(&queue.with_bound(42), "7").await.unwrap().len(), 1);
    });
}

/// Takes 600 items, and returns the writes for each.
async fn drain(world: &World, clients: &[Client], consumers: usize, limit: u64) -> f64 {
    fill(&clients[0], 1_000).await;
    let done = RefCell::new(Vec::new());
    let consume = async |client| {
        let mut consumer = Queue::new(client, "/jobs").unwrap().consumer();
        while done.borrow().len() < 600 {
            let item = consumer.take().await.unwrap();
            assert!(!done.borrow().contains(item.data()));
            done.borrow_mut().push(item.data().clone());
            item.done().await.unwrap();
        }
    };
    writes_of(world, within(world, limit, join_all(callers(clients, consumers).map(consume)))).await as f64
        / 600.0
}

#[test]
fn more_consumers_take_more_items() {
    check(async |world, clients| assert!(drain(world, clients, 30, 600).await < 3.0));
}

#[test]
fn rivals_at_a_long_backlog_need_no_line() {
    check(async |world, clients| {
        let writes = drain(world, clients, 3, 3_000).await;
        assert!(writes < 2.5, "an item costs {writes:.1} writes");
    });
}

#[test]
fn paused_consumer_keeps_no_item() {
    check(async |world, [client, other, _]| {
        let queue = Queue::new(client, "/jobs").unwrap();
        let mut consumer = queue.consumer();
        let mut paused = pin!(consumer.take());
        assert!(world.timeout(millis(100), &mut paused).await.is_none());
        queue.put("1").await.unwrap();
        world.sleep(millis(100)).await;
        within(world, 1_000, Queue::new(other, "/jobs").unwrap().consumer().take())
            .await
            .unwrap()
            .done()
            .await
            .unwrap();
        // A caller that polls only rarely still gets an item.
        queue.put("2").await.unwrap();
        for _ in 0..10 {
            if let Some(item) = (&mut paused).now_or_never() {
                return assert_eq!(item.unwrap().data(), "2");
            }
            world.sleep(millis(1_500)).await;
        }
        panic!("each item was released again");
    });
}

#[test]
fn independent_reads_travel_together() {
    check(async |world, [client, ..]| {
        let queues = (0..100).map(|number| Queue::new(client, format!("/mailboxes/{number}")).unwrap());
        within(
            world,
            30,
            queues.fold(client.multi(), |multi, queue| multi.enqueue(&queue, "")).into_future(),
        )
        .await
        .unwrap();
        let lock = RwLock::new(client, "/index").unwrap();
        let _readers = join_all((0..100).map(|_| lock.read())).await;
        assert_eq!(within(world, 30, contenders(client, "/index")).await.unwrap().len(), 100);
    });
}

#[test]
fn mirror_reads_only_what_a_burst_has_changed() {
    check(async |world, [client, writer, _]| {
        let nodes = |count| (0..count).map(|number| format!("/users/{number}"));
        nodes(3_000)
            .fold(writer.multi().put("/users", ""), |multi, path| multi.put(path, "old"))
            .await
            .unwrap();
        let (mirror, _changes) = Mirror::of_children(client, "/users").await.unwrap();
        let stays_synced = async {
            while mirror.is_synced() {
                world.sleep(Duration::from_micros(100)).await;
            }
            panic!("the mirror reads everything again");
        };
        let burst = async {
            nodes(1_100)
                .fold(writer.multi(), |multi, path| multi.set(path, "new", ExpectedVersion::Any))
                .await
                .unwrap();
            world.sleep(millis(100)).await;
        };
        select(pin!(stays_synced), pin!(burst)).await;
        assert_eq!(mirror.nodes().values().filter(|node| node.bytes() == "new").count(), 1_100);
    });
}

#[test]
fn groups_of_a_large_barrier_enter_one_after_the_other() {
    check(async |world, clients| {
        let (inside, entered) = (Cell::new(0), Cell::new(0));
        let meet = async |client| {
            let member = DoubleBarrier::new(client, "/round", 40).unwrap().enter().await.unwrap();
            assert!(inside.replace(inside.get() + 1) < 40);
            entered.set(entered.get() + 1);
            world.sleep(millis(50)).await;
            assert_eq!(entered.get() % 40, 0);
            inside.set(inside.get() - 1);
            member.leave().await.unwrap();
        };
        within(world, 1_000, join_all(callers(clients, 120).map(meet))).await;
    });
}

#[test]
fn contended_update_leaves_its_line_in_the_same_write() {
    check(async |world, _| {
        let clients: Vec<_> = (0..20).map(|_| world.client()).collect();
        join_all(clients.iter().map(|client| client.put("/count", "0").into_future())).await;
        let add = async |client| Counter::new(client, "/count").unwrap().add(1).await.unwrap();
        // Each client tries once, finds that the line has no node yet, joins it, and then succeeds.
        let writes = writes_of(world, join_all(clients.iter().map(add))).await;
        assert!(writes <= 4 * 20 + 5, "{writes} writes");
    });
}

#[test]
fn free_locks_are_acquired_together() {
    check(async |world, [client, ..]| {
        client.put("/locks", "").await.unwrap();
        let locks =
            quorate::recipes::MultiLock::new(client, (0..20).map(|number| format!("/locks/{number}")))
                .unwrap();
        within(world, 20, locks.acquire()).await.unwrap().release().await.unwrap();
    });
}

#[test]
fn try_in_a_long_line_finds_a_writer_wherever_its_name_sorts() {
    check(async |_, [first, _, last]| {
        for (path, readers, writer) in [("/a", first, last), ("/b", last, first)] {
            let (shared, exclusive) =
                (RwLock::new(readers, path).unwrap(), RwLock::new(writer, path).unwrap());
            let guards = join_all((0..100).map(|_| shared.try_read())).await;
            assert!(guards.iter().all(Result::is_ok));
            assert_matches!(exclusive.try_write().await, Err(RecipeError::Busy(_)));
            let refused = pin!(async {
                while contenders(readers, path).await.unwrap().len() <= 100 {}
                assert_matches!(shared.try_read().await, Err(RecipeError::Busy(_)));
            });
            assert!(matches!(select(pin!(exclusive.write()), refused).await, Either::Right(_)));
        }
    });
}

#[test]
fn only_the_next_group_writes_to_a_barrier() {
    check(async |world, clients| {
        let meet = async |client| {
            DoubleBarrier::new(client, "/round", 5).unwrap().enter().await.unwrap().leave().await.unwrap();
        };
        let writes = writes_of(world, join_all(callers(clients, 100).map(meet))).await;
        assert!(writes <= 5 * 100, "{writes} writes");
    });
}

#[test]
fn group_enters_a_barrier_although_its_last_member_gives_up() {
    check(async |world, [client, ..]| {
        let barrier = DoubleBarrier::new(client, "/round", 2).unwrap();
        let mut first = pin!(barrier.enter());
        assert!(world.timeout(millis(100), &mut first).await.is_none());
        // This member is no longer polled, so it admits nobody.
        let mut stalled = Box::pin(barrier.enter());
        assert!((&mut stalled).now_or_never().is_none());
        let mut third = pin!(barrier.enter());
        assert!(world.timeout(millis(100), &mut third).await.is_none());
        drop(stalled);
        assert!(within(world, 100, join_all([first, third])).await.iter().all(Result::is_ok));
    });
}

#[test]
fn simulated_tasks_that_read_and_write_one_node_do_not_wait_for_each_other() {
    check(async |world, [client, ..]| {
        client.put("/price", "7").await.unwrap();
        let request = |number: u32| {
            let client = client.clone();
            world.spawn(async move {
                if number.is_multiple_of(2) {
                    client.get("/price").await.unwrap();
                } else {
                    client.put("/price", "8").await.unwrap();
                }
            })
        };
        within(world, 30, join_all((0..100).map(request))).await;
    });
}
