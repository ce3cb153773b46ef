use hashbrown::HashTable;

/// The number of shards. Each grows separately, so that growing never needs twice the memory of the whole set.
const SHARDS: usize = 256;

/// The set of visited states. Stores only a 128-bit hash (the fingerprint) of each state.
pub(super) struct Seen {
    shards: Vec<HashTable<u128>>,
}

impl Seen {
    pub(super) fn new() -> Self {
        Self { shards: (0..SHARDS).map(|_| HashTable::new()).collect() }
    }

    /// Adds a state. Returns whether it is new.
    pub(super) fn insert(&mut self, fingerprint: u128) -> bool {
        let Some(shard) = self.shards.get_mut(shard_of(fingerprint)) else { return false };
        let known = shard.find(hash_of(fingerprint), |other| *other == fingerprint).is_some();
        if !known {
            shard.insert_unique(hash_of(fingerprint), fingerprint, |other| hash_of(*other));
        }
        !known
    }

    pub(super) fn contains(&self, fingerprint: u128) -> bool {
        let shard = self.shards.get(shard_of(fingerprint));
        shard.is_some_and(|shard| shard.find(hash_of(fingerprint), |other| *other == fingerprint).is_some())
    }
}

/// Returns the shard of a fingerprint: its lowest byte. `hash_of` uses different bits.
const fn shard_of(fingerprint: u128) -> usize {
    (fingerprint & 0xff) as usize
}

const fn hash_of(fingerprint: u128) -> u64 {
    (fingerprint >> 64) as u64
}
