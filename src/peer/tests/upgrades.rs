//! Servers of different releases in one ensemble.

use std::time::Duration;

use super::cluster::{Cluster, sid};
use crate::peer::{Ensemble, Halt, PeerConfig, PeerEvent, UnsupportedLevel};
use crate::types::{CreateMode, VersionRange};

/// Configures a release: the highest feature level that it supports, and the highest level that it activates as leader.
type Release = fn(&mut PeerConfig);

fn release(config: &mut PeerConfig, supported: u16, introduced: u16) {
    (config.levels, config.highest_introduced) = (VersionRange::new(1, supported), introduced);
}

const FIRST: Release = |config| release(config, 1, 1);
const SECOND: Release = |config| release(config, 2, 1);
const THIRD: Release = |config| release(config, 3, 2);

fn levels(cluster: &Cluster) -> Vec<u16> {
    (1..=3).map(|server| cluster.status(sid(server)).feature_level).collect()
}

/// Restarts all servers with another release, one after the other, and writes through each of them.
fn install_everywhere(cluster: &mut Cluster, release: Release) {
    for server in [1, 2, 3].map(sid) {
        cluster.stop(server);
        cluster.releases.insert(server, release);
        cluster.start(server);
        cluster.await_serving();
        let client = cluster.connect(server);
        cluster.create(client, &format!("/{}", cluster.now.as_micros()), CreateMode::PERSISTENT);
        cluster.run_for(Duration::from_secs(1));
    }
}

#[test]
fn ensemble_upgrades_and_goes_back_one_release_without_interruption() {
    let mut cluster = Cluster::new(3).tuned(FIRST).run();
    install_everywhere(&mut cluster, SECOND);
    assert_eq!(levels(&cluster), [1, 1, 1], "level 2 would prevent a return to the first release");
    install_everywhere(&mut cluster, FIRST);
    install_everywhere(&mut cluster, SECOND);
    install_everywhere(&mut cluster, THIRD);
    assert_eq!(levels(&cluster), [2, 2, 2]);
    install_everywhere(&mut cluster, SECOND);
    assert_eq!(levels(&cluster), [2, 2, 2]);
}

#[test]
fn server_that_is_too_old_halts_and_names_the_level_it_needs() {
    let mut cluster = Cluster::new(3).tuned(THIRD).run();
    cluster.run_until("the level is raised", |c| levels(c) == [2, 2, 2]);
    for loses_disk in [false, true] {
        cluster.stop(sid(3));
        if loses_disk {
            cluster.replace_disk(sid(3));
        }
        cluster.releases.insert(sid(3), FIRST);
        cluster.may_halt = Some(sid(3));
        cluster.start(sid(3));
        cluster.run_until("server 3 halts", |c| c.halted.is_some());
        let unsupported = UnsupportedLevel { level: 2, supported: VersionRange::new(1, 1) };
        assert_eq!(cluster.halted.take(), Some(Halt::FeatureLevel(unsupported)));
        assert!(unsupported.to_string().contains("Install a release that supports level 2"));
    }
    cluster.stop(sid(3));
    cluster.releases.insert(sid(3), SECOND);
    cluster.start(sid(3));
    cluster.await_serving();
}

#[test]
fn feature_level_waits_for_every_voter_and_for_connected_observers() {
    let mut cluster =
        Cluster::of(Ensemble::majority([1, 2, 3].map(sid)).with_observers([sid(4)])).tuned(THIRD);
    cluster.releases.insert(sid(4), FIRST);
    for server in [1, 2, 4].map(sid) {
        cluster.start(server);
    }
    cluster.await_serving();
    cluster.run_for(Duration::from_secs(5));
    assert_eq!(cluster.status(sid(1)).feature_level, 1, "server 3 may be of an older release");
    cluster.start(sid(3));
    cluster.await_serving();
    cluster.run_for(Duration::from_secs(5));
    assert_eq!(levels(&cluster), [1, 1, 1], "the observer is of an older release");
    cluster.stop(sid(4));
    cluster.run_until("the level is raised", |c| levels(c) == [2, 2, 2]);
    let raised = |event: &PeerEvent| *event == PeerEvent::FeatureLevelRaised { level: 2 };
    assert_eq!(cluster.events.iter().filter(|(_, event)| raised(event)).count(), 3, "once on each server");
}
