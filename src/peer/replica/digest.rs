use serde::{Deserialize, Serialize};

use super::ReplicatedState;

/// The version of the digest algorithm. Increment it whenever the hashed data or the way of hashing changes.
const VERSION: u16 = 1;

/// The digest of a state, as servers exchange it and snapshots contain it.
///
/// Digests of different versions cannot be compared. So during an upgrade to a new version, a server takes no snapshots
/// until a quorum uses the same digest version.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(in super::super) struct Digest {
    version: u16,
    sum: u64,
}

impl Digest {
    pub(in super::super) fn new(state: &ReplicatedState) -> Self {
        Self { version: VERSION, sum: state.digest() }
    }

    pub(in super::super) fn sum(self) -> u64 {
        self.sum
    }

    /// Returns a digest for tests.
    #[cfg(test)]
    pub(in super::super) fn example() -> Self {
        Self { version: 1, sum: 2 }
    }

    /// Returns whether the digests prove that the states differ. Returns `false` if the digest versions differ.
    pub(in super::super) fn differs_from(self, other: Self) -> bool {
        self.version == other.version && self.sum != other.sum
    }
}
