//! Measures a large tree: memory use, write stalls while the tree grows, restart time, and the time an empty observer needs
//! to catch up.

use std::cell::Cell;
use std::sync::mpsc;
use std::time::Duration;

use anyhow::{Context as _, Result};
use bench_harness::zookeeper::Operation;

use crate::ensemble::Ensemble;
use crate::keys::KeySet;
use crate::options::Options;
use crate::report::{Report, Row, Unit};
use crate::{load, machine, watchers};

/// The title, the unit and the value of a measurement.
type Figure = (&'static str, Unit, f64);

pub async fn run(options: &Options) -> Result<()> {
    let mut results = vec![Vec::new(); options.systems.len()];
    for round in 1..=options.rounds {
        for (system, results) in options.systems.iter().zip(&mut results) {
            eprintln!("round {round}, {}: creating {} nodes", system.name(), options.keys);
            let mut ensemble = Ensemble::start(system, options).await?;
            results.push(measure(&mut ensemble, options).await.with_context(|| ensemble.describe_failure())?);
        }
    }
    let mut report = Report::new(options)?;
    for (index, &(title, unit, _)) in results[0][0].iter().enumerate() {
        let figures = results.iter().map(|rounds| rounds.iter().map(|round| round[index].2).collect());
        report.rows.push(Row::new(title, unit, figures.collect()));
    }
    report.print();
    Ok(())
}

async fn measure(ensemble: &mut Ensemble, options: &Options) -> Result<Vec<Figure>> {
    let keys = KeySet { root: "/bulk", count: options.keys, value_size: 100 };
    load::create_parents(ensemble, keys).await?;
    let mut other = ensemble.connect_to_leader().await?;
    other.call(Operation::Create, b"/other", &[]).await?;
    let done = Cell::new(false);
    let create =
        async { load::create(ensemble, options, keys, 0..keys.count).await.inspect(|_| done.set(true)) };
    let write = async {
        let mut longest = Duration::ZERO;
        while !done.get() {
            longest = longest.max(other.call(Operation::Set, b"/other", &[7; 100]).await?);
        }
        other.close().await.map(|()| longest)
    };
    let (keep_syncing, stop) = mpsc::channel();
    let bare_sync = tokio::task::spawn_blocking(move || machine::longest_sync(&stop));
    let (rate, stall) = tokio::try_join!(create, write)?;
    drop(keep_syncing);
    let bare_sync = bare_sync.await??;
    let resident = ensemble.memory("VmRSS")?;
    let peak = ensemble.memory("VmHWM")?;

    let ready = ensemble.restart().await?;
    let mut last = Vec::new();
    keys.write_path(keys.count - 1, &mut last);
    for mut connection in ensemble.connect(options.members()).await? {
        connection
            .call(Operation::Get, &last, &[])
            .await
            .context("cannot read the last node after the restart")?;
    }
    let time = |title, duration: Duration| (title, Unit::Milliseconds, duration.as_secs_f64() * 1e3);
    let mut figures = vec![
        ("create 100 B", Unit::PerSecond, rate),
        time("longest write of another client", stall),
        time("longest sync of a separate file meanwhile", bare_sync),
        ("resident after the creates", Unit::Megabytes, resident),
        ("resident at the peak", Unit::Megabytes, peak),
        time("ready after a restart", ready),
        ("resident after the restart", Unit::Megabytes, ensemble.memory("VmRSS")?),
    ];
    if options.observers > 0 {
        figures.push(time("an empty observer has caught up", ensemble.replace_last().await?));
    }
    if options.watchers > 0 {
        let (notified, longest) = watchers::measure(ensemble, options.watchers, &last, b"/other").await?;
        figures.push(time("all watchers are notified", notified));
        figures.push(time("longest write at the leader meanwhile", longest));
    }
    Ok(figures)
}
