use quorate::Zxid;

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
    pub(super) value: i64,
}

impl TreeDigest {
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

    /// Decodes the digest at the end of a snapshot. Returns `None` if the digest is missing, has another version, or has a
    /// zxid of zero.
    pub(super) fn decode_with_zxid(input: &mut Decoder) -> Option<Self> {
        let zxid = Zxid::decode(input).ok().filter(|zxid| *zxid > Zxid::ZERO)?;
        Self::decode(zxid, input)
    }
}
