//! Tests of the warnings that a server logs.

use super::*;
use crate::node::events::trace;
use crate::storage::removed_entries_file_name;
use crate::transport::captured_log::CapturedLog;

/// Starts one of three voters, without data.
fn lone_voter() -> World {
    let ensemble = Ensemble::majority([1, 2, 3].map(ServerId::new));
    World::new(NodeConfig::new(PeerConfig::new(ClusterId::new(1), ServerId::new(1), ensemble, [3; 32])))
}

#[test]
fn voter_without_data_warns_unless_it_is_the_only_voter() {
    let log = CapturedLog::start();
    World::new(config());
    assert_eq!(log.warnings("this server has no data"), 0);
    lone_voter();
    assert_eq!(log.warnings("this server has no data, and votes"), 1);
}

#[test]
fn server_without_a_quorum_warns_which_servers_are_missing() {
    let log = CapturedLog::start();
    let mut world = lone_voter();
    assert_eq!(log.warnings("does not serve"), 0, "no warning yet: an election may take a moment");
    for _ in 0..15 {
        world.settle();
    }
    assert_eq!(log.warnings("does not serve: there is no leader; no answer from: server 2, server 3"), 1);
}

#[test]
fn removal_of_entries_is_a_warning_that_names_their_file() {
    let log = CapturedLog::start();
    let [to, from] = [3, 9].map(|counter| Zxid::new(Epoch::new(1), counter));
    trace(ServerId::new(1), &PeerEvent::RolledBack { to, from });
    assert_eq!(log.warnings(&removed_entries_file_name(to, from)), 1);
}
