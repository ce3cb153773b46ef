use std::assert_matches;
use std::time::Duration;

use quorate::SeededRng;
use quorate::recipes::{Counter, RecipeError, SharedValue};
use quorate_sim::World;

use super::support::{SEEDS, check, options};

#[test]
fn each_addition_counts_once_though_connections_and_leaders_are_lost() {
    check(SEEDS, async |world: World| {
        let processes: Vec<_> = (0..4).map(|_| world.process()).collect();
        let adders = processes.iter().map(|process| {
            let counter = Counter::new(&process.client_with(options()), "/app/count").unwrap();
            process.spawn(async move {
                let mut sums = Vec::new();
                for _ in 0..10 {
                    sums.push(counter.add(1).await.unwrap());
                }
                sums
            })
        });
        let adders: Vec<_> = adders.collect();
        let mut rng = SeededRng::seed_from_u64(world.seed());
        for _ in 0..10 {
            world.sleep(Duration::from_micros(rng.below(20_000))).await;
            match rng.below(8) {
                0 => world.leader().await.bounce(),
                _ => processes[rng.below(4) as usize].disconnect(),
            }
        }
        let mut sums = Vec::new();
        for adder in adders {
            sums.extend(adder.await.unwrap());
        }
        sums.sort_unstable();
        assert_eq!(sums, (1..=40).collect::<Vec<_>>());
        assert_eq!(Counter::new(&world.client(), "/app/count").unwrap().get().await, Ok(40));
    });
}

#[test]
fn rcp_37_counter_continues_though_its_parents_are_deleted_again_and_again() {
    check(SEEDS, async |world: World| {
        let (counter, other) = (Counter::new(&world.client(), "/a/b/count").unwrap(), world.client());
        let (clock, mut rng) = (world.clone(), SeededRng::seed_from_u64(world.seed()));
        world.spawn(async move {
            loop {
                clock.sleep(Duration::from_micros(rng.below(15_000))).await;
                let _refused = other.delete_tree("/a").await;
            }
        });
        let mut restarts = 0;
        for _ in 0..40 {
            restarts += i32::from(counter.add(1).await.unwrap() == 1);
        }
        assert!(restarts > 3, "{restarts}");
    });
}

#[test]
fn foreign_data_and_sums_that_are_too_large_are_refused() {
    check(SEEDS, async |world: World| {
        let client = world.client();
        let (value, counter) =
            (SharedValue::new(&client, "/a").unwrap(), Counter::new(&client, "/a").unwrap());
        assert_eq!(value.get().await, Ok(None));
        assert_eq!(value.update(|_| None::<&str>).await, Ok(None));
        assert_eq!(counter.get().await, Ok(0));
        assert_eq!(counter.add(i64::MAX).await, Ok(i64::MAX));
        assert_eq!(counter.add(1).await, Err(RecipeError::Overflow("/a".parse().unwrap())));
        assert_eq!(counter.add(-7).await, Ok(i64::MAX - 7));
        assert_eq!(value.update(|_| Some("many")).await, Ok(Some("many")));
        assert_matches!(counter.add(1).await, Err(RecipeError::Undecodable { .. }));
        assert_eq!(value.get().await.unwrap().as_deref(), Some(&b"many"[..]));
    });
}
