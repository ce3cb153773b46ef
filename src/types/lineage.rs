use std::collections::VecDeque;
use std::fmt;

use serde::{Deserialize, Serialize};

use super::Zxid;
use super::id::numbered_id;

/// The random id of one leader's attempt to establish an epoch. Every entry of the log contains it.
///
/// Servers that lost data, or were restored from a backup, may not know that an epoch was already used. As a result, a
/// second leader can reuse that epoch. The entries of both leaders have the same zxids, and only this id tells them apart.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct LeadershipId(u64);

numbered_id!(LeadershipId);

impl fmt::Debug for LeadershipId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "L{:x}", self.0)
    }
}

/// The id of a log entry. Unlike a zxid, it is unique even across diverged histories.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct EntryId {
    /// The zxid.
    pub zxid: Zxid,
    /// The leadership in which the entry was proposed.
    pub leadership: LeadershipId,
}

impl EntryId {
    /// Returns whether this entry may come directly after `previous`: its zxid [follows](Zxid::follows), and both
    /// entries have the same leadership if they are in the same epoch.
    #[must_use]
    pub(crate) fn follows(self, previous: Self) -> bool {
        let is_same_epoch = self.zxid.epoch() == previous.zxid.epoch();
        self.zxid.follows(previous.zxid) && (!is_same_epoch || self.leadership == previous.leadership)
    }
}

/// The last entry of each epoch of a history. This is enough to find the last entry in common with another history.
///
/// The entries of an epoch are numbered from 1 without gaps, so the last one implies all others. If two histories share an
/// `EntryId`, they are identical up to that entry, because a server appends the entries of a leader only after it has adopted
/// that leader's initial history.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct Lineage {
    /// In ascending order.
    ends: VecDeque<EntryId>,
    /// Whether the list reaches back to the first entry.
    is_complete: bool,
}

impl Default for Lineage {
    fn default() -> Self {
        Self { ends: VecDeque::new(), is_complete: true }
    }
}

impl Lineage {
    /// How many epochs are kept. With one election per day this covers almost three years.
    const MAX_EPOCHS: usize = 1_024;

    /// Extends the history up to `end`, which is either the next entry or the last entry of the next epoch.
    #[doc(hidden)]
    pub fn push(&mut self, end: EntryId) {
        match self.ends.back_mut() {
            Some(last) if last.zxid.epoch() == end.zxid.epoch() => *last = end,
            _ => self.ends.push_back(end),
        }
        if self.ends.len() > Self::MAX_EPOCHS {
            self.ends.pop_front();
            self.is_complete = false;
        }
    }

    /// Removes all entries after `zxid`, which must be in the history.
    pub(crate) fn truncate(&mut self, zxid: Zxid) {
        while let Some(end) = self.ends.back_mut().filter(|end| end.zxid > zxid) {
            if end.zxid.epoch() == zxid.epoch() {
                end.zxid = zxid;
                break;
            }
            self.ends.pop_back();
        }
    }

    /// Returns the zxid of the last entry.
    #[must_use]
    pub fn tip(&self) -> Zxid {
        self.ends.back().map_or(Zxid::ZERO, |end| end.zxid)
    }

    /// Returns the last entry, if there is one.
    pub(crate) fn last(&self) -> Option<EntryId> {
        self.ends.back().copied()
    }

    /// Returns the last entry of each epoch.
    pub(crate) fn ends(&self) -> impl Iterator<Item = EntryId> {
        self.ends.iter().copied()
    }

    /// Returns whether `entry` may directly follow the last entry of the history.
    #[must_use]
    pub(crate) fn is_followed_by(&self, entry: EntryId) -> bool {
        self.ends.back().map_or(entry.zxid.follows(Zxid::ZERO), |last| entry.follows(*last))
    }

    /// Returns whether `next` comes directly after `previous` in this history. The zxids alone cannot show that, because the first
    /// entry of an epoch [follows](Zxid::follows) every older one.
    pub(crate) fn continues_with(&self, previous: Zxid, next: Zxid) -> bool {
        let is_between = |end: &EntryId| previous < end.zxid && end.zxid < next;
        next.follows(previous) && (next.epoch() == previous.epoch() || !self.ends.iter().any(is_between))
    }

    /// Returns whether the history contains `entry`. The entry must not be older than the epochs that this lineage
    /// keeps.
    #[must_use]
    pub(crate) fn contains(&self, entry: EntryId) -> bool {
        let of_epoch = self.ends.iter().rev().find(|end| end.zxid.epoch() <= entry.zxid.epoch());
        of_epoch.is_some_and(|end| end.leadership == entry.leadership && entry.zxid <= end.zxid)
    }

    /// Returns whether an entry of the history has this zxid. A zxid counts as included if its counter is 0, or if it
    /// is older than all epochs kept in this lineage. Does not tell apart two histories that used the same epoch.
    #[must_use]
    pub fn includes(&self, zxid: Zxid) -> bool {
        let of_epoch = self.ends.iter().rev().find(|end| end.zxid.epoch() <= zxid.epoch());
        // A counter of 0 stands for an epoch without entries. ZooKeeper's clients may have seen such a zxid.
        of_epoch
            .is_none_or(|end| zxid.counter() == 0 || (end.zxid.epoch() == zxid.epoch() && zxid <= end.zxid))
    }

    /// Returns a copy with only the last `epochs` epochs.
    #[must_use]
    pub(crate) fn recent(&self, epochs: usize) -> Self {
        let skipped = self.ends.len().saturating_sub(epochs);
        Self {
            ends: self.ends.iter().skip(skipped).copied().collect(),
            is_complete: self.is_complete && skipped == 0,
        }
    }

    /// Returns the zxid of the last entry that both histories share, or `None` if the lineages do not reach back far enough to find it.
    #[must_use]
    pub(crate) fn common_with(&self, other: &Self) -> Option<Zxid> {
        let mut own = self.ends.iter().rev().peekable();
        for end in other.ends.iter().rev() {
            while own.next_if(|own| own.zxid.epoch() > end.zxid.epoch()).is_some() {}
            if let Some(own) = own.peek().filter(|own| own.leadership == end.leadership) {
                return Some(own.zxid.min(end.zxid));
            }
        }
        (self.is_complete && other.is_complete).then_some(Zxid::ZERO)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::Epoch;

    fn zxid(epoch: u32, counter: u32) -> Zxid {
        Zxid::new(Epoch::new(epoch), counter)
    }

    /// Builds a lineage from the last entry of each epoch, given as `(epoch, counter, leadership)`.
    fn lineage(ends: &[(u32, u32, u64)]) -> Lineage {
        let mut lineage = Lineage::default();
        for (epoch, counter, leadership) in ends {
            lineage
                .push(EntryId { zxid: zxid(*epoch, *counter), leadership: LeadershipId::new(*leadership) });
        }
        lineage
    }

    #[test]
    fn last_common_entry_follows_from_the_ends_of_epochs() {
        let known = lineage(&[(1, 2, 10), (3, 3, 30)]);
        for (other, common) in [
            (lineage(&[(1, 2, 10), (3, 2, 30)]), zxid(3, 2)),
            (lineage(&[(1, 2, 10), (3, 9, 30)]), zxid(3, 3)),
            (lineage(&[(1, 2, 10), (3, 3, 30), (4, 1, 40)]), zxid(3, 3)),
            (lineage(&[(1, 2, 10), (2, 7, 20)]), zxid(1, 2)),
            (lineage(&[(1, 1, 10)]), zxid(1, 1)),
            (lineage(&[]), Zxid::ZERO),
        ] {
            assert_eq!(known.common_with(&other), Some(common), "{other:?}");
            assert_eq!(other.common_with(&known), Some(common), "{other:?}");
        }
    }

    #[test]
    fn epoch_that_two_leaders_used_is_not_common() {
        let first = lineage(&[(1, 2, 10), (2, 5, 20), (3, 4, 30)]);
        let second = lineage(&[(1, 2, 10), (2, 5, 21), (3, 4, 31)]);
        assert_eq!(first.common_with(&second), Some(zxid(1, 2)));
        let other = lineage(&[(1, 2, 11)]);
        assert_eq!(first.common_with(&other), Some(Zxid::ZERO));
    }

    #[test]
    fn zxid_that_a_history_has_never_reached_is_not_included() {
        let known = lineage(&[(2, 5, 20), (4, 1, 40)]);
        for (zxid, is_included) in [
            (zxid(1, 9), true),
            (zxid(2, 5), true),
            (zxid(2, 6), false),
            (zxid(3, 0), true),
            (zxid(3, 1), false),
            (zxid(4, 1), true),
            (zxid(4, 2), false),
        ] {
            assert_eq!(known.includes(zxid), is_included, "{zxid}");
        }
    }

    #[test]
    fn forgotten_epochs_have_no_common_entry() {
        let mut known = Lineage::default();
        for epoch in 1..=Lineage::MAX_EPOCHS as u32 + 1 {
            known.push(EntryId { zxid: zxid(epoch, 1), leadership: LeadershipId::new(epoch.into()) });
        }
        assert_eq!(known.common_with(&lineage(&[(1, 5, 1)])), None);
        assert_eq!(known.common_with(&lineage(&[(2, 5, 2)])), Some(zxid(2, 1)));
        assert_eq!(known.recent(2).common_with(&lineage(&[(2, 5, 2)])), None);
    }

    #[test]
    fn truncated_lineage_ends_at_the_given_entry() {
        for (to, expected) in [
            (zxid(3, 1), lineage(&[(1, 2, 10), (3, 1, 30)])),
            (zxid(1, 2), lineage(&[(1, 2, 10)])),
            (zxid(1, 1), lineage(&[(1, 1, 10)])),
            (Zxid::ZERO, lineage(&[])),
        ] {
            let mut truncated = lineage(&[(1, 2, 10), (3, 3, 30)]);
            truncated.truncate(to);
            assert_eq!(truncated, expected, "{to}");
        }
    }
}
