//! The parts that a host stores by itself. Their bytes in `saved_parts/` must stay readable.

use quorate::session::Sessions;
use quorate::storage::Catalog;
use quorate::tree::{Tree, TreeLimits};
use quorate::types::{LeadershipId, Lifetime, LogEntry, LogOp, Password, SnapshotChunk, Txn, WriteBatch};
use quorate::{Acl, Epoch, SessionId, WallTime, ZnodePath, Zxid, codec};

const SESSION: SessionId = SessionId::from_u64(7);

fn zxid(counter: u32) -> Zxid {
    Zxid::new(Epoch::new(1), counter)
}

/// Returns the bytes of a file, after creating it if it is new.
fn stored(name: &str, bytes: &[u8]) -> Vec<u8> {
    let file = format!("{}/tests/library/saved_parts/{name}", env!("CARGO_MANIFEST_DIR"));
    if std::env::var_os("QUORATE_REWRITE").is_some() && !std::fs::exists(&file).unwrap() {
        std::fs::write(&file, bytes).unwrap();
    }
    std::fs::read(file).unwrap()
}

/// Returns each shorter prefix, and a copy with a flipped bit for each byte.
fn damaged(bytes: &[u8]) -> impl Iterator<Item = Vec<u8>> {
    (0..bytes.len())
        .flat_map(|at| [bytes[..at].to_vec(), [&bytes[..at], &[bytes[at] ^ 4], &bytes[at + 1..]].concat()])
}

#[test]
fn tree_comes_back_and_any_damage_is_an_error() {
    let (mut tree, restore) =
        (Tree::new(TreeLimits::default()), |bytes: &[u8]| Tree::restore(bytes, TreeLimits::default()));
    for (counter, path, lifetime) in [(1, "/a", Lifetime::Persistent), (2, "/a/b", Lifetime::Ephemeral)] {
        let txn = Txn::Create {
            path: ZnodePath::parse(path).unwrap(),
            data: Some(path.into()),
            acl: Acl::open(),
            lifetime,
        };
        tree.apply(zxid(counter), SESSION, WallTime::from_millis(5), &txn, &mut Vec::new()).unwrap();
    }
    let saved = tree.save();
    for copy in [restore(&saved).unwrap(), restore(&stored("tree-1", &saved)).unwrap()] {
        assert_eq!((copy.digest(), copy.ephemerals_of(SESSION).len()), (tree.digest(), 1));
    }
    assert!(damaged(&saved).all(|bytes| restore(&bytes).is_err()));
    assert!(restore(&Sessions::new().save()).is_err());
}

#[test]
fn sessions_come_back_and_any_damage_is_an_error() {
    let mut sessions = Sessions::new();
    sessions.create(SESSION, 4_000, Password::new([3; 16]));
    let saved = sessions.save();
    for bytes in [&saved, &*stored("sessions-1", &saved)] {
        assert_eq!(Sessions::restore(bytes).unwrap().digest(), sessions.digest());
    }
    assert!(damaged(&saved).all(|bytes| Sessions::restore(&bytes).is_err()));
}

#[test]
fn catalog_comes_back_by_position_and_by_name() {
    let mut catalog = Catalog::default();
    let entry =
        |counter| LogEntry { zxid: zxid(counter), leadership: LeadershipId::new(9), payload: "".into() };
    let ops = vec![LogOp::AcceptedEpoch(Epoch::new(2)), LogOp::Append(vec![entry(1), entry(2)])];
    drop(catalog.write(WriteBatch { ops }).unwrap());
    for last in [true, false] {
        drop(
            catalog
                .save_snapshot(SnapshotChunk { zxid: zxid(1), offset: 0, bytes: "state".into(), last })
                .unwrap(),
        );
    }
    let json = stored("catalog-1.json", &serde_json::to_vec(&catalog).unwrap());
    assert_eq!(serde_json::from_slice::<Catalog>(&json).unwrap(), catalog);
    assert_eq!(codec::decode(&stored("catalog-1", &codec::encode(&catalog).unwrap())), Ok(catalog));
}
