//! The delays of items follow the ensemble's clock.

use std::future::ready;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use quorate::recipes::Queue;
use quorate::service::SessionScope;
use quorate_sim::World;

use super::support::{App, check, seconds, start};

const HOUR_MILLIS: i64 = 3_600_000;

/// Runs `test` for each way in which one of three clocks can be an hour wrong.
fn with_a_wrong_clock(test: impl AsyncFn(&World, &App, &App)) {
    for (wrong, error) in [(0, HOUR_MILLIS), (0, -HOUR_MILLIS), (1, HOUR_MILLIS), (1, -HOUR_MILLIS)] {
        check(0..1, async |world: World| {
            let apps: [App; 3] = start(&world, |_| ready(Ok(()))).await;
            apps[wrong].host.clock().jump_wall(error);
            world.sleep(seconds(5)).await;
            test(&world, &apps[0], &apps[1]).await;
        });
    }
}

#[test]
fn consumer_takes_an_item_after_its_delay_although_neither_side_has_written_before() {
    for is_in_transaction in [false, true] {
        with_a_wrong_clock(async |world, producer, consumer| {
            let queue = |app: &App| Queue::new(&app.client(), "/q").unwrap().with_delay(seconds(20));
            let began = world.now();
            if is_in_transaction {
                producer.client().multi().enqueue(&queue(producer), "").await.unwrap();
            } else {
                queue(producer).put("").await.unwrap();
            }
            queue(consumer).consumer().take().await.unwrap().done().await.unwrap();
            let waited = world.now().since(began);
            assert!((seconds(19)..seconds(22)).contains(&waited), "{waited:?}");
        });
    }
}

#[test]
fn handlers_keep_a_delay_and_the_backoff_of_an_item_that_fails() {
    for error in [HOUR_MILLIS, -HOUR_MILLIS] {
        check(0..2, async |world: World| {
            let attempts = Arc::new(AtomicUsize::new(0));
            let shared = Arc::clone(&attempts);
            let set_up = move |session: SessionScope| {
                let attempts = Arc::clone(&shared);
                session.consume(Queue::new(session.client(), "/q").unwrap(), move |_| {
                    attempts.fetch_add(1, Relaxed);
                    ready(Err("not yet".into()))
                });
                ready(Ok(()))
            };
            let apps: [App; 3] = start(&world, set_up).await;
            apps[2].host.clock().jump_wall(error);
            world.sleep(seconds(5)).await;
            Queue::new(&apps[0].client(), "/q").unwrap().with_delay(seconds(20)).put("").await.unwrap();
            world.sleep(seconds(19)).await;
            assert_eq!(attempts.load(Relaxed), 0);
            // The retries are due after 1, 3, 7, 15 and 31 seconds.
            world.sleep(seconds(26)).await;
            assert_eq!(attempts.load(Relaxed), 5);
        });
    }
}
