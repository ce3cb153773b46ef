//! XXH3 with 64 bits, the hash for digests, shards and orders. Its values are stored and compared between releases.
//!
//! Two crates compute it. xxhash-rust is faster for short inputs, because it is inlined. twox-hash is faster for long ones, because it
//! detects AVX2 at run time.

use twox_hash::XxHash3_64;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

/// The longest input that XXH3 hashes without vector instructions.
const SHORT_LEN: usize = 240;

#[inline]
pub(crate) fn xxh3(bytes: &[u8]) -> u64 {
    if bytes.len() <= SHORT_LEN { xxh3_64(bytes) } else { XxHash3_64::oneshot(bytes) }
}

#[inline]
pub(crate) fn xxh3_seeded(seed: u64, bytes: &[u8]) -> u64 {
    if bytes.len() <= SHORT_LEN {
        xxh3_64_with_seed(bytes, seed)
    } else {
        XxHash3_64::oneshot_with_seed(seed, bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hash_is_that_of_both_crates_at_every_length() {
        let bytes: Vec<u8> = (0..2_100_u32).map(|at| (at * at / 7) as u8).collect();
        for input in (0..bytes.len()).map(|len| &bytes[..len]) {
            assert_eq!([xxh3_64(input), XxHash3_64::oneshot(input)], [xxh3(input); 2]);
            for seed in [0, 1, u64::MAX] {
                let both = [xxh3_64_with_seed(input, seed), XxHash3_64::oneshot_with_seed(seed, input)];
                assert_eq!(both, [xxh3_seeded(seed, input); 2]);
            }
        }
    }
}
