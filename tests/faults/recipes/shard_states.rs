//! The state of a shard belongs to one period of ownership.

use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use futures::future::{AbortHandle, abortable};
use parking_lot::Mutex;
use quorate::recipes::{Route, Router, Shard, Shards};
use quorate_sim::World;

use super::support::check;

const SECOND: Duration = Duration::from_secs(1);

/// The work stores its own shard here.
type Own = Mutex<Option<Shard>>;

struct Member {
    shards: Shards,
    router: Router,
}

impl Member {
    /// The member "guest" owns the only shard while it is present.
    async fn new(world: &World) -> Self {
        let shards = Shards::new(&world.client(), "/shards", 1).unwrap();
        let shards =
            shards.strategy(|members, _| vec![members.iter().position(|it| it == "guest").unwrap_or(0)]);
        Self { router: shards.router().await.unwrap(), shards }
    }

    fn serve(&self, world: &World, address: &'static str) -> AbortHandle {
        let shards = self.shards.clone();
        let work = |shard: Shard| {
            let own = shard.state::<Own>();
            *own.lock() = Some(shard);
            pending()
        };
        let (serving, handle) = abortable(async move { shards.serve(address, work).await.unwrap() });
        world.spawn(serving);
        handle
    }

    async fn request(&self, world: &World) -> Shard {
        loop {
            if let Route::Mine(shard) = self.router.route("key") {
                return shard;
            }
            world.sleep(SECOND / 100).await;
        }
    }
}

fn add_one(shard: &Shard) -> u32 {
    shard.state::<AtomicU32>().fetch_add(1, Ordering::Relaxed) + 1
}

#[test]
fn shard_that_returns_has_a_new_state_and_a_late_request_has_the_old_one() {
    check(0..2, async |world: World| {
        let (home, guest) = (Member::new(&world).await, Member::new(&world).await);
        home.serve(&world, "home");
        let late = home.request(&world).await;
        assert_eq!(late.state::<Own>().lock().as_ref().map(Shard::token), Some(late.token()));
        assert_eq!([add_one(&late), add_one(&home.request(&world).await), add_one(&late.clone())], [1, 2, 3]);

        let visit = guest.serve(&world, "guest");
        assert_eq!(add_one(&guest.request(&world).await), 1);
        visit.abort();
        assert_eq!(add_one(&home.request(&world).await), 1);
        assert_eq!(add_one(&late), 4);

        let (old, clone) = (Arc::downgrade(&late.state::<Own>()), late.clone());
        drop(late);
        assert_eq!(old.strong_count(), 0);
        assert_eq!([add_one(&clone), add_one(&clone)], [1, 2]);
    });
}

#[test]
fn state_that_contains_a_shard_is_freed_after_a_move_or_a_loss() {
    for (is_from_router, is_lost) in [(false, false), (false, true), (true, false), (true, true)] {
        check(0..1, async |world: World| {
            let (home, guest) = (Member::new(&world).await, Member::new(&world).await);
            home.serve(&world, "home");
            let request = home.request(&world).await;
            if is_from_router {
                *request.state::<Own>().lock() = Some(request.clone());
            }
            let state = Arc::downgrade(&request.state::<Own>());
            drop(request);
            if is_lost {
                world.client().delete("/shards/owners/0").await.unwrap();
            } else {
                let began = world.now();
                guest.serve(&world, "guest");
                guest.request(&world).await;
                assert_eq!(world.now().since(began) >= 5 * SECOND, is_from_router);
            }
            world.sleep(SECOND).await;
            assert_eq!(state.strong_count(), 0);
        });
    }
}

#[test]
fn work_that_is_still_loading_gets_the_grace_once_other_work_has_awaited_a_move() {
    check(0..1, async |world: World| {
        let (shards, saved) = (Shards::new(&world.client(), "/shards", 2).unwrap(), AtomicU32::new(0));
        let work = async |shard: Shard| {
            world.sleep(SECOND * 3 * shard.number()).await;
            shard.moving().await;
            saved.fetch_add(1, Ordering::Relaxed);
        };
        shards.serve_until("only", world.sleep(2 * SECOND), work).await.unwrap();
        assert_eq!(saved.into_inner(), 2);
    });
}
