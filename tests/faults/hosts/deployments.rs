//! What orchestrators do to replicas: rollouts, scaling and kills. They know only readiness and SIGTERM.

use std::assert_matches;

use futures::future::join_all;
use quorate::ServerBuilder;
use quorate::peer::EnsembleProblem;
use quorate::recipes::Shards;
use quorate_sim::World;

use super::support::{Replica, check, seconds};

/// Starts a replica with the default of `replace_after`, and without TLS, which would only make the test slower.
fn pod(
    world: &World,
    number: u32,
    change: impl Fn(ServerBuilder) -> ServerBuilder + Send + Sync + 'static,
) -> Replica {
    Replica::custom(world, &format!("app-{number}.app"), move |ip| {
        let builder = quorate::Server::builder("data").address(format!("{ip}:7100")).seeds(["app:7100"]);
        change(builder.security(quorate::transport::tcp::Security::InsecureTrustedNetwork))
    })
}

/// Starts three replicas, and then further ones in turn. Returns them in the order of their ids.
async fn service(world: &World, count: u32, change: fn(u32, ServerBuilder) -> ServerBuilder) -> Vec<Replica> {
    let start = |number| pod(world, number, move |builder| change(number, builder));
    let mut replicas = Vec::from_iter((0..3).map(start));
    join_all(replicas.iter().map(|replica| replica.ready(world))).await;
    for number in 3..count {
        replicas.push(start(number));
        replicas[number as usize].ready(world).await;
    }
    replicas[0].client().await.put("/a", "x").await.unwrap();
    replicas
}

fn same(_: u32, builder: ServerBuilder) -> ServerBuilder {
    builder
}

async fn assert_serves(world: &World, replica: &Replica) {
    let read = world.timeout(seconds(3), replica.client().await.get("/a").linearizable().into_future()).await;
    assert_eq!(read.unwrap().unwrap().bytes(), "x");
}

async fn problems(replica: &Replica) -> Vec<EnsembleProblem> {
    replica.node().await.problems().await.unwrap()
}

#[test]
fn rollout_without_disks_moves_every_vote() {
    check(0..2, async |world: World| {
        let (old, mut new) = (service(&world, 3, same).await, Vec::new());
        for (number, old) in (3..).zip(&old) {
            new.push(pod(&world, number, |builder| builder));
            new.last().unwrap().ready(&world).await;
            old.stop().await;
        }
        assert_eq!(new[0].voters().await, [4, 5, 6]);
        assert_serves(&world, &new[0]).await;
    });
}

#[test]
fn votes_of_replicas_that_stop_together_go_to_those_that_stay() {
    check(0..2, async |world: World| {
        let replicas = service(&world, 7, same).await;
        join_all(replicas[..4].iter().map(Replica::stop)).await;
        assert_eq!(replicas[4].voters().await, [5, 6, 7]);
        assert_serves(&world, &replicas[4]).await;
    });
}

#[test]
fn replacement_of_a_killed_voter_is_ready_only_once_it_votes() {
    check(0..2, async |world: World| {
        let replicas = service(&world, 3, same).await;
        for (number, old) in (3..).zip(&replicas[..2]) {
            let killed = world.now();
            old.host.power_loss();
            let new = pod(&world, number, |builder| builder);
            new.ready(&world).await;
            assert!(new.voters().await.contains(&new.id().await));
            assert!((seconds(5)..seconds(10)).contains(&world.now().since(killed)), "{}", world.now());
        }
        assert_serves(&world, &replicas[2]).await;
    });
}

#[test]
fn vote_of_a_killed_voter_moves_although_no_leadership_lasts() {
    check(0..2, async |world: World| {
        let replicas = service(&world, 3, same).await;
        replicas[0].host.power_loss();
        let new = pod(&world, 3, |builder| builder);
        let id = new.id().await;
        for _ in 0..6 {
            replicas[1].host.isolate();
            world.sleep(seconds(2)).await;
            replicas[1].host.rejoin();
            world.sleep(seconds(3)).await;
        }
        assert!(new.voters().await.contains(&id));
    });
}

#[test]
fn replica_that_returns_without_its_disk_is_ready_only_once_it_votes() {
    check(0..2, async |world: World| {
        let replicas =
            service(&world, 3, |number, builder| builder.address(format!("app-{number}.app:7100"))).await;
        for replica in &replicas {
            replica.host.wipe_disk();
            replica.host.restart();
            replica.ready(&world).await;
            assert!(replica.voters().await.contains(&replica.id().await));
        }
        assert_serves(&world, &replicas[0]).await;
    });
}

#[test]
fn all_replicas_end_within_five_seconds_and_so_does_one_without_a_quorum() {
    check(0..2, async |world: World| {
        let replicas = service(&world, 5, same).await;
        let mut began = world.now();
        join_all(replicas.iter().map(Replica::stop)).await;
        assert!(world.now().since(began) < seconds(5));

        for replica in replicas.iter() {
            replica.host.restart();
        }
        join_all(replicas.iter().map(|replica| replica.ready(&world))).await;
        assert_eq!(replicas[0].voters().await, [1, 2, 3]);
        for replica in replicas[1..3].iter() {
            replica.host.power_loss();
        }
        began = world.now();
        replicas[0].stop().await;
        assert!(world.now().since(began) < seconds(5), "{}", world.now());
    });
}

#[test]
fn owner_of_shards_that_has_lost_the_quorum_ends_within_five_seconds() {
    check(0..2, async |world: World| {
        let replicas = service(&world, 3, same).await;
        let serve_and_stop = |server: quorate::Server| async {
            let serve = |client| async move {
                let signal = tokio::time::sleep(seconds(2));
                Shards::new(&client, "/shards", 2)?
                    .serve_until("a:1", signal, |_| std::future::pending())
                    .await
            };
            server.coordinate(serve).await.unwrap().unwrap();
            (None, server.stop().await)
        };
        let others_end = async {
            world.sleep(seconds(2)).await;
            for replica in replicas[1..].iter() {
                replica.host.crash();
            }
            world.now()
        };
        let ((), signalled) = futures::join!(replicas[0].take(serve_and_stop), others_end);
        assert!(world.now().since(signalled) < seconds(5), "{}", world.now());
    });
}

#[test]
fn votes_return_to_the_oldest_members_so_that_the_first_three_can_serve_alone() {
    check(0..1, async |world: World| {
        let replicas = service(&world, 5, same).await;
        for replica in replicas.iter().rev() {
            replica.stop().await;
            replica.host.restart();
            replica.ready(&world).await;
        }
        assert_ne!(replicas[0].voters().await, [1, 2, 3]);
        world.sleep(seconds(62)).await;
        join_all(replicas.iter().map(Replica::stop)).await;
        for replica in replicas[..3].iter() {
            replica.host.restart();
        }
        assert_serves(&world, &replicas[0]).await;
    });
}

#[test]
fn first_three_keep_the_votes_if_the_others_get_their_signals_a_little_later() {
    check(0..2, async |world: World| {
        let replicas = service(&world, 5, same).await;
        let stop_later = async {
            world.sleep(seconds(1)).await;
            assert_ne!(replicas[3].voters().await, [1, 2, 3]);
            join_all(replicas[3..].iter().map(Replica::stop)).await
        };
        futures::join!(join_all(replicas[..3].iter().map(Replica::stop)), stop_later);
        for replica in replicas[..3].iter() {
            replica.host.restart();
        }
        assert_serves(&world, &replicas[0]).await;
    });
}

#[test]
fn votes_spread_over_the_zones_so_that_one_zone_can_fail() {
    check(0..1, async |world: World| {
        let replicas =
            service(&world, 5, |number, builder| builder.zone(["x", "x", "x", "y", "z"][number as usize]))
                .await;
        world.sleep(seconds(62)).await;
        for replica in replicas[..3].iter() {
            replica.host.power_loss();
        }
        assert_serves(&world, &replicas[3]).await;
    });
}

#[test]
fn number_of_voters_follows_the_settings_and_a_difference_is_a_problem() {
    check(0..1, async |world: World| {
        let first = pod(&world, 0, |builder| builder.voters(1));
        first.client().await.put("/a", "x").await.unwrap();
        let others = [1, 2].map(|number| pod(&world, number, |builder| builder.voters(3)));
        world.sleep(seconds(45)).await;
        assert_matches!(problems(&others[0]).await[..], [EnsembleProblem::VotersDiffer { voters: 1, .. }]);
        assert_eq!(others[0].voters().await, [1]);

        first.stop().await;
        world.sleep(seconds(45)).await;
        assert_eq!(others[0].voters().await, [2, 3]);
        let found = problems(&others[0]).await;
        assert_matches!(
            found[..],
            [EnsembleProblem::TooFewReplicas { voters: 3, present: 2, .. }],
            "{found:?}"
        );

        let third = pod(&world, 3, |builder| builder.voters(3));
        world.sleep(seconds(11)).await;
        assert_eq!((third.voters().await, problems(&third).await), (vec![2, 3, 4], Vec::new()));
    });
}
