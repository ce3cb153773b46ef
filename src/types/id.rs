use std::fmt;
use std::hash::{Hash, Hasher};

use serde::{Deserialize, Serialize};

use super::hash::xxh3_seeded;
use super::{EntryId, Lineage};

/// Implements the conversions between an id and its number.
macro_rules! numbered_id {
    ($id:ty) => {
        impl $id {
            /// Creates the id with this number.
            #[must_use]
            pub const fn new(number: u64) -> Self {
                Self(number)
            }

            /// Returns the number.
            #[must_use]
            pub const fn number(self) -> u64 {
                self.0
            }
        }
    };
}

pub(super) use numbered_id;

/// The id of a server, unique in its ensemble. ZooKeeper's `myid`.
///
/// Among candidates with equally fresh histories, the one with the largest id becomes leader.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ServerId(u64);

numbered_id!(ServerId);

impl fmt::Display for ServerId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl fmt::Debug for ServerId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "S{}", self.0)
    }
}

/// The configured id of an ensemble, the same on all its servers. Not to be confused with `EnsembleId`, which is generated at random.
///
/// A server refuses data and connections of an ensemble with another id.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ClusterId(u64);

numbered_id!(ClusterId);

impl fmt::Display for ClusterId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:#018x}", self.0)
    }
}

impl fmt::Debug for ClusterId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "C{:x}", self.0)
    }
}

/// The random id of an ensemble.
///
/// The leader that founds the ensemble generates the id, and every server stores the id with its data. So the histories
/// of two ensembles never mix, even if their servers have the same configuration.
///
/// Restored data has the id of a *copy* until an ensemble is founded from it. That id depends only on the data, and its
/// lower half is zero. The founder draws the lower half. So servers with the same copy recognise each other, and also
/// the ensemble that was founded without them.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct EnsembleId(u64);

numbered_id!(EnsembleId);

impl EnsembleId {
    /// What a server claims if it has a history, but no id: the release that wrote the data had none, or the id was lost.
    /// No ensemble has this id.
    pub(crate) const UNNAMED: Self = Self(0);
    const FROM_COPY: u64 = 1 << 63;
    const LOWER_HALF: u64 = u32::MAX as u64;

    /// Returns the id of the copy whose data has this hash.
    pub(crate) const fn of_copy(hash: u64) -> Self {
        Self((hash | Self::FROM_COPY) & !Self::LOWER_HALF)
    }

    /// Returns the id of a copy that was restored or recovered, and whose history ends with `last`. Any later leader can compute it
    /// again, and so [knows](Self::was_restored) that the sessions in the copy are over. An imported copy has a different id.
    pub(crate) fn of_restored(last: EntryId) -> Self {
        let zxid = xxh3_seeded(last.leadership.number(), &last.zxid.as_u64().to_be_bytes());
        Self::of_copy(xxh3_seeded(zxid, b"restored"))
    }

    /// Returns whether this ensemble, which has this history, was bootstrapped from a [restored](Self::of_restored) copy.
    pub(crate) fn was_restored(self, history: &Lineage) -> bool {
        self.origin().is_some_and(|copy| history.ends().any(|end| Self::of_restored(end) == copy))
    }

    /// Returns the id for a new ensemble, which is founded from `copy` or without one. The passwords of sessions contain the lower half.
    /// It differs from that of the copy's old ensemble even if the host uses the same seed again.
    pub(crate) fn draw(copy: Option<Self>, random: u64) -> Self {
        match copy {
            Some(copy) => Self(copy.0 | ((random ^ (copy.0 >> 32)) & Self::LOWER_HALF).max(1)),
            None => Self((random & !Self::FROM_COPY).max(1)),
        }
    }

    /// Returns the id of the copy from which this ensemble may have been founded.
    pub(crate) fn origin(self) -> Option<Self> {
        (self.0 & Self::FROM_COPY != 0).then(|| Self::of_copy(self.0))
    }

    /// Returns whether this is the id of a copy, and not of an ensemble.
    pub(crate) fn is_copy(self) -> bool {
        self.origin() == Some(self)
    }

    /// Returns whether servers with these two ids must not work together.
    pub(crate) fn is_foreign_to(self, other: Self) -> bool {
        if self == Self::UNNAMED || other == Self::UNNAMED {
            return self.is_copy() || other.is_copy();
        }
        self != other && self.origin() != Some(other) && other.origin() != Some(self)
    }
}

impl fmt::Display for EnsembleId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

impl fmt::Debug for EnsembleId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "E{self}")
    }
}

/// The id of a session: the zxid of the transaction that created it, so it is never used again in the same ensemble.
/// Sessions that were imported from ZooKeeper keep their ids, which are not zxids.
///
/// The id is not secret; the [`Password`] is.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct SessionId(u64);

impl SessionId {
    /// No session. Transactions that the quorum creates by itself have this id, unless they close a session.
    pub const NONE: Self = Self(0);

    /// Creates the id from its 64-bit form.
    #[must_use]
    pub const fn from_u64(bits: u64) -> Self {
        Self(bits)
    }

    /// Returns the 64-bit form, as in ZooKeeper's protocol.
    #[must_use]
    pub const fn as_u64(self) -> u64 {
        self.0
    }
}

impl fmt::Display for SessionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:#x}", self.0)
    }
}

impl fmt::Debug for SessionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// The secret with which a client resumes its session: 12 random bytes, and 4 that identify the ensemble.
///
/// The leader generates the password and stores it in the transaction that creates the session. `Debug` output never
/// contains it.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub struct Password([u8; 16]);

impl Password {
    /// Creates a password from these bytes.
    #[must_use]
    pub const fn new(bytes: [u8; 16]) -> Self {
        Self(bytes)
    }

    /// Creates a password for a session of this ensemble from random bytes. The last four bytes are replaced by a part of the
    /// ensemble's id, so that a server can recognise a client from another ensemble.
    #[must_use]
    pub(crate) fn for_ensemble(ensemble: EnsembleId, mut random: [u8; 16]) -> Self {
        if let Some(last) = random.last_chunk_mut() {
            *last = Self::mark(ensemble);
        }
        Self(random)
    }

    /// Returns whether this may be the password of a session that was opened in this ensemble.
    #[must_use]
    pub(crate) fn is_from(&self, ensemble: EnsembleId) -> bool {
        self.0.last_chunk() == Some(&Self::mark(ensemble))
    }

    fn mark(ensemble: EnsembleId) -> [u8; 4] {
        let [mark @ .., _, _, _, _] = ensemble.number().to_le_bytes();
        mark
    }

    /// Returns the bytes. Only the client that owns the session may see them.
    #[must_use]
    pub const fn as_bytes(&self) -> &[u8; 16] {
        &self.0
    }
}

/// Compares in constant time, so that the duration of a failed attempt reveals nothing about the password.
impl PartialEq for Password {
    fn eq(&self, other: &Self) -> bool {
        subtle::ConstantTimeEq::ct_eq(&self.0[..], &other.0[..]).into()
    }
}

impl Eq for Password {}

impl Hash for Password {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.0.hash(state);
    }
}

impl fmt::Debug for Password {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Password(..)")
    }
}

/// The id of a client's connection to a server.
///
/// A session that reconnects or moves gets a new `ClientId`. An id is meaningful only on the server that assigned it, and
/// is not reused until that server restarts.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub struct ClientId(u64);

numbered_id!(ClientId);

/// The sequence number of a write in its session: 1, 2, 3 … for as long as the session exists, also across reconnects.
///
/// A write that is sent again with the same id is not executed again. The client receives the result of the first execution.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default, Serialize, Deserialize)]
pub struct RequestId(u64);

numbered_id!(RequestId);

impl RequestId {
    /// Returns the id of the next write.
    #[must_use]
    pub const fn next(self) -> Self {
        Self(self.0.saturating_add(1))
    }
}
