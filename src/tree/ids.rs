//! The ids of nodes and ACLs. They have a file of their own to avoid an import cycle: both `node` and the modules that
//! `node` imports need them.

/// The index of a node in the [`Slab`](super::slab::Slab). It is valid only in its own tree.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(super) struct NodeId(pub(super) u32);

impl NodeId {
    /// The sentinel for "no node": the parent of the root, or the slot of a removed child.
    pub(super) const NONE: Self = Self(u32::MAX);
}

/// The index of an ACL in the [`AclTable`](super::acls::AclTable).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(super) struct AclId(pub(super) u32);
