use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::types::{EntryId, Epoch, LeadershipId, LogOp, Membership, VoterList, Zxid};

/// The zxids that a storage contains, without the data. This is enough to validate a step (a `LogOp`) before anything
/// is written.
///
/// A history has no gaps, so the entries of one epoch have consecutive counters and are stored as one range. The size of an
/// outline depends on the number of epochs, not on the number of entries.
///
/// Hosts store it inside a [`Catalog`](super::Catalog), so its fields are a format.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Outline {
    pub(crate) accepted: Epoch,
    pub(crate) current: Epoch,
    /// Everything up to this zxid is committed.
    committed: Zxid,
    start: Zxid,
    runs: Vec<Run>,
    snapshots: BTreeSet<Zxid>,
}

/// Consecutive entries of one epoch.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct Run {
    first: Zxid,
    last: Zxid,
    leadership: LeadershipId,
}

impl Outline {
    /// Returns the outline of an empty log that starts after `start`.
    pub(crate) fn starting_at(start: Zxid) -> Self {
        Self { start, ..Self::default() }
    }

    /// Applies a step if it is valid. Otherwise returns the reason and changes nothing.
    ///
    /// The rules are those of ZAB: entries leave no gap, epochs never decrease, the current epoch is at most the
    /// accepted one, and after every step the state can be rebuilt from a snapshot or from the first entry.
    pub(crate) fn apply(&mut self, op: &LogOp) -> Result<(), String> {
        match op {
            LogOp::AcceptedEpoch(epoch) => self.apply_accepted(*epoch),
            LogOp::CurrentEpoch(epoch) => self.apply_current(*epoch),
            LogOp::Membership(membership) => check_membership(membership),
            LogOp::Append(entries) => {
                let mut next = self.clone();
                for entry in entries {
                    next.push(entry.id())?;
                }
                *self = next;
                Ok(())
            }
            LogOp::Committed(zxid) => {
                self.add_committed(*zxid);
                Ok(())
            }
            LogOp::Conflict(_) | LogOp::BackUpAfter(_) => Ok(()),
            LogOp::TruncateAfter(zxid) => self.apply_truncation(*zxid),
            LogOp::ResetTo(zxid) => self.apply_reset(*zxid),
            LogOp::PurgeUpTo(zxid) => {
                self.purge(*zxid, 1);
                Ok(())
            }
        }
    }

    /// Adds the next entry.
    pub(crate) fn push(&mut self, entry: EntryId) -> Result<(), String> {
        let EntryId { zxid, leadership } = entry;
        let tip = self.tip();
        if !zxid.follows(tip) {
            return Err(format!("an entry at {zxid} does not follow {tip}, the end of the log"));
        }
        match self.runs.last_mut() {
            Some(run) if run.last.epoch() == zxid.epoch() => {
                if run.leadership != leadership {
                    return Err(format!("the entry at {zxid} and entry {tip} come from different leaders"));
                }
                run.last = zxid;
            }
            _ => self.runs.push(Run { first: zxid, last: zxid, leadership }),
        }
        Ok(())
    }

    /// Adds the entries from `first` to `last`, which have the same epoch. Returns `false`, and changes nothing, if they cannot follow.
    pub(crate) fn push_range(&mut self, first: EntryId, last: Zxid) -> bool {
        let follows = first.zxid.epoch() == last.epoch() && first.zxid <= last && self.push(first).is_ok();
        if follows && let Some(run) = self.runs.last_mut() {
            run.last = last;
        }
        follows
    }

    /// Records that everything up to `zxid` is committed. The log may end before `zxid`.
    pub(crate) fn add_committed(&mut self, zxid: Zxid) {
        self.committed = self.committed.max(zxid);
    }

    /// Returns the last zxid that is known to be committed. This may be the zxid of a snapshot, because snapshots
    /// contain only committed entries.
    pub(crate) fn committed(&self) -> Zxid {
        self.newest_snapshot().unwrap_or_default().max(self.last_committed_entry())
    }

    /// Returns the last log entry that is known to be committed, or zero if the log has no such entry. Only entries
    /// after it may be truncated.
    ///
    /// A power cut may have lost the entry at the recorded commit point. Then the result is the last entry before that
    /// point that is still in the log.
    pub(crate) fn last_committed_entry(&self) -> Zxid {
        let run = self.runs.iter().rev().find(|run| run.first <= self.committed);
        run.map_or(Zxid::ZERO, |run| run.last.min(self.committed))
    }

    /// Returns the last entry of each epoch, up to `zxid`, which must be in the history.
    pub(crate) fn epoch_ends(&self, zxid: Zxid) -> Vec<EntryId> {
        let runs = self.runs.iter().take_while(|run| run.first <= zxid);
        runs.map(|run| EntryId { zxid: run.last.min(zxid), leadership: run.leadership }).collect()
    }

    /// Adds a complete snapshot.
    pub(crate) fn add_snapshot(&mut self, zxid: Zxid) {
        self.snapshots.insert(zxid);
    }

    /// Removes a snapshot. Returns whether it was there.
    pub(crate) fn drop_snapshot(&mut self, zxid: Zxid) -> bool {
        self.snapshots.remove(&zxid)
    }

    /// Removes the entries and snapshots that are obsolete after a purge up to `zxid`. Keeps the newest `keep`
    /// snapshots at or before `zxid`.
    pub(crate) fn purge(&mut self, zxid: Zxid, keep: usize) {
        let oldest_kept = self.usable_snapshots().rev().filter(|at| *at <= zxid).take(keep.max(1)).last();
        let Some(oldest_kept) = oldest_kept else { return };
        self.snapshots = self.snapshots.split_off(&oldest_kept);
        self.cut_front(oldest_kept);
    }

    /// Removes the entries up to `zxid`, which must be in the history.
    pub(crate) fn cut_front(&mut self, zxid: Zxid) {
        self.start = self.start.max(zxid);
        self.runs.retain(|run| run.last > zxid);
        if let Some(run) = self.runs.first_mut()
            && run.first <= zxid
            && let Some(next) = zxid.next()
        {
            run.first = next;
        }
    }

    /// Returns the zxid before the first entry.
    pub(crate) fn start(&self) -> Zxid {
        self.start
    }

    /// Returns the zxid of the last entry, or the start if there are no entries.
    pub(crate) fn tip(&self) -> Zxid {
        self.runs.last().map_or(self.start, |run| run.last)
    }

    /// Returns whether `zxid` is in the history: its start, or an entry.
    pub(crate) fn contains(&self, zxid: Zxid) -> bool {
        zxid == self.start || self.runs.iter().any(|run| run.first <= zxid && zxid <= run.last)
    }

    /// Returns whether there is a complete snapshot at `zxid`. The snapshot may belong to another history, in which case
    /// only a reset can make it usable.
    pub(crate) fn has_snapshot(&self, zxid: Zxid) -> bool {
        self.snapshots.contains(&zxid)
    }

    /// Returns all complete snapshots.
    pub(crate) fn snapshots(&self) -> impl DoubleEndedIterator<Item = Zxid> + '_ {
        self.snapshots.iter().copied()
    }

    /// Returns the snapshots that belong to this history. Any other snapshot comes from another history, or is ahead
    /// of the log, and is not part of the state.
    pub(crate) fn usable_snapshots(&self) -> impl DoubleEndedIterator<Item = Zxid> + '_ {
        self.snapshots().filter(|at| self.contains(*at))
    }

    /// Returns the newest snapshot that belongs to this history.
    pub(crate) fn newest_snapshot(&self) -> Option<Zxid> {
        self.usable_snapshots().next_back()
    }

    fn apply_accepted(&mut self, epoch: Epoch) -> Result<(), String> {
        if epoch < self.accepted {
            return Err(format!("epoch {epoch} is older than the accepted epoch {}", self.accepted));
        }
        self.accepted = epoch;
        Ok(())
    }

    fn apply_current(&mut self, epoch: Epoch) -> Result<(), String> {
        if epoch < self.current {
            return Err(format!("epoch {epoch} is older than the current epoch {}", self.current));
        }
        if epoch > self.accepted {
            return Err(format!("epoch {epoch} cannot be current: only {} was accepted", self.accepted));
        }
        self.current = epoch;
        Ok(())
    }

    fn apply_truncation(&mut self, zxid: Zxid) -> Result<(), String> {
        if !self.contains(zxid) {
            return Err(format!("cannot truncate after {zxid}: the log does not contain it"));
        }
        let committed = self.last_committed_entry();
        if zxid < committed {
            return Err(format!("cannot truncate after {zxid}: {committed} is committed"));
        }
        if self.start != Zxid::ZERO && !self.usable_snapshots().any(|at| at <= zxid) {
            return Err(format!("cannot truncate after {zxid}: the oldest snapshot is newer"));
        }
        self.runs.retain(|run| run.first <= zxid);
        if let Some(run) = self.runs.last_mut() {
            run.last = run.last.min(zxid);
        }
        self.snapshots.retain(|at| *at <= zxid);
        Ok(())
    }

    fn apply_reset(&mut self, zxid: Zxid) -> Result<(), String> {
        if !self.has_snapshot(zxid) {
            return Err(format!("cannot reset to {zxid}: no snapshot of it was saved"));
        }
        let committed = self.last_committed_entry();
        if zxid < committed {
            return Err(format!("cannot reset to {zxid}: {committed} is committed"));
        }
        self.start = zxid;
        self.committed = zxid;
        self.runs.clear();
        self.snapshots.retain(|at| *at == zxid);
        Ok(())
    }
}

fn check_membership(membership: &Membership) -> Result<(), String> {
    let mut lists = membership.previous.iter().chain([&membership.voters]);
    if lists.any(|list| list.len() > VoterList::MAX_LEN) {
        return Err(format!("a list has more than {} voters", VoterList::MAX_LEN));
    }
    Ok(())
}
