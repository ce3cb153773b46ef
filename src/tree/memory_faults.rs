//! Memory faults, for tests.

#[cfg(test)]
use super::node::NodeId;
use super::tree::Tree;

impl Tree {
    /// Flips a bit of the digest. Clients see no difference.
    pub(crate) fn flip_digest_bit(&mut self) {
        self.digest ^= 1 << 20;
    }

    /// Flips a bit in the data of a node, without updating the digest. `pick` selects the node. Returns `false` if no
    /// node has data.
    #[cfg(test)]
    pub(crate) fn flip_data_bit(&mut self, pick: usize) -> bool {
        let has_data =
            |id: &NodeId| self.slab.peek(*id).is_some_and(|node| !node.below_quota && node.data_len() > 0);
        let nodes: Vec<NodeId> = (0..self.slab.slots()).map(NodeId).filter(has_data).collect();
        let Some(id) = nodes.get(pick % nodes.len().max(1)) else { return false };
        let node = self.slab.get_mut(*id);
        let mut data = node.data().unwrap_or_default().to_vec();
        if let Some(byte) = data.first_mut() {
            *byte ^= 1;
        }
        node.set_data(Some(&data), node.revision());
        true
    }
}
