//! An adversarial scheduler for `Consensus` and `Peer`. It decides when each message arrives, when each timer fires, when each
//! write becomes durable and when each server crashes, without any assumption about timing.
//!
//! A seed determines a [`setup`]. The [`scheduler`] then chooses a list of [`step`]s, the *schedule*. The [`world`] carries them out,
//! and checks the [`invariants`] as it does so. Finally [`healing`] ends all faults and demands progress.
//!
//! `internals/testing.md` explains how to use it.

mod clients;
mod disk;
mod event;
mod healing;
mod invariants;
mod message;
mod network;
mod process;
mod random;
mod run;
mod scheduler;
mod setup;
mod shrink;
mod step;
#[cfg(test)]
mod tests;
mod world;

use std::process::ExitCode;

use event::Event;
use invariants::Violation;
use run::Outcome;
use setup::Setup;
use world::World;

const USAGE: &str = "usage:
  schedules search FIRST_SEED COUNT    runs that many schedules, and prints each one that fails
  schedules replay SEED                prints each step of one schedule
  schedules shrink SEED                the same, after removing the steps that its failure does not need";

fn main() -> ExitCode {
    let mut arguments = std::env::args().skip(1);
    let command = arguments.next().unwrap_or_default();
    let numbers: Result<Vec<u64>, _> = arguments.map(|number| number.parse()).collect();
    let failures = match (command.as_str(), numbers.as_deref()) {
        ("search", Ok(&[first, count])) if count > 0 => search(first, count),
        ("replay" | "shrink", Ok(&[seed])) => {
            let setup = Setup::draw(seed);
            let Outcome { mut schedule, verdict, .. } = run::explore(World::new(setup.clone(), None));
            if let ("shrink", Err(violation)) = (command.as_str(), verdict) {
                schedule = shrink::shrink(&setup, schedule, violation.invariant);
            }
            let heading = format!("{setup:?}\n{} steps\n", schedule.len());
            report(&run::replay(World::new(setup, Some(heading)), &schedule))
        }
        _ => {
            eprintln!("{USAGE}");
            return ExitCode::from(2);
        }
    };
    if failures == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Returns the number of failed schedules.
fn search(first: u64, count: u64) -> usize {
    let mut failures = 0;
    let mut reached = Event::OF_SETTINGS.map(|event| (event, 0));
    for done in 1..=count {
        let outcome = run::explore(World::new(Setup::draw(first.wrapping_add(done - 1)), None));
        failures += report(&outcome);
        for (counted, times) in &mut reached {
            *times += outcome.world.events.iter().filter(|(event, _)| event == counted).count();
        }
        if done % 1_000 == 0 || done == count {
            println!("{failures} of {done} schedules failed");
        }
    }
    for (event, times) in reached {
        println!("{event:?} occurred {times} times");
    }
    failures
}

/// Prints the transcript and the violation, if the run has them. Returns the number of violations.
fn report(Outcome { world, verdict, .. }: &Outcome) -> usize {
    print!("{}", world.transcript.as_deref().unwrap_or_default());
    let Err(Violation { invariant, detail }) = verdict else { return 0 };
    println!("seed {}: {invariant:?} is violated: {detail}", world.setup.seed);
    1
}
