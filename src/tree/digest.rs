//! The digest of the tree: a wrapping sum of two terms for each node, one for its data and one for its metadata. So when a
//! child is created or deleted, only the parent's metadata is hashed again, not its data. The nodes below
//! `/zookeeper/quota` are left out.
//!
//! Replicas compare the digest, and snapshots contain it. Changing how the digest is computed therefore changes the wire
//! and snapshot formats.

use crate::types::Acl;
use crate::types::hash::xxh3;

use super::node::Node;
use super::slab::Slab;

/// The path hash ([`key`]) of the root node.
const ROOT_KEY: u64 = 0x7175_6f72_6174_6531;

/// Returns the key of a node, which is a hash of its path. The node must already be in its parent's list of children.
#[inline]
pub(super) fn key(slab: &Slab, node: &Node) -> u64 {
    match slab.parent_of(node).and_then(Node::children) {
        Some(siblings) => words(&[siblings.parent_key, xxh3(node.name_bytes())]),
        None => ROOT_KEY,
    }
}

/// Returns a node's contribution to the digest.
#[inline]
pub(super) fn node_hash(node: &Node, key: u64, acl_hash: u64) -> u64 {
    content_hash(node, key).wrapping_add(stat_hash(node, key, acl_hash))
}

/// Returns the term for a node's data and its `mzxid`.
#[inline]
fn content_hash(node: &Node, key: u64) -> u64 {
    if node.below_quota {
        return 0;
    }
    let data = node.data().map(xxh3);
    words(&[key, node.revision().mzxid.as_u64(), u64::from(data.is_some()), data.unwrap_or(u64::MAX)])
}

/// Returns the term for everything except the data and `mzxid`.
#[inline]
pub(super) fn stat_hash(node: &Node, key: u64, acl_hash: u64) -> u64 {
    if node.below_quota {
        return 0;
    }
    let (kind, detail) = node.kind().numbers();
    let revision = node.revision();
    words(&[
        key,
        node.czxid().as_u64(),
        node.pzxid().as_u64(),
        node.ctime().as_millis() as u64,
        revision.mtime.as_millis() as u64,
        node.created(),
        node.ordinal(),
        (u64::from(revision.version as u32) << 32) | u64::from(node.aversion() as u32),
        kind,
        detail,
        acl_hash,
    ])
}

/// Returns the hash of an ACL's content.
pub(super) fn acl_hash(acl: &Acl) -> u64 {
    let mut bytes = Vec::new();
    for entry in acl.entries() {
        bytes.extend_from_slice(&entry.permissions.bits().to_le_bytes());
        for text in [&entry.identity.scheme, &entry.identity.id] {
            bytes.extend_from_slice(&(text.len() as u64).to_le_bytes());
            bytes.extend_from_slice(text.as_bytes());
        }
    }
    xxh3(&bytes)
}

fn words<const N: usize>(words: &[u64; N]) -> u64 {
    xxh3(words.map(u64::to_le_bytes).as_flattened())
}
