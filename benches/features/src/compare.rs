//! The loads of each feature, and the tables of results. The systems take turns in each round.

use anyhow::{Context as _, Result};
use bench_harness::rounds::{median, order};
use bench_harness::table::{print_head, print_row, with_commas};
use clap::ValueEnum as _;

use crate::contenders::Contenders;
use crate::messages::{Feature, Load, Unit};
use crate::options::{Options, System};

const CLIENTS: u16 = 3;

/// The number of callers for the large size, and for the warm-up.
const USUAL_CALLERS: u16 = 30;

struct Row {
    load: Load,
    /// The calls or listed nodes per second.
    rates: Vec<(System, f64)>,
    /// The bytes of memory for each remote caller.
    memory: Option<u64>,
}

pub async fn run(options: &Options) -> Result<()> {
    let mut contenders = Contenders::start(&options.systems).await?;
    let features = if options.features.is_empty() { Feature::value_variants() } else { &options.features };
    let mut rows = Vec::new();
    for &feature in features {
        let systems: Vec<_> = options
            .systems
            .iter()
            .copied()
            .filter(|system| *system != System::Curator || feature.is_in_curator())
            .collect();
        let size = options.size.unwrap_or(feature.size().map_or(100, |(size, _)| size));
        let seconds = options.turn.as_secs_f64();
        let usual = Load {
            feature,
            path: String::new(),
            callers: USUAL_CALLERS,
            clients: CLIENTS,
            tasks: options.tasks,
            size,
            seconds,
            part: 0,
            parts: 1,
        };
        if systems.contains(&System::Curator) {
            // The JVM's compiler needs most time for the code that all features share.
            let (factor, features) =
                if rows.is_empty() { (30.0, vec![Feature::Watch, feature]) } else { (4.0, vec![feature]) };
            for feature in features {
                contenders
                    .turn(System::Curator, &Load { feature, seconds: seconds * factor, ..usual.clone() })
                    .await?;
            }
        }
        for load in loads(options, &usual) {
            rows.push(measure(&mut contenders, &systems, options.rounds, load).await?);
        }
    }
    print_rates(&mut rows);
    print_growth(&rows);
    Ok(())
}

fn loads(options: &Options, usual: &Load) -> Vec<Load> {
    let mut loads: Vec<_> =
        options.callers.iter().map(|&callers| Load { callers, ..usual.clone() }).collect();
    if let (None, Some((size, unit))) = (options.size, usual.feature.size()) {
        loads.push(Load { size: size * if unit == Unit::Bytes { 100 } else { 10 }, ..usual.clone() });
    }
    if matches!(usual.feature, Feature::Semaphore | Feature::Counter | Feature::Consumer) {
        let many = options.callers.iter().filter(|callers| **callers > CLIENTS);
        loads.extend(many.map(|&callers| Load { callers, clients: callers, ..usual.clone() }));
    }
    loads
}

async fn measure(contenders: &mut Contenders, systems: &[System], rounds: u16, load: Load) -> Result<Row> {
    let mut rates = vec![Vec::new(); systems.len()];
    for index in order(rounds, systems.len()) {
        let system = systems[index];
        let title = title(&load);
        let rate = contenders
            .turn(system, &load)
            .await
            .with_context(|| format!("cannot measure {title} with {system:?}"))?;
        eprintln!("{title}, {system:?}: {rate:.0} calls a second");
        rates[index].push(rate);
    }
    let each =
        if matches!(load.feature.size(), Some((_, Unit::ListedNodes))) { load.size.into() } else { 1.0 };
    let memory = if systems.contains(&System::Remote) {
        Some(contenders.memory_per_caller(&load).await?)
    } else {
        None
    };
    Ok(Row {
        load,
        memory,
        rates: systems.iter().zip(rates).map(|(system, rates)| (*system, each * median(rates))).collect(),
    })
}

fn title(load: &Load) -> String {
    let size = load.feature.size().map(|(_, unit)| {
        format!(
            " of {} {}",
            with_commas(load.size.into()),
            if unit == Unit::Bytes { "bytes" } else { "nodes" }
        )
    });
    let clients = if load.clients == CLIENTS { "" } else { " with a client each" };
    format!("{:?}{}, {} callers{clients}", load.feature, size.unwrap_or_default(), load.callers)
}

impl Row {
    fn rate(&self, system: System) -> Option<f64> {
        self.rates.iter().find(|(known, _)| *known == system).map(|(_, rate)| *rate)
    }

    /// Returns `None` if either system was not measured, or if Curator ended no call within a turn.
    fn against_curator(&self, system: System) -> Option<f64> {
        let ratio = self.rate(system)? / self.rate(System::Curator)?;
        ratio.is_finite().then_some(ratio)
    }
}

/// Prints all rows, the worst ratio first.
fn print_rates(rows: &mut [Row]) {
    let ratios = |row: &Row| [System::Remote, System::Embedded].map(|system| row.against_curator(system));
    let worst = |row: &Row| ratios(row).into_iter().flatten().fold(f64::INFINITY, f64::min);
    rows.sort_by(|one, other| worst(one).total_cmp(&worst(other)));
    print_head(
        "calls or listed nodes per second",
        [
            "Curator",
            "remote",
            "embedded",
            "remote against Curator",
            "embedded against Curator",
            "KiB for each remote caller",
        ],
    );
    for row in rows {
        let rates = System::value_variants().iter().map(|system| row.rate(*system).map(with_commas));
        let cells = rates.chain(ratios(row).map(|ratio| ratio.map(|ratio| format!("{ratio:.1} ×"))));
        let cells = cells.chain([row.memory.map(|bytes| with_commas(bytes as f64 / 1024.0))]);
        print_row(&title(&row.load), cells.map(Option::unwrap_or_default));
    }
}

/// Prints the loads that are less than half as fast as one with a tenth of the callers or nodes.
fn print_growth(rows: &[Row]) {
    print_head("less than half as fast as the smaller load", ["client", "share of its rate"]);
    for (large, small) in rows.iter().flat_map(|large| rows.iter().map(move |small| (large, small))) {
        let one = &large.load;
        let other = &small.load;
        let is_alike = one.feature == other.feature && (one.clients == CLIENTS) == (other.clients == CLIENTS);
        let has_grown = if one.size == other.size {
            u32::from(one.callers) == 10 * u32::from(other.callers)
        } else {
            one.size == 10 * other.size && one.callers == other.callers
        };
        for system in [System::Remote, System::Embedded] {
            if let Some((large, small)) = large.rate(system).zip(small.rate(system))
                && is_alike
                && has_grown
                && large < small / 2.0
            {
                print_row(&title(one), [format!("{system:?}"), format!("{:.2}", large / small)]);
            }
        }
    }
}
