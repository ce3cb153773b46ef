//! The node of a machine, which changes with each command.
//!
//! Only its revision changes. So the tree remembers the node that was touched last, and leaves it out of the running sum of the
//! digest. A run of commands then needs one lookup, and the node is hashed only when the digest is read, or another node changes.
//!
//! A command still sets the revision of its machine's node. Only the lookup and the hashing are done once for a run of
//! commands. So no read, watch or snapshot can meet an old revision.

use crate::types::{Change, ChangeKind, ZnodePath};

use super::digest;
use super::node::{NodeId, Revision};
use super::tree::Tree;

impl Tree {
    /// Gives a node a new revision and no data, as a [`SetData`](crate::types::Txn::SetData) does. Does nothing if it does not exist.
    pub(crate) fn touch(&mut self, path: &ZnodePath, revision: Revision, changes: &mut Vec<Change>) {
        let id = match &self.touched {
            Some((touched, id)) if touched == path => {
                self.slab.get_mut(*id).set_data(None, revision);
                *id
            }
            _ => {
                let Some(id) = self.find(path.as_str()) else { return };
                // This also saves the node for a running snapshot.
                self.replace_data(id, None, revision);
                // A node that expires also has its time in an index.
                if self.slab.get(id).due_at(&self.limits).is_none() {
                    self.digest = self.digest.wrapping_sub(self.hash_of(id));
                    self.touched = Some((path.clone(), id));
                }
                id
            }
        };
        let acl = self.acls.get(self.slab.get(id).acl).clone();
        changes.push(Change { zxid: revision.mzxid, path: path.clone(), kind: ChangeKind::DataChanged, acl });
    }

    /// Returns the part of the digest that the running sum lacks.
    pub(super) fn touched_hash(&self) -> u64 {
        self.touched.as_ref().map_or_default(|(_, id)| self.hash_of(*id))
    }

    /// Adds the touched node to the running sum again. Call this before any other change, and before a snapshot begins.
    #[inline]
    pub(super) fn end_touches(&mut self) {
        if let Some((_, id)) = self.touched.take() {
            self.digest = self.digest.wrapping_add(self.hash_of(id));
        }
    }

    fn hash_of(&self, id: NodeId) -> u64 {
        // Reading the digest must not count as work: a host may ask for the status as often as it likes.
        let Some(node) = self.slab.slot(id) else { return 0 };
        digest::node_hash(node, digest::key(&self.slab, node), self.acls.hash(node.acl))
    }
}
