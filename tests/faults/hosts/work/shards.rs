//! How the work for a shard ends, and starts again.

use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::time::Duration;

use parking_lot::Mutex;
use quorate::recipes::{Shard, Shards};
use quorate::service::{BoxError, SessionScope};
use quorate_sim::World;
use tokio::time::sleep;

use super::support::{check, seconds, start, until};

#[test]
fn work_that_awaits_its_move_gets_five_seconds_unless_a_grace_is_set() {
    let cases = [
        (None, 4, true, 4),
        (None, 9, false, 5),
        (Some(Duration::ZERO), 1, false, 0),
        (Some(seconds(8)), 7, true, 7),
    ];
    for (grace, needs, saves, takes) in cases {
        check(0..1, async |world: World| {
            let saved = Arc::<Mutex<usize>>::default();
            let shared = Arc::clone(&saved);
            let set_up = move |session: SessionScope| {
                let saved = Arc::clone(&shared);
                let save = move |shard: Shard| {
                    let saved = Arc::clone(&saved);
                    async move {
                        shard.moving().await;
                        sleep(seconds(needs)).await;
                        shard.write(|multi| multi).await?;
                        *saved.lock() += 1;
                        Ok::<_, BoxError>(())
                    }
                };
                async move {
                    let shards = |path| Shards::new(session.client(), path, 2).unwrap();
                    let with_grace = |path| grace.into_iter().fold(shards(path), Shards::grace);
                    with_grace("/inline")
                        .serve_until("here", sleep(seconds(1)), async |shard| drop(save(shard).await))
                        .await?;
                    session.serve_shards(with_grace("/tasks"), "here", save).await?;
                    session.serve_shards(shards("/nothing-to-save"), "here", |_| pending()).await?;
                    Ok(())
                }
            };
            let [app] = start(&world, set_up).await;
            world.sleep(seconds(1)).await;
            let began = world.now();
            app.shut_down().await;
            // The drain then waits a second for the routers.
            assert_eq!(
                (*saved.lock(), world.now().since(began).as_secs()),
                (if saves { 4 } else { 0 }, takes + 1)
            );
        });
    }
}

#[test]
fn state_survives_an_error_but_not_a_panic_and_the_backoff_survives_both() {
    for panics in [false, true] {
        check(0..2, async |world: World| {
            let attempts = Arc::<Mutex<Vec<_>>>::default();
            let shared = Arc::clone(&attempts);
            let set_up = move |session: SessionScope| {
                let attempts = Arc::clone(&shared);
                let work = move |shard: Shard| {
                    attempts.lock().push((shard.state::<AtomicU32>().fetch_add(1, Relaxed), shard.token()));
                    async move {
                        if panics {
                            std::panic::resume_unwind(Box::new("broken"))
                        } else {
                            Err("broken".into())
                        }
                    }
                };
                async move {
                    Ok(session
                        .serve_shards(Shards::new(session.client(), "/s", 1)?, "here", work)
                        .await
                        .map(drop)?)
                }
            };
            let [_app] = start(&world, set_up).await;
            until(&world, || !attempts.lock().is_empty()).await;
            // The pauses add up to 6.3 seconds before the seventh attempt, and to 12.7 before the next.
            world.sleep(seconds(10)).await;
            let (counts, mut tokens): (Vec<_>, Vec<_>) = attempts.lock().iter().copied().unzip();
            tokens.dedup();
            assert_eq!(
                (counts, tokens.len()),
                if panics { (vec![0; 7], 7) } else { (Vec::from_iter(0..7), 1) }
            );
        });
    }
}
