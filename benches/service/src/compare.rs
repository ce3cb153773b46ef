//! The loads. The systems take turns in each round.

use anyhow::{Result, ensure};
use bench_harness::rounds::order;
use futures_util::future::try_join_all;

use crate::ensemble::{Ensemble, Measured, Writers};
use crate::messages::{Call, End, Request, TASKS, Writes};
use crate::options::{Load, Options, System};
use crate::report::{self, Series};

pub async fn run(options: &Options) -> Result<()> {
    let cores = std::thread::available_parallelism()?;
    println!("Cores for all: {cores}. Rounds: {}.", options.rounds);
    // Each table is printed when it is complete, so that a later failure does not lose it.
    with_small_state(options).await?;
    if options.loads.contains(&Load::Large) { with_large_state(options).await } else { Ok(()) }
}

async fn with_small_state(options: &Options) -> Result<()> {
    let loads = [
        (Load::One, "1 in flight", Writers::Leader, puts(options, 1, 1)),
        (Load::Window, "256 in flight", Writers::Leader, puts(options, 1, 256)),
        (Load::Many, "30 × 64 in flight", Writers::AllServers, puts(options, TASKS, 64)),
    ];
    let loads: Vec<_> = loads.into_iter().filter(|(load, ..)| options.loads.contains(load)).collect();
    let has_protocols = options.loads.contains(&Load::Protocols);
    let mut ensembles = match (loads.is_empty(), has_protocols) {
        (false, _) => start(options, &[System::Hiqlite, System::Quorate]).await?,
        (true, true) => start(options, &[System::Quorate]).await?,
        (true, false) => return Ok(()),
    };
    let mut rows = Vec::new();
    for (_, title, writers, writes) in loads {
        let contender = |(index, ensemble): (_, &Ensemble)| (ensemble.system.to_string(), index, writers);
        let contenders: Vec<_> = ensembles.iter().enumerate().map(contender).collect();
        rows.push((title, take_turns(options, title, &mut ensembles, &contenders, writes).await?));
    }
    report::print_rates("writes per second", &rows);

    let quorate = ensembles.iter().position(|ensemble| ensemble.system == System::Quorate);
    if has_protocols && let Some(index) = quorate {
        ensembles[index].prepare(&Request::CreateNodes).await?;
        let contenders = [
            ("ZooKeeper's protocol".to_owned(), index, Writers::Connections),
            ("embedded clients".to_owned(), index, Writers::AllServers),
        ];
        let title = "30 × 64 in flight";
        let sets = Writes { call: Call::Set, ..puts(options, TASKS, 64) };
        let series = take_turns(options, title, &mut ensembles, &contenders, sets).await?;
        report::print_rates("sets per second", &[(title, series)]);
    }
    Ok(())
}

/// Measures each contender: a name, the index of its ensemble, and where its writes come from.
async fn take_turns(
    options: &Options,
    title: &str,
    ensembles: &mut [Ensemble],
    contenders: &[(String, usize, Writers)],
    writes: Writes,
) -> Result<Vec<Series>> {
    let mut series = Vec::new();
    for (name, index, writers) in contenders {
        ensembles[*index].turn(*writers, Writes { time: writes.time / 3, ..writes }).await?;
        series.push(Series::new(name));
    }
    for number in order(options.rounds, contenders.len()) {
        let (_, index, writers) = contenders[number];
        series[number].push(title, ensembles[index].turn(writers, writes).await?);
    }
    Ok(series)
}

async fn with_large_state(options: &Options) -> Result<()> {
    let systems = [System::Hiqlite, System::Quorate, System::SecondCopy, System::NoSnapshots];
    let mut ensembles = start(options, &systems).await?;
    let writes = puts(options, 1, 256);
    let mut series = Vec::new();
    for ensemble in &mut ensembles {
        eprintln!("{}: filling the state, and warming up", ensemble.system);
        ensemble.prepare(&Request::Fill { megabytes: options.megabytes }).await?;
        // After this snapshot, each turn spans whole intervals between snapshots.
        let then = if ensemble.system == System::NoSnapshots { End::AtOnce } else { End::Snapshot };
        ensemble.turn(Writers::Leader, Writes { time: writes.time / 3, then, ..writes }).await?;
        series.push(Series::new(&ensemble.system.to_string()));
    }
    let title = format!("256 in flight, {} MB", options.megabytes);
    // A longer turn tends to have a longer longest write. So a turn without snapshots has as many writes as the last one with them.
    let mut last_writes = 0;
    for index in order(options.rounds, ensembles.len()) {
        let system = ensembles[index].system;
        let ensemble = &mut ensembles[index];
        let then = if system == System::NoSnapshots { End::Writes(last_writes) } else { End::Snapshot };
        let measured = ensemble.turn(Writers::Leader, Writes { then, ..writes }).await?;
        let Measured { outcome, saving_servers, .. } = measured;
        match system {
            System::Hiqlite => {}
            System::Quorate | System::SecondCopy => last_writes = outcome.writes,
            System::NoSnapshots => ensure!(saving_servers == 0, "{system} has saved a snapshot"),
        }
        series[index].push(&title, measured);
    }
    let systems: Vec<_> = ensembles.iter().map(|ensemble| ensemble.system).collect();
    report::print_large(&title, &systems, &series);
    Ok(())
}

/// Starts those of `systems` that the options include.
async fn start(options: &Options, systems: &[System]) -> Result<Vec<Ensemble>> {
    let chosen = systems.iter().filter(|system| options.systems.contains(system));
    let ensembles = try_join_all(chosen.map(|system| Ensemble::start(*system))).await?;
    ensure!(!ensembles.is_empty(), "one of the loads needs another system; see --help");
    Ok(ensembles)
}

fn puts(options: &Options, tasks: usize, in_flight: usize) -> Writes {
    Writes { call: Call::Put, tasks, in_flight, time: options.turn, then: End::AtOnce }
}
