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
    let rng = &mut SeededRng::seed_from_u64(0);
    let mut misses = 0;
    for _ in 0..MAX_ATTEMPTS {
        let count = struck.len();
        if count <= 1 || misses >= PATIENCE * count {
            return;
        }
        // In turns: one fault alone, all but one, and a random half. The latest faults are the likeliest causes.
        let way = misses % 3;
        let turn = misses / 3;
        let chosen = count - 1 - turn % count;
        let mut keeps = |index| match way {
            0 => index == chosen,
            1 => index != turn % count,
            _ => index != turn % count && rng.chance(1, 2),
        };
        let mut fewer: Vec<_> =
            (0..).zip(&struck).filter(|(index, _)| keeps(*index)).map(|(_, it)| it.clone()).collect();
        let delay = if turn < count { Duration::ZERO } else { up_to(rng, Duration::from_millis(300)) };
        for strike in fewer.iter_mut() {
            strike.after += delay;
        }
        match Some(fewer).filter(|fewer| !fewer.is_empty()).and_then(&mut attempt) {
            Some(fewer) => {
                struck = fewer;
                misses = 0;
            }
            None => misses += 1,
        }
    }
}

/// Removes runs of consecutive faults, from long runs to single faults, and returns the rest. It precedes [`shrink`] after `explore`.
///
/// The faults of `explore` follow one another, and each delays the program. Without one of them, the program may pass the next fault's
/// point before that fault is due, so this also tries the later faults earlier.
pub(crate) fn shorten(
    mut struck: Vec<Strike>,
    mut attempt: impl FnMut(Vec<Strike>) -> Option<Vec<Strike>>,
) -> Vec<Strike> {
    let mut length = struck.len();
    while length > 1 {
        length = length.div_ceil(2);
        let mut start = 0;
        while start < struck.len() && length < struck.len() {
            match without(&struck, start, length).into_iter().find_map(&mut attempt) {
                Some(fewer) => struck = fewer,
                None => start += length,
            }
        }
    }
    struck
}

/// Returns the scripts without a run of faults: one that closes the gap in time, if there is a gap, and one that keeps it.
fn without(struck: &[Strike], start: usize, length: usize) -> Vec<Vec<Strike>> {
    let mut kept = struck.to_vec();
    let removed = kept.drain(start..struck.len().min(start + length)).next();
    let (Some(removed), Some(next)) = (removed, kept.get(start)) else { return vec![kept] };
    let gap = next.after.saturating_sub(removed.after);
    let mut closed = kept.clone();
    for strike in closed.iter_mut().skip(start).filter(|strike| strike.round == removed.round) {
        strike.after = strike.after.saturating_sub(gap);
    }
    vec![closed, kept]
}
