use std::hash::{Hash, Hasher};
use std::sync::Arc;

use hashbrown::HashMap;
use twox_hash::XxHash3_64;

/// Stores each distinct value once and gives it an index, so that a model state can be stored as a few indices.
///
/// Values are distinguished by 128 bits of hash. Among a hundred million values, the probability of a collision is
/// about one in 10^23.
pub(super) struct Interner<T> {
    numbers: HashMap<u128, u32>,
    values: Vec<Arc<T>>,
}

impl<T: Hash> Interner<T> {
    pub(super) fn new() -> Self {
        Self { numbers: HashMap::new(), values: Vec::new() }
    }

    /// Returns the index of `value`, and stores the value if it is new. Indices start at 0.
    pub(super) fn intern(&mut self, value: T) -> u32 {
        let values = &mut self.values;
        *self.numbers.entry(fingerprint(&value)).or_insert_with(|| {
            values.push(Arc::new(value));
            u32::try_from(values.len() - 1).unwrap_or(u32::MAX)
        })
    }

    /// Returns the value at this index.
    #[expect(
        clippy::indexing_slicing,
        reason = "every index comes from `intern`, and values are never removed"
    )]
    pub(super) fn get(&self, number: u32) -> &T {
        &self.values[number as usize]
    }

    /// Like [`get`](Self::get), for callers that keep the value.
    #[expect(
        clippy::indexing_slicing,
        reason = "every index comes from `intern`, and values are never removed"
    )]
    pub(super) fn get_arc(&self, number: u32) -> Arc<T> {
        Arc::clone(&self.values[number as usize])
    }

    pub(super) fn len(&self) -> usize {
        self.values.len()
    }
}

/// Returns a 128-bit hash of a value.
pub(super) fn fingerprint(value: &(impl Hash + ?Sized)) -> u128 {
    let mut bytes = Bytes(Vec::with_capacity(512));
    value.hash(&mut bytes);
    both_halves(&bytes.0)
}

/// Returns a 128-bit hash of a state.
pub(super) fn fingerprint_of_numbers(numbers: &[u32]) -> u128 {
    let mut bytes = [0_u8; 256];
    if numbers.len() * 4 > bytes.len() {
        return fingerprint(numbers);
    }
    for (slot, number) in bytes.as_chunks_mut().0.iter_mut().zip(numbers) {
        *slot = number.to_le_bytes();
    }
    let used = bytes.get(..numbers.len() * 4).unwrap_or_default();
    both_halves(used)
}

fn both_halves(bytes: &[u8]) -> u128 {
    let half = |seed| u128::from(XxHash3_64::oneshot_with_seed(seed, bytes));
    half(1) << 64 | half(0x5eed_0f7e_57ed)
}

/// Collects the bytes that a value passes to a hasher.
struct Bytes(Vec<u8>);

impl Hasher for Bytes {
    fn write(&mut self, bytes: &[u8]) {
        self.0.extend_from_slice(bytes);
    }

    fn finish(&self) -> u64 {
        XxHash3_64::oneshot(&self.0)
    }
}
