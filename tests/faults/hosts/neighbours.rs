//! Several ensembles with one secret, on one network.

use std::assert_matches;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use quorate::peer::EnsembleProblem;
use quorate::transport::tcp::Security;
use quorate::{ReplicaError, Server, ServerBuilder, StartError};
use quorate_sim::World;

use super::support::{Replica, check, seconds};

/// The neighbour takes over the name of a stopped voter, as if it had got its address.
#[test]
fn neighbour_at_a_remembered_address_founds_its_own_ensemble_and_disturbs_no_newcomer() {
    check(0..2, async |world: World| {
        let at = |host: &'static str, address: &'static str, seeds: &'static [&'static str]| {
            Replica::with(&world, host, move |builder| builder.address(address).seeds(seeds.iter().copied()))
        };
        let seeds = &["a0.a:7100", "a1.a:7100"];
        let old = [
            at("a0.a", "a0.a:7100", seeds),
            at("a1.a", "a1.a:7100", seeds),
            at("node.reused", "node.reused:7100", seeds),
        ];
        old[2].client().await.put("/a", "x").await.unwrap();
        old[2].host.wipe_disk();
        old[0].host.restart();

        let seeds = &["node.reused:7100", "b:7100"];
        let first = at("node.reused", "node.reused:7100", seeds);
        world.sleep(seconds(3)).await;
        let _others = [at("b1.b", "b1.b:7100", seeds), at("b2.b", "b2.b:7100", seeds)];
        assert!(first.client().await.exists("/a").await.unwrap().is_none());

        let newcomer = at("a2.a", "a2.a:7100", &["a:7100", "a1.a:7100"]);
        assert_eq!(newcomer.client().await.get("/a").await.unwrap().bytes(), "x");
        assert!(newcomer.node().await.problems().await.unwrap().is_empty());
    });
}

#[test]
fn replica_joins_no_ensemble_of_another_name_but_one_without_a_name() {
    check(0..1, async |world: World| {
        let named = |host, name: &'static str| {
            Replica::with(&world, host, move |builder| builder.seeds(["app:7100"]).voters(1).name(name))
        };
        let first = named("app-0.app", "");
        first.client().await.put("/a", "x").await.unwrap();
        let second = named("app-1.app", "orders");
        second.ready(&world).await;
        first.stop().await;
        let other = named("other-0.other", "billing");
        world.sleep(seconds(8)).await;
        assert_eq!((other.files(), second.voters().await), (vec!["replica".to_owned()], vec![2]));
    });
}

#[test]
fn replica_with_another_secret_or_none_founds_nothing_beside_one_that_its_seeds_lead_to() {
    for secrets in [[Some(7), Some(8)], [Some(7), None], [None, Some(7)]] {
        check(0..1, async |world: World| {
            let start = |number: usize| {
                Replica::custom(&world, &format!("app-{number}.app"), move |ip| {
                    let builder =
                        Server::builder("data").address(format!("{ip}:7100")).seeds(["app:7100"]).voters(1);
                    match secrets[number] {
                        Some(byte) => builder.secret([byte; 32]),
                        None => builder.security(Security::InsecureTrustedNetwork),
                    }
                })
            };
            let old = start(0);
            old.ready(&world).await;
            let new = start(1);
            world.sleep(seconds(2)).await;
            old.host.pause();
            world.sleep(seconds(6)).await;
            assert_eq!(new.files(), ["replica"], "{secrets:?}");
        });
    }
}

#[test]
fn two_ensembles_both_report_a_problem_once_the_seeds_of_one_lead_to_the_other() {
    check(0..1, async |world: World| {
        let is_misled = Arc::new(AtomicBool::new(false));
        let switch = Arc::clone(&is_misled);
        let seeds = move |builder: ServerBuilder| {
            if switch.load(Ordering::Relaxed) { builder.seeds(["green:7100"]) } else { builder }
        };
        let blue = Replica::with(&world, "app-0.blue", move |builder| seeds(builder.voters(1)));
        let green = Replica::with(&world, "app-0.green", |builder| builder.voters(1));
        blue.client().await.put("/a", "").await.unwrap();
        green.ready(&world).await;

        // Blue finds green only when it has served for a while.
        is_misled.store(true, Ordering::Relaxed);
        green.host.isolate();
        blue.host.restart();
        world.sleep(seconds(5)).await;
        green.host.rejoin();
        world.sleep(seconds(12)).await;
        for replica in [blue, green] {
            let problems = replica.node().await.problems().await.unwrap();
            assert_matches!(problems[..], [EnsembleProblem::SecondEnsemble { .. }], "{problems:?}");
        }
    });
}

/// Ends `original`, and starts a host with a copy of its directory, and with this name and seed.
fn move_directory(
    world: &World,
    original: &Replica,
    host: &str,
    name: &'static str,
    seed: &'static str,
) -> Replica {
    original.host.crash();
    let copy = Replica::with(world, host, move |builder| builder.name(name).seeds([seed]));
    let disk = original.host.disk("data");
    for file in disk.files() {
        copy.host.disk("data").put_file(&file, &disk.contents(&file).unwrap());
    }
    copy
}

async fn production(world: &World, hosts: [&str; 3]) -> [Replica; 3] {
    let replicas = hosts
        .map(|host| Replica::with(world, host, |builder| builder.name("production").seeds(["app:7100"])));
    replicas[0].client().await.put("/a", "x").await.unwrap();
    world.sleep(seconds(1)).await;
    replicas
}

#[test]
fn copy_with_another_name_and_other_seeds_does_not_replace_its_original() {
    check(0..1, async |world: World| {
        let [original, ..] = &production(&world, ["a.app", "b.app", "c.app"]).await;
        let copy = move_directory(&world, original, "a.staging", "staging", "staging:7100");
        world.sleep(seconds(20)).await;
        assert!(!copy.host.is_running());
        let error = copy.error().await;
        assert_matches!(error, StartError::Replica(ReplicaError::TwoEnsembles { .. }));

        // This time, the original returns while the copy waits.
        copy.host.restart();
        world.sleep(seconds(4)).await;
        original.host.restart();
        let error = copy.error().await;
        assert_matches!(error, StartError::Replica(ReplicaError::Copied(_)));
        original.ready(&world).await;
    });
}

#[test]
fn rollout_renames_replicas_at_new_addresses_even_if_their_seed_leads_to_only_one() {
    check(0..1, async |world: World| {
        let old = production(&world, ["a.app", "b.hidden", "c.hidden"]).await;
        for (old, host) in old.iter().zip(["d.app", "e.hidden", "f.hidden"]) {
            let renamed = move_directory(&world, old, host, "orders", "app:7100");
            assert_eq!(renamed.client().await.get("/a").linearizable().await.unwrap().bytes(), "x");
        }
    });
}
