//! Runs simulated worlds with random faults: `cargo run --release -p quorate-tools --bin soak -- --seeds 1000`.
//! `--help` describes the flags.

mod evidence;
mod fresh;
mod options;
mod totals;
mod units;
mod workers;

use std::io::{IsTerminal as _, Write as _};
use std::process::ExitCode;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use evidence::read_case;
use options::Options;
use quorate_sim::{Case, Failure, KeptEvents, Swarm, SwarmReport};
use totals::Totals;

/// How many failures are shrunk. If many seeds fail, most of them have the same few causes.
const MAX_SHRUNK: usize = 3;

fn main() -> ExitCode {
    let options = Options::from_command_line();
    if options.fresh {
        return fresh::run(&options).unwrap_or_else(|error| {
            eprintln!("the run was cut short: {error}");
            ExitCode::FAILURE
        });
    }
    let planned = match options.plan.as_deref().map(read_case).transpose() {
        Ok(planned) => planned,
        Err(error) => {
            eprintln!("{error}");
            return ExitCode::from(2);
        }
    };
    let keep = if options.print { KeptEvents::Print } else { KeptEvents::Nothing };
    let swarm = Swarm { keep, remote_clients: options.remote, ..Swarm::new(options.mode()) };
    let swarm = Swarm { fault_duration: options.fault_duration.unwrap_or(swarm.fault_duration), ..swarm };
    #[expect(clippy::disallowed_methods, reason = "the running time is measured in real time")]
    let started = Instant::now();
    let limit = options.limit;
    let next = AtomicU64::new(0);
    let running = AtomicU64::new(options.jobs());
    let totals = Mutex::new(Totals::default());
    let live = std::io::stderr().is_terminal() && !options.print;
    std::thread::scope(|scope| {
        for _ in 0..options.jobs() {
            scope.spawn(|| {
                let _ended = Ended(&running);
                while limit.is_none_or(|limit| started.elapsed() < limit) {
                    let index = next.fetch_add(1, Ordering::Relaxed);
                    if options.seeds.is_some_and(|seeds| index >= seeds) {
                        break;
                    }
                    let case = planned.clone().unwrap_or_else(|| {
                        let case = swarm.case(options.first() + index);
                        case.with_drawn_network().with_drawn_replays().with_drawn_settings()
                    });
                    if options.stress.is_some() && case.stress != options.stress {
                        continue;
                    }
                    let run =
                        || options.story().map_or_else(|| case.run(keep), |(_, run)| run(&swarm, case.seed));
                    let mut report = run();
                    if options.twice {
                        let (first, second) = (report.hash, run().hash);
                        let diverged = Failure::Diverged { seed: case.seed, first, second };
                        report.failure = report.failure.or((first != second).then_some(diverged));
                    }
                    let failed = {
                        let Ok(mut totals) = totals.lock() else { break };
                        print_report(&options, &report, &mut totals);
                        totals.failed.len()
                    };
                    write_evidence(&options, &case, &report, failed);
                }
            });
        }
        while running.load(Ordering::Relaxed) > 0 {
            #[expect(clippy::disallowed_methods, reason = "the progress line is updated in real time")]
            std::thread::sleep(Duration::from_millis(200));
            if let Ok(totals) = totals.lock()
                && live
            {
                // Clears the rest of a longer previous line.
                let lines = totals.progress(&options, started.elapsed()).replace('\n', "\x1b[K\n");
                eprint!("\r{lines}\x1b[K\x1b[1A");
                let _not_worth_stopping_for = std::io::stderr().flush();
            }
        }
    });
    if live {
        eprint!("\n\n");
    }
    let Ok(totals) = totals.into_inner() else { return ExitCode::FAILURE };
    if let Some(stress) = options.stress.filter(|_| totals.seeds == 0) {
        eprintln!("none of these seeds draws the stress {stress:?}; nothing was run");
        return ExitCode::from(2);
    }
    // With `--trace`, the HTML pages replace the summary table.
    if !options.trace {
        println!("{}", totals.table(&options, started.elapsed()));
    }
    let mut missed = totals.missed();
    missed.retain(|point| !point.is_rare());
    let uncovered = options.all_points && !missed.is_empty();
    if uncovered {
        println!("never reached: {missed:?}");
    }
    if totals.failed.is_empty() && !uncovered { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Decrements the count of running jobs when a job ends, even by a panic.
struct Ended<'a>(&'a AtomicU64);

impl Drop for Ended<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

fn print_report(options: &Options, report: &SwarmReport, totals: &mut Totals) {
    totals.add(report);
    let (voters, observers) = report.servers;
    let verdict = match &report.failure {
        Some(failure) => format!("FAILED {failure}"),
        None => "ok".to_owned(),
    };
    let failed = report.failure.is_some();
    if failed || options.verbose || options.trace {
        let left = report.final_faults.as_ref().map(|left| format!(", left as {left:?}")).unwrap_or_default();
        let causes =
            report.stress.map_or_else(|| format!("{:?}", report.kinds), |stress| format!("{stress:?}"));
        println!(
            "seed {} {:016x} {voters}+{observers} servers, {} committed, {} reads, {causes}{left}: {verdict}",
            report.seed, report.hash, report.counters.committed, report.counters.oracle.reads,
        );
    }
    if failed {
        totals.failed.push(report.seed);
    }
}

/// Prints the command that reproduces a failure, and writes the pages and cases that were requested.
fn write_evidence(options: &Options, case: &Case, report: &SwarmReport, failed: usize) {
    let evidence = &options.evidence;
    let diverged = matches!(report.failure, Some(Failure::Diverged { .. }));
    if let Some((mode, _)) = options.story() {
        let remote = if options.remote { "--remote " } else { "" };
        let flags = if diverged { "--seeds 1 --twice" } else { "--print" };
        let again = evidence::of_story(mode, case.seed, &format!("{remote}{flags}"));
        if report.failure.is_some() {
            println!("  again:  {again}");
        }
        return;
    }
    let (name, again) = match &options.plan {
        Some(file) => evidence::of_file(file),
        None => evidence::of_seed(case, options.fault_duration, if diverged { "--twice" } else { "--trace" }),
    };
    if report.failure.is_some() {
        println!("  again:  {again}");
    }
    let message = match &report.failure {
        _ if options.trace => {
            evidence.page(&name, case, report, &again).map(|page| format!("  page:   {page}"))
        }
        // A world that is not deterministic can neither be recorded nor shrunk.
        _ if diverged => return,
        Some(failure) if failed <= MAX_SHRUNK && !evidence.shrink.is_zero() => {
            evidence.shrunk(&name, case, failure)
        }
        _ => return,
    };
    match message {
        Ok(message) => println!("{message}"),
        Err(error) => eprintln!("  no page: {error}"),
    }
}
