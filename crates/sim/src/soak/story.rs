//! Runs a world that has no case.

use std::any::Any;
use std::panic::{AssertUnwindSafe, catch_unwind};

use quorate::Time;

use crate::{Failure, RegisterCounters, SwarmReport, World};

/// Runs `check`, and ends the world. `servers` are the numbers of voters and of observers.
pub(super) fn run(
    world: &World,
    servers: (u64, u64),
    check: impl Future<Output = Result<(), Failure>>,
) -> SwarmReport {
    let outcome = catch_unwind(AssertUnwindSafe(|| world.run(check)?));
    let panicked = |panic: Box<dyn Any + Send>| {
        let message =
            panic.downcast_ref::<String>().map(String::as_str).or(panic.downcast_ref::<&str>().copied());
        Some(Failure::Panicked { at: world.now(), what: message.unwrap_or("see above").to_owned() })
    };
    let report = SwarmReport {
        seed: world.seed(),
        hash: world.trace_hash(),
        servers,
        kinds: Vec::new(),
        final_faults: None,
        stress: None,
        virtual_time: world.now().since(Time::ZERO),
        counters: world.counters(),
        registers: RegisterCounters::default(),
        failure: outcome.map_or_else(panicked, Result::err),
        events: world.trace().events(),
    };
    world.end();
    report
}
