//! Runs `quorate server` processes under real faults, and checks what their clients saw. Uses nothing of the simulator.
//!
//! Each server has a network namespace and a small tmpfs. A run consists of rounds. Each round has partitions, a kill, a pause, a
//! full disk and a change of the members, in an order that the seed decides. Clients of both protocols use registers and one lock
//! meanwhile. The run fails if:
//!
//! * the history of a register is not linearizable, according to `porcupine-rs`;
//! * two clients hold the lock at once, or a token repeats or goes back;
//! * a server panics or stops without a reason, or the ensemble does not recover from a fault;
//! * too little has happened.
//!
//! `scripts/processes.sh` builds and starts it.

mod checks;
mod clients;
mod ensemble;
mod faults;
mod history;
mod members;
mod network;
mod options;
mod run;
mod sandbox;
mod schedule;
mod server;
mod system;

use std::process::ExitCode;

use options::Options;
use system::Outcome;

fn main() -> ExitCode {
    start().unwrap_or_else(|error| {
        eprintln!("FAILED: {error}");
        ExitCode::FAILURE
    })
}

fn start() -> Outcome<ExitCode> {
    let options = Options::parse(std::env::args().skip(1))?;
    if !sandbox::is_inside() {
        return sandbox::run_inside();
    }
    sandbox::prepare()?;
    run::run(&options)?;
    Ok(ExitCode::SUCCESS)
}
