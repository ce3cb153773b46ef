//! The matrix: each way to start, with each operation that it offers.

use std::time::Duration;

use strum::VariantArray as _;

use super::Story;
use super::operation::Operation;
use super::site::Site;
use super::way::{Listing, Parts, Way};
use crate::search::chosen_seeds;
use crate::soak::deployment::Deployment as _;
use crate::soak::draws::DrawnSettings;
use crate::{Host, KeptEvents, Swarm};

/// Returns the numbers of voters and observers with which an operation is the first change of the members.
fn servers_for(operation: Operation) -> (u64, u64) {
    match operation {
        Operation::FromOneToThree => (1, 0),
        Operation::PromoteObserver | Operation::Recover => (3, 1),
        Operation::Remove | Operation::RemoveOwnServer | Operation::RemoveAndAddAgain => (4, 0),
        Operation::ShrinkByRollout | Operation::LoseMajority => (5, 0),
        _ => (3, 0),
    }
}

#[track_caller]
fn assert_column(list: Listing, parts: Parts) {
    let way = Way { list, parts };
    let mut failures = Vec::new();
    for &operation in Operation::VARIANTS.iter().filter(|operation| operation.is_offered_by(way)) {
        let servers = servers_for(operation);
        let operations = vec![operation];
        let story = Story {
            way,
            servers,
            has_machine: false,
            operations,
            has_faults: false,
            drawn: DrawnSettings::default(),
        };
        // Whether the answer or the refusal arrives first depends on the seed.
        for seed in chosen_seeds(1..=if operation == Operation::RemoveOwnServer { 4 } else { 1 }) {
            let failure = story.run(seed, KeptEvents::Nothing).failure;
            failures.extend(failure.map(|failure| format!("{operation:?}, seed {seed}: {failure}")));
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn replicas_with_seeds_survive_every_operation() {
    assert_column(Listing::Seeds, Parts::Usual);
}

#[test]
fn replicas_in_an_http_port_survive_every_operation() {
    assert_column(Listing::Seeds, Parts::Http);
}

#[test]
fn replicas_with_an_own_storage_survive_every_operation() {
    assert_column(Listing::Seeds, Parts::OwnStorage);
}

#[test]
fn members_survive_every_operation() {
    assert_column(Listing::Members, Parts::Usual);
}

#[test]
fn members_in_an_http_port_survive_every_operation() {
    assert_column(Listing::Members, Parts::Http);
}

#[test]
fn members_with_an_own_storage_survive_every_operation() {
    assert_column(Listing::Members, Parts::OwnStorage);
}

#[test]
fn members_with_a_transport_of_small_messages_survive_every_operation() {
    assert_column(Listing::Members, Parts::OwnTransport);
}

#[test]
fn servers_with_a_config_survive_every_operation() {
    assert_column(Listing::Config, Parts::Usual);
}

#[test]
fn nodes_with_addresses_survive_every_operation() {
    assert_column(Listing::Config, Parts::Node);
}

#[test]
fn nodes_without_addresses_survive_every_operation() {
    assert_column(Listing::Members, Parts::Node);
}

#[test]
fn random_operations_under_faults_pass() {
    for seed in chosen_seeds(1..=2) {
        let report = Swarm::default().run_operations(seed);
        assert_eq!(report.failure, None, "seed {seed}");
        assert!(report.counters.committed > 0, "seed {seed} has committed nothing");
    }
}

#[test]
fn dead_replica_need_not_be_replaced_while_no_leader_lasts_for_five_seconds() {
    let story = Story {
        way: Way { list: Listing::Seeds, parts: Parts::Usual },
        servers: (3, 0),
        has_machine: false,
        operations: vec![Operation::ReplaceDeadServer],
        has_faults: true,
        drawn: DrawnSettings::default(),
    };
    let restart_all = async |site: &Site| loop {
        site.world.sleep(Duration::from_secs(3)).await;
        if site.lock().allows_faults {
            for number in site.running() {
                site.on_host(number, Host::crash);
                site.revive(number);
            }
        }
    };
    assert_eq!(story.run_under(1, KeptEvents::Nothing, restart_all).failure, None);
}

#[test]
fn single_voter_is_joined_by_two_whose_disks_are_slow() {
    for (list, sync_millis) in [(Listing::Seeds, 400), (Listing::Seeds, 900), (Listing::Members, 400)] {
        let story = Story {
            way: Way { list, parts: Parts::Usual },
            servers: (1, 0),
            has_machine: false,
            operations: vec![Operation::FromOneToThree],
            has_faults: false,
            drawn: DrawnSettings::default(),
        };
        let slow_down_newcomers = async |site: &Site| loop {
            site.world.sleep(Duration::from_millis(10)).await;
            for number in site.running().into_iter().skip(1) {
                let disk = site.with(number, |it| it.host.disk(&it.settings.dir)).unwrap();
                disk.set_sync_delay(Duration::from_millis(sync_millis));
            }
        };
        let failure = story.run_under(1, KeptEvents::Nothing, slow_down_newcomers).failure;
        assert_eq!(failure, None, "{list:?}, syncs of {sync_millis} ms");
    }
}
