use std::time::Duration;

use crate::types::{Txn, WallTime, ZnodePath, Zxid};

use super::digest;
use super::limits::LISTED_LEN;
use super::limits::TreeLimits;
use super::node::{Kind, Node, NodeId};
use super::outstanding::{NodeView, OutstandingChanges};
use super::tree::Tree;

/// # Containers and TTL nodes
impl Tree {
    /// Returns the paths of containers and TTL nodes that are due for removal at `now`. Returns at most `limit` paths, or fewer
    /// if they are long. The paths are sorted by due time, earliest first. The list may include nodes that an outstanding
    /// transaction already deletes.
    #[must_use]
    pub fn nodes_to_reap(&self, now: WallTime, limit: usize) -> Vec<ZnodePath> {
        let due = self.due.iter().take_while(|(due, _)| *due <= now);
        self.list_due(due.take(limit))
    }

    /// Returns the removable nodes that became due after `trusted` and no later than `now`.
    /// `trusted` is the wall-clock time with forward jumps smoothed out, and `stable_for` is the time since the wall
    /// clock last jumped forward. A node is skipped if its TTL (for a container, the grace period) is longer than
    /// `stable_for`, because the jump alone may have made it due. Checks at most `limit` nodes, starting with those
    /// that became due last.
    #[must_use]
    pub(crate) fn nodes_to_reap_since(
        &self,
        trusted: WallTime,
        now: WallTime,
        stable_for: Duration,
        limit: usize,
    ) -> Vec<ZnodePath> {
        let due = self.due.range(..=(now, NodeId::NONE)).rev().take_while(|(due, _)| *due > trusted);
        let is_over = |id: NodeId| match self.slab.get(id).kind() {
            Kind::Ttl(ttl) => u128::from(ttl.as_millis()) < stable_for.as_millis(),
            _ => self.limits.container_grace <= stable_for,
        };
        self.list_due(due.take(limit).filter(|(_, id)| is_over(*id)))
    }

    fn list_due<'a>(&self, due: impl Iterator<Item = &'a (WallTime, NodeId)>) -> Vec<ZnodePath> {
        let mut remaining = LISTED_LEN;
        let paths = due.map(|(_, id)| self.path_of(*id));
        paths
            .take_while(|path| {
                let fits = remaining > 0;
                remaining = remaining.saturating_sub(path.as_str().len());
                fits
            })
            .collect()
    }

    /// Returns the earliest time at which [`nodes_to_reap`](Self::nodes_to_reap) returns a node.
    #[must_use]
    pub fn next_reap_time(&self) -> Option<WallTime> {
        self.due.first().map(|(due, _)| *due)
    }

    /// Prepares the deletion of a node from [`nodes_to_reap`](Self::nodes_to_reap): returns the transaction and records
    /// its effect. Returns `None` if the node is no longer due: for example, an outstanding transaction has deleted it,
    /// created a child of it, or set the data of a TTL node.
    pub fn prepare_reap(
        &self,
        outstanding: &mut OutstandingChanges,
        zxid: Zxid,
        now: WallTime,
        path: &ZnodePath,
    ) -> Option<Txn> {
        let view = outstanding.view(self, path.as_str())?;
        if Self::is_reserved(path.as_str()) || due_of(&view, &self.limits).is_none_or(|due| due > now) {
            return None;
        }
        outstanding.record_delete(self, zxid, path, &view);
        Some(Txn::Delete { path: path.clone() })
    }

    /// Ends the grace period of the containers whose children `multi` has just deleted.
    pub(crate) fn skip_grace(&mut self, multi: &Txn) {
        let Txn::Multi(operations) = multi else { return };
        for operation in operations {
            if let Txn::Delete { path } | Txn::DeleteTree { path } = operation
                && let Some(parent) = path.parent_str().and_then(|parent| self.find(parent))
                && matches!(self.slab.get(parent).kind(), Kind::Container(_))
            {
                self.edit(parent, digest::stat_hash, |node, _| {
                    node.extra_mut().kind = Kind::Container(WallTime::default());
                });
            }
        }
    }
}

impl Node {
    /// Returns the earliest time at which the node can be removed, if there is one.
    pub(super) fn due_at(&self, limits: &TreeLimits) -> Option<WallTime> {
        due_at(limits, self.kind(), self.child_count() as u64, self.created(), self.revision().mtime)
    }
}

fn due_of(view: &NodeView, limits: &TreeLimits) -> Option<WallTime> {
    due_at(limits, view.kind, view.children, view.created, view.mtime)
}

/// Returns the earliest time at which a node can be removed. As in ZooKeeper's `ContainerManager`, a container can be
/// removed some time after its last child was deleted. A container that never had a child stays, because a client may
/// have created it a moment ago and may be about to create the first child. A TTL node without children can be removed
/// as soon as its data is older than the TTL.
fn due_at(limits: &TreeLimits, kind: Kind, children: u64, created: u64, mtime: WallTime) -> Option<WallTime> {
    let after = |time: WallTime, millis: u128| {
        let millis = i64::try_from(millis).unwrap_or(i64::MAX);
        Some(WallTime::from_millis(time.as_millis().saturating_add(millis)))
    };
    match kind {
        Kind::Container(emptied) if children == 0 && created > 0 => {
            after(emptied, limits.container_grace.as_millis())
        }
        Kind::Ttl(ttl) if children == 0 => after(mtime, u128::from(ttl.as_millis()) + 1),
        Kind::Persistent | Kind::Ephemeral(_) | Kind::Container(_) | Kind::Ttl(_) => None,
    }
}
