//! Servers whose memory is corrupted. Only the corrupted servers halt, a restart repairs them, and no data is lost.

use std::assert_matches;
use std::collections::BTreeSet;
use std::time::Duration;

use super::cluster::{Cluster, read, set, sid, write};
use crate::peer::{Answer, Halt, PeerConfig, PeerEvent, Status};
use crate::types::{ClientId, CreateMode, Read, ReadResult, ServerId, WriteResult};

const SERVERS: [u64; 3] = [1, 2, 3];

fn data(cluster: &mut Cluster, client: ClientId, path: &str) -> String {
    match cluster.ask(client, read(Read::Get { path: path.into() })) {
        Ok(Answer::Found(ReadResult::Data { data, .. })) => {
            String::from_utf8(data.unwrap().to_vec()).unwrap()
        }
        other => panic!("{path}: {other:?}"),
    }
}

#[track_caller]
fn change(cluster: &mut Cluster, client: ClientId, path: &str, to: &'static str) {
    let answer = cluster.ask(client, write(set(path, to)));
    assert_matches!(answer, Ok(Answer::Written(WriteResult::DataSet(_))));
}

/// Creates the node `/config` on all servers, and flips a bit of its data in the memory of one server: the leader if
/// `leads` is true, otherwise a follower.
fn with_flipped_bit(tune: fn(&mut PeerConfig), leads: bool) -> (Cluster, ServerId) {
    let mut cluster = Cluster::new(3).tuned(tune).run();
    let leader = cluster.leader().unwrap();
    let wrong = SERVERS.map(sid).into_iter().find(|server| (*server == leader) == leads).unwrap();
    let client = cluster.connect(leader);
    cluster.create(client, "/config", CreateMode::PERSISTENT);
    cluster.run_for(Duration::from_millis(500));
    cluster.flip_data_bit(wrong, "/config");
    (cluster, wrong)
}

/// Restarts all servers, and checks that they have the same state.
fn restart_all(cluster: &mut Cluster) {
    for server in SERVERS.map(sid) {
        cluster.stop(server);
    }
    cluster.may_halt = None;
    cluster.start_all();
    cluster.await_serving();
    let client = cluster.connect(sid(1));
    cluster.create(client, "/all", CreateMode::PERSISTENT);
    cluster.run_for(Duration::from_secs(2));
    let states: BTreeSet<_> = SERVERS.map(|server| state(&cluster.status(sid(server)))).into();
    assert_eq!(states.len(), 1, "{states:?}");
}

fn state(status: &Status) -> (u64, u64) {
    (status.applied.as_u64(), status.digest)
}

#[test]
fn scn_62_only_the_corrupted_server_halts_and_a_restart_repairs_it() {
    for leads in [true, false] {
        let (mut cluster, wrong) = with_flipped_bit(|_| {}, leads);
        cluster.may_halt = Some(wrong);
        // This overwrites the corrupted data. The digest is updated incrementally, so from now on the digest of the
        // corrupted server is wrong.
        let writer = cluster.connect(sid(if wrong == sid(1) { 2 } else { 1 }));
        change(&mut cluster, writer, "/config", "new");
        cluster.run_until("the corrupted server halts", |c| c.halted.is_some());
        let why = cluster.halted.take().unwrap();
        assert_matches!(why, Halt::Diverged { .. });
        assert!(why.to_string().contains("Restart this server"), "{why}");
        assert!(why.to_string().contains("Never restore more than a minority"), "{why}");
        assert!(!why.to_string().contains("empty"), "must not advise emptying an intact disk: {why}");
        cluster.stop(wrong);
        cluster.run_until("a new leader", |c| c.leader().is_some());
        cluster.await_serving();
        let writer = cluster.connect(cluster.leader().unwrap());
        change(&mut cluster, writer, "/config", "newer");

        cluster.may_halt = None;
        cluster.start(wrong);
        cluster.await_serving();
        let reader = cluster.connect(wrong);
        assert_eq!(data(&mut cluster, reader, "/config"), "newer");
        change(&mut cluster, reader, "/config", "newest");
        cluster.run_for(Duration::from_secs(2));
        restart_all(&mut cluster);
        let reader = cluster.connect(wrong);
        assert_eq!(data(&mut cluster, reader, "/config"), "newest");
    }
}

#[test]
fn corrupted_state_is_found_by_the_next_snapshot_and_never_saved() {
    for leads in [true, false] {
        let (mut cluster, wrong) = with_flipped_bit(|config| config.limits.snapshot_every = 10, leads);
        cluster.may_halt = Some(wrong);
        let other = sid(if wrong == sid(1) { 2 } else { 1 });
        let writer = cluster.connect(other);
        for number in 0..20 {
            cluster.create(writer, &format!("/n{number}"), CreateMode::PERSISTENT);
            if cluster.halted.is_some() {
                break;
            }
        }
        cluster.run_until("the corrupted server halts", |c| c.halted.is_some());
        assert_matches!(cluster.halted, Some(Halt::Damaged { .. }));
        cluster.run_for(Duration::from_secs(2));
        restart_all(&mut cluster);
        let reader = cluster.connect(wrong);
        assert_eq!(data(&mut cluster, reader, "/config"), "/config");
    }
}

#[test]
fn two_differing_servers_continue_until_a_third_decides() {
    for leads in [true, false] {
        let (mut cluster, wrong) = with_flipped_bit(|config| config.limits.snapshot_every = 10, leads);
        let leader = cluster.leader().unwrap();
        let third =
            SERVERS.map(sid).into_iter().find(|server| *server != leader && *server != wrong).unwrap();
        cluster.stop(third);
        cluster.events.clear();
        let writer = cluster.connect(leader);
        change(&mut cluster, writer, "/config", "new");
        for number in 0..30 {
            cluster.create(writer, &format!("/n{number}"), CreateMode::PERSISTENT);
            cluster.run_for(Duration::from_millis(50));
        }
        let is_reported = |event: &PeerEvent| matches!(event, PeerEvent::StatesDiffer { .. });
        assert_eq!(
            cluster.events.iter().filter(|(_, event)| is_reported(event)).count(),
            1,
            "the difference must be reported exactly once"
        );
        let saved = |event: &PeerEvent| matches!(event, PeerEvent::SnapshotSaved { .. });
        assert!(
            !cluster.events.iter().any(|(_, event)| saved(event)),
            "no snapshot is saved while states differ"
        );

        cluster.may_halt = Some(wrong);
        cluster.start(third);
        cluster.run_until("the corrupted server halts", |c| c.halted.is_some());
        cluster.run_for(Duration::from_secs(2));
        restart_all(&mut cluster);
        let reader = cluster.connect(third);
        assert_eq!(data(&mut cluster, reader, "/config"), "new");
        assert!(cluster.exists(reader, "/n29"));
    }
}

#[test]
fn invalid_transaction_of_a_corrupted_leader_halts_only_the_leader() {
    let mut cluster = Cluster::running(3);
    let leader = cluster.leader().unwrap();
    let writer = cluster.connect(leader);
    cluster.corrupt_state(leader);
    cluster.may_halt = Some(leader);
    // Only the leader has the parent of this node.
    cluster.create(writer, "/nobody-made-this/child", CreateMode::PERSISTENT);
    cluster.run_until("the corrupted server halts", |c| c.halted.is_some());
    assert!(cluster.events.iter().any(|(_, event)| matches!(event, PeerEvent::ApplyFailed { .. })));
    cluster.run_for(Duration::from_secs(2));
    restart_all(&mut cluster);
    let reader = cluster.connect(leader);
    assert!(!cluster.exists(reader, "/nobody-made-this"));
}
