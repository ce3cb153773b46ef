use std::time::Duration;

use quorate::recipes::{Lock, Loss, MultiLock, RecipeError, contenders};
use quorate::{ExpectedVersion, SeededRng};
use quorate_sim::World;

use super::support::{Busy as _, SEEDS, assert_nothing_left, check};

#[test]
fn clients_that_list_the_locks_in_different_orders_do_not_deadlock() {
    check(SEEDS, async |world: World| {
        let lists: [&[&str]; 4] =
            [&["/l/a", "/l/b", "/l/c"], &["/l/c", "/l/a"], &["/l/b", "/l/a", "/l/b"], &[]];
        let mut rng = SeededRng::seed_from_u64(world.seed());
        let runs = lists.map(|paths| {
            let locks = MultiLock::new(&world.client(), paths).unwrap();
            let sleeps = [(); 5].map(|()| Duration::from_micros(rng.below(5_000)));
            let clock = world.clone();
            world.spawn(async move {
                for duration in sleeps {
                    let held = locks.acquire().await.unwrap();
                    clock.sleep(duration).await;
                    held.release().await.unwrap();
                }
            })
        });
        for run in runs {
            world.timeout(Duration::from_secs(60), run).await.expect("the clients have deadlocked").unwrap();
        }
        assert_nothing_left(&world, &world.client()).await;
    });
}

#[test]
fn all_locks_are_held_or_none() {
    check(SEEDS, async |world: World| {
        let (client, other) = (world.client(), world.client());
        let locks = MultiLock::new(&client, ["/l/b", "/l/a"]).unwrap().named("ann");
        let held = Lock::new(&other, "/l/b").unwrap().acquire().await.unwrap();
        assert!(locks.try_acquire().await.is_busy());
        assert!(contenders(&other, "/l/a").await.unwrap().is_empty());
        held.release().await.unwrap();
        let held = locks.try_acquire().await.unwrap();
        held.write(|multi| multi.set("/", "early", ExpectedVersion::Any)).await.unwrap();
        // Losing one lock counts as a loss, even though the other is still held.
        let lost = held.guards()[1].path();
        client.delete(lost).await.unwrap();
        assert_eq!(held.lost().await, Loss::Removed);
        let late = held.write(|multi| multi.set("/", "late", ExpectedVersion::Any)).await;
        assert_eq!(late, Err(RecipeError::Removed(lost.clone())));
        drop(held);
        assert_nothing_left(&world, &client).await;
    });
}

#[test]
fn lock_that_is_lost_while_the_client_waits_for_the_next_is_noticed() {
    check(SEEDS, async |world: World| {
        let (client, other) = (world.client(), world.client());
        let held = Lock::new(&other, "/l/b").unwrap().acquire().await.unwrap();
        let locks = MultiLock::new(&client, ["/l/a", "/l/b"]).unwrap();
        let waiting = world.spawn(async move { locks.acquire().await });
        world.sleep(Duration::from_secs(1)).await;
        let first = contenders(&other, "/l/a").await.unwrap()[0].path.clone();
        other.delete(&first).await.unwrap();
        held.release().await.unwrap();
        assert_eq!(waiting.await.unwrap().unwrap_err(), RecipeError::Removed(first));
        assert_nothing_left(&world, &client).await;
    });
}
