//! The sequences of faults that the seeds of a test take turns to run.
//!
//! An expiry costs ten virtual seconds, so a world has time for only two or three. A later fault can also hide the damage of an earlier
//! one: a restart reloads a stale cache, and revives a loop that has ended. So each world runs a short scenario, and each kind of fault
//! comes last in some. The seed's number selects the scenario, so that twenty consecutive seeds run them all without sharing any state.

use super::kind::Kind::{self, Exile, Freeze, Kill, Outage, Shutdown, Stall, Timeout};
use Step::{HandBack, Lags, LateRestart, One, Random, Several, SlowStart, Takeover};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Step {
    /// One aimed fault. The next step begins once it is healed.
    One(Kind),
    /// Aimed faults for some seconds.
    Several(Kind),
    /// One fault, aimed at the code that runs when the session of a killed process expires.
    Takeover(Kind),
    /// Restarts two processes in turn, and stalls each repeatedly while it sets itself up.
    SlowStart,
    /// Restarts a process shortly before its old session expires, and stalls it across that expiry.
    LateRestart,
    /// Restarts all processes but the last victim. Its work returns to it, while it still remembers its previous term.
    HandBack,
    /// Lets the followers and observers lag in turn.
    Lags,
    /// Some seconds of the faults of an ordinary chaos, which can overlap.
    Random,
}

/// Their number is prime, so that seeds such as 0, 10, 20 also get different ones.
const SCENARIOS: [&[Step]; 17] = [
    &[One(Freeze), One(Freeze)],
    &[Several(Kill), Several(Kill), Takeover(Kill)],
    &[LateRestart, Several(Shutdown), One(Outage)],
    &[Lags, Several(Stall), Several(Timeout)],
    &[One(Freeze), HandBack],
    &[SlowStart, LateRestart],
    &[Several(Timeout), One(Freeze), One(Exile)],
    &[Several(Kill), Takeover(Freeze), One(Freeze)],
    &[Lags, Several(Stall), One(Outage)],
    &[One(Freeze), One(Freeze), Several(Shutdown)],
    &[Lags, SlowStart, Several(Stall)],
    &[Several(Kill), Takeover(Kill), Takeover(Kill)],
    &[One(Exile), HandBack, Several(Shutdown)],
    &[One(Freeze), One(Freeze), One(Outage)],
    &[LateRestart, Lags, Random, Several(Timeout)],
    &[Several(Shutdown), Several(Kill), Takeover(Kill)],
    &[One(Freeze), One(Freeze), Several(Stall)],
];

/// One in this many seeds is an ordinary chaos.
const CHAOS_PERIOD: u64 = 7;

/// Returns the scenarios of a seed, without end. Returns `None` if the seed is an ordinary chaos.
pub(super) fn scenarios(seed: u64, round: u32) -> Option<impl Iterator<Item = &'static [Step]>> {
    let turn = seed.wrapping_add(round.into());
    if turn.is_multiple_of(CHAOS_PERIOD) {
        return None;
    }
    let first = (turn - turn / CHAOS_PERIOD - 1) % SCENARIOS.len() as u64;
    Some(SCENARIOS.into_iter().cycle().skip(first as usize))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_twenty_consecutive_seeds_run_each_scenario_and_an_ordinary_chaos() {
        for first in 0..200 {
            let run: Vec<_> = (first..first + 20).map(|seed| scenarios(seed, 1)?.next()).collect();
            assert!(run.contains(&None));
            assert!(SCENARIOS.iter().all(|scenario| run.contains(&Some(scenario))), "from seed {first}");
        }
    }
}
