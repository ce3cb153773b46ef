//! Runs the same writes on a service that embeds quorate, and on one that embeds hiqlite. README.md describes the method.

mod compare;
mod connection;
mod ensemble;
mod hiqlite_server;
mod messages;
mod options;
mod process;
mod quorate_server;
mod report;

use anyhow::Result;
use bench_harness::process::run_until_signal;
use clap::Parser as _;
use tokio::runtime::{Builder, Runtime};

use options::Options;

fn main() -> Result<()> {
    let options = Options::parse();
    if options.serve {
        return process::serve(&Runtime::new()?);
    }
    let runtime = Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(run_until_signal(compare::run(&options)))
}
