use bytes::{BufMut as _, BytesMut};
use quorate::Zxid;

use super::database::Database;
use crate::record::{Decoder, Record as _};

/// The version of the digest that all releases since 3.6 compute.
const VERSION: i32 = 2;

/// The length in bytes of an encoded digest, including its version number.
const LEN: usize = 12;

/// ZooKeeper's own digest of its tree after one transaction. If the tree that was read from ZooKeeper's files has the
/// same digest, nothing is missing or wrong.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct TreeDigest {
    pub(super) zxid: Zxid,
    value: i64,
}

impl TreeDigest {
    /// Computes the digest: the sum of one checksum for each node. Nodes below `/zookeeper` are excluded.
    pub(super) fn compute(zxid: Zxid, database: &Database) -> Self {
        let mut stat = BytesMut::new();
        let mut value = 0_i64;
        for (path, node) in database.nodes().iter().filter(|(path, _)| !path.starts_with("/zookeeper/")) {
            let mut checksum = crc32fast::Hasher::new();
            checksum.update(path.as_bytes());
            checksum.update(node.data.as_deref().unwrap_or_default());
            stat.clear();
            for zxid in [node.stat.czxid, node.stat.mzxid, node.stat.pzxid] {
                zxid.encode(&mut stat);
            }
            for time in [node.stat.ctime, node.stat.mtime] {
                time.encode(&mut stat);
            }
            for version in [node.stat.version, node.stat.cversion, node.stat.aversion] {
                stat.put_i32(version);
            }
            node.stat.owner.encode(&mut stat);
            checksum.update(&stat);
            value = value.wrapping_add(i64::from(checksum.finalize()));
        }
        Self { zxid, value }
    }

    /// Returns whether the remaining bytes of `input` are exactly one digest.
    pub(super) fn is_next(input: &Decoder) -> bool {
        input.remaining() == LEN && input.clone().int() == Ok(VERSION)
    }

    /// Decodes the digest after a transaction. Returns `None` if the digest is missing or has another version.
    pub(super) fn decode(zxid: Zxid, input: &mut Decoder) -> Option<Self> {
        let version = input.int().ok()?;
        let value = input.long().ok()?;
        (version == VERSION).then_some(Self { zxid, value })
    }

    /// Decodes the digest at the end of a snapshot. Returns `None` as [`decode`](Self::decode) does.
    pub(super) fn decode_with_zxid(input: &mut Decoder) -> Option<Self> {
        let zxid = Zxid::decode(input).ok().filter(|zxid| *zxid > Zxid::ZERO)?;
        Self::decode(zxid, input)
    }
}
