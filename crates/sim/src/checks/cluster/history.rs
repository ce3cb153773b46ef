use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use quorate::types::{Epoch, LogEntry, LogOp, Membership, Recovered, WriteBatch, Zxid};

/// The contents of a server's storage, derived from the writes that the server requested.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct History {
    pub(crate) accepted: Epoch,
    pub(crate) current: Epoch,
    pub(crate) membership: Membership,
    /// The zxid before the first entry.
    pub(crate) start: Zxid,
    pub(crate) entries: BTreeMap<Zxid, Bytes>,
    /// The storage may have purged the entries up to this zxid. They stay in `entries` for comparisons.
    pub(crate) purged: Zxid,
    /// The snapshots that were saved and not removed since.
    pub(crate) snapshots: BTreeSet<Zxid>,
}

impl History {
    /// Creates the history that a storage reported. The storage does not report the entries that its snapshot
    /// covers, so these are taken from `before`.
    pub(crate) fn recovered(recovered: &Recovered, before: &Self) -> Self {
        let base = recovered.snapshot.unwrap_or(Zxid::ZERO);
        let start = if before.start <= base { before.start.max(recovered.log_start) } else { base };
        let mut entries: BTreeMap<_, _> = before.entries.range(..=base).map(cloned).collect();
        entries.retain(|zxid, _| *zxid > start);
        entries.extend(recovered.log.iter().map(|entry| (entry.zxid, entry.payload.clone())));
        let snapshots = before.snapshots.iter().copied().filter(|zxid| *zxid <= base);
        Self {
            accepted: recovered.accepted_epoch,
            current: recovered.current_epoch,
            membership: recovered.membership.clone(),
            start,
            purged: recovered.log_start.min(base),
            entries,
            snapshots: snapshots.chain(recovered.snapshot).collect(),
        }
    }

    /// Updates `snapshots` and `purged` from `recovered`, which matches this history. The recovered log may be longer
    /// than required: the storage keeps old entries in case a snapshot is damaged.
    pub(crate) fn update_snapshots(&mut self, recovered: &Recovered) {
        let base = recovered.snapshot.unwrap_or(Zxid::ZERO);
        self.purged = recovered.log_start.min(base);
        self.snapshots.retain(|zxid| *zxid <= base);
        self.snapshots.extend(recovered.snapshot);
    }

    /// Returns the zxid of the last entry.
    pub(crate) fn tip(&self) -> Zxid {
        self.entries.last_key_value().map_or(self.start, |(zxid, _)| *zxid)
    }

    /// Returns whether the history includes the transaction at `zxid`, as an entry or before the first entry.
    pub(crate) fn covers(&self, zxid: Zxid) -> bool {
        zxid <= self.start || self.entries.contains_key(&zxid)
    }

    /// Returns the last zxid that may be missing from the log and must therefore be covered by a snapshot. Returns
    /// `Zxid::ZERO` if the log is complete, and `None` if a snapshot is needed but none covers that zxid.
    pub(crate) fn held_by_snapshot(&self) -> Option<Zxid> {
        let gone = self.start.max(self.purged);
        let is_held = gone == Zxid::ZERO || self.snapshots.range(gone..).next().is_some();
        is_held.then_some(gone)
    }

    pub(crate) fn apply(&mut self, batch: &WriteBatch) {
        for op in &batch.ops {
            self.apply_op(op);
        }
    }

    pub(crate) fn apply_op(&mut self, op: &LogOp) {
        match op {
            LogOp::AcceptedEpoch(epoch) => self.accepted = *epoch,
            LogOp::CurrentEpoch(epoch) => self.current = *epoch,
            LogOp::Membership(membership) => self.membership.clone_from(membership),
            LogOp::Append(entries) => {
                self.entries.extend(entries.iter().map(|entry| (entry.zxid, entry.payload.clone())));
            }
            LogOp::TruncateAfter(last) => {
                self.entries.retain(|zxid, _| zxid <= last);
                self.snapshots.retain(|zxid| zxid <= last);
            }
            LogOp::ResetTo(snapshot) => {
                self.entries.clear();
                self.snapshots.retain(|zxid| zxid == snapshot);
                self.start = *snapshot;
                self.purged = Zxid::ZERO;
            }
            LogOp::Committed(_) | LogOp::Conflict(_) | LogOp::BackUpAfter(_) => {}
            LogOp::PurgeUpTo(zxid) => self.purged = self.purged.max(*zxid),
        }
    }

    /// Returns the entries after `after` and up to `last`.
    pub(crate) fn between(&self, after: Zxid, last: Zxid) -> impl Iterator<Item = (Zxid, &Bytes)> {
        let empty = after >= last;
        let bounds = (std::ops::Bound::Excluded(after), std::ops::Bound::Included(last.max(after)));
        // `BTreeMap::range` panics on an empty range only if both ends are excluded. Here one is included.
        (!empty).then(|| self.entries.range(bounds)).into_iter().flatten().map(|(zxid, bytes)| (*zxid, bytes))
    }

    /// Returns whether `recovered` has the same epochs, membership and last zxid as this history, and the same entries
    /// after the recovered snapshot.
    pub(crate) fn matches(&self, recovered: &Recovered) -> bool {
        let base = recovered.snapshot.unwrap_or(Zxid::ZERO);
        self.accepted == recovered.accepted_epoch
            && self.current == recovered.current_epoch
            && self.membership == recovered.membership
            && self.tip() == recovered.tip()
            && base >= self.start
            && self.between(base, self.tip()).eq(recovered.log.iter().map(as_pair))
    }

    /// Applies `batch` to a copy of this history, step by step, until the copy matches `recovered`, and returns the copy.
    /// Returns `None` if it never matches. A step is one appended entry, or one log operation of another kind.
    pub(crate) fn reached_within(&self, batch: &WriteBatch, recovered: &Recovered) -> Option<Self> {
        let mut state = self.clone();
        if state.matches(recovered) {
            return Some(state);
        }
        let one_by_one = batch.ops.iter().flat_map(|op| match op {
            LogOp::Append(entries) => {
                entries.iter().map(|entry| LogOp::Append(vec![entry.clone()])).collect()
            }
            op => vec![op.clone()],
        });
        for op in one_by_one {
            state.apply_op(&op);
            if state.matches(recovered) {
                return Some(state);
            }
        }
        None
    }

    /// Returns whether `recovered` matches this history after zero or more steps of `batch` have been applied. A step is
    /// one appended entry, or one log operation of another kind.
    pub(crate) fn matches_within(&self, batch: &WriteBatch, recovered: &Recovered) -> bool {
        // Try `matches` first: it nearly always succeeds, and unlike `reached_within` it does not copy the history.
        self.matches(recovered) || self.reached_within(batch, recovered).is_some()
    }
}

fn cloned((zxid, bytes): (&Zxid, &Bytes)) -> (Zxid, Bytes) {
    (*zxid, bytes.clone())
}

fn as_pair(entry: &LogEntry) -> (Zxid, &Bytes) {
    (entry.zxid, &entry.payload)
}

#[cfg(test)]
mod tests {
    use quorate::types::{DiskState, LeadershipId};

    use super::*;

    fn entry(counter: u32) -> LogEntry {
        LogEntry {
            zxid: Zxid::new(Epoch::new(1), counter),
            leadership: LeadershipId::new(1),
            payload: Bytes::from(vec![counter as u8]),
        }
    }

    fn batch(ops: Vec<LogOp>) -> WriteBatch {
        WriteBatch { ops }
    }

    fn recovered(log: Vec<LogEntry>, current: u32) -> Recovered {
        Recovered {
            accepted_epoch: Epoch::new(1),
            current_epoch: Epoch::new(current),
            membership: Default::default(),
            committed: Zxid::ZERO,
            epoch_ends: Vec::new(),
            snapshot: None,
            log_start: Zxid::ZERO,
            log,
            disk_state: DiskState::Intact,
        }
    }

    fn history(entries: Vec<LogEntry>) -> History {
        let mut history = History::default();
        history.apply(&batch(vec![LogOp::AcceptedEpoch(Epoch::new(1)), LogOp::Append(entries)]));
        history
    }

    #[test]
    fn recovery_may_show_any_first_steps_of_an_unconfirmed_batch() {
        let history = history(vec![entry(1)]);
        let batch = batch(vec![LogOp::Append(vec![entry(2), entry(3)]), LogOp::CurrentEpoch(Epoch::new(1))]);
        let all = vec![entry(1), entry(2), entry(3)];
        for shown in 1..=3 {
            assert!(history.matches_within(&batch, &recovered(all[..shown].to_vec(), 0)));
        }
        assert!(history.matches_within(&batch, &recovered(all.clone(), 1)));
        assert!(
            !history.matches_within(&batch, &recovered(all[..2].to_vec(), 1)),
            "the epoch must not become durable before the entries that precede it"
        );
        assert!(!history.matches_within(&batch, &recovered(vec![], 0)), "a durable entry is lost");
        assert!(!history.matches(&recovered(all[..2].to_vec(), 0)), "only the batch has the second entry");
    }

    #[test]
    fn entry_with_other_bytes_does_not_match() {
        let mut forged = entry(1);
        forged.payload = Bytes::from_static(b"forged");
        assert!(!history(vec![entry(1)]).matches(&recovered(vec![forged], 0)));
    }

    #[test]
    fn truncation_and_reset_keep_the_right_entries() {
        let mut history = history(vec![entry(1), entry(2), entry(3)]);
        history.apply_op(&LogOp::TruncateAfter(entry(2).zxid));
        assert_eq!(history.tip(), entry(2).zxid);
        assert!(history.covers(entry(1).zxid) && !history.covers(entry(3).zxid));
        history.apply_op(&LogOp::ResetTo(entry(9).zxid));
        assert_eq!((history.tip(), history.entries.len()), (entry(9).zxid, 0));
        assert!(history.covers(entry(3).zxid));
    }
}
