//! Gives each hash map an order of its own, as the standard library does, but the same one in each run of a seed.

use std::cell::Cell;
use std::hash::{BuildHasher, DefaultHasher, Hasher as _};

thread_local! {
    static NEXT_KEY: Cell<u64> = const { Cell::new(0) };
}

#[derive(Clone)]
pub(super) struct HashKeys(u64);

impl HashKeys {
    /// Lets the keys of this thread's next maps depend only on `seed`.
    pub(super) fn restart(seed: u64) {
        NEXT_KEY.set(seed);
    }
}

impl Default for HashKeys {
    fn default() -> Self {
        Self(NEXT_KEY.replace(NEXT_KEY.get().wrapping_add(1)))
    }
}

impl BuildHasher for HashKeys {
    type Hasher = DefaultHasher;

    fn build_hasher(&self) -> DefaultHasher {
        let mut hasher = DefaultHasher::new();
        hasher.write_u64(self.0);
        hasher
    }
}
