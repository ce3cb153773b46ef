use serde::{Deserialize, Serialize};

/// The version of the digest algorithm. Increment it whenever the hashed data or the way of hashing changes.
const VERSION: u16 = 1;

/// This bit of the version marks a digest that includes the whole state of each machine, and not only its replies.
const FULL: u16 = 1 << 15;

/// The digest of a state, as servers exchange it and snapshots contain it.
///
/// Digests of different versions cannot be compared. So during an upgrade to a new version, a server takes no snapshots
/// until a quorum uses the same digest version.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(in crate::peer) struct Digest {
    version: u16,
    sum: u64,
}

impl Digest {
    pub(in crate::peer) fn new(sum: u64) -> Self {
        Self { version: VERSION, sum }
    }

    /// Returns the full digest, with this hash of the machines' states.
    pub(super) fn with_machines(self, hash: u64) -> Self {
        Self { version: self.version | FULL, sum: self.sum.wrapping_add(hash) }
    }

    pub(super) fn is_full(self) -> bool {
        self.version & FULL != 0
    }

    pub(in crate::peer) fn sum(self) -> u64 {
        self.sum
    }

    /// Returns a digest for tests.
    #[cfg(test)]
    pub(in crate::peer) fn example() -> Self {
        Self { version: 1, sum: 2 }
    }

    /// Returns whether the digests prove that the states differ. Returns `false` if the digest versions differ.
    pub(in crate::peer) fn differs_from(self, other: Self) -> bool {
        self.is_comparable_with(other) && self.sum != other.sum
    }

    pub(super) fn is_comparable_with(self, other: Self) -> bool {
        self.version == other.version
    }
}
