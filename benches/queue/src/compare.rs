//! The loads, and the table of results. The systems take turns in each round.

use std::env;
use std::time::Duration;

use anyhow::{Context as _, Result};
use bench_harness::rounds::{median, order};
use bench_harness::table::{print_head, print_row, with_commas};

use crate::messages::Load;
use crate::options::{Build, Options, System};
use crate::postgres_server::PostgresServer;
use crate::turn::{self, Store};

struct Contender<'a> {
    build: Build,
    store: Store<'a>,
}

pub async fn run(options: &Options) -> Result<()> {
    let cores = std::thread::available_parallelism()?;
    println!("Cores for all: {cores}. Rounds: {}. Items in the queue: {}.", options.rounds, options.depth);
    let program = env::current_exe()?;
    let this_build = |name: &str| Build { name: name.to_owned(), program: program.clone() };
    let mut contenders = Vec::new();
    let postgres;
    if options.systems.contains(&System::Postgresql) {
        postgres =
            PostgresServer::start(options.postgresql.clone()).await.context("cannot start PostgreSQL")?;
        println!(
            "PostgreSQL {} is one server without replication. quorate replicates each write to three servers.",
            postgres.version().await?
        );
        contenders.push(Contender { build: this_build("PostgreSQL"), store: Store::Postgres(&postgres) });
    }
    let own = options.systems.contains(&System::Quorate).then(|| this_build("quorate"));
    let builds = options.beside.iter().cloned().chain(own);
    contenders.extend(builds.map(|build| Contender { build, store: Store::Embedded }));

    // The ratios are those of the last contender to each of the others.
    let mut columns: Vec<_> = contenders.iter().map(|contender| contender.build.name.clone()).collect();
    let ratios: Vec<_> = columns[..columns.len() - 1].iter().map(|name| format!("against {name}")).collect();
    columns.extend(ratios);
    print_head("items per second", columns);
    for &millis in &options.millis {
        for &handlers in &options.handlers {
            let work = Duration::from_millis(millis.into());
            let load = Load { handlers, work, warm_up: options.turn / 2, measured: options.turn };
            print_rates(load, &take_turns(options, &contenders, load).await?);
        }
    }
    Ok(())
}

/// Returns the median rate of each contender, and prints each turn to stderr.
async fn take_turns(options: &Options, contenders: &[Contender<'_>], load: Load) -> Result<Vec<f64>> {
    let mut rates = vec![Vec::new(); contenders.len()];
    for index in order(options.rounds, contenders.len()) {
        let Contender { build: Build { name, program }, store } = &contenders[index];
        let turn = turn::run(program, *store, options.depth, load);
        let outcome = turn.await.with_context(|| format!("cannot measure {name}"))?;
        let rate = outcome.measured / load.measured.as_secs_f64();
        rates[index].push(rate);
        eprintln!(
            "{}, round {}, {name}: {rate:.0}/s ({:.0} µs of the replicas' CPU time each; {} handled and {} added in all)",
            title(load),
            rates[index].len(),
            outcome.processor_time.as_secs_f64() * 1e6 / outcome.measured,
            outcome.handled,
            outcome.added,
        );
    }
    Ok(rates.into_iter().map(median).collect())
}

fn print_rates(load: Load, rates: &[f64]) {
    let Some((last, others)) = rates.split_last() else { return };
    let mut cells: Vec<_> = rates.iter().map(|rate| with_commas(*rate)).collect();
    cells.extend(others.iter().map(|other| format!("{:.2} ×", last / other)));
    print_row(&title(load), cells);
}

fn title(load: Load) -> String {
    match load.work.as_millis() {
        0 => format!("{} immediate handlers", load.handlers),
        millis => format!("{} handlers of {millis} ms", load.handlers),
    }
}
