//! Each file of a server with each fault. The soak's mode `files` draws further setups and positions.

use std::collections::BTreeSet;
use std::time::Duration;

use quorate::storage::RecoveryPolicy;

use super::trial::{Damage, Outcome, Past, Settings, Setup, Stop, StorageFault};
use crate::{World, WorldConfig};

const DAMAGES: [Damage; 12] = [
    Damage::Removed,
    Damage::CutAt(0),
    Damage::CutAt(20),
    Damage::CutAt(500),
    Damage::CutAt(970),
    Damage::BlockZeroedAt(0),
    Damage::BlockZeroedAt(500),
    Damage::BlockZeroedAt(1_000),
    Damage::Older(0),
    Damage::Older(1),
    Damage::Older(2),
    Damage::Unreadable,
];

/// Returns all outcomes: for a young directory, and for one that has been purged.
fn outcomes(is_alone: bool, stop: Stop) -> BTreeSet<Outcome> {
    let policy = RecoveryPolicy::Strict;
    let young = Setup {
        is_alone,
        stop,
        policy,
        segment_len: 1 << 20,
        snapshot_every: 1 << 20,
        notes: [10, 25],
        settings: [Settings::DEFAULT; 3],
    };
    let purged = Setup { segment_len: 8 << 10, snapshot_every: 30, notes: [130, 28], ..young };
    let config = WorldConfig { time_limit: Duration::from_secs(3_600), ..WorldConfig::without_servers() };
    let world = World::with(1, config);
    let all = world.run(async {
        let mut outcomes = BTreeSet::new();
        for setup in [young, purged] {
            let past = Past::write(&world, setup).await.unwrap();
            let of_files =
                past.files.keys().flat_map(|name| DAMAGES.map(|it| StorageFault::File(name.clone(), it)));
            for fault in of_files.chain([StorageFault::ShortScan, StorageFault::MissingEndOfEpoch]) {
                let outcome = past.restart_with(&fault).await;
                outcomes.insert(outcome.unwrap_or_else(|what| panic!("{setup:?}, {fault:?}: {what}")));
            }
        }
        outcomes
    });
    world.end();
    all.unwrap()
}

#[test]
fn voter_that_was_idle_or_has_stopped_loses_nothing() {
    for stop in [Stop::KilledIdle, Stop::Clean] {
        assert_eq!(outcomes(false, stop), [Outcome::Whole, Outcome::Refuses].into());
    }
}

#[test]
fn voter_that_was_killed_under_load_loses_at_most_the_last_second() {
    let expected = [Outcome::Whole, Outcome::Refuses, Outcome::LosesLastSecond];
    assert_eq!(outcomes(false, Stop::KilledBusy), expected.into());
}

#[test]
fn lone_server_refuses_each_loss_but_that_of_the_last_second() {
    let mut expected = BTreeSet::from([Outcome::Whole, Outcome::Refuses]);
    assert_eq!(outcomes(true, Stop::Clean), expected);
    assert_eq!(outcomes(true, Stop::KilledIdle), expected);
    expected.insert(Outcome::LosesLastSecond);
    assert_eq!(outcomes(true, Stop::KilledBusy), expected);
}
