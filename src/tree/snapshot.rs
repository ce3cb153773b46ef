use std::collections::VecDeque;
use std::mem;

use bytes::BytesMut;

use crate::codec;

use super::acls::AclTable;
use super::digest;
use super::node::{Node, NodeId};
use super::record;
use super::tree::Tree;

/// The maximum amount of work in one call of `write_snapshot`, in visited slots of the node slab. This keeps calls short if
/// many slots are vacant or nodes are small.
const STEP_WORK: usize = 1 << 14;

/// The work of writing a node, in visited slots. It is high because the node's parts are scattered in memory.
const NODE_WORK: usize = 6;

/// A running snapshot. Slots before `next` have already been written. Slots from `end` on did not exist when the snapshot began.
/// Before a node in between changes or is removed, its old state is saved in `saved`, and its slot is skipped from
/// then on.
#[derive(Debug)]
pub(super) struct RunningSnapshot {
    next: u32,
    end: u32,
    /// The old states of nodes that changed before they were written, each with its id and its `digest::key`.
    saved: VecDeque<(NodeId, Node, u64)>,
    /// One bit for each slot: whether its node is already saved, or was created after the snapshot began.
    skipped: Vec<u64>,
    /// Whether each ACL has already been written, indexed by ACL id.
    acls: Vec<bool>,
    digest: u64,
    /// The digest computed from the written nodes.
    computed_digest: u64,
    /// Whether all names and ACLs so far match their hashes.
    hashes_match: bool,
}

impl Tree {
    /// Begins a snapshot of the current state. A snapshot that is still running is abandoned.
    pub(crate) fn begin_snapshot(&mut self) {
        self.end_snapshot();
        self.end_touches();
        self.acls.pin_ids();
        self.snapshot = Some(RunningSnapshot {
            next: 0,
            end: self.slab.slots(),
            saved: VecDeque::new(),
            skipped: vec![0; (self.slab.slots() as usize).div_ceil(64)],
            acls: Vec::new(),
            digest: self.digest,
            computed_digest: 0,
            hashes_match: true,
        });
    }

    /// Appends the next nodes of the running snapshot to `out`, until `out` has `max` bytes or `STEP_WORK` is used up.
    /// Returns whether the snapshot is complete. Changes to the tree between two calls do not appear in the snapshot.
    pub(crate) fn write_snapshot(&mut self, out: &mut BytesMut, max: usize) -> bool {
        let Some(snapshot) = &mut self.snapshot else { return true };
        let mut work = 0;
        while out.len() < max && work < STEP_WORK {
            work += 1;
            if let Some((id, node, key)) = snapshot.saved.pop_front() {
                snapshot.write(out, id, &node, key, &self.acls);
                work += NODE_WORK;
            } else if snapshot.next < snapshot.end {
                let id = NodeId(snapshot.next);
                let is_needed = snapshot.skip(id);
                snapshot.next += 1;
                if let Some(node) = self.slab.peek(id)
                    && is_needed
                {
                    // Nodes below `/zookeeper/quota` are not in the digest, so check their names against the name index.
                    snapshot.hashes_match &= !node.below_quota
                        || self.names.find(&self.slab, node.parent, node.name()) == Some(id);
                    snapshot.write(out, id, node, digest::key(&self.slab, node), &self.acls);
                    work += NODE_WORK;
                }
            } else {
                self.intact &= snapshot.hashes_match && snapshot.computed_digest == snapshot.digest;
                self.end_snapshot();
                return true;
            }
        }
        false
    }

    /// Ends the running snapshot, if there is one.
    pub(crate) fn end_snapshot(&mut self) {
        if self.snapshot.take().is_some() {
            self.acls.unpin_ids();
        }
    }
}

impl RunningSnapshot {
    /// Saves a node that is about to change, if it is not written yet.
    pub(super) fn preserve(&mut self, id: NodeId, node: &Node, key: u64) {
        if self.skip(id) {
            self.saved.push_back((id, node.without_children(), key));
        }
    }

    /// Marks a slot so that the snapshot skips it. Returns whether the slot was still waiting to be written.
    pub(super) fn skip(&mut self, id: NodeId) -> bool {
        let bit = 1 << (id.0 % 64);
        (self.next..self.end).contains(&id.0)
            && self
                .skipped
                .get_mut(id.0 as usize / 64)
                .is_some_and(|bits| mem::replace(bits, *bits | bit) & bit == 0)
    }

    fn write(&mut self, out: &mut BytesMut, id: NodeId, node: &Node, key: u64, acls: &AclTable) {
        let at = node.acl.0 as usize;
        if at >= self.acls.len() {
            self.acls.resize(at + 1, false);
        }
        let is_new = self.acls.get_mut(at).is_some_and(|written| !mem::replace(written, true));
        let acl = is_new.then(|| acls.get(node.acl));
        if let Some(acl) = acl {
            self.hashes_match &= digest::acl_hash(acl) == acls.hash(node.acl);
        }
        // The record cannot exceed the codec's size limit. Its content comes from at most two writes (one for the name and
        // data, one for the ACL), and each write is at most half of that limit.
        codec::append_record(out, |out| record::put_node(out, id, node, acl));
        let hash = digest::node_hash(node, key, acls.hash(node.acl));
        self.computed_digest = self.computed_digest.wrapping_add(hash);
    }
}
