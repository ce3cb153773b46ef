//! The paths of keys, and the order in which they are requested.

use std::iter::repeat_with;

use bench_harness::zookeeper::Operation;
use fastrand::Rng;

const KEYS_PER_PARENT: usize = 1_000;

/// Numbered keys with paths like `/root/d000012/n000012345`.
#[derive(Clone, Copy)]
pub struct KeySet {
    pub root: &'static str,
    pub count: usize,
    pub value_size: usize,
}

impl KeySet {
    /// Returns the paths of the keys' parents.
    pub fn parents(self) -> impl Iterator<Item = String> {
        (0..self.count.div_ceil(KEYS_PER_PARENT)).map(move |parent| format!("{}/d{parent:06}", self.root))
    }

    /// Overwrites `path` with the path of `key`. This runs for every request, so it avoids `format!`.
    pub fn write_path(self, key: usize, path: &mut Vec<u8>) {
        path.clear();
        path.extend_from_slice(self.root.as_bytes());
        path.extend_from_slice(b"/d");
        path.extend(digits::<6>(key / KEYS_PER_PARENT));
        path.extend_from_slice(b"/n");
        path.extend(digits::<9>(key));
    }

    /// Returns endless gets and sets of uniformly distributed keys.
    pub fn uniform(self, percent_gets: u8, seed: usize) -> impl Iterator<Item = (Operation, usize)> {
        mix(percent_gets, seed, move |rng| rng.usize(..self.count))
    }

    /// Returns endless gets and sets of keys with a Zipfian distribution.
    ///
    /// YCSB uses the same constant and method: Gray et al., "Quickly Generating Billion-Record Synthetic Databases".
    pub fn zipfian(self, percent_gets: u8, seed: usize) -> impl Iterator<Item = (Operation, usize)> {
        const THETA: f64 = 0.99;
        /// Multiplying by a large prime spreads the popular keys over all parents.
        const PRIME: u64 = 2_654_435_761;
        let zeta = |count: usize| (1..=count).map(|rank| (rank as f64).powf(-THETA)).sum::<f64>();
        let count = self.count as f64;
        let zeta_two = zeta(2);
        let zeta_all = zeta(self.count);
        let eta = (1.0 - (2.0 / count).powf(1.0 - THETA)) / (1.0 - zeta_two / zeta_all);
        mix(percent_gets, seed, move |rng| {
            let uniform = rng.f64();
            let rank = match uniform * zeta_all {
                weight if weight < 1.0 => 0,
                weight if weight < zeta_two => 1,
                _ => (count * (eta * uniform - eta + 1.0).powf(1.0 / (1.0 - THETA))) as u64,
            };
            (rank * PRIME % self.count as u64) as usize
        })
    }
}

fn mix(
    percent_gets: u8,
    seed: usize,
    key: impl Fn(&mut Rng) -> usize,
) -> impl Iterator<Item = (Operation, usize)> {
    let mut rng = Rng::with_seed(seed as u64);
    repeat_with(move || {
        let operation = if rng.u8(..100) < percent_gets { Operation::Get } else { Operation::Set };
        (operation, key(&mut rng))
    })
}

fn digits<const WIDTH: usize>(mut number: usize) -> [u8; WIDTH] {
    let mut digits = [0; WIDTH];
    for digit in digits.iter_mut().rev() {
        *digit = b'0' + (number % 10) as u8;
        number /= 10;
    }
    digits
}

/// Returns bytes that cannot be compressed.
pub fn random_bytes(count: usize) -> Vec<u8> {
    repeat_with(|| fastrand::u8(..)).take(count).collect()
}
