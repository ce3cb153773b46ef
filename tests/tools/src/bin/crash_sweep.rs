//! Runs two simulated scenarios repeatedly, each time with a fault at a different point:
//! `cargo run --release -p quorate-tools --bin crash_sweep`.

use std::process::ExitCode;
use std::time::{Duration, Instant};

use clap::Parser;
use quorate::SeededRng;
use quorate_sim::{Failure, Fault, Sweep, SweepReport, World, learner_scenario, quorum_scenario};

/// Runs two simulated scenarios repeatedly, each time with a fault at a different point.
///
/// For each operation that modifies the disk, the sweep injects these faults in turn: a full disk, and a crash or an I/O error
/// before, during or after the operation. For each frame between servers, it drops the frame, duplicates it, or crashes the
/// sender just before or after sending. Exits with 0 only if every point was reached and no run failed.
///
/// Each scenario runs with the default settings, and then with the optional settings and the slow disk that the seed draws.
#[derive(Parser)]
#[command(name = "crash_sweep", args_override_self = true)]
struct Options {
    /// Run only every N-th point
    #[arg(long, value_name = "N", default_value_t = Sweep::default().stride)]
    stride: usize,
    /// The seed of all worlds
    #[arg(long, default_value_t = Sweep::default().seed)]
    seed: u64,
}

fn main() -> ExitCode {
    let Options { stride, seed } = Options::parse();
    let sweep = Sweep { stride, seed, ..Sweep::default() };
    let mut with_observer = sweep.clone();
    with_observer.config.observers = 1;
    let first = passes("quorum", &sweep, || sweep.run(quorum_scenario));
    let second = passes("learners", &with_observer, || with_observer.run(learner_scenario));
    let third =
        passes("quorum with settings", &sweep, || sweep.run(|world| quorum_scenario(with_settings(world))));
    let fourth = passes("learners with settings", &with_observer, || {
        with_observer.run(|world| learner_scenario(with_settings(world)))
    });
    if first && second && third && fourth { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Draws the optional settings of each server and one slow disk, and adds a client without request numbers.
fn with_settings(world: World) -> World {
    let mut rng = SeededRng::seed_from_u64(world.seed() ^ 0x5365_7474_696e_6773);
    // A server keeps its clients only if the old and the new leader have the setting too, so odd seeds give it to all.
    let all_keep_clients = world.seed() % 2 == 1;
    let slow = world.server(1 + rng.below(3)).id();
    world.apply(Fault::SlowDisk(slow, Duration::from_millis(100)));
    for server in world.servers().iter().map(|server| server.id()) {
        if !all_keep_clients && !rng.chance(1, 2) {
            world.apply(Fault::DisconnectClients(server));
        }
        if server == slow || rng.chance(1, 2) {
            world.apply(Fault::AnswerBeforeLocalSync(server));
        }
    }
    world.apply(Fault::Roam(Duration::from_secs(1)));
    world
}

/// Runs the sweep for one scenario and prints the result. Returns whether every fault point was reached and no run failed.
fn passes(scenario: &str, sweep: &Sweep, run: impl FnOnce() -> Result<SweepReport, Failure>) -> bool {
    #[expect(clippy::disallowed_methods, reason = "the running time is measured in real time")]
    let started = Instant::now();
    let report = match run() {
        Ok(report) => report,
        Err(failure) => {
            eprintln!("scenario {scenario} fails without a fault: {failure}");
            return false;
        }
    };
    for (point, failure) in &report.failures {
        println!("{point}: {failure}");
    }
    println!(
        "scenario {scenario}, seed {}: {} disk operations and {} frames; {} points swept, {} reached, in {:.1} s; {} failed",
        sweep.seed,
        report.disk_operations,
        report.frames,
        report.points,
        report.reached,
        started.elapsed().as_secs_f64(),
        report.failures.len(),
    );
    report.failures.is_empty() && report.reached == report.points
}
