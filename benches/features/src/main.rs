//! Measures each feature through each interface, beside Curator on ZooKeeper. README.md describes the method.

mod callers;
mod compare;
mod contenders;
mod data;
mod messages;
mod options;
mod servers;
mod tools;
mod worker;

use anyhow::Result;
use bench_harness::process::run_until_signal;
use clap::Parser as _;
use tokio::runtime::Runtime;

use options::{Options, Part};

fn main() -> Result<()> {
    let options = Options::parse();
    let runtime = Runtime::new()?;
    if options.serve {
        return worker::serve(&runtime);
    }
    runtime.block_on(run_until_signal(async {
        println!("Cores for all: {}. Rounds: {}.", std::thread::available_parallelism()?, options.rounds);
        if options.parts.contains(&Part::Calls) {
            compare::run(&options).await?;
        }
        if options.parts.contains(&Part::Tools) {
            tools::run(&options).await?;
        }
        Ok(())
    }))
}
