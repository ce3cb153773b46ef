use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use parking_lot::MutexGuard;

use crate::client::{ClientError, FoundNodes, NodeData, WatchBacklog};
use crate::types::{ZnodePath, Zxid};

/// A change of a [`Mirror`](super::Mirror). Changes of one node that were not reported yet are combined.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum MirrorChange {
    /// The node was created.
    Created(ZnodePath, NodeData),
    /// The node has new data.
    Changed(ZnodePath, NodeData),
    /// The node was deleted; the `NodeData` is its last cached state. A node that was created again is first reported as deleted.
    Deleted(ZnodePath, NodeData),
    /// The copy is [synced](super::Mirror::is_synced) again after the client was disconnected, or after events were lost.
    /// That includes nodes that came and went while more than a thousand changes were waiting for a poll.
    Synced,
}

/// How many changes a stream keeps so that it can report nodes that came and went between two polls.
const MAX_BATCH: usize = 1_000;

/// The state that a mirror shares with its updater.
#[derive(Debug, Default)]
pub(super) struct MirrorCopy {
    pub(super) nodes: Arc<BTreeMap<ZnodePath, NodeData>>,
    pub(super) is_synced: bool,
    /// The nodes include all changes up to this zxid.
    pub(super) zxid: Zxid,
    /// The events that the updater has not seen yet, while it has no other work.
    pub(super) idle: Option<WatchBacklog>,
    /// Why the updates have ended.
    pub(super) end: Option<ClientError>,
    /// `None` without a stream of changes.
    pub(super) unreported: Option<Unreported>,
}

/// What a stream has yet to report. However long nobody polls it, this has [`MAX_BATCH`] entries at most, and one for each node of three
/// copies.
#[derive(Debug, Default)]
pub(super) struct Unreported {
    /// The changes of the last comparisons.
    batch: VecDeque<MirrorChange>,
    /// The nodes that have changed since, as they were then.
    before: FoundNodes,
    pub(super) has_synced: bool,
    reader: Option<Waker>,
}

impl MirrorCopy {
    /// Updates the copy with the nodes in `found`.
    pub(super) fn update(&mut self, found: FoundNodes) {
        if found.is_empty() {
            return;
        }
        if let Some(unreported) = &mut self.unreported
            && found.iter().any(|(path, new)| new.is_none() && unreported.before.get(path) == Some(&None))
        {
            // The user may have read such a node from the copy, and must learn that it is gone.
            if unreported.batch.len() < MAX_BATCH {
                unreported.batch.extend(compare(std::mem::take(&mut unreported.before), &self.nodes));
            } else {
                unreported.has_synced = true;
            }
        }
        let nodes = Arc::make_mut(&mut self.nodes);
        for (path, new) in found {
            let exists = new.is_some();
            let old = match new {
                Some(new) => nodes.insert(path.clone(), new),
                None => nodes.remove(&path),
            };
            match self.unreported.as_mut().map(|unreported| unreported.before.entry(path)) {
                Some(Entry::Vacant(before)) if exists || old.is_some() => drop(before.insert(old)),
                Some(Entry::Occupied(before)) if !exists && before.get().is_none() => drop(before.remove()),
                _ => {}
            }
        }
    }

    /// Returns whether the copy includes all events that have arrived.
    pub(super) fn has_caught_up(&self) -> bool {
        self.idle.as_ref().is_some_and(WatchBacklog::is_empty)
    }

    /// Unlocks the copy, and wakes its stream.
    pub(super) fn publish(mut copy: MutexGuard<'_, Self>) {
        let reader = copy.unreported.as_mut().and_then(|unreported| unreported.reader.take());
        drop(copy);
        if let Some(waker) = reader {
            waker.wake();
        }
    }

    /// Returns the next change. After the error that has ended the updates, returns `None`.
    pub(super) fn poll_change(
        &mut self,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<MirrorChange, ClientError>>> {
        if let Some(change) = self.next_change() {
            return Poll::Ready(Some(Ok(change)));
        }
        match (&mut self.unreported, &self.end) {
            (Some(unreported), None) => {
                unreported.reader = Some(context.waker().clone());
                Poll::Pending
            }
            (unreported, end) => Poll::Ready(unreported.take().and(end.clone()).map(Err)),
        }
    }

    fn next_change(&mut self) -> Option<MirrorChange> {
        let unreported = self.unreported.as_mut()?;
        if unreported.batch.is_empty() {
            unreported.batch = compare(std::mem::take(&mut unreported.before), &self.nodes);
            if std::mem::take(&mut unreported.has_synced) {
                unreported.batch.push_back(MirrorChange::Synced);
            }
        }
        unreported.batch.pop_front()
    }
}

/// Returns the changes from `before` to `nodes`. Deletions come first, with children before their parents. The other changes follow, with
/// parents before their children.
///
/// Compares zxids rather than versions: versions wrap around, and restart at 0 when a node is deleted and created again.
fn compare(before: FoundNodes, nodes: &BTreeMap<ZnodePath, NodeData>) -> VecDeque<MirrorChange> {
    let mut changes = VecDeque::new();
    for (path, mut old) in before {
        let new = nodes.get(&path);
        if let Some(gone) = old.take_if(|old| new.is_none_or(|new| new.stat.czxid != old.stat.czxid)) {
            changes.push_front(MirrorChange::Deleted(path.clone(), gone));
        }
        match (old, new) {
            (None, Some(new)) => changes.push_back(MirrorChange::Created(path, new.clone())),
            (Some(old), Some(new)) if old.stat.mzxid != new.stat.mzxid => {
                changes.push_back(MirrorChange::Changed(path, new.clone()));
            }
            _ => {}
        }
    }
    changes
}
