//! Two unit tests of the pure parts, the election and the tree, without a runtime, a thread or a clock.
//!
//! The test is the host: it passes in the messages and the time, and carries out the outputs. So every run is the same.
//! Run them with `cargo run --example pure_parts`, or as tests with `cargo test --example pure_parts`. In your own project, mark
//! each with `#[test]`.

use std::collections::{BTreeMap, VecDeque};

use quorate::election::{Election, ElectionConfig, ElectionOutput, Vote};
use quorate::tree::{OutstandingChanges, Tree, TreeLimits};
use quorate::types::{Caller, Write};
use quorate::{Acl, CreateMode, Epoch, ErrorCode, ExpectedVersion, Refusal, SeededRng};
use quorate::{ServerId, SessionId, Time, WallTime, Zxid};

fn main() -> Result<(), Refusal> {
    server_with_the_newest_history_is_elected();
    trees_that_apply_the_same_transactions_are_equal()
}

#[cfg_attr(test, test)]
fn server_with_the_newest_history_is_elected() {
    // The last zxid in the log of each server. Server 1 has the largest counter, and server 3 the largest id. The epoch counts
    // first and the id last, so server 2 must win.
    let ids = [1, 2, 3].map(ServerId::new);
    let last_zxids = [zxid(1, 9), zxid(2, 4), zxid(2, 3)];

    let mut now = Time::ZERO;
    let mut elections = BTreeMap::new();
    for (id, zxid) in ids.into_iter().zip(last_zxids) {
        let mut election = Election::new(ElectionConfig::majority(id, ids), SeededRng::seed_from_u64(7));
        election.start(now, Some(Vote { epoch: zxid.epoch(), zxid, sid: id }));
        elections.insert(id, election);
    }

    // The network is a queue. To test a fault, drop, repeat or reorder its entries.
    let mut network = VecDeque::new();
    let mut leaders = BTreeMap::new();
    while leaders.len() < ids.len() {
        assert!(now < Time::from_millis(10_000), "no leader was elected");
        if let Some((from, to, notification)) = network.pop_front() {
            elections.get_mut(&to).expect("a known server").handle_notification(now, from, notification);
        } else {
            // Nothing is in flight, so the time jumps to the next deadline.
            now = elections.values().filter_map(Election::poll_timeout).min().expect("a looking server");
            for election in elections.values_mut() {
                election.handle_timeout(now);
            }
        }
        for (&id, election) in &mut elections {
            while let Some(output) = election.poll_output() {
                match output {
                    ElectionOutput::Send { to, notification } => network.push_back((id, to, notification)),
                    ElectionOutput::Decided { leader, .. } => {
                        println!("server {id} decides that server {leader} leads");
                        leaders.insert(id, leader);
                    }
                    _ => {}
                }
            }
        }
    }
    assert!(leaders.values().all(|leader| *leader == ServerId::new(2)));
}

#[cfg_attr(test, test)]
fn trees_that_apply_the_same_transactions_are_equal() -> Result<(), Refusal> {
    let caller = Caller { session: SessionId::from_u64(1), identities: Vec::new() };
    let time = WallTime::from_millis(0);
    let create = Write::Create {
        path: "/colour".into(),
        data: Some("red".into()),
        acl: Acl::open(),
        mode: CreateMode::PERSISTENT,
    };
    let set = |data: &'static str, version| Write::SetData {
        path: "/colour".into(),
        data: Some(data.into()),
        expected: ExpectedVersion::Exactly(version),
    };

    // The leader prepares each write: it checks the write, and turns it into a transaction. That does not change the tree.
    // `outstanding` records what is prepared but not yet applied, so the second write finds the node of the first.
    let mut leader = Tree::new(TreeLimits::default());
    let mut outstanding = OutstandingChanges::new();
    let mut log = Vec::new();
    for (zxid, write) in [(zxid(1, 1), create), (zxid(1, 2), set("green", 0))] {
        log.push((zxid, leader.prepare(&mut outstanding, &caller, zxid, time, &write)?));
    }
    assert_eq!(leader.data("/colour"), None);

    // Once a transaction is committed, the leader applies it. A server would fire its watches for the `changes`.
    let mut changes = Vec::new();
    for (zxid, txn) in &log {
        leader.apply(*zxid, caller.session, time, txn, &mut changes)?;
        outstanding.retire(*zxid);
    }
    assert_eq!(leader.data("/colour"), Some("green".into()));
    println!("the leader has applied {} transactions, and /colour is green", log.len());

    // The node has version 1 now, so a write that expects version 0 is refused.
    let refusal = leader.prepare(&mut outstanding, &caller, zxid(1, 3), time, &set("blue", 0)).unwrap_err();
    assert_eq!(refusal.code, ErrorCode::BadVersion);
    println!("a write that expects the old version is refused: {refusal}");

    // A follower prepares nothing. It applies the same transactions in the same order.
    let mut follower = Tree::new(TreeLimits::default());
    assert_ne!(follower.digest(), leader.digest());
    for (zxid, txn) in &log {
        follower.apply(*zxid, caller.session, time, txn, &mut Vec::new())?;
    }
    assert_eq!(follower.digest(), leader.digest());
    println!("the follower's tree is equal: both have the digest {:016x}", follower.digest());
    Ok(())
}

fn zxid(epoch: u32, counter: u32) -> Zxid {
    Zxid::new(Epoch::new(epoch), counter)
}
