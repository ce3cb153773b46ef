use std::time::Duration;

use quorate::client::Client;
use quorate::recipes::{RecipeError, Semaphore, contenders};
use quorate::{SeededRng, ZnodePath};
use quorate_sim::World;

use super::support::{
    Busy as _, Referee, SEEDS, assert_nothing_left, check, is_lost_within, take_turns, watched_paths,
};

fn semaphore(client: &Client) -> Semaphore {
    Semaphore::new(client, "/permits", 2).unwrap()
}

#[test]
fn clients_wait_in_order_and_only_the_first_watches_the_permits() {
    check(SEEDS, async |world: World| {
        let client = world.client();
        let first = semaphore(&client).named("ann").acquire().await.unwrap();
        let second = semaphore(&client).named("bob").try_acquire().await.unwrap();
        assert!(semaphore(&client).try_acquire().await.is_busy());
        let waiting = ["cid", "dan", "eve"].map(|name| {
            let semaphore = semaphore(&world.client()).named(name);
            let sleep = world.sleep(Duration::from_secs(u64::from(name.as_bytes()[0] - b'b')));
            world.spawn(async move {
                sleep.await;
                semaphore.acquire().await.unwrap()
            })
        });
        world.sleep(Duration::from_secs(5)).await;
        let parent = ZnodePath::parse("/permits/leases").unwrap();
        let watched = watched_paths(&world).await;
        assert_eq!(watched.len(), 3);
        assert_eq!(watched.iter().filter(|path| **path == parent).count(), 1);
        let holders = contenders(&client, "/permits/leases").await.unwrap();
        assert_eq!(holders.iter().map(|holder| &*holder.name).collect::<Vec<_>>(), ["ann", "bob", "cid"]);
        drop((first, second));
        let [cid, dan, mut eve] = waiting;
        let (cid, dan) = (cid.await.unwrap(), dan.await.unwrap());
        assert!(world.timeout(Duration::from_secs(1), &mut eve).await.is_none());
        drop((cid, dan));
        drop(eve.await);
        assert_nothing_left(&world, &client).await;
    });
}

#[test]
fn rcp_35_no_permit_is_lost_or_added_by_reconnects() {
    check(SEEDS, async |world: World| {
        let (process, other) = (world.process(), world.client());
        let client = process.client();
        let mut rng = SeededRng::seed_from_u64(world.seed());
        for _ in 0..5 {
            let semaphores = [semaphore(&client), semaphore(&client)];
            let holders =
                semaphores.map(|semaphore| process.spawn(async move { semaphore.acquire().await.unwrap() }));
            for _ in 0..5 {
                world.sleep(Duration::from_micros(rng.below(10_000))).await;
                process.disconnect();
            }
            let mut guards = Vec::new();
            for holder in holders {
                guards.push(holder.await.unwrap());
            }
            assert!(semaphore(&other).try_acquire().await.is_busy());
            for guard in guards {
                process.disconnect();
                guard.release().await.unwrap();
            }
        }
        let all = [semaphore(&other).try_acquire().await, semaphore(&other).try_acquire().await];
        assert!(all.iter().all(Result::is_ok));
    });
}

#[test]
fn client_whose_node_is_deleted_while_it_waits_gets_an_error() {
    check(SEEDS, async |world: World| {
        let client = world.client();
        let held = Semaphore::new(&client, "/permits", 1).unwrap().acquire().await.unwrap();
        let waiting = Semaphore::new(&client, "/permits", 1).unwrap();
        let waiting = world.spawn(async move { waiting.acquire().await });
        world.sleep(Duration::from_secs(1)).await;
        let node = contenders(&client, "/permits/leases").await.unwrap()[1].path.clone();
        client.delete(&node).await.unwrap();
        assert_eq!(waiting.await.unwrap().unwrap_err(), RecipeError::Removed(node));
        drop(held);
        assert_nothing_left(&world, &client).await;
    });
}

#[test]
fn clients_never_believe_that_they_have_more_permits_than_there_are() {
    check(SEEDS, async |world: World| {
        let referee = Referee::default();
        let turn = move |number, client: Client, duration| {
            let referee = referee.clone();
            async move {
                let permit = semaphore(&client).acquire().await?;
                referee.enter_shared(number, 2);
                let is_lost = is_lost_within(&client, duration, permit.lost()).await;
                referee.leave(number);
                if is_lost { Ok(()) } else { permit.release().await }
            }
        };
        take_turns(&world, turn).await;
    });
}
