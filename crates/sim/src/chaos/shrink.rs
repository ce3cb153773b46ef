//! Searches for fewer faults that fail in the same way.
//!
//! Without one fault, all later calls come at other times, and the fault that matters may miss its moment. So each fault keeps its
//! victim and the kind of its call, and the search also tries it a little later.

use std::time::Duration;

use quorate::types::SeededRng;

use super::strike::{Strike, up_to};

/// For each fault that is left, the search ends after this many attempts without progress.
const PATIENCE: usize = 20;

const MAX_ATTEMPTS: usize = 400;

/// Calls `attempt` with ever fewer of the faults that have `struck`. If the failure returns, `attempt` returns the faults that struck.
pub(crate) fn shrink(mut struck: Vec<Strike>, mut attempt: impl FnMut(Vec<Strike>) -> Option<Vec<Strike>>) {
    if struck.is_empty() || attempt(Vec::new()).is_some() {
        return;
    }
    let (rng, mut misses) = (&mut SeededRng::seed_from_u64(0), 0);
    for _ in 0..MAX_ATTEMPTS {
        let count = struck.len();
        if count <= 1 || misses >= PATIENCE * count {
            return;
        }
        // In turns: one fault alone, all but one, and a random half. The latest faults are the likeliest causes.
        let (way, turn) = (misses % 3, misses / 3);
        let chosen = count - 1 - turn % count;
        let mut keeps = |index| match way {
            0 => index == chosen,
            1 => index != turn % count,
            _ => index != turn % count && rng.chance(1, 2),
        };
        let mut fewer: Vec<_> =
            (0..).zip(&struck).filter(|(index, _)| keeps(*index)).map(|(_, it)| it.clone()).collect();
        let delay = if turn < count { Duration::ZERO } else { up_to(rng, Duration::from_millis(300)) };
        fewer.iter_mut().for_each(|strike| strike.after += delay);
        match Some(fewer).filter(|fewer| !fewer.is_empty()).and_then(&mut attempt) {
            Some(fewer) => (struck, misses) = (fewer, 0),
            None => misses += 1,
        }
    }
}
