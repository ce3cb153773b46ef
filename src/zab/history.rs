use std::collections::VecDeque;

use crate::types::{Epoch, Lineage, LogEntry, Recovered, Zxid};

/// The history of a server: its entries, and how many of them are durable, committed and delivered.
///
/// The latest entries are kept in memory, in the *window*: all undelivered entries, plus some delivered entries for
/// learners that lag. For older entries, only the zxids are kept, as one [`Run`] for each epoch.
///
/// Invariants: `base <= delivered <= committed`; the entries have no gap; entries leave the window only once they are durable.
#[derive(Clone, Hash, Debug)]
pub(super) struct History {
    /// The entries after `base`.
    window: VecDeque<LogEntry>,
    /// The zxid of the last entry in `window`, or `base` if the window is empty.
    tip: Zxid,
    base: Zxid,
    /// The index of the window's first entry. Indexes number the entries of the whole history consecutively.
    base_index: u64,
    /// The last entry of each epoch of the whole history.
    lineage: Lineage,
    /// One run for each known epoch, ascending. The runs cover the window and the readable log before it.
    runs: VecDeque<Run>,
    /// The zxid before the first run, if known.
    known_after: Option<Zxid>,
    log_start: Zxid,
    snapshot: Option<Zxid>,
    /// The entries up to this zxid are not sent to learners, although the log may have them.
    withheld: Zxid,
    durable: Zxid,
    committed: Zxid,
    delivery: DeliverWhen,
    /// How many entries of the window may be delivered, including those that are.
    deliverable: usize,
    /// How many entries of the window are delivered.
    delivered: usize,
    /// The size of all entries in the window, in bytes.
    size: usize,
    /// The size of the delivered entries in the window, in bytes.
    delivered_size: usize,
    /// How many entries of the window were submitted to the storage.
    submitted: usize,
    /// How many delivered entries the window may keep.
    limit: usize,
}

/// When a committed entry is delivered.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
enum DeliverWhen {
    /// Once it is durable on this server too.
    Durable,
    /// At once. It stays in the window until it is durable, so the window's limits bound the lead over the disk.
    Committed,
}

/// A contiguous range of entries in one epoch, given by their first and last zxid counters.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
struct Run {
    epoch: Epoch,
    first: u32,
    last: u32,
    /// The index of the first entry.
    index: u64,
}

impl Run {
    fn index_of(&self, counter: u32) -> Option<u64> {
        (self.first..=self.last).contains(&counter).then(|| self.index + u64::from(counter - self.first))
    }

    fn last(&self) -> Zxid {
        Zxid::new(self.epoch, self.last)
    }
}

/// The index of the first entry in the window when a process starts. Indexes extend from here in both directions, so the
/// value is far from both ends of the `u64` range.
const FIRST_INDEX: u64 = 1 << 62;

/// The maximum size of the delivered entries in the window, in bytes.
const MAX_WINDOW_BYTES: usize = 64 << 20;

impl History {
    /// Creates the history of a restarted server. All entries are durable. They count as committed up to the stored
    /// commit point. `lineage` was stored with the newest snapshot.
    pub(super) fn new(recovered: Recovered, lineage: Lineage, limit: usize) -> Self {
        let snapshot = recovered.snapshot.filter(|snapshot| *snapshot > Zxid::ZERO);
        let committed = recovered.committed;
        let base = recovered.prev_log_zxid();
        let mut history = Self {
            window: VecDeque::with_capacity(recovered.log.len()),
            tip: base,
            base,
            base_index: FIRST_INDEX,
            lineage,
            runs: VecDeque::new(),
            known_after: Some(base),
            log_start: recovered.log_start.min(base),
            snapshot,
            withheld: Zxid::ZERO,
            durable: base,
            committed: base,
            delivery: DeliverWhen::Durable,
            deliverable: 0,
            delivered: 0,
            size: 0,
            delivered_size: 0,
            submitted: 0,
            limit,
        };
        for end in &recovered.epoch_ends {
            if end.zxid > history.lineage.tip() {
                history.lineage.push(*end);
            }
        }
        history.seed_runs(recovered.epoch_ends.iter().map(|end| end.zxid).collect());
        for entry in recovered.log {
            // A storage must not report gaps. If one does, the entries after the gap cannot be used.
            if !history.append(entry) {
                break;
            }
        }
        history.durable = history.tip();
        history.submitted = history.window.len();
        if let Some(committed) = history.floor(committed) {
            history.set_committed(committed);
        }
        history
    }

    /// Appends an entry. Returns `false` and changes nothing if the entry does not follow the tip.
    #[inline]
    pub(super) fn append(&mut self, entry: LogEntry) -> bool {
        let zxid = entry.zxid;
        if !zxid.follows(self.tip()) || !self.lineage.is_followed_by(entry.id()) {
            return false;
        }
        self.lineage.push(entry.id());
        match self.runs.back_mut() {
            Some(run) if run.epoch == zxid.epoch() => run.last = zxid.counter(),
            _ => {
                let index = self.base_index + self.window.len() as u64;
                self.runs.push_back(Run {
                    epoch: zxid.epoch(),
                    first: zxid.counter(),
                    last: zxid.counter(),
                    index,
                });
            }
        }
        self.size += entry_size(&entry);
        self.window.push_back(entry);
        self.tip = zxid;
        true
    }

    /// Appends entries. The caller has checked that each one follows the one before it.
    pub(super) fn extend(&mut self, entries: &[LogEntry]) {
        for of_epoch in entries.chunk_by(|one, next| one.zxid.epoch() == next.zxid.epoch()) {
            // Only the first entry of an epoch can start a run. The remaining entries are copied in bulk.
            if let Some((first, rest)) = of_epoch.split_first()
                && self.append(first.clone())
                && let (Some(last), Some(run)) = (rest.last(), self.runs.back_mut())
            {
                run.last = last.zxid.counter();
                self.tip = last.zxid;
                self.lineage.push(last.id());
                self.size += rest.iter().map(entry_size).sum::<usize>();
                self.window.extend(rest.iter().cloned());
            }
        }
    }

    /// Returns copies of the entries that were not yet submitted to the storage, and marks them as submitted.
    pub(super) fn take_unsubmitted(&mut self) -> Vec<LogEntry> {
        let entries = self.window.range(self.submitted..).cloned().collect();
        self.submitted = self.window.len();
        entries
    }

    /// Marks all entries as submitted.
    pub(super) fn mark_submitted(&mut self) {
        self.submitted = self.window.len();
    }

    /// Returns whether some entries were not yet submitted to the storage.
    pub(super) fn has_unsubmitted(&self) -> bool {
        self.submitted < self.window.len()
    }

    /// Returns whether the history may be truncated after `to`: it contains `to`, and no committed entry would be lost.
    pub(super) fn may_truncate(&self, to: Zxid) -> bool {
        to >= self.committed && self.offset(to).is_some()
    }

    /// Removes all entries after `to`. Does nothing if the history [may not be truncated](Self::may_truncate) there.
    pub(super) fn truncate(&mut self, to: Zxid) {
        if to < self.committed {
            return;
        }
        let Some(keep) = self.offset(to) else { return };
        self.size -= self.window.iter().skip(keep).map(entry_size).sum::<usize>();
        self.window.truncate(keep);
        self.tip = to;
        self.submitted = self.submitted.min(keep);
        while let Some(run) = self.runs.back_mut() {
            if run.last() <= to {
                break;
            }
            if run.epoch == to.epoch() && run.first <= to.counter() {
                run.last = to.counter();
                break;
            }
            self.runs.pop_back();
        }
        self.lineage.truncate(to);
        self.durable = self.durable.min(to);
        self.update_deliverable();
    }

    /// Restarts the history from the snapshot at `zxid`, which has this lineage. All entries are dropped.
    pub(super) fn reset_to(&mut self, zxid: Zxid, lineage: Lineage) {
        self.lineage = lineage;
        self.base_index += self.window.len() as u64;
        self.window.clear();
        self.runs.clear();
        self.known_after = Some(zxid);
        self.base = zxid;
        self.tip = zxid;
        self.log_start = zxid;
        self.snapshot = Some(zxid);
        self.withheld = Zxid::ZERO;
        self.durable = self.durable.min(zxid);
        self.committed = zxid;
        self.deliverable = 0;
        self.delivered = 0;
        self.submitted = 0;
        self.size = 0;
        self.delivered_size = 0;
    }

    /// Records that all entries up to `zxid` are durable.
    pub(super) fn set_durable(&mut self, zxid: Zxid) {
        let zxid = zxid.min(self.tip());
        if zxid > self.durable {
            self.durable = zxid;
            self.update_deliverable();
            self.trim();
        }
    }

    /// Records that all entries up to `zxid` are committed. Returns `false` if `zxid` is not in this history.
    pub(super) fn set_committed(&mut self, zxid: Zxid) -> bool {
        if zxid <= self.committed {
            return true;
        }
        if self.offset(zxid).is_none() {
            return false;
        }
        self.committed = zxid;
        self.update_deliverable();
        true
    }

    /// From now on, delivers committed entries before they are durable on this server.
    pub(super) const fn deliver_before_durable(&mut self) {
        self.delivery = DeliverWhen::Committed;
    }

    /// Returns the next entry that is ready, and marks it as delivered.
    #[inline]
    pub(super) fn deliver(&mut self) -> Option<LogEntry> {
        if !self.has_deliverable() {
            return None;
        }
        let entry = self.window.get(self.delivered).cloned()?;
        self.delivered += 1;
        self.delivered_size += entry_size(&entry);
        self.trim();
        Some(entry)
    }

    /// Returns whether an entry is ready to be delivered.
    pub(super) const fn has_deliverable(&self) -> bool {
        self.delivered < self.deliverable && !self.is_overfull()
    }

    /// Returns how many entries are ready to be delivered.
    pub(super) const fn deliverable_count(&self) -> usize {
        self.deliverable.saturating_sub(self.delivered)
    }

    /// Returns the size of the entries that are not delivered yet, in bytes.
    pub(super) const fn undelivered_size(&self) -> usize {
        self.size - self.delivered_size
    }

    /// Records a durable snapshot at `zxid`. Returns the zxid of the previous one.
    pub(super) fn set_snapshot(&mut self, zxid: Zxid) -> Option<Zxid> {
        self.snapshot.replace(zxid)
    }

    /// Records that the snapshot at `zxid` can no longer be read.
    pub(super) fn lose_snapshot(&mut self, zxid: Zxid) {
        self.snapshot.take_if(|snapshot| *snapshot == zxid);
    }

    /// Records that the entries up to `zxid` can no longer be read from the log. `zxid` must be in this history.
    pub(super) fn purge(&mut self, zxid: Zxid) {
        self.log_start = self.log_start.max(zxid);
        self.forget_runs();
    }

    /// Keeps the entries up to the newest snapshot from being sent to learners.
    pub(super) fn withhold_before_snapshot(&mut self) {
        self.withheld = self.snapshot.unwrap_or_default();
    }

    /// Returns entries from the range `(after, limit]`, and their total size. Takes as many entries as fit into
    /// `bytes`, but at least one unless the range is empty. `None` if `after` or `limit` is neither `base` nor in the
    /// window, except that `limit` may lie beyond the tip.
    pub(super) fn entries(&self, after: Zxid, limit: Zxid, bytes: usize) -> Option<(Vec<LogEntry>, usize)> {
        let from = self.offset(after)?;
        let to = if limit >= self.tip() { self.window.len() } else { self.offset(limit)? };
        if from >= to {
            return Some((Vec::new(), 0));
        }
        let mut size = 0;
        let mut count = 0;
        for entry in self.window.range(from..to) {
            let more = size + entry_size(entry);
            if count > 0 && more > bytes {
                break;
            }
            size = more;
            count += 1;
        }
        Some((self.window.range(from..from + count).cloned().collect(), size))
    }

    /// Returns the entry with this zxid, if it is in the window.
    pub(super) fn entry(&self, zxid: Zxid) -> Option<&LogEntry> {
        self.window.get(self.offset(zxid)?.checked_sub(1)?)
    }

    /// Returns the last entry of each epoch.
    pub(super) const fn lineage(&self) -> &Lineage {
        &self.lineage
    }

    /// Returns the zxid of the last entry.
    pub(super) const fn tip(&self) -> Zxid {
        self.tip
    }

    /// Returns the zxid of the last entry that is known to be durable.
    pub(super) const fn durable(&self) -> Zxid {
        self.durable
    }

    /// Returns the zxid of the last entry that is known to be committed.
    pub(super) const fn committed(&self) -> Zxid {
        self.committed
    }

    /// Returns the zxid of the last entry that was delivered.
    pub(super) fn delivered(&self) -> Zxid {
        match self.delivered.checked_sub(1) {
            Some(last) => self.window.get(last).map_or(self.base, |entry| entry.zxid),
            None => self.base,
        }
    }

    /// Returns the zxid before the first entry in memory.
    pub(super) const fn base(&self) -> Zxid {
        self.base
    }

    /// Returns the zxid of the newest durable snapshot.
    pub(super) const fn snapshot(&self) -> Option<Zxid> {
        self.snapshot
    }

    /// Returns the zxid before the first entry that can be read from the log.
    pub(super) const fn log_start(&self) -> Zxid {
        self.log_start
    }

    /// Returns the zxid before the first entry that is still available, in memory or in the log.
    pub(super) fn start(&self) -> Zxid {
        self.log_start.min(self.base)
    }

    /// Returns the zxid before the first entry that a learner can get.
    pub(super) fn sync_start(&self) -> Zxid {
        self.start().max(self.withheld)
    }

    /// Returns the largest zxid of this history that is at most `zxid`, or `None` if that is not known.
    pub(super) fn floor(&self, zxid: Zxid) -> Option<Zxid> {
        for run in self.runs.iter().rev() {
            if run.epoch < zxid.epoch() {
                return Some(run.last());
            }
            if run.epoch == zxid.epoch() && zxid.counter() >= run.first {
                return Some(zxid.min(run.last()));
            }
        }
        if zxid == self.start() {
            return Some(zxid);
        }
        self.known_after.filter(|known| *known <= zxid)
    }

    /// Returns how many of the available entries lie after `zxid`.
    pub(super) fn count_after(&self, zxid: Zxid) -> u64 {
        let count = |run: &Run| {
            let before = if run.epoch == zxid.epoch() { zxid.counter() } else { 0 };
            u64::from(run.last - before.max(run.first.saturating_sub(1)))
        };
        self.runs.iter().filter(|run| run.last() > zxid).map(count).sum()
    }

    /// Returns how many entries of the window are at or before `zxid`. `None` if `zxid` is neither `base` nor in the
    /// window.
    fn offset(&self, zxid: Zxid) -> Option<usize> {
        if zxid == self.base {
            return Some(0);
        }
        let run = self.runs.iter().rev().find(|run| run.epoch <= zxid.epoch())?;
        let index = if run.epoch == zxid.epoch() { run.index_of(zxid.counter())? } else { return None };
        usize::try_from(index.checked_sub(self.base_index)?).ok()?.checked_add(1)
    }

    /// Updates how many entries may be delivered.
    fn update_deliverable(&mut self) {
        // A leader's snapshot and the first entry of an epoch always wait for the disk. So the lead never spans a change of the history.
        let may_lead = self.delivery == DeliverWhen::Committed
            && self.base <= self.durable
            && self.durable.epoch() == self.committed.epoch();
        let up_to = if may_lead { self.committed } else { self.durable.min(self.committed) };
        if let Some(offset) = self.offset(up_to) {
            self.deliverable = offset.max(self.delivered);
        }
    }

    /// Returns whether the window has more delivered entries than it may keep.
    const fn is_overfull(&self) -> bool {
        self.delivered > self.limit || (self.delivered_size > MAX_WINDOW_BYTES && self.delivered > 0)
    }

    /// Drops delivered entries that exceed the window's limits, as far as they are durable.
    #[inline]
    fn trim(&mut self) {
        while self.is_overfull() && self.base < self.durable {
            self.forget_first();
        }
    }

    /// Drops the first entry of the window, which must be a delivered one.
    #[inline]
    fn forget_first(&mut self) {
        let Some(entry) = self.window.pop_front() else { return };
        let readable_before = self.log_start <= self.base;
        self.base = entry.zxid;
        self.base_index += 1;
        self.size -= entry_size(&entry);
        self.delivered_size = self.delivered_size.saturating_sub(entry_size(&entry));
        self.delivered -= 1;
        self.deliverable -= 1;
        self.submitted = self.submitted.saturating_sub(1);
        if !readable_before {
            self.forget_runs();
        }
    }

    /// Drops the runs of entries that are no longer available.
    fn forget_runs(&mut self) {
        let start = self.start();
        let is_known = |run: &Run| run.epoch == start.epoch() && run.index_of(start.counter()).is_some();
        if self.runs.iter().any(is_known) {
            self.known_after = Some(start);
        } else if self.known_after != Some(start) {
            self.known_after = None;
        }
        while let Some(run) = self.runs.front_mut() {
            if run.last() > start {
                if run.epoch == start.epoch() && run.first <= start.counter() {
                    run.index += u64::from(start.counter() - run.first) + 1;
                    run.first = start.counter() + 1;
                }
                break;
            }
            self.runs.pop_front();
        }
    }

    /// Creates the runs for the log before the window. `ends` holds the last zxid of each epoch in that part of the log.
    /// If `ends` is empty, only the epoch of `base` is known. The last zxid is enough to describe a run, because an epoch
    /// has no gaps.
    fn seed_runs(&mut self, mut ends: Vec<Zxid>) {
        let start = self.log_start;
        let end = self.base;
        if start >= end {
            return;
        }
        if ends.is_empty() {
            ends.push(end);
            self.known_after = (start.epoch() == end.epoch()).then_some(start);
        } else {
            self.known_after = Some(start);
        }
        let mut index = self.base_index;
        for last in ends.into_iter().rev() {
            let first = if start.epoch() == last.epoch() { start.counter() + 1 } else { 1 };
            let Some(count) = last.counter().checked_sub(first) else { break };
            index -= u64::from(count) + 1;
            self.runs.push_front(Run { epoch: last.epoch(), first, last: last.counter(), index });
        }
    }
}

/// Returns how many bytes an entry counts towards size limits. The size is above zero even for an empty payload.
pub(super) fn entry_size(entry: &LogEntry) -> usize {
    entry.payload.len() + 32
}

#[cfg(test)]
mod tests;
