use std::collections::BTreeMap;
use std::fmt;
use std::hash::BuildHasher as _;

use hashbrown::{DefaultHashBuilder, HashTable};

use crate::types::ZnodePath;

/// The number of hash tables over which the paths are spread. A single table with millions of paths would take a second
/// to resize.
const SHARDS: usize = 256;

/// A sharded hash map, keyed by path, that resizes one shard at a time. It cannot be iterated, because its order is
/// random.
pub(super) struct PathMap<V> {
    hasher: DefaultHashBuilder,
    /// Empty until the first path is inserted.
    shards: Vec<HashTable<(ZnodePath, V)>>,
}

impl<V> PathMap<V> {
    /// Adds a path, which must not be in the map.
    pub(super) fn insert(&mut self, path: ZnodePath, value: V) {
        self.shards.resize_with(SHARDS, HashTable::new);
        if let Some((shard, hash)) = self.place(path.as_str())
            && let Some(table) = self.shards.get_mut(shard)
        {
            table.insert_unique(hash, (path, value), |(path, _)| self.hasher.hash_one(path.as_str()));
        }
    }

    pub(super) fn remove(&mut self, path: &str) -> Option<V> {
        let (shard, hash) = self.place(path)?;
        let table = self.shards.get_mut(shard)?;
        let ((_, value), _) = table.find_entry(hash, |(known, _)| known.as_str() == path).ok()?.remove();
        if table.len() < table.capacity() / 8 {
            table.shrink_to(table.len() * 2, |(path, _)| self.hasher.hash_one(path.as_str()));
        }
        Some(value)
    }

    pub(super) fn get_mut(&mut self, path: &str) -> Option<&mut V> {
        let (shard, hash) = self.place(path)?;
        self.shards
            .get_mut(shard)?
            .find_mut(hash, |(known, _)| known.as_str() == path)
            .map(|(_, value)| value)
    }

    /// Returns the map's copy of the path, and its value.
    pub(super) fn get(&self, path: &str) -> Option<&(ZnodePath, V)> {
        let (shard, hash) = self.place(path)?;
        self.shards.get(shard)?.find(hash, |(known, _)| known.as_str() == path)
    }

    /// Returns the shard index and the hash of a path, or `None` if there are no shards yet.
    fn place(&self, path: &str) -> Option<(usize, u64)> {
        let hash = (!self.shards.is_empty()).then(|| self.hasher.hash_one(path))?;
        // Choose the table by the middle bits of the hash, because the tables themselves use the lowest and the highest
        // bits.
        Some(((hash >> 40) as usize % SHARDS, hash))
    }
}

impl<V> Default for PathMap<V> {
    fn default() -> Self {
        Self { hasher: DefaultHashBuilder::default(), shards: Vec::new() }
    }
}

/// Sorts the paths, so that equal maps print the same.
impl<V: fmt::Debug> fmt::Debug for PathMap<V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.shards.iter().flatten().map(|(path, value)| (path, value)).collect::<BTreeMap<_, _>>().fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tables_stay_small_and_shrink_when_paths_are_removed() {
        let mut map = PathMap::default();
        let path = |number: u32| ZnodePath::parse(format!("/{number}")).unwrap();
        for number in 0..50_000 {
            map.insert(path(number), number);
        }
        assert!(map.shards.iter().all(|table| table.len() < 10_000));
        assert!((0..50_000).all(|number| map.remove(path(number).as_str()) == Some(number)));
        assert!(map.shards.iter().map(HashTable::capacity).sum::<usize>() < 10_000);
    }
}
