//! Observers keep no connections to each other, and seldom call each other. They still find their ensemble.

#[path = "../../tools/src/bin/fleet/traffic.rs"]
mod traffic;

use std::ops::Range;

use futures::future::join_all;
use quorate::Server;
use quorate_sim::World;

use self::traffic::Traffic;
use super::support::{Replica, check, seconds};

/// Starts counted replicas, and waits until they are ready. Their seed leads only to the domain `app`.
async fn start(world: &World, traffic: &Traffic, domain: &str, numbers: Range<u32>) -> Vec<Replica> {
    let start = |number| {
        let traffic = traffic.clone();
        Replica::custom(world, &format!("app-{number}.{domain}"), move |ip| {
            let builder = Server::builder("data").address(format!("{ip}:7100")).seeds(["app:7100"]);
            traffic.attach(builder).unwrap()
        })
    };
    let replicas: Vec<_> = numbers.map(start).collect();
    join_all(replicas.iter().map(|replica| replica.ready(world))).await;
    replicas
}

/// Returns the connections of three voters and these observers. A linked pair has one for each lane and direction.
const fn connections(observers: u64) -> u64 {
    4 * (3 + 3 * observers)
}

#[test]
fn links_follow_the_votes() {
    check(0..1, async |world: World| {
        let traffic = Traffic::default();
        let voters = start(&world, &traffic, "app", 0..3).await;
        let _observers = start(&world, &traffic, "app", 3..6).await;
        voters[0].host.pause();
        world.sleep(seconds(10)).await;
        voters[0].host.resume();
        world.sleep(seconds(15)).await;
        assert!(!voters[0].voters().await.contains(&voters[0].id().await));
        assert_eq!(traffic.totals().open, connections(3));
    });
}

#[test]
fn observer_of_a_fixed_list_keeps_dialling_only_the_voters() {
    check(0..1, async |world: World| {
        let traffic = Traffic::default();
        let start = |id: u64, traffic: Traffic| {
            Replica::custom(&world, &format!("app-{id}.app"), move |_| {
                let members = (1..=4_u64).map(|id| (id, format!("app-{id}.app:7100")));
                traffic.attach(Server::builder("data").members(id, members).observers(2..=4_u64)).unwrap()
            })
        };
        let [_first, _second, absent] = [1, 2, 4].map(|id| start(id, Traffic::default()));
        let observer = start(3, traffic.clone());
        observer.ready(&world).await;
        absent.host.crash();
        observer.host.crash();
        observer.host.disk("data").wipe();
        observer.host.restart();
        observer.ready(&world).await;
        world.sleep(seconds(12)).await;
        let before = traffic.totals();
        world.sleep(seconds(12)).await;
        let after = traffic.totals();
        assert!(before.opened > 2 && before.failed > 0, "an empty server asks all others");
        assert_eq!((after.open, after.opened, after.failed), (2, before.opened, before.failed));
    });
}

#[test]
fn observers_without_a_quorum_mostly_call_the_voters() {
    const OBSERVERS: u64 = 11;
    check(0..1, async |world: World| {
        let traffic = Traffic::default();
        let voters = start(&world, &Traffic::default(), "app", 0..3).await;
        let observers = start(&world, &traffic, "app", 3..3 + OBSERVERS as u32).await;
        world.sleep(seconds(3)).await;
        let before = traffic.totals().opened;
        for voter in voters.iter() {
            voter.host.crash();
        }
        world.sleep(seconds(1)).await;
        assert_eq!(traffic.totals().opened, before);
        world.sleep(seconds(4)).await;
        let calls = traffic.totals().opened - before;
        assert!(calls <= 2 * OBSERVERS * OBSERVERS, "{calls} calls are more than two full rounds");

        for voter in voters.iter() {
            voter.host.restart();
        }
        join_all(observers.iter().map(|observer| observer.ready(&world))).await;
    });
}

#[test]
fn observer_that_no_seed_leads_to_keeps_emptied_seeds_from_bootstrapping() {
    check(0..1, async |world: World| {
        let traffic = Traffic::default();
        let voters = start(&world, &traffic, "app", 0..3).await;
        // With so many members, the survivor's first rounds are no full ones.
        let observers = start(&world, &traffic, "hidden", 3..8).await;
        world.sleep(seconds(3)).await;
        for observer in observers[1..].iter() {
            observer.host.crash();
        }
        for voter in voters.iter() {
            voter.host.wipe_disk();
        }
        for voter in voters[1..].iter() {
            voter.host.restart();
        }
        world.sleep(seconds(1) / 2).await;
        voters[0].host.restart();
        world.sleep(seconds(2)).await;
        for voter in voters.iter() {
            assert_eq!(voter.files(), ["replica"]);
        }
    });
}
