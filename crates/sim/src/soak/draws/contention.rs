//! Clients that use recipes, and the drift of their clocks.

use std::time::Duration;

use strum::VariantArray as _;

use quorate::types::{SeededRng, Time};

use crate::checks::CLOCK_RATES;
use crate::world::clients::LONGEST_SESSION;
use crate::{Case, Fault, Plan, Recipe, Topology};

/// Returns the processes that serve shards in `plan`.
pub(crate) fn members_of_shards(plan: &Plan) -> Vec<u64> {
    let member = |(_, fault): &(Time, Fault)| match fault {
        Fault::Contend(process, Recipe::Shards, _) => Some(*process),
        _ => None,
    };
    plan.faults.iter().filter_map(member).collect()
}

/// Adds two to four clients that use the same recipe. They are cut off from time to time, and their clocks drift.
pub(crate) fn draw(rng: &mut SeededRng, topology: &Topology, case: &mut Case) {
    let index = usize::try_from(rng.below(Recipe::VARIANTS.len() as u64)).unwrap_or(0);
    let recipe = Recipe::VARIANTS.get(index).copied().unwrap_or(Recipe::Lock);
    let (slowest, fastest) = CLOCK_RATES.into_inner();
    // The worst case is a slow client and a fast server.
    let is_worst = rng.chance(1, 2);
    let rate =
        |rng: &mut SeededRng, worst| if is_worst { worst } else { slowest + rng.below(fastest - slowest) };
    let faults = &mut case.plan.faults;
    // A clock that jumps allows two holders, but no wrong token.
    if rng.chance(7, 8) {
        faults.retain(|(_, fault)| !matches!(fault, Fault::ClockJump(..)));
    }
    for server in topology.voters.iter().chain(&topology.observers) {
        faults.push((Time::ZERO, Fault::ClockRate(*server, rate(rng, fastest))));
    }
    // Two clients would never wait for a permit.
    let count = 2 + rng.below(2) + u64::from(recipe == Recipe::Semaphore);
    for process in topology.clients..topology.clients + count {
        faults.push((Time::ZERO, Fault::Contend(process, recipe, case.work_until.since(Time::ZERO))));
        faults.push((Time::ZERO, Fault::ClientClockRate(process, rate(rng, slowest))));
        let mut at = Time::from_millis(rng.below(6_000));
        while at < case.until {
            if rng.chance(1, 3) {
                faults.push((at, Fault::Disconnect(process)));
            } else {
                faults.push((at, Fault::ExpireSession(process)));
                at += LONGEST_SESSION * u32::try_from(rng.below(150)).unwrap_or(0) / 100;
                faults.push((at.min(case.until), Fault::Reconnect(process)));
            }
            at += Duration::from_millis(rng.below(6_000));
        }
    }
    faults.sort_by_key(|(at, _)| *at);
}
