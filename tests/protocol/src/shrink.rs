//! Removes steps from a failing schedule, as long as the same invariant is still violated.

use crate::invariants::Invariant;
use crate::run;
use crate::setup::Setup;
use crate::step::Step;
use crate::world::World;

/// How many steps all replays together may take. That is about a minute, and unlike a time it gives a repeatable result.
const BUDGET: usize = 10_000_000;

/// Tries to remove each half of the schedule, then each quarter, and so on down to single steps. Repeats that while it helps.
pub fn shrink(setup: &Setup, mut schedule: Vec<Step>, invariant: Invariant) -> Vec<Step> {
    let mut spent = 0;
    loop {
        let before = schedule.len();
        for len in (0..before.max(1).ilog2()).rev().map(|exponent| 1 << exponent) {
            let mut end = schedule.len();
            while end > 0 && spent < BUDGET {
                let start = end.saturating_sub(len);
                let candidate = [&schedule[..start], &schedule[end..]].concat();
                let outcome = run::replay(World::new(setup.clone(), None), &candidate);
                spent += outcome.world.steps.len();
                if outcome.verdict.is_err_and(|violation| violation.invariant == invariant) {
                    schedule = outcome.schedule;
                }
                end = start.min(schedule.len());
            }
        }
        if schedule.len() == before {
            return schedule;
        }
    }
}
