//! XXH3 with 64 bits, the hash for digests, shards and orders. Its values are stored and compared between releases.

use twox_hash::XxHash3_64;

#[inline]
pub(crate) fn xxh3(bytes: &[u8]) -> u64 {
    XxHash3_64::oneshot(bytes)
}

#[inline]
pub(crate) fn xxh3_seeded(seed: u64, bytes: &[u8]) -> u64 {
    XxHash3_64::oneshot_with_seed(seed, bytes)
}
