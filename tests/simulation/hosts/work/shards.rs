//! How the work for a shard ends, and starts again.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use quorate::recipes::{Shard, Shards};
use quorate::service::{BoxError, SessionScope};
use quorate_sim::World;
use tokio::time::sleep;

use super::support::{check, seconds, start};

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
            assert_eq!(
                (*saved.lock(), world.now().since(began).as_secs()),
                (if saves { 4 } else { 0 }, takes)
            );
        });
    }
}
