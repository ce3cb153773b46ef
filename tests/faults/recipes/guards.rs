//! Tests of all recipes that return a guard for a lock or a permit.

use std::any::Any;
use std::panic::{AssertUnwindSafe, resume_unwind};
use std::time::Duration;

use futures::FutureExt as _;

use quorate::client::Client;
use quorate::recipes::{Lock, MultiLock, RecipeError, RwLock, Semaphore};
use quorate_sim::World;

use super::support::{FEW_SEEDS, SEEDS, assert_nothing_left, check, dropped_after};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Recipe {
    Lock,
    Read,
    Write,
    Permit,
    Several,
}

const RECIPES: [Recipe; 5] = [Recipe::Lock, Recipe::Read, Recipe::Write, Recipe::Permit, Recipe::Several];

#[derive(Clone, Copy)]
enum How {
    Wait,
    Within(Duration),
    Try,
}

/// A guard of any type.
type Held = Box<dyn Any + Send>;

macro_rules! acquire {
    ($how:expr, $lock:expr, $wait:ident, $within:ident, $try:ident) => {
        match $how {
            How::Wait => Some(Box::new($lock.$wait().await?) as Held),
            How::Within(timeout) => unless_busy($lock.$within(timeout).await)?,
            How::Try => unless_busy($lock.$try().await)?,
        }
    };
}

fn unless_busy(attempt: Result<impl Any + Send, RecipeError>) -> Result<Option<Held>, RecipeError> {
    match attempt {
        Err(RecipeError::Busy(_)) => Ok(None),
        held => Ok(Some(Box::new(held?))),
    }
}

impl Recipe {
    async fn acquire(self, client: &Client, how: How) -> Result<Option<Held>, RecipeError> {
        Ok(match self {
            Self::Lock => {
                acquire!(how, Lock::new(client, "/r/lock")?, acquire, acquire_within, try_acquire)
            }
            Self::Read => acquire!(how, RwLock::new(client, "/r/rw")?, read, read_within, try_read),
            Self::Write => acquire!(how, RwLock::new(client, "/r/rw")?, write, write_within, try_write),
            Self::Permit => {
                acquire!(how, Semaphore::new(client, "/r/sem", 1)?, acquire, acquire_within, try_acquire)
            }
            Self::Several => {
                let locks = MultiLock::new(client, ["/r/c", "/r/a", "/r/b"])?;
                acquire!(how, locks, acquire, acquire_within, try_acquire)
            }
        })
    }

    /// Acquires a conflicting guard, so that other clients block when they acquire this recipe.
    async fn block(self, client: &Client) -> Held {
        match self {
            Self::Read => Self::Write.acquire(client, How::Wait).await.unwrap().unwrap(),
            // Hold only the second of the three locks, so that a contender blocks halfway.
            Self::Several => Box::new(Lock::new(client, "/r/b").unwrap().acquire().await.unwrap()),
            _ => self.acquire(client, How::Wait).await.unwrap().unwrap(),
        }
    }
}

/// Tests cancellation: repeatedly starts to acquire, and drops the future one await later each time. Calls `after`
/// after each attempt.
async fn interrupt(world: &World, recipe: Recipe, client: &Client, how: How, after: impl AsyncFn()) {
    for polls in 0.. {
        let limit = world.now() + Duration::from_secs(1);
        let is_complete = dropped_after(world, polls, recipe.acquire(client, how)).await.is_some();
        after().await;
        if is_complete || world.now() >= limit {
            assert!(polls > 0, "{recipe:?}");
            break;
        }
    }
}

#[test]
fn rcp_11_release_while_disconnected_is_done_after_the_reconnect() {
    check(SEEDS, async |world: World| {
        for recipe in RECIPES {
            let (process, other) = (world.process(), world.client());
            let client = process.client();
            let held = recipe.block(&client).await;
            process.cut_off();
            drop(held);
            // The release request is still in flight, and is lost with the connection.
            world.sleep(Duration::from_millis(100)).await;
            process.disconnect();
            process.reconnect();
            drop(recipe.acquire(&other, How::Wait).await.unwrap());
            client.sync().await.expect("the lock must be freed by the release, not by session expiry");
        }
        assert_nothing_left(&world, &world.client()).await;
    });
}

#[test]
fn rcp_12_future_that_is_dropped_at_any_await_leaves_nothing() {
    check(FEW_SEEDS, async |world: World| {
        let (client, other) = (world.client(), world.client());
        for recipe in RECIPES {
            for how in [How::Wait, How::Try] {
                interrupt(&world, recipe, &client, how, async || ()).await;
                let held = recipe.block(&other).await;
                interrupt(&world, recipe, &client, how, async || ()).await;
                drop(held);
            }
        }
        assert_nothing_left(&world, &client).await;
    });
}

#[test]
fn rcp_13_attempt_that_takes_too_long_leaves_nothing() {
    check(SEEDS, async |world: World| {
        let (client, other) = (world.client(), world.client());
        for recipe in RECIPES {
            let held = recipe.block(&other).await;
            for millis in [0, 1, 2, 5, 10, 100] {
                let how = How::Within(Duration::from_millis(millis));
                assert!(recipe.acquire(&client, how).await.unwrap().is_none(), "{recipe:?}");
            }
            drop(held);
            let how = How::Within(Duration::from_secs(1));
            assert!(recipe.acquire(&client, how).await.unwrap().is_some(), "{recipe:?}");
        }
        assert_nothing_left(&world, &client).await;
    });
}

#[test]
fn rcp_14_try_while_disconnected_leaves_nothing() {
    check(SEEDS, async |world: World| {
        for recipe in RECIPES {
            // Acquire once to create the parents, so that the attempt below needs only one request.
            drop(recipe.acquire(&world.client(), How::Wait).await.unwrap());
            let process = world.process();
            let client = process.client();
            client.connected().await.unwrap();
            process.cut_off();
            assert!(dropped_after(&world, usize::MAX, recipe.acquire(&client, How::Try)).await.is_none());
            process.reconnect();
            client.sync().await.unwrap();
            assert_nothing_left(&world, &client).await;
        }
    });
}

#[test]
fn rcp_17_interrupted_attempt_does_not_disturb_the_next() {
    check(SEEDS, async |world: World| {
        let client = world.client();
        for recipe in RECIPES {
            interrupt(&world, recipe, &client, How::Wait, async || {
                let next = recipe.acquire(&client, How::Within(Duration::from_secs(1))).await;
                assert!(next.unwrap().is_some(), "{recipe:?}");
            })
            .await;
        }
    });
}

#[test]
fn rcp_22_holder_that_panics_releases_everything() {
    check(SEEDS, async |world: World| {
        let client = world.client();
        for recipe in RECIPES {
            let work = async {
                let _held = recipe.acquire(&client, How::Wait).await.unwrap();
                resume_unwind(Box::new("a panic without a message"));
            };
            assert!(AssertUnwindSafe(work).catch_unwind().await.is_err());
        }
        assert_nothing_left(&world, &client).await;
    });
}
