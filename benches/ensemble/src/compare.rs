//! The comparison: all systems take turns in each round of each workload.

use std::fs;
use std::process::Command;
use std::time::Instant;

use anyhow::{Context as _, Result, ensure};
use bench_harness::process::processor_time;
use bench_harness::rounds::{median, order_in};

use crate::ensemble::Ensemble;
use crate::machine;
use crate::options::Options;
use crate::plot;
use crate::report::{Report, Row, Unit};
use crate::system::System;
use crate::workload::{LARGE_VALUES, Pattern, WORKLOADS, Workload, prepare};

pub async fn run(options: &Options) -> Result<()> {
    let mut ensembles = Vec::new();
    for system in &options.systems {
        eprintln!("{}: starting and warming up", system.name());
        let mut ensemble = Ensemble::start(system, options).await?;
        prepare(&mut ensemble, options, options.warm_up)
            .await
            .with_context(|| ensemble.describe_failure())?;
        ensembles.push(ensemble);
    }
    let mut comparison = Comparison { options, ensembles, rate: options.rate, report: Report::new(options)? };
    let result = comparison.measure_all().await;
    // Print the results of the finished workloads even if a later workload has failed.
    comparison.report.print();
    result?;
    if let Some(chart) = plot::draw(&comparison.report, &plot::caption(options)?) {
        let path = &options.plot;
        let written = path.parent().map_or(Ok(()), fs::create_dir_all).and_then(|()| fs::write(path, chart));
        written.with_context(|| format!("cannot write {}", path.display()))?;
        eprintln!("the plot is in {}", path.display());
    }
    // A program that is built for profiling writes its profile when it exits, but not when it is killed.
    for ensemble in &mut comparison.ensembles {
        if !matches!(ensemble.system, System::ZooKeeper | System::Etcd) {
            ensemble.stop().await?;
        }
    }
    drop(comparison);
    if options.library { measure_library(options) } else { Ok(()) }
}

/// Runs the comparison with other libraries, which is a package of its own.
fn measure_library(options: &Options) -> Result<()> {
    let manifest = concat!(env!("CARGO_MANIFEST_DIR"), "/../peers/Cargo.toml");
    let arguments =
        ["run", "--release", "--manifest-path", manifest, "--", "--rounds", &options.rounds.to_string()];
    println!();
    let status = Command::new(env!("CARGO")).args(arguments).status().context("cannot run cargo")?;
    ensure!(status.success(), "the comparison with other libraries has failed: {status}");
    Ok(())
}

struct Comparison<'a> {
    options: &'a Options,
    ensembles: Vec<Ensemble>,
    /// The request rate of the open-loop workload, per second. Set by `--rate`, or derived from the result of the `set` workload.
    rate: Option<f64>,
    report: Report,
}

impl Comparison<'_> {
    async fn measure_all(&mut self) -> Result<()> {
        for workload in WORKLOADS.iter().filter(|one| self.options.workloads.contains(&one.name)) {
            self.measure(workload).await.with_context(|| format!("workload {} failed", workload.name))?;
        }
        Ok(())
    }

    async fn measure(&mut self, workload: &Workload) -> Result<()> {
        let options = self.options;
        let systems = self.ensembles.len();
        let mut figures = vec![Vec::new(); systems];
        let mut syncs = Vec::new();
        let mut round_trips = Vec::new();
        let mut bandwidths = Vec::new();
        for round in 0..options.rounds {
            for index in order_in(round, systems) {
                figures[index].push(self.turn(workload, index, round).await?);
            }
            if workload.pattern == Pattern::OneWrite {
                syncs.push(machine::sync_latency(options.voters, options.turn / 3)?);
                round_trips.push(machine::round_trip(options.turn / 5)?);
            } else if workload.pattern == Pattern::LargeSets {
                bandwidths.push(machine::bandwidth(options.members(), options.turn)?);
            }
        }
        let mut row = Row::new(workload.title, workload.unit(), figures);
        match (workload.pattern, self.rate) {
            (Pattern::OneWrite, _) => {
                let sync = median(syncs);
                let round_trip = median(round_trips);
                // A write takes one round trip between client and leader, and one between leader and followers.
                let trips = if options.voters > 1 { 2.0 } else { 1.0 };
                let parts = format!("sync {sync:.3} ms + {trips} × round trip {round_trip:.3} ms");
                row.limit = Some((sync + trips * round_trip, parts));
            }
            (Pattern::LargeSets, _) => {
                let bandwidth = median(bandwidths);
                let logs = options.members();
                let parts = format!("disk bandwidth {:.0} MB/s for {logs} × 1 KiB", bandwidth / 1e6);
                row.limit = Some((bandwidth / (logs * LARGE_VALUES.value_size) as f64, parts));
            }
            (Pattern::Uniform { percent_gets: 0 }, None) => self.rate = Some(row.medians[0] / 2.0),
            (Pattern::OpenLoop, Some(rate)) => {
                row.title += &format!(" of sets at {}", Unit::PerSecond.format(rate))
            }
            _ => {}
        }
        self.report.rows.push(row);
        Ok(())
    }

    /// Runs one turn, and prints the result, the processor usage of the load generator, and the steal time.
    async fn turn(&mut self, workload: &Workload, index: usize, round: usize) -> Result<f64> {
        let ensemble = &mut self.ensembles[index];
        let started = Instant::now();
        let used = processor_time()?;
        let stolen = machine::steal_time()?;
        let result = workload.turn(ensemble, self.options, round, self.rate).await;
        let figure = result.with_context(|| ensemble.describe_failure())?;
        eprintln!(
            "{}, round {}, {}: {} (took {:.1} s, load generator {:.0} % of a core, steal time {:?})",
            workload.name,
            round + 1,
            ensemble.system.name(),
            workload.unit().format(figure),
            started.elapsed().as_secs_f64(),
            100.0 * (processor_time()? - used).div_duration_f64(started.elapsed()),
            machine::steal_time()?.saturating_sub(stolen),
        );
        Ok(figure)
    }
}
