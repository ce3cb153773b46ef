use std::num::NonZeroU64;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use thiserror::Error;

/// The largest time to live: 2^40 - 1 milliseconds, about 34.8 years.
const MAX_TTL_MILLIS: u64 = (1 << 40) - 1;

/// The error for a duration that is not a valid [`Ttl`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Error)]
#[error("the time to live must be between 1 ms and 2^40 - 1 ms, but is {0:?}")]
pub struct InvalidTtl(Duration);

/// The time to live of a TTL node, in whole milliseconds.
///
/// The node is deleted when it has no children and its data was last set longer ago than this.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
#[serde(try_from = "u64")]
pub struct Ttl(NonZeroU64);

/// Checks a time to live that arrives from a client.
impl TryFrom<u64> for Ttl {
    type Error = InvalidTtl;

    fn try_from(millis: u64) -> Result<Self, InvalidTtl> {
        Self::new(Duration::from_millis(millis))
    }
}

impl Ttl {
    /// Creates a time to live from `duration`, rounded down to milliseconds.
    ///
    /// # Errors
    ///
    /// Returns an error if the result is zero or more than 2^40 - 1 milliseconds.
    pub fn new(duration: Duration) -> Result<Self, InvalidTtl> {
        u64::try_from(duration.as_millis())
            .ok()
            .filter(|millis| *millis <= MAX_TTL_MILLIS)
            .and_then(NonZeroU64::new)
            .map(Self)
            .ok_or(InvalidTtl(duration))
    }

    /// Returns the time to live in milliseconds.
    #[must_use]
    pub const fn as_millis(self) -> u64 {
        self.0.get()
    }
}

/// The lifetime of a node: whether and when it is deleted automatically.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default, Serialize, Deserialize)]
pub enum Lifetime {
    /// The node stays until a client deletes it.
    #[default]
    Persistent,
    /// The node is deleted when the session that created it ends. An ephemeral node cannot have children.
    Ephemeral,
    /// The node is deleted after its last child has been deleted.
    Container,
    /// The node is deleted when it has no children and its data has not been set for this long.
    Ttl(Ttl),
}

/// The kind of node that a create request makes.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default, Serialize, Deserialize)]
pub struct CreateMode {
    /// Whether and when the node is deleted automatically.
    pub lifetime: Lifetime,
    /// Whether a ten-digit sequence number is appended to the name. The number counts the children ever created under
    /// the parent.
    pub sequential: bool,
}

impl CreateMode {
    /// A node that stays until a client deletes it.
    pub const PERSISTENT: Self = Self { lifetime: Lifetime::Persistent, sequential: false };
    /// A node that is deleted when its session ends.
    pub const EPHEMERAL: Self = Self { lifetime: Lifetime::Ephemeral, sequential: false };
    /// Like [`PERSISTENT`](Self::PERSISTENT), with a sequence number appended to the name.
    pub const PERSISTENT_SEQUENTIAL: Self = Self { lifetime: Lifetime::Persistent, sequential: true };
    /// Like [`EPHEMERAL`](Self::EPHEMERAL), with a sequence number appended to the name.
    pub const EPHEMERAL_SEQUENTIAL: Self = Self { lifetime: Lifetime::Ephemeral, sequential: true };
    /// A node that is deleted after its last child has been deleted.
    pub const CONTAINER: Self = Self { lifetime: Lifetime::Container, sequential: false };
}
