//! One run: a schedule, and then the healing.

use std::panic::{AssertUnwindSafe, catch_unwind};

use crate::healing;
use crate::invariants::{Invariant, Verdict};
use crate::scheduler::Scheduler;
use crate::step::Step;
use crate::world::World;

pub struct Outcome {
    /// The world at the end of the run.
    pub world: World,
    /// The steps until the violation or the healing, whichever came first.
    pub schedule: Vec<Step>,
    pub verdict: Verdict,
}

/// Runs the schedule that the world's seed determines.
pub fn explore(world: World) -> Outcome {
    run(world, |world| Scheduler::new(world).run())
}

/// Runs the given steps.
pub fn replay(world: World, schedule: &[Step]) -> Outcome {
    run(world, |world| schedule.iter().try_for_each(|step| world.apply(step.clone())))
}

fn run(mut world: World, take_steps: impl FnOnce(&mut World) -> Verdict) -> Outcome {
    let verdict = catch_panic(|| take_steps(&mut world));
    let schedule = world.steps.clone();
    let verdict = verdict.and_then(|()| catch_panic(|| healing::heal(&mut world)));
    Outcome { world, schedule, verdict }
}

fn catch_panic(work: impl FnOnce() -> Verdict) -> Verdict {
    let result = catch_unwind(AssertUnwindSafe(work));
    result.unwrap_or_else(|_| Err(Invariant::NoPanic.violated("the message is on standard error")))
}
