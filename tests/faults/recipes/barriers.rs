use std::assert_matches;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use quorate::SeededRng;
use quorate::recipes::{Barrier, DoubleBarrier, RecipeError, contenders};
use quorate_sim::{Process, World};

use super::support::{FEW_SEEDS, SEEDS, assert_nothing_left, check, dropped_after, options};

const PATH: &str = "/app/barrier";

/// Breaks connections and restarts leaders at random times.
async fn disturb(world: &World, processes: &[Process]) {
    let mut rng = SeededRng::seed_from_u64(world.seed());
    for _ in 0..10 {
        world.sleep(Duration::from_micros(rng.below(300_000))).await;
        match processes.get(rng.below(processes.len() as u64 + 1) as usize) {
            Some(process) => process.disconnect(),
            None => world.leader().await.bounce(),
        }
    }
}

#[test]
fn rcp_36_clients_wait_until_the_barrier_is_removed() {
    check(SEEDS, async |world: World| {
        let (client, passed) = (world.client(), Arc::new(AtomicUsize::new(0)));
        let barrier = Barrier::new(&client, PATH).unwrap();
        barrier.create().await.unwrap();
        barrier.create().await.unwrap();
        let processes = [(); 3].map(|()| world.process());
        let waiting = processes.clone().map(|process| {
            let (barrier, passed) = (Barrier::new(&process.client(), PATH).unwrap(), Arc::clone(&passed));
            process.spawn(async move {
                barrier.wait().await.unwrap();
                passed.fetch_add(1, Relaxed);
            })
        });
        // Cause spurious wakeups of the waiting clients.
        for _ in 0..3 {
            disturb(&world, &processes).await;
            client.set(PATH, "changed").await.unwrap();
        }
        world.sleep(Duration::from_secs(1)).await;
        assert_eq!(passed.load(Relaxed), 0);
        barrier.remove().await.unwrap();
        barrier.remove().await.unwrap();
        for waiting in waiting {
            waiting.await.unwrap();
        }
        assert_nothing_left(&world, &client).await;
    });
}

#[test]
fn client_that_stops_waiting_at_a_barrier_leaves_no_watch() {
    check(SEEDS, async |world: World| {
        let client = world.client();
        let barrier = Barrier::new(&client, PATH).unwrap();
        barrier.create().await.unwrap();
        for polls in 0..6 {
            assert_eq!(dropped_after(&world, polls, barrier.wait()).await, None);
        }
        assert_nothing_left(&world, &client).await;
        barrier.remove().await.unwrap();
        barrier.wait().await.unwrap();
        assert_nothing_left(&world, &client).await;
    });
}

#[test]
fn rcp_36_group_enters_when_it_is_complete_and_leaves_when_all_have_finished() {
    check(SEEDS, async |world: World| {
        const COUNT: usize = 3;
        let (arrived, finished) = (Arc::new(AtomicUsize::new(0)), Arc::new(AtomicUsize::new(0)));
        let processes = [(); COUNT].map(|()| world.process());
        let runs = processes.clone().map(|process| {
            let (world, arrived, finished) = (world.clone(), Arc::clone(&arrived), Arc::clone(&finished));
            let barrier = DoubleBarrier::new(&process.client(), PATH, COUNT).unwrap();
            let mut rng = SeededRng::seed_from_u64(world.seed() * 10 + process.number());
            process.spawn(async move {
                for round in 1..=6 {
                    world.sleep(Duration::from_micros(rng.below(200_000))).await;
                    arrived.fetch_add(1, Relaxed);
                    let member = barrier.enter().await.unwrap();
                    assert!(arrived.load(Relaxed) >= round * COUNT, "entered round {round} too early");
                    world.sleep(Duration::from_micros(rng.below(200_000))).await;
                    finished.fetch_add(1, Relaxed);
                    member.leave().await.unwrap();
                    assert!(finished.load(Relaxed) >= round * COUNT, "left round {round} too early");
                }
            })
        });
        disturb(&world, &processes).await;
        for run in runs {
            run.await.unwrap();
        }
        assert_nothing_left(&world, &world.client()).await;
    });
}

#[test]
fn rcp_36_surplus_clients_wait_for_the_next_group() {
    check(SEEDS, async |world: World| {
        let inside = Arc::new(Mutex::new((0, 0)));
        let runs = [(); 6].map(|()| {
            let (world, inside) = (world.clone(), Arc::clone(&inside));
            let barrier = DoubleBarrier::new(&world.client(), PATH, 2).unwrap();
            world.clone().spawn(async move {
                let member = barrier.enter().await.unwrap();
                {
                    let mut inside = inside.lock().unwrap();
                    inside.0 += 1;
                    inside.1 += 1;
                    assert!(inside.0 <= 2, "{} clients are inside a barrier for two", inside.0);
                }
                world.sleep(Duration::from_millis(100)).await;
                inside.lock().unwrap().0 -= 1;
                member.leave().await.unwrap();
            })
        });
        for run in runs {
            run.await.unwrap();
        }
        assert_eq!(*inside.lock().unwrap(), (0, 6));
        assert_nothing_left(&world, &world.client()).await;
    });
}

#[test]
fn members_that_vanish_at_any_await_hold_nobody_back() {
    check(FEW_SEEDS, async |world: World| {
        let clients = [(); 2].map(|()| world.client());
        let [one, other] = clients.each_ref().map(|client| DoubleBarrier::new(client, PATH, 2).unwrap());
        for polls in 0..12 {
            assert!(dropped_after(&world, polls, one.enter()).await.is_none());
        }
        assert_nothing_left(&world, &clients[0]).await;
        for polls in 0..12 {
            let (member, partner) = futures::join!(one.enter(), other.enter());
            // The member that gives up alternates between the first and the second to arrive.
            let (gives_up, leaves) = if polls % 2 == 0 { (member, partner) } else { (partner, member) };
            assert!(dropped_after(&world, polls / 2, gives_up.unwrap().leave()).await.is_none());
            leaves.unwrap().leave().await.unwrap();
        }
        // A member that has entered the barrier loses its session.
        let process = world.process();
        let third = DoubleBarrier::new(&process.client_with(options()), PATH, 2).unwrap();
        let (member, lost) = futures::join!(one.enter(), third.enter());
        process.cut_off();
        member.unwrap().leave().await.unwrap();
        drop(lost);
        assert_nothing_left(&world, &clients[0]).await;
    });
}

#[test]
fn double_barrier_reports_what_others_did_to_its_nodes() {
    check(SEEDS, async |world: World| {
        let client = world.client();
        let barrier = DoubleBarrier::new(&client, PATH, 2).unwrap();
        let delete = async {
            world.sleep(Duration::from_secs(1)).await;
            assert!(contenders(&client, PATH).await.unwrap().is_empty(), "barrier nodes must be ignored");
            world.client().delete_tree(PATH).await.unwrap();
        };
        let (removed, ()) = futures::join!(barrier.enter(), delete);
        assert_matches!(removed, Err(RecipeError::Removed(_)));
        client.create(PATH, "a note").await.unwrap();
        let foreign = barrier.enter().await.unwrap_err();
        assert_eq!(
            foreign.to_string(),
            "/app/barrier has data that this recipe did not write; use another path"
        );
        assert_nothing_left(&world, &client).await;
    });
}
