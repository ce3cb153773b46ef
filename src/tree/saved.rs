//! A whole tree as bytes, for a host that takes its own snapshots.

use bytes::Bytes;

use crate::codec::{self, CodecError};

use super::limits::TreeLimits;
use super::restore::{DecodedNode, TreeRestore};
use super::tree::Tree;

/// The last byte is the version of the format.
const MAGIC: [u8; 4] = *b"QTR\x01";

/// # Snapshots
impl Tree {
    /// Returns all nodes as bytes with a checksum, for a snapshot. The nodes stay as they are. It visits each of them, so it
    /// takes long for a large tree.
    #[must_use]
    pub fn save(&mut self) -> Bytes {
        self.begin_snapshot();
        codec::save_records(MAGIC, |out| self.write_snapshot(out, usize::MAX))
    }

    /// Returns the tree that was [saved](Self::save), by this release or an earlier one.
    ///
    /// # Errors
    ///
    /// Returns an error if the bytes are damaged, incomplete, or not those of a tree.
    pub fn restore(saved: &[u8], limits: TreeLimits) -> Result<Self, CodecError> {
        let invalid = |what: &str| CodecError::Decode(format!("the tree is invalid: {what}"));
        let mut tree = TreeRestore::new(limits);
        codec::restore_records(MAGIC, saved, |record| {
            DecodedNode::decode(record).and_then(|node| tree.add(node)).map_err(invalid)
        })?;
        tree.finish().map_err(invalid)
    }
}
