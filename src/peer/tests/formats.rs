//! The formats of log entries and of messages between servers. Servers of the previous release must be able to read
//! them.

use std::time::Duration;

use bytes::Bytes;

use super::cluster::{Cluster, sid};
use super::examples;
use crate::codec::{self, format_list::FormatList};
use crate::election::ServerState;
use crate::peer::ReplicatedState;
use crate::types::{
    Acl, EntryKind, Epoch, ErrorCode, Lifetime, NumberedRequest, Password, RequestId, SessionId, Transaction,
    Ttl, Txn, WallTime, ZnodePath, Zxid,
};
use crate::zab::Promise;

fn path(path: &str) -> ZnodePath {
    ZnodePath::parse(path).unwrap()
}

fn node(at: &str, lifetime: Lifetime) -> Txn {
    Txn::Create { path: path(at), data: Some(Bytes::from_static(b"x")), acl: Acl::open(), lifetime }
}

/// Returns a history with every kind of transaction.
fn history() -> Vec<Transaction> {
    let session = SessionId::from_u64(Zxid::new(Epoch::new(1), 1).as_u64());
    let ttl = Lifetime::Ttl(Ttl::new(Duration::from_secs(5)).unwrap());
    let txns = vec![
        Txn::CreateSession { timeout_millis: 4_000, password: Password::new([7; 16]) },
        node("/a", Lifetime::Persistent),
        node("/a/e", Lifetime::Ephemeral),
        node("/a/f", Lifetime::Ephemeral),
        node("/c", Lifetime::Container),
        node("/t", ttl),
        Txn::SetData { path: path("/a"), data: None, version: 1 },
        Txn::SetAcl { path: path("/a"), acl: Acl::read_only(), version: 1 },
        Txn::Check,
        Txn::Multi(vec![
            node("/c/m", Lifetime::Persistent),
            Txn::Delete { path: path("/t") },
            Txn::Check,
            Txn::SetData { path: path("/c/m"), data: Some(Bytes::from_static(b"y")), version: 1 },
        ]),
        Txn::SetDataAndRetain { path: path("/c"), data: Some(Bytes::from_static(b"z")), version: 1 },
        Txn::SetAclAndRetain { path: path("/c"), acl: Acl::read_only(), version: 1 },
        Txn::Refused(ErrorCode::NoNode.into()),
        Txn::Repeated,
        Txn::DeleteTree { path: path("/c") },
        Txn::DeleteEphemerals { paths: vec![path("/a/f")] },
        Txn::CloseSession { ephemerals: 1 },
        Txn::Delete { path: path("/a") },
        Txn::FeatureLevel(1),
    ];
    (1..)
        .zip(txns)
        .map(|(number, txn)| {
            let id = RequestId::new(if matches!(txn, Txn::Repeated) { number - 1 } else { number });
            let request = NumberedRequest { id, acknowledged_below: RequestId::new(1) };
            let outside = matches!(
                txn,
                Txn::CreateSession { .. }
                    | Txn::CloseSession { .. }
                    | Txn::DeleteEphemerals { .. }
                    | Txn::FeatureLevel(_)
            );
            Transaction {
                session,
                time: WallTime::from_millis(1_000 + number as i64),
                origin: None,
                request: (!outside).then_some(request),
                txn,
            }
        })
        .collect()
}

/// A transaction has the same effect on every server, whether the server created it, received it or read it from its
/// log.
#[test]
fn scn_48_decoded_transactions_have_the_same_effect() {
    let cluster = Cluster::running(1);
    let config = cluster.peer(sid(1)).core.config.clone();
    let mut applied = ReplicatedState::new(&config);
    let mut replayed = ReplicatedState::new(&config);
    let mut changes = Vec::new();
    let mut changes_again = Vec::new();
    for (counter, transaction) in (1..).zip(history()) {
        let zxid = Zxid::new(Epoch::new(1), counter);
        let logged = codec::encode(&(EntryKind::Plain, &transaction)).unwrap();
        let (_, again) = codec::decode::<(EntryKind, Transaction)>(&logged).unwrap();
        assert_eq!(again, transaction);
        let answer = applied.apply(zxid, &transaction, &mut changes);
        assert_eq!(replayed.apply(zxid, &again, &mut changes_again).result, answer.result, "{transaction:?}");
        let refused = matches!(transaction.txn, Txn::Refused(_) | Txn::Repeated);
        assert_eq!(answer.result.is_err(), refused, "{transaction:?}: {:?}", answer.result);
        assert_eq!(replayed.digest(), applied.digest(), "{transaction:?}");
    }
    assert_eq!(changes, changes_again);
}

/// If this test fails, a server of the previous release cannot read this release's log entries or messages, or the
/// other way round.
#[test]
fn existing_formats_are_unchanged() {
    let mut list = FormatList::default();
    list.add_record("(EntryKind,Transaction)", &(EntryKind::Plain, history().remove(1)));
    let kind = |txn: &Txn| codec::encode(txn).unwrap()[0];
    let mut txns: Vec<Txn> = history().into_iter().map(|transaction| transaction.txn).collect();
    txns.sort_by_key(kind);
    txns.dedup_by_key(|txn| kind(txn));
    list.add(&txns);
    list.add(&examples::messages());
    list.add(&examples::zab_bodies());
    list.add(&examples::leader_requests());
    list.add(&examples::writes());
    list.add(&examples::leader_replies());
    list.add(&examples::urgent_replies());
    list.add(&examples::join_refusals());
    list.add(&examples::session_records());
    list.add_plain::<Promise>();
    list.add_plain::<ServerState>();
    list.add_plain::<ErrorCode>();
    list.add_plain::<EntryKind>();
    list.compare("src/peer/tests/formats.txt");
}
