//! Many contenders for one counter or queue: the work is linear, all get turns, and none blocks the others.

use std::cell::Cell;
use std::time::Duration;

use futures::future::{join, join_all};

use quorate::client::{Client, ClientError};
use quorate::recipes::{Counter, Queue, RecipeError};
use quorate::{Acl, AclEntry, Identity, Permissions};
use quorate_sim::World;

use super::support::{
    FEW_SEEDS, assert_nothing_left, check, check_with, client_of, distant, dropped_after, writes_of,
};

const SECOND: Duration = Duration::from_secs(1);

async fn add(client: &Client) {
    Counter::new(client, "/count").unwrap().add(1).await.unwrap();
}

async fn put(client: &Client) {
    Queue::new(client, "/jobs").unwrap().with_bound(100_000).put("").await.unwrap();
}

async fn take(client: &Client) {
    Queue::new(client, "/jobs").unwrap().consumer().take().await.unwrap().done().await.unwrap();
}

async fn clients(world: &World, count: usize) -> Vec<Client> {
    join_all(world.servers().iter().cycle().take(count).map(|server| client_of(world, server))).await
}

fn only(permissions: Permissions) -> Acl {
    Acl::new([AclEntry { permissions, identity: Identity::anyone() }])
}

#[test]
fn tasks_of_one_client_need_at_most_one_write_each() {
    check(FEW_SEEDS, async |world: World| {
        let client = world.client();
        put(&client).await;
        let adding = writes_of(&world, join_all((0..40).map(|_| add(&client)))).await;
        let putting = writes_of(&world, join_all((0..40).map(|_| put(&client)))).await;
        assert_eq!((adding, putting), (1, 40));
    });
}

#[test]
fn many_clients_need_a_few_writes_each() {
    check_with(0..1, &distant(), async |world: World| {
        let clients = clients(&world, 40).await;
        let adding = writes_of(&world, join_all(clients.iter().map(add))).await;
        let putting = writes_of(&world, join_all(clients.iter().map(put))).await;
        let taking = writes_of(&world, join_all(clients.iter().map(take))).await;
        let trickle = async {
            for _ in &clients {
                world.sleep(SECOND).await;
                put(&clients[0]).await;
            }
        };
        let waiting = writes_of(&world, join(join_all(clients.iter().map(take)), trickle)).await;
        let writes = [adding, putting, taking, waiting];
        assert!(writes.iter().all(|writes| *writes <= 40 * 10), "{writes:?}");
        assert_nothing_left(&world, &clients[0]).await;
    });
}

/// Returns how often each client completes `call` in five seconds.
async fn turns(world: &World, clients: &[Client], call: impl AsyncFn(&Client)) -> Vec<u32> {
    let repeat = async |client| {
        let turns = Cell::new(0);
        let calls = async {
            loop {
                call(client).await;
                turns.set(turns.get() + 1);
            }
        };
        world.timeout(SECOND * 5, calls).await;
        turns.get()
    };
    join_all(clients.iter().map(repeat)).await
}

#[test]
fn clients_of_all_servers_get_turns() {
    check_with(0..1, &distant(), async |world: World| {
        let clients = clients(&world, 6).await;
        clients[0].create("/count", "").acl(only(Permissions::READ | Permissions::WRITE)).await.unwrap();
        let queue = Queue::new(&clients[0], "/jobs").unwrap();
        join_all((0..100).map(|_| queue.put(""))).await;
        let turns = [
            turns(&world, &clients, add).await,
            turns(&world, &clients, put).await,
            turns(&world, &clients, take).await,
        ];
        assert!(turns.iter().flatten().all(|turns| *turns >= 5), "{turns:?}");
    });
}

#[test]
fn paused_contenders_block_neither_others_nor_a_delete() {
    check_with(0..1, &distant(), async |world: World| {
        let clients = clients(&world, 10).await;
        for polls in [0, 3, 10, 30] {
            let mut paused = Box::pin(join_all(clients.iter().cycle().take(30).map(add)));
            assert!(dropped_after(&world, polls, &mut paused).await.is_none());
            world.timeout(SECOND * 2, add(&clients[0])).await.unwrap();
            world.timeout(SECOND / 4, add(&clients[0])).await.unwrap();
            clients[0].delete("/count").await.unwrap();
            drop(paused);
            assert_nothing_left(&world, &clients[0]).await;
        }
    });
}

/// Returns how many of ten calls miss a deadline of 0.3 seconds, after other clients have stopped in the middle of theirs.
async fn missed_deadlines(world: &World, call: impl AsyncFn(&Client)) -> usize {
    let clients = clients(world, 9).await;
    let mut paused = Box::pin(join_all(clients[1..].iter().map(async |client| {
        for _ in 0..100 {
            call(client).await;
        }
    })));
    assert!(world.timeout(SECOND / 2, &mut paused).await.is_none());
    let mut missed = 0;
    for _ in 0..10 {
        if world.timeout(SECOND * 3 / 10, call(&clients[0])).await.is_none() {
            missed += 1;
        }
    }
    missed
}

#[test]
fn callers_with_short_deadlines_get_past_paused_contenders() {
    check_with(0..1, &distant(), async |world: World| {
        let queue = Queue::new(&world.client(), "/jobs").unwrap();
        join_all((0..50).map(|_| queue.put(""))).await;
        let missed = [
            missed_deadlines(&world, add).await,
            missed_deadlines(&world, put).await,
            missed_deadlines(&world, take).await,
        ];
        assert!(missed.iter().all(|missed| *missed <= 2), "{missed:?}");
    });
}

#[test]
fn paused_consumers_do_not_block_an_item() {
    check_with(0..1, &distant(), async |world: World| {
        let clients = clients(&world, 10).await;
        let mut paused = Box::pin(join_all(clients.iter().map(take)));
        join(world.timeout(SECOND, &mut paused), put(&clients[0])).await;
        put(&clients[0]).await;
        world.timeout(SECOND, take(&clients[0])).await.unwrap();
    });
}

#[test]
fn clients_that_may_not_wait_in_line_still_add() {
    check(FEW_SEEDS, async |world: World| {
        let clients = clients(&world, 5).await;
        clients[0].create("/zookeeper/turns", "").acl(only(Permissions::READ)).await.unwrap();
        world.timeout(SECOND, join_all(clients.iter().map(add))).await.unwrap();
        assert_eq!(Counter::new(&clients[0], "/count").unwrap().get().await, Ok(5));
    });
}

#[test]
fn waiting_tasks_time_out_together() {
    check(FEW_SEEDS, async |world: World| {
        let process = world.process();
        let counter = Counter::new(&process.client().with_timeout(SECOND / 4), "/count").unwrap();
        process.cut_off();
        let sums = world.timeout(SECOND, join_all((0..20).map(|_| counter.add(1)))).await.unwrap();
        assert_eq!(sums, vec![Err(RecipeError::Client(ClientError::TimedOut)); 20]);
    });
}
