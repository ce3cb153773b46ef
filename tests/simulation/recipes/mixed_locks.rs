//! Different kinds of locks at one path.

use std::any::Any;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::{join, join_all};

use quorate::SeededRng;
use quorate::client::Client;
use quorate::recipes::{Leadership, Lock, RwLock};
use quorate_sim::World;

use super::support::{Referee, SEEDS, assert_nothing_left, check};

const PATH: &str = "/mixed";
const SECOND: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, PartialEq, Debug)]
enum Kind {
    Lock,
    Read,
    Write,
}

const KINDS: [Kind; 3] = [Kind::Lock, Kind::Read, Kind::Write];

/// Returns the guard.
async fn take(client: &Client, kind: Kind) -> Box<dyn Any> {
    match kind {
        Kind::Lock => Box::new(Lock::new(client, PATH).unwrap().acquire().await.unwrap()),
        Kind::Read => Box::new(RwLock::new(client, PATH).unwrap().read().await.unwrap()),
        Kind::Write => Box::new(RwLock::new(client, PATH).unwrap().write().await.unwrap()),
    }
}

#[test]
fn sessions_that_take_one_kind_or_both_exclude_each_other_and_all_finish() {
    check(SEEDS, async |world: World| {
        let (outer_holders, inner_holders) = (Referee::default(), Referee::default());
        let contend = async |number: u64| {
            let client = world.client();
            let mut rng = SeededRng::seed_from_u64(world.seed() * 10 + number);
            for _ in 0..10 {
                let [outer, inner] = [(); 2].map(|()| KINDS[rng.below(3) as usize]);
                let _outer = take(&client, outer).await;
                match outer {
                    Kind::Read => outer_holders.enter_shared(number, usize::MAX),
                    Kind::Lock | Kind::Write => outer_holders.enter(number),
                }
                world.sleep(Duration::from_millis(rng.below(30))).await;
                if (outer == Kind::Lock) != (inner == Kind::Lock) {
                    let _inner = take(&client, inner).await;
                    inner_holders.enter(number);
                    world.sleep(Duration::from_millis(rng.below(30))).await;
                    inner_holders.leave(number);
                }
                outer_holders.leave(number);
            }
        };
        assert!(world.timeout(20 * SECOND, join_all((0..5).map(contend))).await.is_some());
        assert_nothing_left(&world, &world.client()).await;
    });
}

#[test]
fn guard_that_was_just_dropped_does_not_let_its_session_pass_a_waiter() {
    check(SEEDS, async |world: World| {
        let (client, other) = (world.client(), world.client());
        let guard = take(&client, Kind::Write).await;
        let lock_after_drop = async {
            world.sleep(SECOND).await;
            drop(guard);
            Lock::new(&client, PATH).unwrap().try_acquire().await.unwrap()
        };
        let (_waiter, lock) = join(take(&other, Kind::Write), lock_after_drop).await;
        assert!(lock.is_none());
    });
}

#[test]
fn lock_of_a_reader_waits_for_the_other_readers() {
    check(0..1, async |world: World| {
        let client = world.client();
        let _own = take(&client, Kind::Read).await;
        let other = take(&world.client(), Kind::Read).await;
        let lock = Lock::new(&client, PATH).unwrap();
        assert!(lock.try_acquire().await.unwrap().is_none());
        drop(other);
        assert!(lock.acquire_within(SECOND).await.unwrap().is_some());
    });
}

#[test]
fn leadership_excludes_a_lock_but_no_writer() {
    check(0..1, async |world: World| {
        let other = &world.client();
        let earlier = take(other, Kind::Write).await;
        let leadership = Leadership::new(&world.client(), PATH).unwrap();
        assert_eq!(world.timeout(SECOND, leadership.lead(async |_| ())).await, Some(Ok(())));
        drop(earlier);
        let work = |_| async move {
            assert!(Lock::new(other, PATH).unwrap().try_acquire().await.unwrap().is_none());
            assert!(RwLock::new(other, PATH).unwrap().try_write().await.unwrap().is_some());
        };
        leadership.lead(work).await.unwrap();
    });
}

#[test]
fn holder_can_nest_while_two_tasks_of_another_session_wait_for_both_kinds() {
    use Kind::{Lock, Read, Write};
    check(0..1, async |world: World| {
        let (holder, single, double) = (world.client(), world.client(), world.client());
        let visit = async |seconds: u32, client: &Client, kind| {
            world.sleep(seconds * SECOND).await;
            drop(take(client, kind).await);
        };
        for (outer, inner) in [(Lock, Write), (Read, Lock), (Write, Lock)] {
            let guard = take(&holder, outer).await;
            let waiting =
                join_all([visit(0, &single, Write), visit(1, &double, outer), visit(2, &double, inner)]);
            let nesting = visit(3, &holder, inner).map(|()| drop(guard));
            assert!(world.timeout(4 * SECOND, join(waiting, nesting)).await.is_some(), "{outer:?}");
        }
    });
}
