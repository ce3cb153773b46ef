//! A peer reads its storage through its outputs.

use std::assert_matches;
use std::time::Duration;

use futures::executor::block_on;

use super::cluster::{Cluster, sid};
use crate::consensus::StorageTask;
use crate::election::Notification;
use crate::hooks::{no_records, peer_without_records};
use crate::peer::{
    CloseReason, Delivery, DeliveryBatch, Detail, Ensemble, Halt, Input, Message, Output, Peer, PeerConfig,
    PeerError, SessionRequest, StorageDone,
};
use crate::storage::{MemoryStorage, Storage, perform};
use crate::transport::captured_log::CapturedLog;
use crate::types::{ClientId, ClusterId, CreateMode, Now, Recovered, Zxid};

fn config(voters: u64) -> PeerConfig {
    let mut config =
        PeerConfig::new(ClusterId::new(7), sid(1), Ensemble::majority((1..=voters).map(sid)), [1; 32]);
    config.limits.snapshot_chunk = 100;
    config
}

/// Returns the disk of server 1, with a snapshot and later entries, all of which must be read. Also returns the state's digest.
fn used_disk(voters: u64) -> (MemoryStorage, Recovered, u64) {
    let mut cluster = Cluster::new(voters).tuned(|config| config.limits.snapshot_every = 20).run();
    let client = cluster.connect(sid(1));
    let disk = cluster.disk(sid(1));
    for number in 0.. {
        cluster.create(client, &format!("/n{number}"), CreateMode::PERSISTENT);
        let mut recovered = block_on(disk.recover()).unwrap();
        if recovered.snapshot.is_some_and(|snapshot| snapshot < recovered.tip()) {
            recovered.committed = recovered.tip();
            if let Some(last) = std::mem::take(&mut recovered.log).pop() {
                recovered.epoch_ends = vec![last.id()];
            }
            return (disk, recovered, cluster.status(sid(1)).digest);
        }
    }
    unreachable!()
}

/// Returns the peer's next read, after its claims.
fn next_read(peer: &mut Peer) -> Option<StorageTask> {
    std::iter::from_fn(|| peer.poll_output()).find_map(|output| match output {
        Output::Store(task) => Some(task),
        _ => None,
    })
}

#[test]
fn peer_loads_by_itself_if_the_host_only_answers_its_reads() {
    let (disk, recovered, digest) = used_disk(3);
    let mut peer = Peer::new(config(3), recovered, Now::default()).unwrap();
    while let Some(read) = next_read(&mut peer)
        && peer.is_loading()
    {
        assert_eq!(peer.poll_timeout(), None);
        assert_eq!(peer.status(Now::default()), None);
        assert!(peer.state().is_none() && peer.inspect(Detail::Counts).is_none());
        peer.handle_input(Now::default(), Input::Stored(block_on(perform(&disk, read)).unwrap()));
    }
    assert!(!peer.is_loading());
    assert_eq!(peer.status(Now::default()).unwrap().digest, digest);
}

#[test]
fn decodings_may_end_in_any_order() {
    let (disk, recovered, digest) = used_disk(3);
    let mut peer = peer_without_records(config(3), recovered, Now::default()).unwrap();
    let mut decodings = Vec::new();
    while let Some(read) = next_read(&mut peer) {
        peer.handle_input(Now::default(), Input::Stored(block_on(perform(&disk, read)).unwrap()));
        decodings.extend(peer.poll_decoding());
    }
    assert!(decodings.len() > 2);
    for decoding in decodings.into_iter().rev() {
        assert!(peer.is_loading());
        peer.handle_decoded(Now::default(), decoding.run());
    }
    assert!(!peer.is_loading());
    assert_eq!(peer.status(Now::default()).unwrap().digest, digest);
}

#[test]
fn loading_peer_claims_its_data_and_refuses_clients() {
    let (_, recovered, _) = used_disk(3);
    let mut peer = Peer::new(config(3), recovered, Now::default()).unwrap();
    let claimed_to = |output: Option<Output>| match output {
        Some(Output::Send { to, message: Message::Election { ensemble: Some(_), .. }, .. }) => to,
        output => panic!("{output:?}"),
    };
    assert_eq!([claimed_to(peer.poll_output()), claimed_to(peer.poll_output())], [sid(2), sid(3)]);
    assert_matches!(peer.poll_output(), Some(Output::Store(StorageTask::ReadRecords)));

    let notification = Notification { wants_answer: true, ..Notification::LOADING };
    let message = Message::Election { ensemble: None, members: Zxid::ZERO, notification };
    peer.handle_input(Now::default(), Input::Message { from: sid(3), message });
    assert_eq!(claimed_to(peer.poll_output()), sid(3));

    let session = SessionRequest {
        resume: None,
        timeout_millis: 1,
        last_seen: Zxid::ZERO,
        identities: Vec::new(),
        accepts_read_only: true,
    };
    peer.handle_input(Now::default(), Input::Connect(ClientId::new(1), session));
    assert_matches!(
        peer.poll_output(),
        Some(Output::Deliver(_, DeliveryBatch::One(Delivery::Closed(CloseReason::NotServing))))
    );
    assert!(peer.poll_output().is_none());
}

#[test]
fn peer_halts_if_the_storage_lacks_what_it_has_reported() {
    let (disk, recovered, _) = used_disk(3);
    let snapshot = recovered.snapshot.unwrap();
    for (has_snapshot, expected) in
        [(false, Halt::SnapshotGap { zxid: snapshot, offset: 0 }), (true, Halt::LogGap { after: snapshot })]
    {
        let mut peer = peer_without_records(config(3), recovered.clone(), Now::default()).unwrap();
        let halt = loop {
            let input = match peer.poll_output().unwrap() {
                Output::Store(StorageTask::ReadLog { after, .. }) => {
                    Input::Stored(StorageDone::LogRead { after, entries: Vec::new() })
                }
                Output::Store(read) if has_snapshot => Input::Stored(block_on(perform(&disk, read)).unwrap()),
                Output::Store(_) => Input::Stored(StorageDone::SnapshotRead { learner: sid(1), chunk: None }),
                Output::Halt(halt) => break halt,
                _ => continue,
            };
            peer.handle_input(Now::default(), input);
        };
        assert_eq!(halt, expected);
        assert!(peer.poll_output().is_none());
    }
}

#[test]
fn only_voter_refuses_a_log_that_lacks_what_it_has_acknowledged() {
    let mut cluster = Cluster::running(1);
    let client = cluster.connect(sid(1));
    let older = block_on(cluster.image(sid(1)).recover()).unwrap();
    cluster.create(client, "/lost", CreateMode::PERSISTENT);
    cluster.run_for(Duration::from_secs(1));
    let disk = MemoryStorage::new();
    block_on(disk.save_acknowledged(cluster.peer(sid(1)).acknowledged().unwrap())).unwrap();
    let mut peer = Peer::new(config(1), older, Now::default()).unwrap();
    let read = next_read(&mut peer).unwrap();
    peer.handle_input(Now::default(), Input::Stored(block_on(perform(&disk, read)).unwrap()));
    let halt = peer.poll_output();
    assert_matches!(halt, Some(Output::Halt(Halt::NotStarted(PeerError::WritesLost { .. }))));
}

#[test]
fn running_peer_has_its_record_of_acknowledgements_saved() {
    let mut cluster = Cluster::running(1);
    let client = cluster.connect(sid(1));
    cluster.run_for(Duration::from_secs(2));
    let before = cluster.record.count[&(sid(1), "Record")];
    cluster.create(client, "/a", CreateMode::PERSISTENT);
    cluster.run_for(Duration::from_secs(2));
    assert_eq!(cluster.record.count[&(sid(1), "Record")], before + 1);
}

#[test]
fn loading_peer_describes_its_data_and_ignores_results_that_answer_no_task() {
    let (disk, recovered, digest) = used_disk(3);
    let mut peer = Peer::new(config(3), recovered.clone(), Now::default()).unwrap();
    let stray = [
        StorageDone::LogRead { after: Zxid::ZERO, entries: Vec::new() },
        StorageDone::AcknowledgedSaved,
        no_records(),
    ];
    while peer.is_loading() {
        assert_eq!(peer.ensemble_id(), recovered.membership.ensemble);
        assert_eq!(peer.newest_snapshot(), recovered.snapshot);
        let Some(task) = next_read(&mut peer) else { break };
        peer.handle_input(Now::default(), Input::Stored(block_on(perform(&disk, task)).unwrap()));
        for done in stray.iter() {
            peer.handle_input(Now::default(), Input::Stored(done.clone()));
        }
    }
    assert_eq!(peer.status(Now::default()).unwrap().digest, digest);
}

#[test]
fn peer_that_waits_because_its_storage_is_empty_says_so() {
    for voters in [1, 3] {
        let log = CapturedLog::start();
        let empty = block_on(MemoryStorage::with_lost_data().recover()).unwrap();
        let mut peer = peer_without_records(config(voters), empty, Now::default()).unwrap();
        let mut now = Now::default();
        assert_eq!(log.warnings("this server has no data, and does not vote"), 1);
        while peer.problems(now).is_empty() {
            while peer.poll_output().is_some() {}
            now.time = peer.poll_timeout().unwrap();
            peer.handle_timeout(now);
        }
        while peer.poll_output().is_some() {}
        let reason = peer.why_not_serving(now).unwrap().to_string();
        assert!(
            reason.contains("storage is empty") && reason.contains("set_founds_when_all_are_new"),
            "{reason}"
        );
        assert_eq!(log.warnings(&reason), 1);
    }
}

#[test]
fn late_answer_to_an_earlier_start_confirms_no_write() {
    let next_write = |peer: &mut Peer, now: &mut Now| {
        (0..20).find_map(|_| {
            while let Some(task) = next_read(peer) {
                if let StorageTask::Write { id, .. } = task {
                    return Some(id);
                }
            }
            now.time += Duration::from_millis(10);
            peer.handle_timeout(*now);
            None
        })
    };
    let mut now = Now::default();
    let [mut earlier, mut peer] = [1, 2].map(|start| {
        let empty = block_on(MemoryStorage::new().recover()).unwrap();
        peer_without_records(PeerConfig { seed: [start; 32], ..config(1) }, empty, now).unwrap()
    });
    let stale = next_write(&mut earlier, &mut now.clone()).unwrap();
    let own = next_write(&mut peer, &mut now).unwrap();
    peer.handle_input(now, Input::Stored(StorageDone::Written(stale)));
    assert_eq!(next_write(&mut peer, &mut now), None);
    peer.handle_input(now, Input::Stored(StorageDone::Written(own)));
    assert!(next_write(&mut peer, &mut now).is_some());
}
