//! Random choices.

use std::collections::BTreeSet;

use quorate::SeededRng;

pub struct Random(SeededRng);

impl Random {
    /// Creates a generator that is independent of those with the same seed and a different `purpose`.
    pub fn new(seed: u64, purpose: &str) -> Self {
        let mut key = [0; 32];
        key[..8].copy_from_slice(&seed.to_le_bytes());
        key[8..][..purpose.len()].copy_from_slice(purpose.as_bytes());
        Self(SeededRng::new(key))
    }

    pub fn key(&mut self) -> [u8; 32] {
        let mut key = [0; 32];
        self.0.fill(&mut key);
        key
    }

    pub fn below(&mut self, bound: usize) -> usize {
        self.0.below(bound as u64) as usize
    }

    pub fn chance(&mut self, probability: f64) -> bool {
        probability > 0.0 && (self.0.next_u64() as f64) < probability * u64::MAX as f64
    }

    pub fn pick<T: Clone>(&mut self, choices: &[T]) -> T {
        choices[self.below(choices.len())].clone()
    }

    /// Like [`pick`](Self::pick), for a list that may be empty.
    pub fn try_pick<T: Clone>(&mut self, choices: &[T]) -> Option<T> {
        choices.get(self.below(choices.len())).cloned()
    }

    /// Returns each number below `bound` with the given probability.
    pub fn subset(&mut self, bound: usize, probability: f64) -> BTreeSet<usize> {
        (0..bound).filter(|_| self.chance(probability)).collect()
    }

    /// Like [`subset`](Self::subset), with one of these probabilities.
    pub fn share(&mut self, bound: usize, probabilities: &[f64]) -> BTreeSet<usize> {
        let probability = self.pick(probabilities);
        self.subset(bound, probability)
    }

    /// Returns `count` of the choices, or all of them if there are fewer.
    pub fn sample(&mut self, choices: impl IntoIterator<Item = usize>, count: usize) -> BTreeSet<usize> {
        let mut chosen = Vec::from_iter(choices);
        while chosen.len() > count {
            chosen.swap_remove(self.below(chosen.len()));
        }
        chosen.into_iter().collect()
    }
}
