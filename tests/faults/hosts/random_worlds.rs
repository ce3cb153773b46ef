//! The checks of servers on hosts, and the random worlds of replicas.

use std::assert_matches;

use quorate_sim::{Failure, Swarm, World, WorldConfig};

use super::support::Replica;

#[test]
fn random_worlds_of_replicas_pass_under_the_oracle_and_replay() {
    for seed in 1..=2 {
        let [first, second] = [(); 2].map(|()| Swarm::default().run_replicas(seed));
        assert_eq!(first.failure, None, "seed {seed}");
        assert_eq!(first.hash, second.hash, "seed {seed}");
        assert!(first.counters.oracle.writes > 0 && first.counters.checks > 0, "seed {seed}");
    }
}

#[test]
fn voter_does_not_wait_for_a_stopped_observer_whose_address_a_neighbour_has_taken() {
    assert_eq!(Swarm::default().run_replicas(55).failure, None);
}

#[test]
fn server_on_a_host_that_forgets_a_committed_write_is_found() {
    let world = World::with(1, WorldConfig::without_servers());
    let ran = world.run(async {
        let replica = Replica::with(&world, "app-0.app", |builder| builder.voters(1));
        let (client, disk) = (replica.client().await, replica.host.disk("data"));
        client.put("/a", "old").await.unwrap();
        let image: Vec<_> =
            disk.files().into_iter().map(|name| (disk.contents(&name).unwrap(), name)).collect();
        client.put("/a", "new").await.unwrap();
        replica.host.crash();
        for (contents, name) in image.iter() {
            disk.put_file(name, contents);
        }
        replica.host.restart();
        replica.client().await.connected().await.unwrap();
    });
    world.end();
    assert_matches!(&ran, Err(Failure::Violated { what, .. }) if what.contains("committed"));
}
