//! Runs the same writes on a service that embeds quorate, and on one that embeds hiqlite. README.md describes the method.

mod child;
mod compare;
mod connection;
mod ensemble;
mod hiqlite_server;
mod messages;
mod options;
mod process;
mod quorate_server;
mod report;
mod rounds;
#[expect(dead_code, reason = "this bench needs no watches")]
#[path = "../../ensemble/src/zookeeper.rs"]
mod zookeeper;

use anyhow::Result;
use clap::Parser as _;
use tokio::runtime::{Builder, Runtime};

use options::Options;

fn main() -> Result<()> {
    let options = Options::parse();
    match &options.serve {
        Some(settings) => process::serve(&Runtime::new()?, &serde_json::from_str(settings)?),
        None => Builder::new_current_thread()
            .enable_all()
            .build()?
            .block_on(child::run_until_signal(compare::run(&options))),
    }
}
