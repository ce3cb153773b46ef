use std::collections::BTreeMap;
use std::sync::Arc;

use crate::client::NodeData;
use crate::types::ZnodePath;

/// A change of a [`Mirror`](super::Mirror). Several changes of one node that follow each other quickly may be combined.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum MirrorChange {
    /// The node was created.
    Created(ZnodePath, NodeData),
    /// The node has new data.
    Changed(ZnodePath, NodeData),
    /// The node was deleted; the `NodeData` is its last cached state. A node that was created again is first reported as deleted.
    Deleted(ZnodePath, NodeData),
    /// The copy is [synced](super::Mirror::is_synced) again after the client was disconnected, or after events were lost.
    Synced,
}

/// The result of reading each path; `None` where no node exists.
pub(super) type FoundNodes = BTreeMap<ZnodePath, Option<NodeData>>;

/// The state that a mirror shares with its updater.
#[derive(Debug, Default)]
pub(super) struct MirrorCopy {
    pub(super) nodes: Arc<BTreeMap<ZnodePath, NodeData>>,
    pub(super) is_synced: bool,
    /// Whether the updater has nothing to do until the next event arrives.
    pub(super) is_idle: bool,
    /// The last pass that the updater has started.
    pub(super) started: Pass,
    /// The last pass that found every node which its events named.
    pub(super) completed: Pass,
}

/// The number of a pass, in which the updater handles all events that arrived before the pass started.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub(super) struct Pass(u64);

impl Pass {
    pub(super) const fn next(self) -> Self {
        Self(self.0 + 1)
    }
}

impl MirrorCopy {
    /// Updates the copy with the nodes in `found`. Returns the changes. Deletions come first, with children before
    /// their parents. The other changes follow, with parents before their children.
    ///
    /// Compares zxids rather than versions: versions wrap around, and restart at 0 when a node is deleted and created again.
    pub(super) fn update(&mut self, found: FoundNodes) -> Vec<MirrorChange> {
        let mut changes = Vec::new();
        let nodes = Arc::make_mut(&mut self.nodes);
        for (path, new) in found.iter().rev() {
            let created = new.as_ref().map(|new| new.stat.czxid);
            if nodes.get(path).is_some_and(|old| Some(old.stat.czxid) != created)
                && let Some(old) = nodes.remove(path)
            {
                changes.push(MirrorChange::Deleted(path.clone(), old));
            }
        }
        for (path, new) in found {
            let Some(new) = new else { continue };
            match nodes.insert(path.clone(), new.clone()) {
                None => changes.push(MirrorChange::Created(path, new)),
                Some(old) if old.stat.mzxid != new.stat.mzxid => {
                    changes.push(MirrorChange::Changed(path, new));
                }
                Some(_) => {}
            }
        }
        changes
    }
}
