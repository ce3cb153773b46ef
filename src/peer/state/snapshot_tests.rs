//! Tests that encode snapshots and restore them, intact or corrupted.

use std::assert_matches;

use bytes::Bytes;
use proptest::collection::vec;
use proptest::prelude::*;

use super::{Header, SnapshotWriter};
use crate::codec::{self, CodecError};
use crate::peer::{Ensemble, PeerConfig, ReplicatedState, RestoreError, StateRestore, UnsupportedLevel};
use crate::types::{
    Acl, ClusterId, Epoch, Lifetime, NumberedRequest, Password, RequestId, ServerId, SessionId,
    SnapshotChunk, Transaction, Txn, VersionRange, WallTime, Zxid,
};

fn config() -> PeerConfig {
    PeerConfig::new(ClusterId::new(7), ServerId::new(1), Ensemble::majority([ServerId::new(1)]), [1; 32])
}

/// Returns a state with a session, a persistent node, a read-only ephemeral node, and the answers to both creates.
fn sample() -> ReplicatedState {
    let mut state = ReplicatedState::new(&config());
    let session = SessionId::from_u64(Zxid::new(Epoch::new(1), 1).as_u64());
    let create = |path: &str, acl, lifetime| {
        let data = Some(Bytes::copy_from_slice(path.as_bytes()));
        Txn::Create { path: path.parse().unwrap(), data, acl, lifetime }
    };
    let txns = [
        Txn::CreateSession { timeout_millis: 900, password: Password::new([5; 16]) },
        create("/a", Acl::open(), Lifetime::Persistent),
        create("/a/ä", Acl::read_only(), Lifetime::Ephemeral),
    ];
    for (txn, counter) in txns.into_iter().zip(1..) {
        let id = RequestId::new(counter.into());
        let acknowledged_below = RequestId::new(1);
        let request = Some(NumberedRequest { id, acknowledged_below });
        let time = WallTime::from_millis(counter.into());
        let transaction = Transaction { session, time, origin: None, request, txn };
        state.apply(Zxid::new(Epoch::new(1), counter), &transaction, &mut Vec::new()).result.unwrap();
    }
    state
}

fn save(state: &mut ReplicatedState, max: usize) -> Vec<u8> {
    let mut writer = SnapshotWriter::begin(state, state.lineage.clone());
    let mut saved = Vec::new();
    loop {
        let chunk = writer.next_chunk(state, max).unwrap();
        assert!((1..=max).contains(&chunk.bytes.len()) && chunk.offset == saved.len() as u64);
        saved.extend_from_slice(&chunk.bytes);
        if chunk.last {
            assert!(state.is_intact());
            return saved;
        }
    }
}

fn saved() -> Vec<u8> {
    save(&mut sample(), 1 << 20)
}

fn load(bytes: &[u8], max: usize) -> Result<ReplicatedState, RestoreError> {
    let mut restore = StateRestore::new(&config());
    for (part, offset) in bytes.chunks(max).zip((0..).step_by(max)) {
        let bytes = Bytes::copy_from_slice(part);
        restore.feed(&SnapshotChunk { zxid: Zxid::ZERO, offset, bytes, last: false })?;
    }
    restore.finish()
}

#[test]
fn snapshot_restores_the_same_state_for_any_chunk_size() {
    let mut state = sample();
    for max in [1, 2, 7, 64, 1_000] {
        let copy = load(&save(&mut state, max), max).unwrap();
        assert_eq!((copy.applied(), copy.digest()), (state.applied(), state.digest()));
        assert_eq!((copy.tree.len(), copy.sessions.len(), &copy.lineage), (6, 1, &state.lineage));
    }
}

#[test]
fn invalid_snapshot_is_refused_with_a_reason() {
    let whole = saved();
    let error = |bytes: &[u8]| load(bytes, 100).unwrap_err();
    for len in 0..whole.len() {
        assert_matches!(error(&whole[..len]), RestoreError::Truncated | RestoreError::Digest { .. }, "{len}");
    }
    assert_eq!(error(&[&whole[..], &[0]].concat()), RestoreError::Truncated);
    assert_eq!(error(&[&whole[..], &[0xff; 4]].concat()), CodecError::TooLong(u32::MAX as usize).into());
    assert_eq!(error(b"\0\0\0\x08ZSTATE\0\x01"), RestoreError::Header);
    assert_eq!(error(b"\0\0\0\x07QSTATE\0"), RestoreError::Header);
    let unsupported = UnsupportedLevel { level: 8, supported: VersionRange::new(1, 7) };
    assert_eq!(error(b"\0\0\0\x08QSTATE\0\x08"), unsupported.into());
    let repeated = SnapshotChunk { zxid: Zxid::ZERO, offset: 5, bytes: Bytes::new(), last: false };
    let gap = RestoreError::Gap { expected: 0, found: 5 };
    assert_eq!(StateRestore::new(&config()).feed(&repeated), Err(gap));
}

/// Returns the byte offset of the digest version in a snapshot.
fn digest_version_at(saved: &[u8]) -> usize {
    let header: Header = codec::decode(&saved[4..4 + usize::from(saved[3])]).unwrap();
    4 + codec::encode(&(header.magic, header.feature_level, header.zxid)).unwrap().len()
}

#[test]
fn digest_of_another_version_is_not_compared() {
    let mut bytes = saved();
    let at = digest_version_at(&bytes);
    bytes[at + 3] ^= 1;
    assert_matches!(load(&bytes, 100), Err(RestoreError::Digest { .. }));
    bytes[at] += 1;
    assert_eq!(load(&bytes, 100).unwrap().digest(), sample().digest());
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(500))]

    #[test]
    fn arbitrary_bytes_are_refused_without_a_panic(bytes in vec(any::<u8>(), 0..300), max in 1..50_usize) {
        prop_assert!(load(&bytes, max).is_err());
        // Prepend a valid header, so that the rest is read as nodes.
        let header_len = 4 + usize::from(saved()[3]);
        prop_assert!(load(&[&saved()[..header_len], &bytes].concat(), max).is_err());
    }

    #[test]
    fn damaged_snapshot_never_panics_or_restores_a_different_state(
        damage in vec((any::<prop::sample::Index>(), any::<u8>()), 1..4),
        max in 1..400_usize,
    ) {
        let mut bytes = saved();
        let version_at = digest_version_at(&bytes);
        for (at, byte) in damage {
            let at = at.index(bytes.len());
            // Keep the digest's version intact. With a different version, the restore would skip the digest check, and
            // only the storage and network checksums could detect the remaining damage.
            if at != version_at {
                bytes[at] = byte;
            }
        }
        if let Ok(state) = load(&bytes, max) {
            prop_assert_eq!(state.digest(), sample().digest());
        }
    }
}
