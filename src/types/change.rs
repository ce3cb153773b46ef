use super::{Acl, ZnodePath, Zxid};

/// A change of one node. Applying a transaction produces changes, and watches turn them into events.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Change {
    /// The transaction that made the change.
    pub zxid: Zxid,
    /// The node.
    pub path: ZnodePath,
    /// What happened to it.
    pub kind: ChangeKind,
    /// The node's ACL; for a deleted node, the ACL at the time of deletion. Only clients with READ permission receive events about the
    /// node.
    pub acl: Acl,
}

/// What happened to a node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ChangeKind {
    /// The node was created, so its parent's list of children changed.
    Created {
        /// The ACL of the parent.
        parent_acl: Acl,
    },
    /// The node was deleted, so its parent's list of children changed.
    Deleted {
        /// The ACL of the parent.
        parent_acl: Acl,
    },
    /// The node's data was set.
    DataChanged,
}
