//! Runs the same load on ZooKeeper, etcd and quorate in turns. README.md describes the method.

mod compare;
mod connection;
mod distance;
mod ensemble;
mod etcd;
mod keys;
mod large;
mod load;
mod machine;
mod minority;
mod options;
mod plot;
mod report;
mod system;
mod watchers;
mod workload;

use anyhow::Result;
use bench_harness::process::run_until_signal;
use tokio::task::LocalSet;

use options::{Options, USAGE};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    if std::env::args().any(|argument| argument == "--help") {
        println!("{USAGE}");
        return Ok(());
    }
    let options = Options::parse(std::env::args().skip(1))?;
    let run = async { if options.large { large::run(&options).await } else { compare::run(&options).await } };
    let tasks = LocalSet::new();
    run_until_signal(tasks.run_until(run)).await
}
