use std::assert_matches;
use std::collections::BTreeSet;
use std::time::Duration;

use quorate::tree::{OutstandingChanges, Tree, TreeLimits};
use quorate::types::{
    ChildCursor, CreateMode, Epoch, ExpectedVersion, Identity, NumberedRequest, Origin, Password, SeededRng,
    Ttl, WallTime, Write,
};

use super::*;

pub(super) fn zxid(counter: u32) -> Zxid {
    Zxid::new(Epoch::new(1), counter)
}

pub(super) fn session(counter: u32) -> SessionId {
    SessionId::from_u64(zxid(counter).as_u64())
}

fn transaction(session: SessionId, txn: Txn) -> Transaction {
    let time = WallTime::from_millis(1_000);
    Transaction { session, time, origin: None, request: None, txn }
}

fn create_session() -> Txn {
    Txn::CreateSession { timeout_millis: 1_000, password: Password::new([0; 16]) }
}

fn create(path: &str, lifetime: Lifetime) -> Txn {
    Txn::Create { path: path.parse().unwrap(), data: None, acl: Acl::open(), lifetime }
}

fn delete(path: &str) -> Txn {
    Txn::Delete { path: path.parse().unwrap() }
}

/// Creates a history in which the sessions 1.1 and 1.2 have begun.
fn with_two_sessions() -> ReferenceHistory {
    let mut reference = ReferenceHistory::new(Coverage::new());
    for counter in [1, 2] {
        reference.add(zxid(counter), &transaction(session(counter), create_session())).unwrap();
    }
    reference
}

/// Returns a history that creates `session(1)` at `zxid(1)`. The `txns` follow in that session, in order.
pub(super) fn history(txns: Vec<Txn>) -> ReferenceHistory {
    let mut reference = ReferenceHistory::new(Coverage::new());
    for (txn, counter) in [create_session()].into_iter().chain(txns).zip(1..) {
        reference.add(zxid(counter), &transaction(session(1), txn)).unwrap();
    }
    reference
}

#[track_caller]
fn violation(reference: &mut ReferenceHistory, counter: u32, transaction: &Transaction) -> &'static str {
    reference.add(zxid(counter), transaction).unwrap_err().0
}

fn numbered(id: u64, txn: Txn) -> Transaction {
    let request = NumberedRequest { id: RequestId::new(id), acknowledged_below: RequestId::new(0) };
    Transaction { request: Some(request), ..transaction(session(1), txn) }
}

#[test]
fn transaction_of_an_unknown_or_ended_session_is_found() {
    let mut reference = with_two_sessions();
    let stranger = transaction(session(9), create("/a", Lifetime::Persistent));
    assert_eq!(violation(&mut reference, 3, &stranger), "SessionIsOpen");
    let end = Txn::CloseSession { ephemerals: 0 };
    reference.add(zxid(3), &transaction(session(1), end)).unwrap();
    let late = transaction(session(1), create("/a", Lifetime::Persistent));
    assert_eq!(violation(&mut reference, 4, &late), "SessionIsOpen");
}

#[test]
fn session_id_is_the_zxid_of_its_creation() {
    assert_eq!(
        violation(&mut with_two_sessions(), 3, &transaction(session(2), create_session())),
        "SessionUnique"
    );
}

#[test]
fn a_connection_that_gets_two_sessions_is_found() {
    let mut reference = ReferenceHistory::new(Coverage::new());
    let origin = Some(Origin { server: ServerId::new(1), client: ClientId::new(7), number: 9 });
    let create_session = |counter| Transaction { origin, ..transaction(session(counter), create_session()) };
    reference.add(zxid(1), &create_session(1)).unwrap();
    assert_eq!(violation(&mut reference, 2, &create_session(2)), "SessionUnique");
}

#[test]
fn requests_that_are_executed_out_of_order_or_twice_are_found() {
    let mut reference = with_two_sessions();
    reference.add(zxid(3), &numbered(7, create("/a", Lifetime::Persistent))).unwrap();
    assert_eq!(violation(&mut reference, 4, &numbered(6, Txn::Check)), "SessionOrder");
    assert_eq!(violation(&mut reference, 4, &numbered(7, delete("/a"))), "SessionOrder");
    assert_eq!(violation(&mut reference, 4, &numbered(8, Txn::Repeated)), "SessionOrder");
}

#[test]
fn resent_write_gets_its_first_answer() {
    let mut reference = with_two_sessions();
    reference.add(zxid(3), &numbered(7, create("/a", Lifetime::Persistent))).unwrap();
    reference.add(zxid(4), &transaction(session(2), delete("/a"))).unwrap();
    reference.add(zxid(5), &numbered(7, Txn::Repeated)).unwrap();
    let outcome = |counter| reference.at(zxid(counter)).unwrap().outcome.clone().unwrap();
    assert_eq!(outcome(3), outcome(5));
    assert_matches!(outcome(5), Ok(WriteResult::Created { .. }));
}

#[test]
fn end_of_a_session_deletes_all_its_ephemerals() {
    let mut reference = with_two_sessions();
    reference.add(zxid(3), &transaction(session(1), create("/mine", Lifetime::Ephemeral))).unwrap();
    reference.add(zxid(4), &transaction(session(2), create("/other", Lifetime::Ephemeral))).unwrap();
    let forgetful = transaction(session(1), Txn::CloseSession { ephemerals: 0 });
    assert_eq!(violation(&mut reference, 5, &forgetful), "EphemeralsEnd");
    reference.add(zxid(5), &transaction(session(1), Txn::CloseSession { ephemerals: 1 })).unwrap();
    assert!(reference.lookup("/mine", zxid(5)).is_none());
    assert!(reference.lookup("/mine", zxid(4)).is_some(), "the node still exists in earlier states");
    assert!(reference.lookup("/other", zxid(5)).is_some());
}

#[test]
fn transaction_that_does_not_fit_the_tree_is_found() {
    let mut reference = with_two_sessions();
    reference.add(zxid(3), &transaction(session(1), create("/a", Lifetime::Ephemeral))).unwrap();
    reference.add(zxid(4), &transaction(session(1), create("/b", Lifetime::Persistent))).unwrap();
    reference.add(zxid(5), &transaction(session(1), create("/b/c", Lifetime::Persistent))).unwrap();
    for txn in [
        create("/a", Lifetime::Persistent),
        create("/a/below", Lifetime::Persistent),
        create("/none/below", Lifetime::Persistent),
        delete("/none"),
        delete("/b"),
        Txn::Multi(vec![Txn::Check, delete("/b")]),
    ] {
        assert_eq!(violation(&mut reference, 6, &transaction(session(1), txn)), "TreeRules");
    }
}

#[test]
fn a_version_that_does_not_grow_by_one_is_found() {
    let mut reference = with_two_sessions();
    reference.add(zxid(3), &transaction(session(1), create("/a", Lifetime::Persistent))).unwrap();
    let set = |version| Txn::SetData { path: "/a".parse().unwrap(), data: None, version };
    assert_eq!(violation(&mut reference, 4, &transaction(session(1), set(2))), "StatRules");
    let protect = Txn::SetAcl { path: "/a".parse().unwrap(), acl: Acl::open(), version: 0 };
    assert_eq!(violation(&mut reference, 4, &transaction(session(1), protect)), "StatRules");
}

#[test]
fn leader_itself_deletes_only_nodes_that_are_due() {
    let mut reference = with_two_sessions();
    let ttl = Lifetime::Ttl(Ttl::new(Duration::from_millis(10)).unwrap());
    for (counter, path, lifetime) in
        [(3, "/plain", Lifetime::Persistent), (4, "/container", Lifetime::Container), (5, "/ttl", ttl)]
    {
        reference.add(zxid(counter), &transaction(session(1), create(path, lifetime))).unwrap();
    }
    let own = |txn| transaction(SessionId::NONE, txn);
    for path in ["/plain", "/container", "/ttl"] {
        assert_eq!(violation(&mut reference, 6, &own(delete(path))), "LeaderWrites");
    }
    assert_eq!(violation(&mut reference, 6, &own(create("/b", Lifetime::Persistent))), "LeaderWrites");
    let late = Transaction { time: WallTime::from_millis(1_011), ..own(delete("/ttl")) };
    reference.add(zxid(6), &late).unwrap();
}

#[test]
fn an_undecodable_transaction_is_found() {
    use crate::checks::{Cluster, ServerEvent};
    use quorate::types::{LeadershipId, LogEntry, LogOp, ServerId, WriteBatch};
    let mut cluster = Cluster::default();
    let entry = LogEntry {
        zxid: zxid(1),
        leadership: LeadershipId::new(1),
        payload: bytes::Bytes::from_static(b"\xff\xff nonsense"),
    };
    let batch = WriteBatch { ops: vec![LogOp::Append(vec![entry])] };
    let server = ServerId::new(1);
    cluster.update(server, &ServerEvent::Writing(&batch));
    let history = cluster.servers.get(&server).unwrap().requested.clone();
    cluster.ghost.merge(&history, Zxid::ZERO, zxid(1)).unwrap();
    assert_eq!(ReferenceHistory::new(Coverage::new()).replay(&cluster.ghost).unwrap_err().0, "Decodable");
}

fn random_write(rng: &mut SeededRng, depth: u32) -> Write {
    let mut path = String::new();
    for _ in 0..1 + rng.below(3) {
        path.push_str(["/a", "/b", "/c"][rng.below(3) as usize]);
    }
    let path = path.as_str().into();
    let data = Some(bytes::Bytes::from(rng.next_u64().to_string()));
    let acl = if rng.chance(1, 5) { Acl::creator_only() } else { Acl::open() };
    match rng.below(10 - u64::from(depth)) {
        0..=3 => {
            let mode = [CreateMode::PERSISTENT, CreateMode::EPHEMERAL, CreateMode::PERSISTENT_SEQUENTIAL]
                [rng.below(3) as usize];
            Write::Create { path, data, acl, mode }
        }
        4 | 5 => Write::SetData { path, data, expected: ExpectedVersion::Any },
        6 => Write::Delete { path, expected: ExpectedVersion::Any },
        7 => Write::SetAcl { path, acl, expected: ExpectedVersion::Any },
        8 => Write::DeleteTree { path, limit: 100 },
        _ => Write::Multi((0..rng.below(4)).map(|_| random_write(rng, 1)).collect()),
    }
}

fn reads() -> Vec<Read> {
    let mut reads = Vec::new();
    for path in ["/", "/a", "/a/b", "/a/b/c", "/c", "/zookeeper", "no path"] {
        let path: quorate::types::RequestPath = path.into();
        reads.extend([
            Read::Get { path: path.clone() },
            Read::Exists { path: path.clone() },
            Read::Children { path: path.clone() },
            Read::ChildrenPage { path: path.clone(), after: Some(ChildCursor::new(3)), limit: 2 },
            Read::Acl { path: path.clone() },
            Read::Ephemerals { prefix: path.clone() },
            Read::CountDescendants { path },
        ]);
    }
    reads
}

/// The reference tree and the servers' tree share no code. Where they differ, one of them is wrong.
#[test]
fn reference_tree_matches_the_servers_tree_at_every_zxid() {
    for seed in 0..20 {
        let rng = &mut SeededRng::seed_from_u64(seed);
        let mut reference = with_two_sessions();
        let mut tree = Tree::new(TreeLimits::default());
        let mut outstanding = OutstandingChanges::new();
        let ann = Identity::new("digest", "ann:hash");
        let callers = [vec![], vec![ann]].map(|identities| Caller { session: session(1), identities });
        let mut shown = Vec::new();
        for counter in 3..150 {
            let caller = &callers[rng.below(2) as usize];
            let write = random_write(rng, 0);
            let time = WallTime::from_millis(1_000);
            let prepared = tree.prepare(&mut outstanding, caller, zxid(counter), time, &write);
            let txn = prepared.unwrap_or_else(Txn::Refused);
            let mut changes = Vec::new();
            let outcome = tree.apply(zxid(counter), session(1), time, &txn, &mut changes);
            outstanding.retire(zxid(counter));
            reference.add(zxid(counter), &transaction(session(1), txn)).unwrap();
            let entry = reference.at(zxid(counter)).unwrap();
            assert_eq!(entry.outcome, Some(outcome), "seed {seed} at {counter}");
            assert_eq!(entry.changes.len(), changes.len());
            for read in reads() {
                let caller = callers[rng.below(2) as usize].clone();
                shown.push((zxid(counter), tree.read(&caller, &read), caller, read));
            }
        }
        for (zxid, found, caller, read) in shown {
            assert_eq!(reference.read(&caller, zxid, &read), Some(found), "seed {seed}: {read:?} at {zxid}");
        }
    }
}

#[test]
fn reference_tree_refuses_oversized_combined_reads_like_the_servers_tree() {
    let mut reference = with_two_sessions();
    let mut tree = Tree::new(TreeLimits::default());
    let mut outstanding = OutstandingChanges::new();
    let caller = Caller { session: session(1), identities: Vec::new() };
    let time = WallTime::from_millis(1_000);
    for (counter, name, len) in [(3, "/large", 1 << 20), (4, "/rest", (1 << 20) - 300), (5, "/a", 40)] {
        let data = Some(vec![7; len].into());
        let write = Write::Create { path: name.into(), data, acl: Acl::open(), mode: CreateMode::EPHEMERAL };
        let txn = tree.prepare(&mut outstanding, &caller, zxid(counter), time, &write).unwrap();
        tree.apply(zxid(counter), session(1), time, &txn, &mut Vec::new()).unwrap();
        outstanding.retire(zxid(counter));
        reference.add(zxid(counter), &transaction(session(1), txn)).unwrap();
    }
    // These four reads use all but 300 bytes of the 4 MiB limit.
    let mut all = vec![Read::Get { path: "/large".into() }; 3];
    all.push(Read::Get { path: "/rest".into() });
    let mut refused = BTreeSet::new();
    let of_two_nodes = reads().into_iter().take(14);
    for read in of_two_nodes {
        let mut all = all.clone();
        for count in 1..=100 {
            all.push(read.clone());
            let many = Read::Multi(all.clone());
            let found = tree.read(&caller, &many);
            if found.is_err() {
                refused.insert(format!("{:?}", std::mem::discriminant(&read)));
            }
            assert!(reference.read(&caller, zxid(5), &many) == Some(found), "{count} of {read:?}");
        }
    }
    assert_eq!(refused.len(), 5, "only Exists and CountDescendants are never refused: {refused:?}");
}
