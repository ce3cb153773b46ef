use chacha20::ChaCha12Rng;
use rand_core::{Rng as _, SeedableRng as _};

/// The source of all randomness in the core: ChaCha with 12 rounds, seeded by the host.
///
/// The same seed gives the same numbers. They cannot be predicted without the seed, so the generator is also used for passwords.
#[derive(Debug)]
pub struct SeededRng(ChaCha12Rng);

impl SeededRng {
    /// Creates a generator with this seed. In production use 32 bytes of the operating system's entropy.
    #[must_use]
    pub fn new(seed: [u8; 32]) -> Self {
        Self(ChaCha12Rng::from_seed(seed))
    }

    /// Creates a generator with a small seed, for tests and simulations.
    #[must_use]
    pub fn seed_from_u64(seed: u64) -> Self {
        Self(ChaCha12Rng::seed_from_u64(seed))
    }

    /// Returns 64 random bits.
    pub fn next_u64(&mut self) -> u64 {
        self.0.next_u64()
    }

    /// Returns a number from 0 to `bound - 1`, or 0 if `bound` is 0.
    pub fn below(&mut self, bound: u64) -> u64 {
        // The high half of a 128-bit product. The relative bias is at most `bound` / 2^64.
        ((u128::from(self.next_u64()) * u128::from(bound)) >> 64) as u64
    }

    /// Returns `true` with the probability `numerator / denominator`.
    pub fn chance(&mut self, numerator: u64, denominator: u64) -> bool {
        self.below(denominator) < numerator
    }

    /// Fills `bytes` with random data.
    pub fn fill(&mut self, bytes: &mut [u8]) {
        self.0.fill_bytes(bytes);
    }

    /// Returns an independent generator, seeded by this one. Drawing from either generator does not affect the other.
    #[must_use]
    pub fn fork(&mut self) -> Self {
        let mut seed = [0; 32];
        self.fill(&mut seed);
        Self::new(seed)
    }
}

impl Clone for SeededRng {
    fn clone(&self) -> Self {
        Self(ChaCha12Rng::deserialize_state(&self.0.serialize_state()))
    }
}

impl std::hash::Hash for SeededRng {
    /// Hashes everything that determines the next numbers: a model checker then treats two states that differ only in
    /// their generators as different.
    fn hash<H: std::hash::Hasher>(&self, state: &mut H) {
        self.0.get_seed().hash(state);
        self.0.get_stream().hash(state);
        self.0.get_word_pos().hash(state);
    }
}
