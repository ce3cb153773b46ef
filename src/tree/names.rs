use hashbrown::hash_table::{Entry, HashTable};

use super::node::NodeId;
use super::slab::Slab;
use crate::types::hash::xxh3_seeded;

/// The index is sharded into 2^6 hash tables, so that resizing one table never takes long.
const SHARD_BITS: u32 = 6;

/// Finds a child by its parent and its name.
#[derive(Debug)]
pub(super) struct NameIndex {
    seed: u64,
    shards: Vec<HashTable<NameEntry>>,
}

/// Builds the index in bulk. Fills one shard at a time, so that the shard stays in the CPU cache.
#[derive(Debug)]
pub(super) struct NameIndexBuilder {
    index: NameIndex,
    shards: Vec<Vec<NameEntry>>,
}

/// A node's id, and 32 bits of the hash of its parent and name. Storing the hash lets a table grow without reading nodes.
#[derive(Clone, Copy, Debug)]
struct NameEntry {
    hash: u32,
    id: NodeId,
}

impl NameIndex {
    pub(super) fn new(seed: u64) -> Self {
        Self { seed, shards: std::iter::repeat_with(HashTable::new).take(1 << SHARD_BITS).collect() }
    }

    /// Adds a node, which must not be in the index.
    pub(super) fn insert(&mut self, parent: NodeId, name: &[u8], id: NodeId) {
        let (shard, hash) = self.place(parent, name);
        if let Some(table) = self.shards.get_mut(shard) {
            table.insert_unique(spread(hash), NameEntry { hash, id }, |entry| spread(entry.hash));
        }
    }

    pub(super) fn remove(&mut self, parent: NodeId, name: &[u8], id: NodeId) {
        let (shard, hash) = self.place(parent, name);
        if let Some(table) = self.shards.get_mut(shard)
            && let Ok(entry) = table.find_entry(spread(hash), |entry| entry.id == id)
        {
            entry.remove();
            if table.len() < table.capacity() / 8 {
                table.shrink_to(table.len() * 2, |entry| spread(entry.hash));
            }
        }
    }

    /// Returns the child of `parent` with this name.
    pub(super) fn find(&self, slab: &Slab, parent: NodeId, name: impl AsRef<[u8]>) -> Option<NodeId> {
        let name = name.as_ref();
        let (shard, hash) = self.place(parent, name);
        let entry = self.shards.get(shard)?.find(spread(hash), |entry| {
            entry.hash == hash && {
                let node = slab.get(entry.id);
                node.parent == parent && node.name_bytes() == name
            }
        })?;
        Some(entry.id)
    }

    fn place(&self, parent: NodeId, name: &[u8]) -> (usize, u32) {
        let seed = self.seed ^ u64::from(parent.0).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let hash = xxh3_seeded(seed, name);
        ((hash >> (64 - SHARD_BITS)) as usize, hash as u32)
    }
}

impl NameIndexBuilder {
    pub(super) fn new(seed: u64) -> Self {
        Self { index: NameIndex::new(seed), shards: vec![Vec::new(); 1 << SHARD_BITS] }
    }

    pub(super) fn push(&mut self, parent: NodeId, name: &[u8], id: NodeId) {
        let (shard, hash) = self.index.place(parent, name);
        if let Some(entries) = self.shards.get_mut(shard) {
            entries.push(NameEntry { hash, id });
        }
    }

    /// Returns the index, or `None` if two children of a node have the same name.
    pub(super) fn finish(mut self, slab: &Slab) -> Option<NameIndex> {
        let name_of = |id| (slab.get(id).parent, slab.get(id).name_bytes());
        for (table, entries) in self.index.shards.iter_mut().zip(self.shards) {
            *table = HashTable::with_capacity(entries.len());
            for new in entries {
                let is_same =
                    |known: &NameEntry| known.hash == new.hash && name_of(known.id) == name_of(new.id);
                match table.entry(spread(new.hash), is_same, |entry| spread(entry.hash)) {
                    Entry::Occupied(_) => return None,
                    Entry::Vacant(vacant) => vacant.insert(new),
                };
            }
        }
        Some(self.index)
    }
}

/// Spreads 32 bits over 64: the table uses the low bits for the bucket index and the high bits for a tag.
fn spread(hash: u32) -> u64 {
    u64::from(hash).wrapping_mul(0x9e37_79b9_7f4a_7c15)
}
