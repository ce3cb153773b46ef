//! One turn of one system, with new processes and a new queue.

use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use bench_harness::members::{Ports, peer_addresses};
use bench_harness::process::{Worker, flush_disk};
use futures_util::future::try_join_all;
use tempfile::TempDir;
use tokio::time::{sleep, timeout};

use crate::messages::{Load, Outcome, REPLICAS, Request, Settings};
use crate::postgres_server::PostgresServer;
use crate::postgres_table;

/// How much longer than planned a turn may take before the bench fails.
const TIMEOUT: Duration = Duration::from_secs(180);
/// How long the handlers may take to delete their last items.
const DELETE_TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Where the queue is.
#[derive(Clone, Copy)]
pub enum Store<'a> {
    Embedded,
    Postgres(&'a PostgresServer),
}

/// Runs three replicas of `program`, which divide the handlers of `load` among them.
pub async fn run(program: &Path, store: Store<'_>, depth: u32, load: Load) -> Result<Outcome> {
    let dir = TempDir::with_prefix("queue-bench-")?;
    let ports = Ports::reserve()?;
    let members = peer_addresses(&ports.members(REPLICAS.into(), 0)?);
    let settings = members.iter().map(|&(id, _)| match store {
        Store::Embedded => {
            Settings::Quorate { dir: dir.path().join(id.to_string()), id, members: members.clone() }
        }
        Store::Postgres(server) => Settings::Postgres { connection: server.connection.clone() },
    });
    if let Store::Postgres(server) = store {
        server.client.batch_execute(postgres_table::CREATE).await?;
    }
    let turn = async {
        let start = async |settings| Worker::serve(Command::new(program), &settings).await;
        let mut replicas = try_join_all(settings.map(&start)).await?;
        replicas[0].ask::<()>(&Request::Fill(depth)).await?;
        flush_disk(dir.path())?;
        let outcome = run_load(&mut replicas, load).await?;
        ensure!(outcome.measured > 0.0, "no item was handled in the measured time; try more --seconds");
        check_depth(&mut replicas[0], depth, outcome).await?;
        anyhow::Ok(outcome)
    };
    let outcome =
        timeout(load.warm_up + load.measured + TIMEOUT, turn).await.context("the turn takes too long")??;
    // Otherwise PostgreSQL would vacuum the table during the next system's turn.
    if let Store::Postgres(server) = store {
        server.client.batch_execute(postgres_table::DROP).await?;
    }
    Ok(outcome)
}

async fn run_load(replicas: &mut [Worker], load: Load) -> Result<Outcome> {
    let runs = replicas.iter_mut().zip(0..).map(async |(replica, index)| {
        let handlers = load.handlers / REPLICAS + u16::from(index < load.handlers % REPLICAS);
        replica.ask(&Request::Run(Load { handlers, ..load })).await
    });
    Ok(try_join_all(runs).await?.into_iter().fold(Outcome::default(), Outcome::merge))
}

/// Fails unless each handled item has left the queue. An item that was handled twice would otherwise raise the rate.
async fn check_depth(replica: &mut Worker, at_start: u32, outcome: Outcome) -> Result<()> {
    let Outcome { handled, added, .. } = outcome;
    let began = Instant::now();
    loop {
        let depth: u64 = replica.ask(&Request::Depth).await?;
        if depth + handled == u64::from(at_start) + added {
            return Ok(());
        }
        ensure!(
            began.elapsed() < DELETE_TIMEOUT,
            "the queue had {at_start} items, {added} were added and {handled} handled, but {depth} remain"
        );
        sleep(POLL_INTERVAL).await;
    }
}
