//! Different recipes at one path.

use std::time::Duration;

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
    Lead,
}

const KINDS: [Kind; 4] = [Kind::Lock, Kind::Read, Kind::Write, Kind::Lead];

/// Runs `work` while holding the path.
async fn hold(client: &Client, kind: Kind, work: impl AsyncFn()) {
    let shared = RwLock::new(client, PATH).unwrap();
    match kind {
        Kind::Lock => drop((Lock::new(client, PATH).unwrap().acquire().await.unwrap(), work().await)),
        Kind::Read => drop((shared.read().await.unwrap(), work().await)),
        Kind::Write => drop((shared.write().await.unwrap(), work().await)),
        Kind::Lead => Leadership::new(client, PATH).unwrap().lead(|_| work()).await.unwrap(),
    }
}

#[test]
fn path_has_one_holder_whichever_recipes_and_sessions_meet_there() {
    check(SEEDS, async |world: World| {
        let (holders, clients) = (Referee::default(), [world.client(), world.client()]);
        let contend = async |number: u64| {
            let mut rng = SeededRng::seed_from_u64(world.seed() * 10 + number);
            for _ in 0..10 {
                let (kind, duration) = (KINDS[rng.below(4) as usize], Duration::from_millis(rng.below(30)));
                let work = async || {
                    if kind == Kind::Read {
                        holders.enter_shared(number, usize::MAX)
                    } else {
                        holders.enter(number)
                    }
                    world.sleep(duration).await;
                    holders.leave(number);
                };
                hold(&clients[number as usize % 2], kind, work).await;
            }
        };
        assert!(world.timeout(20 * SECOND, join_all((0..5).map(contend))).await.is_some());
        assert_nothing_left(&world, &world.client()).await;
    });
}

#[test]
fn candidate_behind_a_writer_is_not_reported_as_the_leader() {
    check(0..1, async |world: World| {
        let writer = RwLock::new(&world.client(), PATH).unwrap().write().await.unwrap();
        let leadership = Leadership::new(&world.client(), PATH).unwrap().named("ann");
        let observe = async {
            world.sleep(SECOND).await;
            let mut leaders = leadership.leaders();
            assert_eq!(leaders.next().await, Ok(None));
            drop(writer);
            assert_eq!(leaders.next().await.unwrap().unwrap().name, "ann");
        };
        join(leadership.lead(|_| world.sleep(SECOND)), observe).await.0.unwrap();
    });
}
