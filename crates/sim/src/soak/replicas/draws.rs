//! Random choices and durations, for the set-up of a world and for its faults.

use std::time::Duration;

use quorate::types::SeededRng;

/// Draws one of `choices`.
pub(super) fn pick<T: Copy, const N: usize>(rng: &mut SeededRng, choices: [T; N]) -> T {
    #[expect(
        clippy::indexing_slicing,
        reason = "the index is below the length, and no caller has an empty list"
    )]
    choices[below(rng, N)]
}

/// Draws a number below `bound`.
pub(super) fn below(rng: &mut SeededRng, bound: usize) -> usize {
    rng.below(bound as u64) as usize
}

/// Draws a duration up to `longest`. Short ones are as likely as long ones, on a logarithmic scale.
pub(super) fn up_to(rng: &mut SeededRng, longest: Duration) -> Duration {
    Duration::from_micros(rng.below(longest.as_micros() as u64) >> rng.below(8))
}

pub(super) const fn millis(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

pub(super) const fn seconds(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}
