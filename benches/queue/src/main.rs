//! Runs the same producers and handlers on quorate's queue, and on a table in PostgreSQL. README.md describes the method.

mod compare;
mod messages;
mod options;
mod postgres_server;
mod postgres_table;
mod quorate_queue;
mod replica;
mod turn;
mod workload;

use anyhow::Result;
use bench_harness::process::run_until_signal;
use clap::Parser as _;
use tokio::runtime::{Builder, Runtime};

use options::Options;

fn main() -> Result<()> {
    let options = Options::parse();
    if options.serve {
        return replica::serve(&Runtime::new()?);
    }
    let runtime = Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(run_until_signal(compare::run(&options)))
}
