//! Membership changes by rolling restart, as is common with ZooKeeper: operators edit the configuration and
//! restart one server at a time, in any order, while clients write. The invariants of the world check that nothing is
//! lost and no two leaders commit.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use crate::{Fault, SimServer, World, WorldConfig};
use quorate::peer::{Ensemble, Member, MemberChange, Role};
use quorate::types::{ErrorCode, ServerId, VoterList};

fn ids(servers: &[u64]) -> impl Iterator<Item = ServerId> {
    servers.iter().copied().map(ServerId::new)
}

fn voters(servers: &[u64]) -> Ensemble {
    Ensemble::majority(ids(servers))
}

/// The time between two restarts.
const STEP: Duration = Duration::from_millis(400);

/// Five servers: the first three are configured as an ensemble of three, and the last two have no data yet and are
/// down.
fn three_of_five(seed: u64) -> World {
    let world = World::with(
        seed,
        WorldConfig {
            voters: 3,
            observers: 2,
            time_limit: Duration::from_secs(60),
            ..WorldConfig::default()
        },
    );
    for number in 1..=3 {
        world.server(number).configure(voters(&[1, 2, 3]));
    }
    for number in 4..=5 {
        world.server(number).crash();
    }
    world
}

/// Restarts the servers in this order with `ensemble`, one after the other, while a client writes at each server.
/// Checks that all of them serve in the end, and that the voters of `ensemble` are the current voters. Returns the
/// number of acknowledged writes.
async fn restart_one_by_one(world: &World, order: &[u64], ensemble: &Ensemble) -> usize {
    let is_over = Arc::new(AtomicBool::new(false));
    let writers: Vec<_> = (1..=5)
        .map(|number| {
            let process = world.process();
            let client = process.client_of(&[ServerId::new(number)], world.client_options());
            let world = world.clone();
            let is_over = Arc::clone(&is_over);
            process.spawn(async move {
                let mut acknowledged = Vec::new();
                while !is_over.load(Ordering::Relaxed) {
                    let write = client.create("/w-", "").sequential();
                    if let Some(Ok(created)) =
                        world.timeout(Duration::from_millis(500), write.into_future()).await
                    {
                        acknowledged.push(created.path);
                    }
                    world.sleep(Duration::from_millis(40)).await;
                }
                acknowledged
            })
        })
        .collect();
    world.sleep(STEP).await;
    for number in order {
        world.server(*number).configure(ensemble.clone());
        world.sleep(STEP).await;
    }
    let all = |is: &dyn Fn(&SimServer) -> bool| order.iter().all(|number| is(&world.server(*number)));
    let serves = |server: &SimServer| server.status().is_some_and(|status| status.serving);
    let is_settled = |server: &SimServer| deciding_voters(world, server) == Some(ensemble.voters());
    let until = world.now() + Duration::from_secs(20);
    while !all(&serves) || !all(&is_settled) {
        let states = || {
            (1..=5)
                .map(|number| (deciding_voters(world, &world.server(number)), world.server(number).status()))
        };
        assert!(world.now() < until, "{order:?}: {:#?}", states().collect::<Vec<_>>());
        world.sleep(Duration::from_millis(50)).await;
    }
    is_over.store(true, Ordering::Relaxed);
    let mut acknowledged = Vec::new();
    for writer in writers {
        acknowledged.extend(writer.await.unwrap_or_default());
    }
    let client = world.process().client_of(&ids(order).collect::<Vec<_>>(), world.client_options());
    for path in &acknowledged {
        let found = client.exists(path.as_str()).linearizable().await.unwrap();
        assert!(found.is_some(), "{path} was acknowledged, but is lost");
    }
    acknowledged.len()
}

/// Returns the current voters according to `server`, or `None` while they are changing.
fn deciding_voters(world: &World, server: &SimServer) -> Option<VoterList> {
    world.inner().checker().with_cluster(|cluster| {
        let membership = &cluster.servers.get(&server.id())?.durable.membership;
        membership.previous.is_none().then(|| membership.voters.clone())
    })
}

fn run(world: &World, test: impl AsyncFnOnce(&World)) {
    world.run(test(world)).unwrap();
    world.end();
}

fn five(seed: u64) -> World {
    World::with(
        seed,
        WorldConfig { voters: 5, time_limit: Duration::from_secs(60), ..WorldConfig::default() },
    )
}

const ORDERS: [[u64; 3]; 6] = [[1, 2, 3], [1, 3, 2], [2, 1, 3], [2, 3, 1], [3, 1, 2], [3, 2, 1]];

#[test]
fn three_servers_become_five_in_any_order_of_restarts() {
    // Try all restart orders of the old servers, with the two new servers inserted at all possible positions.
    let places = (0..4).flat_map(|fourth| (fourth + 1..5).map(move |fifth| (fourth, fifth)));
    let orders = places.flat_map(|places| ORDERS.map(|order| (order, places)));
    for (seed, (order, (fourth, fifth))) in (100..).zip(orders) {
        run(&three_of_five(seed), async |world| {
            world.leader().await;
            let mut order = order.to_vec();
            order.insert(fourth, 4);
            order.insert(fifth, 5);
            let count = restart_one_by_one(world, &order, &voters(&[1, 2, 3, 4, 5])).await;
            assert!(count > 60, "{order:?}: {count} writes");
        });
    }
}

#[test]
fn five_servers_become_three_in_any_order_of_restarts() {
    for (seed, order) in (200..).zip(ORDERS) {
        run(&five(seed), async |world| {
            world.leader().await;
            restart_one_by_one(world, &order, &voters(&[1, 2, 3])).await;
            for number in 4..=5 {
                world.server(number).crash();
            }
            world.server(order[0]).crash();
            world.client().create("/two-of-three-are-enough", "").await.unwrap();
        });
    }
}

#[test]
fn voter_becomes_an_observer_and_a_voter_again() {
    run(&five(300), async |world| {
        let all = [4, 5, 1, 2, 3];
        for ensemble in [
            voters(&[1, 2, 3]).with_observers(ids(&[4, 5])),
            voters(&[1, 2, 3, 4]).with_observers(ids(&[5])),
            voters(&[3, 4, 5]).with_observers(ids(&[1, 2])),
        ] {
            restart_one_by_one(world, &all, &ensemble).await;
            let observers = ensemble.members().filter(|(_, member)| !member.voting);
            for (observer, _) in observers {
                // A leader that no longer votes continues to lead until the others know of the change.
                while world.server(observer.number()).status().unwrap().role != Role::Observing {
                    world.sleep(Duration::from_millis(50)).await;
                }
            }
        }
    });
}

#[test]
fn weights_and_groups_change_like_voters() {
    run(&three_of_five(400), async |world| {
        let weighted = |weight, group| Member { voting: true, weight, group };
        let ensemble = Ensemble::default()
            .with_members(ids(&[1, 2]), weighted(3, 1))
            .with_members(ids(&[3]), weighted(1, 1));
        for order in [ORDERS[0], ORDERS[4]] {
            restart_one_by_one(world, &order, &ensemble).await;
            restart_one_by_one(world, &order, &voters(&[1, 2, 3])).await;
        }
    });
}

/// Requests a membership change as the superuser, and retries until it succeeds.
async fn change(world: &World, change: MemberChange) {
    let client = world.process().client_with(world.superuser_options());
    while let Err(error) = client.change_members(change.clone()).await {
        assert!(error.is(ErrorCode::NewConfigNoQuorum) || error.is(ErrorCode::ReconfigInProgress), "{error}");
        world.sleep(Duration::from_millis(100)).await;
    }
}

#[test]
fn servers_are_replaced_one_by_one_while_clients_write() {
    run(&three_of_five(500), async |world| {
        let client = world.client();
        let mut longest = Duration::ZERO;
        for (old, new) in [(1, 4), (2, 5), (3, 1)] {
            world.server(new).wipe_disk();
            world.server(new).configure(voters(&[1, 2, 3, 4, 5]));
            let replace = MemberChange { remove: ids(&[old]).collect(), ..MemberChange::add(voters(&[new])) };
            let is_done = Arc::new(AtomicBool::new(false));
            world.spawn({
                let world = world.clone();
                let is_done = Arc::clone(&is_done);
                async move {
                    change(&world, replace).await;
                    is_done.store(true, Ordering::Relaxed);
                }
            });
            while !is_done.load(Ordering::Relaxed) {
                let before = world.now();
                client.create("/w-", "").sequential().await.unwrap();
                longest = longest.max(world.now().since(before));
            }
            world.server(old).crash();
        }
        // The removed servers keep their data. They were a quorum of the old voters, but must not elect a leader.
        for old in [2, 3] {
            world.server(old).restart();
        }
        world.sleep(Duration::from_secs(10)).await;
        for old in [2, 3] {
            assert_eq!(world.server(old).status().unwrap().role, Role::Looking);
        }
        assert_eq!(deciding_voters(world, &world.server(5)), Some(voters(&[1, 4, 5]).voters()));
        assert!(longest < Duration::from_millis(300), "a write took {longest:?}");
    });
}

/// Restarts and crashes servers at random while members change. Every acknowledged write must survive.
#[test]
fn random_changes_and_crashes_lose_nothing() {
    crate::check(600..604, async |world| {
        let mut rng = world.fork_rng();
        let servers = world.servers();
        let until = world.now() + Duration::from_secs(40);
        let writes = world.spawn({
            let world = world.clone();
            async move { world.write_to_ledger(until).await }
        });
        while world.now() < until {
            match rng.below(4) {
                0 => servers[rng.below(3) as usize].bounce(),
                1 => servers[rng.below(3) as usize].pause(),
                2 => {
                    for server in servers.iter() {
                        server.resume();
                    }
                }
                _ => {
                    world.apply(Fault::ChangeMembers([0b1110, 0b0110, 0b1010, 0b1100][rng.below(4) as usize]))
                }
            }
            world.sleep(Duration::from_millis(100 << rng.below(6))).await;
        }
        for server in servers.iter() {
            server.resume();
        }
        writes.await.unwrap();
        world.sleep(Duration::from_secs(10)).await;
        change(&world, MemberChange::replace_all(voters(&[1, 2, 3]))).await;
        while servers
            .iter()
            .any(|server| deciding_voters(&world, server) != Some(voters(&[1, 2, 3]).voters()))
        {
            world.sleep(Duration::from_millis(50)).await;
        }
    });
}
