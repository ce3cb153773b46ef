//! Futures that a busy `select!` loop creates, polls once, and drops in each turn.

use std::time::Duration;

use futures::FutureExt as _;

use quorate::peer::Limits;
use quorate::recipes::{Group, Leadership, Lock, Loss, MultiLock, Queue};
use quorate_sim::{World, WorldConfig};

use super::support::{SEEDS, TIMEOUT, assert_nothing_left, check, check_with, options, watched_paths};

/// How long the other branch of the loop works in each turn.
const JOB: Duration = Duration::from_millis(50);

/// Calls `poll` once in each turn until it has an output. Fails after `turns` turns.
async fn within<T>(world: &World, turns: usize, mut poll: impl FnMut() -> Option<T>) -> T {
    for _ in 0..turns {
        world.sleep(JOB).await;
        if let Some(output) = poll() {
            return output;
        }
    }
    panic!("no output in {turns} turns");
}

#[test]
fn removal_is_reported_in_the_next_turn_and_from_then_on() {
    check(SEEDS, async |world: World| {
        let (client, other) = (world.client(), world.client());
        let held = MultiLock::new(&client, ["/a", "/b"]).unwrap().acquire().await.unwrap();
        for _ in 0..5 {
            assert_eq!(held.lost().now_or_never(), None);
            world.sleep(JOB).await;
        }
        assert_eq!(watched_paths(&world).await.len(), 2);
        other.delete(held.guards()[1].path()).await.unwrap();
        for _ in 0..2 {
            assert_eq!(within(&world, 1, || held.lost().now_or_never()).await, Loss::Removed);
        }
        drop(held);
        assert_nothing_left(&world, &client).await;
    });
}

#[test]
fn loss_stays_although_the_session_survives() {
    check(SEEDS, async |world: World| {
        let client = world.process().client_with(options());
        let guard = Lock::new(&client, "/lock").unwrap().acquire().await.unwrap();
        for server in world.servers().iter() {
            server.crash();
        }
        let turns = TIMEOUT.div_duration_f64(JOB) as usize;
        assert_eq!(within(&world, turns, || guard.lost().now_or_never()).await, Loss::Session);
        for server in world.servers().iter() {
            server.restart();
        }
        client.sync().await.unwrap();
        assert_eq!(guard.lost().now_or_never(), Some(Loss::Session));
    });
}

#[test]
fn removal_is_reported_although_another_node_has_taken_the_path() {
    check(SEEDS, async |world: World| {
        let (client, other) = (world.client(), world.client());
        let queue = Queue::new(&client, "/jobs").unwrap();
        queue.put("1").await.unwrap();
        let item = queue.consumer().take().await.unwrap();
        other.delete(item.guard().path()).await.unwrap();
        let _taken = Queue::new(&other, "/jobs").unwrap().consumer().take().await.unwrap();
        assert_eq!(within(&world, 2, || item.guard().lost().now_or_never()).await, Loss::Removed);
    });
}

#[test]
fn removal_is_reported_although_the_servers_refuse_the_watch() {
    let limits = Limits { watches_per_client: 1, ..Limits::default() };
    check_with(SEEDS, &WorldConfig { limits, ..WorldConfig::default() }, async |world: World| {
        let (client, other) = (world.client(), world.client());
        let _only_watch = client.watch("/elsewhere").await.unwrap();
        let guard = Lock::new(&client, "/lock").unwrap().acquire().await.unwrap();
        assert_eq!(world.timeout(4 * JOB, guard.lost()).await, None);
        other.delete(guard.path()).await.unwrap();
        assert_eq!(within(&world, 20, || guard.lost().now_or_never()).await, Loss::Removed);
    });
}

#[test]
fn each_leader_is_reported() {
    check(SEEDS, async |world: World| {
        let lock = Lock::new(&world.client(), "/leader").unwrap();
        let mut leaders = Leadership::new(&world.client(), "/leader").unwrap().leaders();
        assert_eq!(within(&world, 10, || leaders.next().now_or_never()).await, Ok(None));
        let guard = lock.acquire().await.unwrap();
        let leader = within(&world, 10, || leaders.next().now_or_never()).await.unwrap();
        assert_eq!(leader.unwrap().joined, guard.token());
    });
}

#[test]
fn members_are_reported() {
    check(SEEDS, async |world: World| {
        let _member = Group::new(&world.client(), "/group").unwrap().join(&1).await.unwrap();
        let mut members = Group::new(&world.client(), "/group").unwrap().members();
        let count = || members.changed().now_or_never().map(|members| members.unwrap().len());
        assert_eq!(within(&world, 20, count).await, 1);
    });
}
