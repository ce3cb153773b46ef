use std::collections::BTreeMap;
use std::sync::Arc;

use crate::types::ChildNames;
use crate::types::names::{BLOCK_LEN, names_in, put_name};

/// A cache of the encoded names of a node's children, in creation order. The names are stored in reference-counted
/// blocks, so read results share them without copying.
///
/// Without a listing, each read would collect the names from nodes that are scattered in memory. For a million
/// children, that takes 65 ms.
#[derive(Debug, Default)]
pub(super) struct Listing {
    /// The blocks, each keyed by the ordinal (position in creation order) of the first child that was added to it.
    blocks: BTreeMap<u64, Arc<Vec<u8>>>,
}

impl Listing {
    /// Adds a child. Its ordinal must be larger than all others.
    pub(super) fn push(&mut self, ordinal: u64, name: &[u8]) {
        match self.blocks.values_mut().next_back() {
            Some(block) if block.len() + size_of::<u32>() + name.len() <= BLOCK_LEN => {
                put_name(Arc::make_mut(block), name)
            }
            _ => {
                let mut block = Vec::with_capacity(BLOCK_LEN);
                put_name(&mut block, name);
                self.blocks.insert(ordinal, Arc::new(block));
            }
        }
    }

    /// Removes a child, which must be in the list.
    pub(super) fn remove(&mut self, ordinal: u64, name: &[u8]) {
        let Some((&first, block)) = self.blocks.range_mut(..=ordinal).next_back() else { return };
        let mut start = 0;
        for known in names_in(block) {
            if known == name {
                break;
            }
            start += size_of::<u32>() + known.len();
        }
        let end = start + size_of::<u32>() + name.len();
        if end > block.len() {
            return;
        }
        if end - start == block.len() {
            self.blocks.remove(&first);
        } else {
            Arc::make_mut(block).drain(start..end);
        }
    }

    /// Returns the names. `count` must be the number of names.
    pub(super) fn names(&self, count: usize) -> ChildNames {
        ChildNames::from_blocks(self.blocks.values().cloned().collect(), count)
    }

    /// Returns the number of blocks.
    pub(super) fn blocks(&self) -> usize {
        self.blocks.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_stay_in_creation_order_after_removals() {
        let mut listing = Listing::default();
        let mut expected: Vec<(u64, String)> = (0..2_000).map(|n| (n, format!("n{n}"))).collect();
        for (ordinal, name) in expected.iter() {
            listing.push(*ordinal, name.as_bytes());
        }
        let before = listing.names(expected.len());
        let goes = |ordinal: u64| ordinal % 7 != 3 || (500..900).contains(&ordinal);
        for (ordinal, name) in expected.iter().filter(|(ordinal, _)| goes(*ordinal)) {
            listing.remove(*ordinal, name.as_bytes());
        }
        listing.remove(0, b"n0");
        assert_eq!(before.iter().count(), 2_000, "removals must not change a list returned earlier");
        expected.retain(|(ordinal, _)| !goes(*ordinal));
        expected.push((2_000, "n0".to_owned()));
        listing.push(2_000, b"n0");
        let names = listing.names(expected.len());
        assert!(names.iter().eq(expected.iter().map(|(_, name)| name.as_str())));
        assert!(listing.blocks() < 10);
    }
}
