//! Checks that no request of an unauthenticated client makes a server take a long step. A step is one call of the
//! server's state machine. The length of a step is measured in units of work, which are the same on every machine.

use core_bench::demands;
use quorate::peer::Limits;

/// The largest requests grow in proportion to this limit. A low one keeps the test short, and exposes every other large step.
const REQUEST_WORK: u64 = 30_000;

/// The maximum work of a step, in the units of `Peer::work_done`. This much work takes about ten milliseconds in a release build.
const BUDGET: u64 = 100_000;

#[test]
fn no_client_request_exceeds_the_budget_of_a_step() {
    let mut measured = 0;
    demands::all(20_000, Limits { request_work: REQUEST_WORK, ..Limits::default() }, |what, step| {
        measured += 1;
        println!("{what}: {}", step.work);
        assert!(step.work <= BUDGET, "{what}: a step does {} units of work, more than {BUDGET}", step.work);
    });
    assert!(measured > 15, "only {measured} requests were measured");
}
