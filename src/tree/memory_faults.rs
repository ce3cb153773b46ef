//! Memory faults, for tests.

use super::digest;
use super::tree::Tree;

/// Where a bit flips in the memory of a server.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum MemoryFault {
    /// In the digest of the tree. Clients see no difference.
    Digest,
    /// In the data of the node at this path. The digest no longer matches the tree.
    Data(String),
    /// In the transaction that wrote the data of the node at this path. The digest matches the wrong data, so only a
    /// comparison with other servers shows the fault.
    Transaction(String),
}

impl Tree {
    /// Flips a bit. Does nothing if the node does not exist or has no data.
    pub(crate) fn flip_bit(&mut self, fault: &MemoryFault) {
        let (MemoryFault::Data(path) | MemoryFault::Transaction(path)) = fault else {
            self.digest ^= 1 << 20;
            return;
        };
        let Some(id) = self.find(path) else { return };
        let node = self.slab.get_mut(id);
        let mut data = node.data().unwrap_or_default().to_vec();
        let revision = node.revision();
        let Some(byte) = data.first_mut() else { return };
        *byte ^= 1;
        if matches!(fault, MemoryFault::Data(_)) {
            node.set_data(Some(&data), revision);
        } else {
            self.edit(id, digest::node_hash, |node, _| node.set_data(Some(&data), revision));
        }
    }
}
