use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::future::join_all;

use quorate::client::{Client, ClientError};
use quorate::recipes::{Lock, Loss, RecipeError, RwLock, contenders};
use quorate::{ErrorCode, ExpectedVersion, Refusal, SeededRng, Zxid};
use quorate_sim::{Latency, World, WorldConfig};

use super::support::{
    Busy as _, FEW_SEEDS, Referee, SEEDS, assert_nothing_left, check, check_with, is_lost_within, options,
    take_turns,
};

#[test]
fn holders_follow_in_the_order_of_arrival_with_growing_tokens() {
    check(SEEDS, async |world: World| {
        let client = world.client();
        let lock = Lock::new(&client, "/locks/a").unwrap();
        let first = lock.clone().named("ann").acquire().await.unwrap();
        let turns = Arc::new(Mutex::new(vec![("ann", first.token())]));
        let others = ["bob", "cid"].map(|name| {
            let lock = Lock::new(&world.client(), "/locks/a").unwrap().named(name);
            let turns = Arc::clone(&turns);
            world.spawn(async move {
                let guard = lock.acquire().await.unwrap();
                turns.lock().unwrap().push((name, guard.token()));
            })
        });
        world.sleep(Duration::from_secs(1)).await;
        assert!(lock.try_acquire().await.is_busy());
        assert!(lock.acquire_within(Duration::from_millis(10)).await.is_busy());
        let waiting = contenders(&client, "/locks/a").await.unwrap();
        first.release().await.unwrap();
        for other in others {
            other.await.unwrap();
        }
        let turns = turns.lock().unwrap().clone();
        assert!(turns.is_sorted_by_key(|(_, token)| *token));
        let expected: Vec<_> = waiting.iter().map(|waiting| (&*waiting.name, waiting.joined)).collect();
        assert_eq!(turns, expected);
        assert_nothing_left(&world, &client).await;
    });
}

#[test]
fn free_lock_takes_one_round_trip() {
    let one_way = Duration::from_millis(100);
    let config = WorldConfig { client_latency: Latency::fixed(one_way), ..WorldConfig::default() };
    check_with(FEW_SEEDS, &config, async |world: World| {
        let (client, limit) = (world.client(), 3 * one_way);
        client.create("/lock", "").await.unwrap();
        let lock = Lock::new(&client, "/lock").unwrap();
        world.timeout(limit, lock.acquire()).await.unwrap().unwrap().release().await.unwrap();
        world.timeout(limit, lock.try_acquire()).await.unwrap().unwrap().release().await.unwrap();
        let shared = RwLock::new(&client, "/lock").unwrap();
        world.timeout(limit, shared.read()).await.unwrap().unwrap().release().await.unwrap();
        world.timeout(limit, shared.write()).await.unwrap().unwrap().release().await.unwrap();
    });
}

#[test]
fn try_acquire_gets_a_lock_whose_release_arrives_just_after_its_own_request() {
    let one_way = Duration::from_millis(100);
    let config = WorldConfig { client_latency: Latency::fixed(one_way), ..WorldConfig::default() };
    check_with(FEW_SEEDS, &config, async |world: World| {
        let [first, second] = [world.client(), world.client()];
        second.create("/lock", "").await.unwrap();
        let guard = Lock::new(&first, "/lock").unwrap().acquire().await.unwrap();
        let attempt = world.spawn(async move { Lock::new(&second, "/lock")?.try_acquire().await });
        world.sleep(one_way / 2).await;
        drop(guard);
        assert!(attempt.await.unwrap().is_ok());
    });
}

#[test]
fn hand_over_wakes_only_the_next_of_100_contenders_and_costs_five_messages() {
    check(FEW_SEEDS, async |world: World| {
        let lock = || Lock::new(&world.client(), "/locks/a").unwrap();
        let first = lock().acquire().await.unwrap();
        let contend = async |lock: Lock| lock.acquire().await.unwrap().release().await.unwrap();
        let waiting: Vec<_> = (0..100).map(|_| world.spawn(contend(lock()))).collect();
        world.sleep(Duration::from_secs(5)).await;
        let before = world.counters().oracle;
        first.release().await.unwrap();
        for contender in waiting {
            contender.await.unwrap();
        }
        // Each handover of the lock costs one write, one read and one event.
        let after = world.counters().oracle;
        assert_eq!(after.writes - before.writes, 101);
        assert_eq!(after.reads - before.reads, 100);
        assert_eq!(after.events - before.events, 100);
    });
}

#[test]
fn rcp_24_holder_is_notified_by_its_own_clock_before_another_can_hold_the_lock() {
    check(SEEDS, async |world: World| {
        let (process, other) = (world.process(), world.client());
        let lock = Lock::new(&process.client_with(options()), "/locks/a").unwrap();
        let guard = lock.acquire().await.unwrap();
        let next = Lock::new(&other, "/locks/a").unwrap();
        let next = world.spawn(async move { next.acquire().await.unwrap() });
        process.cut_off();
        assert_eq!(guard.lost().await, Loss::Session);
        assert!(
            contenders(&other, "/locks/a").await.unwrap()[0].joined == guard.token(),
            "the lock passed to the next client before its holder noticed the loss"
        );
        drop(next.await.unwrap());
        process.reconnect();
        let late = guard.write(|multi| multi.set("/", "late", ExpectedVersion::Any)).await;
        assert_eq!(late, Err(RecipeError::Client(ClientError::SessionExpired)));
    });
}

#[test]
fn holder_is_notified_if_its_node_is_deleted() {
    check(SEEDS, async |world: World| {
        let client = world.client();
        let guard = Lock::new(&client, "/locks/a").unwrap().acquire().await.unwrap();
        world.client().delete(guard.path()).await.unwrap();
        assert_eq!(guard.lost().await, Loss::Removed);
        let write = guard.write(|multi| multi.set("/", "late", ExpectedVersion::Any)).await;
        assert_eq!(write, Err(RecipeError::Removed(guard.path().clone())));
        drop(guard);
        assert_nothing_left(&world, &client).await;
    });
}

#[test]
fn at_most_one_client_believes_that_it_holds_the_lock() {
    check(SEEDS, async |world: World| {
        let referee = Referee::default();
        let turn = move |number, client: Client, duration| {
            let referee = referee.clone();
            async move {
                let guard = Lock::new(&client, "/locks/a")?.acquire().await?;
                referee.enter(number);
                let is_lost = is_lost_within(&client, duration, guard.lost()).await;
                referee.leave(number);
                if is_lost { Ok(()) } else { guard.release().await }
            }
        };
        take_turns(&world, turn).await;
    });
}

#[test]
fn rcp_01_node_of_the_previous_session_does_not_give_the_lock_to_the_new_one() {
    check(SEEDS, async |world: World| {
        let process = world.process();
        let lock = |client: &Client| Lock::new(client, "/locks/a").unwrap().named("the same name");
        let before = lock(&process.client_with(options())).acquire().await.unwrap();
        // The process restarts before its old session has expired.
        process.kill();
        let client = process.client_with(options());
        assert!(lock(&client).try_acquire().await.is_busy());
        let guard = lock(&client).acquire().await.unwrap();
        assert!(client.exists(before.path()).await.unwrap().is_none() && guard.token() > before.token());
        let owner = client.get(guard.path()).await.unwrap().stat.ephemeral_owner;
        assert_eq!(Some(owner), client.session_id());
    });
}

#[test]
fn rcp_02_session_that_dies_between_create_and_answer_does_not_hold_the_lock() {
    check(SEEDS, async |world: World| {
        let (process, other) = (world.process(), world.client());
        let client = process.client_with(options());
        client.connected().await.unwrap();
        let lock = Lock::new(&client, "/locks/a").unwrap();
        let attempt = process.spawn(async move { lock.acquire().await });
        world.sleep(Duration::from_micros(SeededRng::seed_from_u64(world.seed()).below(20_000))).await;
        process.expire_session().await;
        let guard = Lock::new(&other, "/locks/a").unwrap().acquire().await.unwrap();
        process.reconnect();
        match attempt.await.unwrap() {
            Ok(early) => assert_eq!(early.lost().await, Loss::Session),
            Err(error) => assert_eq!(error, RecipeError::Client(ClientError::SessionExpired)),
        }
        let holders = contenders(&other, "/locks/a").await.unwrap();
        assert_eq!(holders.iter().map(|holder| &holder.path).collect::<Vec<_>>(), [guard.path()]);
    });
}

#[test]
fn rcp_03_node_is_created_once_however_often_the_connection_breaks() {
    check(SEEDS, async |world: World| {
        let (process, other) = (world.process(), world.client());
        let client = process.client();
        let mut rng = SeededRng::seed_from_u64(world.seed());
        for _ in 0..10 {
            let lock = Lock::new(&client, "/locks/a").unwrap();
            let attempt = process.spawn(async move { lock.acquire().await.unwrap() });
            for _ in 0..3 {
                world.sleep(Duration::from_micros(rng.below(10_000))).await;
                process.disconnect();
            }
            let guard = attempt.await.unwrap();
            // The server of `other` may be behind.
            other.sync().await.unwrap();
            let holders = contenders(&other, "/locks/a").await.unwrap();
            assert_eq!(holders.iter().map(|holder| &holder.path).collect::<Vec<_>>(), [guard.path()]);
            guard.release().await.unwrap();
        }
    });
}

#[test]
fn rcp_04_client_that_waits_keeps_its_one_node_over_reconnects() {
    check(SEEDS, async |world: World| {
        let (process, other) = (world.process(), world.client());
        let held = Lock::new(&other, "/locks/a").unwrap().acquire().await.unwrap();
        let lock = Lock::new(&process.client(), "/locks/a").unwrap();
        let waiting = process.spawn(async move { lock.acquire().await.unwrap() });
        world.sleep(Duration::from_secs(1)).await;
        let before = contenders(&other, "/locks/a").await.unwrap();
        let mut rng = SeededRng::seed_from_u64(world.seed());
        for _ in 0..10 {
            process.disconnect();
            world.sleep(Duration::from_micros(rng.below(100_000))).await;
        }
        assert_eq!(contenders(&other, "/locks/a").await.unwrap(), before);
        held.release().await.unwrap();
        assert_eq!(waiting.await.unwrap().path(), &before[1].path);
    });
}

#[test]
fn rcp_05_contenders_that_come_and_go_leave_the_nodes_of_others() {
    check(SEEDS, async |world: World| {
        let (first, second) = (world.client(), world.client());
        let held = Lock::new(&first, "/locks/a").unwrap().acquire().await.unwrap();
        let lock = Lock::new(&second, "/locks/a").unwrap();
        let waiting = world.spawn(async move { lock.acquire().await.unwrap() });
        world.sleep(Duration::from_secs(1)).await;
        let before = contenders(&first, "/locks/a").await.unwrap();
        let mut rng = SeededRng::seed_from_u64(world.seed());
        for _ in 0..10 {
            let process = world.process();
            let lock = Lock::new(&process.client_with(options()), "/locks/a").unwrap();
            let timeout = Duration::from_micros(rng.below(100_000));
            let attempt = process.spawn(async move { lock.acquire_within(timeout).await.is_busy() });
            world.sleep(Duration::from_micros(rng.below(100_000))).await;
            process.disconnect();
            assert!(attempt.await.unwrap());
        }
        world.sleep(Duration::from_secs(1)).await;
        assert_eq!(contenders(&first, "/locks/a").await.unwrap(), before);
        drop(held);
        drop(waiting.await.unwrap());
    });
}

#[test]
fn rcp_09_guard_ends_with_its_session_though_another_client_of_the_process_lives() {
    check(SEEDS, async |world: World| {
        let process = world.process();
        let (client, other) = (process.client(), process.client());
        let guard = Lock::new(&client, "/locks/a").unwrap().acquire().await.unwrap();
        let lock = Lock::new(&other, "/locks/a").unwrap();
        assert!(lock.try_acquire().await.is_busy());
        client.close().await.unwrap();
        assert_eq!(guard.lost().await, Loss::Session);
        assert!(lock.try_acquire().await.unwrap().token() > guard.token());
        let late = guard.write(|multi| multi.set("/", "late", ExpectedVersion::Any)).await;
        assert_eq!(late, Err(RecipeError::Client(ClientError::Closed)));
    });
}

/// A resource that checks fencing tokens, as in the example for [`Guard::token`](quorate::recipes::Guard::token).
#[derive(Default)]
struct Account {
    balance: u32,
    newest: Zxid,
}

impl Account {
    fn set(&mut self, balance: u32, token: Zxid) -> Result<(), &'static str> {
        if token < self.newest {
            return Err("another client holds the lock now");
        }
        *self = Self { balance, newest: token };
        Ok(())
    }
}

#[test]
fn rcp_10_holder_that_was_paused_is_refused_by_its_token() {
    check(SEEDS, async |world: World| {
        let account = Arc::new(Mutex::new(Account::default()));
        let process = world.process();
        let (client, clock) = (process.client_with(options()), process.client().clock().clone());
        let late = Arc::clone(&account);
        let paused = process.spawn(async move {
            let guard = Lock::new(&client, "/locks/a").unwrap().acquire().await.unwrap();
            clock.sleep_until(clock.now().time + Duration::from_secs(1)).await;
            // The holder writes without checking whether it still has the lock.
            late.lock().unwrap().set(1, guard.token())
        });
        world.sleep(Duration::from_millis(500)).await;
        process.pause();
        let next = Lock::new(&world.client(), "/locks/a").unwrap().acquire().await.unwrap();
        account.lock().unwrap().set(2, next.token()).unwrap();
        process.resume();
        assert!(paused.await.unwrap().is_err());
        assert_eq!(account.lock().unwrap().balance, 2);
    });
}

#[test]
fn rcp_18_lock_can_be_acquired_again_after_it_was_lost() {
    check(SEEDS, async |world: World| {
        let lock = Lock::new(&world.client(), "/locks/a").unwrap();
        for _ in 0..3 {
            let guard = lock.acquire().await.unwrap();
            world.client().delete(guard.path()).await.unwrap();
            assert_eq!(guard.lost().await, Loss::Removed);
        }
    });
}

#[test]
fn rcp_19_write_is_checked_even_if_the_caller_ignores_the_given_transaction() {
    check(SEEDS, async |world: World| {
        let client = world.client();
        let guard = Lock::new(&client, "/locks/a").unwrap().acquire().await.unwrap();
        assert_eq!(guard.write(|_| client.multi()).await, Ok(Vec::new()));
        let refused = guard.write(|multi| multi.delete("/none", ExpectedVersion::Any)).await;
        let refusal = Refusal { code: ErrorCode::NoNode, operation: Some(0) };
        assert_eq!(refused, Err(RecipeError::Client(ClientError::Refused(refusal))));
        client.delete(guard.path()).await.unwrap();
        let late = guard.write(|_| client.multi().set("/", "late", ExpectedVersion::Any)).await;
        assert_eq!(late, Err(RecipeError::Removed(guard.path().clone())));
    });
}

#[test]
fn rcp_20_many_attempts_of_one_client_get_the_lock_one_after_the_other() {
    check(SEEDS, async |world: World| {
        let lock = Lock::new(&world.client(), "/locks/a").unwrap();
        let referee = Referee::default();
        let turn = async |number| {
            let guard = lock.acquire().await.unwrap();
            referee.enter(number);
            world.sleep(Duration::from_millis(1)).await;
            referee.leave(number);
            guard.release().await.unwrap();
        };
        join_all((0..20).map(turn)).await;
    });
}
