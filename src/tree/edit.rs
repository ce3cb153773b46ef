//! The basic steps of every change. Each step updates the digest, the indexes and the running snapshot.

use std::collections::btree_map::Entry;

use crate::types::{Acl, WallTime, Zxid};

use super::digest;
use super::node::{FIRST_ORDINAL, Kind, NewNode, Node, NodeId, Revision};
use super::quota::Usage;
use super::tree::Tree;

impl Tree {
    /// Inserts a node. The caller has checked that the name is free and that the parent may have children, and must
    /// afterwards add the node's usage to its ancestors with [`count`](Self::count). Returns `None`, and changes
    /// nothing, if the tree is full.
    pub(super) fn insert(&mut self, parent: NodeId, new: NewNode<'_>, acl: &Acl) -> Option<NodeId> {
        let above = self.slab.get(parent);
        let ordinal = above.created().saturating_add(FIRST_ORDINAL);
        let acl = self.acls.acquire(acl);
        let mut node = Node::new(new, parent, ordinal, acl);
        node.below_quota = above.below_quota || parent == self.quota_root;
        let Some(id) = self.slab.insert(node) else {
            self.acls.release(acl);
            return None;
        };
        if let Some(snapshot) = &mut self.snapshot {
            snapshot.skip(id);
        }
        self.names.insert(parent, new.name.as_bytes(), id);
        self.edit(parent, digest::stat_hash, |parent, key| {
            let extra = parent.extra_mut();
            extra.created = extra.created.saturating_add(1);
            extra.pzxid = new.zxid;
            parent.children_or_new(key).add(ordinal, id, new.name.as_bytes());
        });
        self.index_node(id);
        self.ensure_listing(parent);
        Some(id)
    }

    /// Builds the `Listing` of a node's children now, if building it during a read would take too long.
    pub(super) fn ensure_listing(&mut self, parent: NodeId) {
        if let Some(children) = self.slab.get(parent).children().filter(|children| children.needs_listing()) {
            children.listing(|id| self.slab.get(id).name_bytes());
        }
    }

    /// Subtracts the usage of the subtree at `id` from the totals of its ancestors. Call this before removing the
    /// subtree.
    pub(super) fn uncount(&mut self, id: NodeId) {
        let node = self.slab.get(id);
        self.count(node.parent, Usage::default().minus(node.usage()));
    }

    /// Adds `change` to the total quota usage of the descendants of `parent`, and does the same for each ancestor of
    /// `parent`. Stops at `/zookeeper`, whose subtree does not count toward the root.
    pub(super) fn count(&mut self, parent: NodeId, change: Usage) {
        let mut at = parent;
        while at != NodeId::NONE {
            let node = self.slab.get_mut(at);
            if let Some(children) = node.children_mut() {
                children.below = children.below.plus(change);
            }
            at = if at == self.zookeeper { NodeId::NONE } else { node.parent };
        }
    }

    /// Removes a node that has no children and is not reserved. Call [`uncount`](Self::uncount) first, for this node or for
    /// the root of the subtree that is being deleted.
    pub(super) fn remove(&mut self, id: NodeId, zxid: Zxid, time: WallTime) {
        self.unindex_node(id);
        let Some(node) = self.slab.remove(id) else { return };
        self.names.remove(node.parent, node.name_bytes(), id);
        self.acls.release(node.acl);
        self.edit(node.parent, digest::stat_hash, |parent, _| {
            let parent = parent.extra_mut();
            parent.pzxid = zxid;
            if let Some(children) = &mut parent.children {
                children.remove(node.ordinal(), node.name_bytes());
                if children.len() == 0 {
                    parent.children = None;
                    if let Kind::Container(emptied) = &mut parent.kind {
                        *emptied = time;
                    }
                }
            }
        });
    }

    pub(super) fn replace_data(&mut self, id: NodeId, data: Option<&[u8]>, revision: Revision) {
        let node = self.slab.get(id);
        let parent = node.parent;
        let before = node.data_len();
        let after = data.map_or_default(<[u8]>::len);
        self.edit(id, digest::node_hash, |node, _| node.set_data(data, revision));
        self.bytes = self.bytes - before as u64 + after as u64;
        let change = Usage::of_node(after).minus(Usage::of_node(before));
        if change != Usage::default() {
            self.count(parent, change);
        }
    }

    pub(super) fn replace_acl(&mut self, id: NodeId, acl: &Acl, version: i32) {
        let new = self.acls.acquire(acl);
        let old = self.slab.get(id).acl;
        self.edit(id, digest::stat_hash, |node, _| {
            node.acl = new;
            node.extra_mut().aversion = version;
        });
        self.acls.release(old);
    }

    /// Sets the `pzxid` of the node at `path`, and raises its count of created children to `created`. Used when a tree
    /// is imported: both values also depend on deleted children, and the import never sees those. A container without
    /// children is treated as if its last child was deleted at `now`.
    pub(crate) fn set_children_history(&mut self, path: &str, created: u64, pzxid: Zxid, now: WallTime) {
        let Some(id) = self.find(path) else { return };
        self.edit(id, digest::stat_hash, |node, _| {
            let node = node.extra_mut();
            node.created = node.created.max(created);
            node.pzxid = pzxid;
            if let Kind::Container(emptied) = &mut node.kind
                && node.children.is_none()
            {
                *emptied = now;
            }
        });
    }

    /// Adds a node to the digest, to the index of ephemerals, and to the expiry index of containers and TTL nodes.
    /// The node must already be among the children of its parent.
    pub(super) fn index_node(&mut self, id: NodeId) {
        let node = self.slab.get(id);
        self.bytes += (node.name_bytes().len() + node.data_len()) as u64;
        let key = digest::key(&self.slab, node);
        self.digest = self.digest.wrapping_add(digest::node_hash(node, key, self.acls.hash(node.acl)));
        if let Some(due) = node.due_at(&self.limits) {
            self.due.insert((due, id));
        }
        if let Kind::Ephemeral(session) = node.kind()
            && self.ephemerals.entry(session).or_default().insert(id)
        {
            self.ephemeral_count += 1;
        }
    }

    /// Reverts [`index_node`](Self::index_node), and saves the node for the running snapshot.
    fn unindex_node(&mut self, id: NodeId) {
        self.end_touches();
        let node = self.slab.get(id);
        self.bytes -= (node.name_bytes().len() + node.data_len()) as u64;
        let key = digest::key(&self.slab, node);
        if let Some(snapshot) = &mut self.snapshot {
            snapshot.preserve(id, node, key);
        }
        self.digest = self.digest.wrapping_sub(digest::node_hash(node, key, self.acls.hash(node.acl)));
        if let Some(due) = node.due_at(&self.limits) {
            self.due.remove(&(due, id));
        }
        if let Kind::Ephemeral(session) = node.kind()
            && let Entry::Occupied(mut nodes) = self.ephemerals.entry(session)
            && nodes.get_mut().remove(&id)
        {
            self.ephemeral_count -= 1;
            if nodes.get().is_empty() {
                nodes.remove();
            }
        }
    }

    /// Changes a node. `change` receives the node and its path hash ([`digest::key`]), and must not change the node's name or parent.
    /// `hash` is used to update the digest, and must cover all fields that change.
    pub(super) fn edit(
        &mut self,
        id: NodeId,
        hash: impl Fn(&Node, u64, u64) -> u64,
        change: impl FnOnce(&mut Node, u64),
    ) {
        self.end_touches();
        let key = digest::key(&self.slab, self.slab.get(id));
        let node = self.slab.get_mut(id);
        if let Some(snapshot) = &mut self.snapshot {
            snapshot.preserve(id, node, key);
        }
        let due_before = node.due_at(&self.limits);
        let before = hash(node, key, self.acls.hash(node.acl));
        change(node, key);
        let due_after = node.due_at(&self.limits);
        self.digest =
            self.digest.wrapping_sub(before).wrapping_add(hash(node, key, self.acls.hash(node.acl)));
        if due_before != due_after {
            if let Some(due) = due_before {
                self.due.remove(&(due, id));
            }
            if let Some(due) = due_after {
                self.due.insert((due, id));
            }
        }
    }
}
