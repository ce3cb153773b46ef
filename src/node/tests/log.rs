//! Tests of the warnings that a server logs.

use std::assert_matches;

use futures::executor::block_on;

use super::*;
use crate::consensus::{StorageDone, StorageTask};
use crate::node::Monitor;
use crate::node::events::trace;
use crate::peer::{Input, Output, Status};
use crate::storage::{perform, removed_entries_file_name};
use crate::transport::captured_log::CapturedLog;
use crate::types::{Now, SnapshotChunk};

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

#[test]
fn snapshot_that_is_not_saved_is_logged_with_the_cause() {
    let log = CapturedLog::start();
    let storage = MemoryStorage::new();
    block_on(storage.recover()).unwrap();
    let chunk = SnapshotChunk { zxid: Zxid::from_u64(1), offset: 7, bytes: "x".into(), last: false };
    let cause = block_on(storage.save_snapshot(chunk.clone())).unwrap_err();
    let done = block_on(perform(&storage, StorageTask::SaveSnapshot(chunk))).unwrap();
    assert_matches!(done, StorageDone::SnapshotSaved { is_saved: false, .. });
    assert_eq!(log.warnings(&format!("a snapshot could not be saved: {cause}")), 1);
}

/// Makes each request take two seconds, which is longer than the sync timeout.
struct SlowRequests(ManualClock);

impl Monitor for SlowRequests {
    fn input(&self, _: Now, input: &Input) {
        if matches!(input, Input::Request(_)) {
            self.0.advance(Duration::from_secs(2));
        }
    }

    fn output(&self, _: Now, _: &Output) {}

    fn turn(&self, _: Now, _: &Status) {}
}

#[test]
fn leader_blames_a_long_step_on_the_request_only_if_it_was_large() {
    let log = CapturedLog::start();
    let pool = LocalPool::new();
    let clock = ManualClock::default();
    let storage = FaultyStorage::default();
    let transport = Arc::new(Hub::new(ClusterId::new(1)).join(ServerId::new(1)));
    let (node, driver) = Node::start_monitored(
        config(),
        Arc::clone(&transport) as _,
        Arc::new(storage.clone()),
        Arc::new(clock.clone()),
        Arc::new(SlowRequests(clock.clone())),
    )
    .unwrap();
    let end = pool.spawner().spawn_local_with_handle(driver).unwrap();
    let mut world = World { pool, clock, node, end, transport, storage };
    world.settle();
    let mut client = world.connect();

    world.send(&mut client, 0, create("/small"));
    assert_eq!(log.warnings("lower `maxRequestWork`"), 0);
    world.send(&mut client, 1, multi((0..10_000).map(|number| create_write(&format!("/{number}")))));
    assert_eq!(log.warnings("lower `maxRequestWork`"), 1);
}
