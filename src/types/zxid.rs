use std::fmt;

use serde::{Deserialize, Serialize};

/// The number of a leadership. Each new leader has a larger epoch than all leaders before it.
///
/// It is the high half of every [`Zxid`] that the leader assigns.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
pub struct Epoch(u32);

impl Epoch {
    /// How many epochs a restored ensemble skips, unless the clock can tell how many are needed. The old ensemble may have had more elections after the backup. The zxids
    /// of those epochs are never reused, so servers can recognise a client that has seen lost transactions.
    const SKIPPED: u32 = 1 << 20;

    /// The epoch of a server that has never followed a leader.
    pub const ZERO: Self = Self(0);

    /// Creates the epoch with this number.
    #[must_use]
    pub const fn new(number: u32) -> Self {
        Self(number)
    }

    /// Returns the number.
    #[must_use]
    pub const fn number(self) -> u32 {
        self.0
    }

    /// Returns the next epoch, or `None` after the largest 32-bit number.
    #[must_use]
    pub const fn next(self) -> Option<Self> {
        match self.0.checked_add(1) {
            Some(number) => Some(Self(number)),
            None => None,
        }
    }

    /// Returns whether this is far beyond the epochs that an ensemble reaches by elections alone.
    pub(crate) const fn is_after_restore(self) -> bool {
        self.0 >= Self::SKIPPED
    }

    /// Returns an epoch that an ensemble in this epoch does not reach by elections.
    pub(crate) const fn after_restore(self) -> Self {
        Self(self.0.saturating_add(Self::SKIPPED))
    }
}

impl fmt::Display for Epoch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl fmt::Debug for Epoch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "e{}", self.0)
    }
}

/// A transaction id: the position of one state change in the total order.
///
/// The high 32 bits are the [`Epoch`] of the leader that proposed it. The low 32 bits count that leader's proposals,
/// from 1. The zxids of a history strictly increase. (ZAB paper, section 3.)
///
/// ```
/// use quorate::{Epoch, Zxid};
///
/// let first = Zxid::new(Epoch::new(3), 1);
/// assert!(first > Zxid::new(Epoch::new(2), 9_000));
/// assert_eq!(first.to_string(), "3.1");
/// assert_eq!(first.next(), Some(Zxid::new(Epoch::new(3), 2)));
/// ```
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
#[doc(alias("revision"))]
pub struct Zxid(u64);

impl Zxid {
    /// The position before the first transaction: the zxid of an empty history.
    pub const ZERO: Self = Self(0);
    /// The largest zxid.
    pub const MAX: Self = Self(u64::MAX);

    /// Returns the zxid of the `counter`-th proposal of `epoch`.
    #[must_use]
    pub const fn new(epoch: Epoch, counter: u32) -> Self {
        Self(((epoch.0 as u64) << 32) | counter as u64)
    }

    /// Creates a zxid from its 64-bit form, as in ZooKeeper's protocol and files.
    #[must_use]
    pub const fn from_u64(bits: u64) -> Self {
        Self(bits)
    }

    /// Returns the 64-bit form.
    #[must_use]
    pub const fn as_u64(self) -> u64 {
        self.0
    }

    /// Returns the epoch in which the transaction was proposed.
    #[must_use]
    pub const fn epoch(self) -> Epoch {
        Epoch((self.0 >> 32) as u32)
    }

    /// Returns the counter: the transaction's position in its epoch, starting at 1.
    #[must_use]
    pub const fn counter(self) -> u32 {
        self.0 as u32
    }

    /// Returns the next zxid of the same epoch, or `None` if the counter is exhausted and a new epoch is needed.
    #[must_use]
    pub const fn next(self) -> Option<Self> {
        if self.counter() == u32::MAX { None } else { Some(Self(self.0 + 1)) }
    }

    /// Returns whether an entry with this zxid may come directly after the entry at `previous`. This zxid must have the
    /// next counter of the same epoch, or be the first zxid of a later epoch.
    #[must_use]
    pub const fn follows(self, previous: Self) -> bool {
        if self.epoch().0 == previous.epoch().0 {
            matches!(previous.next(), Some(next) if next.0 == self.0)
        } else {
            self.epoch().0 > previous.epoch().0 && self.counter() == 1
        }
    }
}

/// Converts to the 64-bit form, which has the same order. Store and compare a fencing token in this form, because its text does not
/// sort: `3.10` is larger than `3.9`.
///
/// ```
/// use quorate::{Epoch, Zxid};
///
/// let [older, newer] = [9, 10].map(|counter| u64::from(Zxid::new(Epoch::new(3), counter)));
/// assert!(older < newer);
/// ```
impl From<Zxid> for u64 {
    fn from(zxid: Zxid) -> Self {
        zxid.as_u64()
    }
}

impl fmt::Display for Zxid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.epoch().0, self.counter())
    }
}

/// Parses `EPOCH.COUNTER`, as a zxid is printed.
impl std::str::FromStr for Zxid {
    type Err = std::num::ParseIntError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (epoch, counter) = text.split_once('.').unwrap_or((text, ""));
        Ok(Self::new(Epoch::new(epoch.parse()?), counter.parse()?))
    }
}

impl fmt::Debug for Zxid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn nothing_follows_the_last_zxid() {
        let last = super::Zxid::from_u64(u64::MAX);
        assert!(!last.follows(last));
    }

    use super::*;

    fn zxid(epoch: u32, counter: u32) -> Zxid {
        Zxid::new(Epoch::new(epoch), counter)
    }

    #[test]
    fn exhausted_counter_has_no_next() {
        assert_eq!(zxid(7, u32::MAX).next(), None);
        assert_eq!(zxid(7, u32::MAX - 1).next(), Some(zxid(7, u32::MAX)));
    }

    #[test]
    fn only_the_next_counter_or_the_first_of_a_later_epoch_follows() {
        assert!(zxid(1, 1).follows(Zxid::ZERO));
        assert!(zxid(1, 2).follows(zxid(1, 1)));
        assert!(zxid(4, 1).follows(zxid(1, 9)));
        assert!(!zxid(1, 3).follows(zxid(1, 1)));
        assert!(!zxid(4, 2).follows(zxid(1, 9)));
        assert!(!zxid(1, 1).follows(zxid(4, 9)));
        assert!(!zxid(2, 0).follows(zxid(1, u32::MAX)));
    }
}
