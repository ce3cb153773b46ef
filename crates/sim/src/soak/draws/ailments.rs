//! Adds servers that half work to a case: their links lose some frames, or their wall clocks are hours off.

use std::time::Duration;

use quorate::types::{SeededRng, Time};

use super::planning::{rotate, servers};
use crate::{Case, Fault, FaultKind, Outage, Topology};

const HOUR: i64 = 3_600_000;

/// Impairments count as a kind of [loss](FaultKind::Loss), and wrong clocks as a [jump](FaultKind::WallJump).
pub(crate) fn draw(rng: &mut SeededRng, topology: &Topology, allowed: &[FaultKind], case: &mut Case) {
    let mut all = servers(topology);
    let faults = &mut Vec::new();
    // A restore takes its epoch from the clock, and the page of limits says what a wrong one does there.
    if allowed.contains(&FaultKind::WallJump) && !case.plan.has_mistakes() && rng.chance(1, 8) {
        let mut hours = || i64::try_from(rng.below(25)).unwrap_or(0) - 12;
        faults.extend(all.iter().map(|server| (Time::ZERO, Fault::WallJump(*server, hours() * HOUR))));
    }
    while allowed.contains(&FaultKind::Loss) && rng.chance(1, 4) {
        rotate(rng, &mut all);
        let Some((server, others)) = all.split_first() else { break };
        let outage = Outage::draw_impaired(rng);
        let at = Time::from_micros(rng.below(case.until.as_micros()));
        let healed = at + Duration::from_millis(rng.below(8_000));
        for other in others {
            faults.extend(outage.impairments(*server, *other).map(|fault| (at, fault)));
            faults.extend((healed <= case.until).then_some((healed, Fault::Repair(*server, *other))));
        }
    }
    case.plan.faults.append(faults);
    case.plan.faults.sort_by_key(|(at, _)| *at);
    for (_, outage) in &mut case.final_faults.outages {
        if rng.chance(1, 3) {
            *outage = Outage::draw_impaired(rng);
        }
    }
}
