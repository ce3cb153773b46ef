//! The command line.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, Result};
use bench_harness::rounds::parse_seconds;
use clap::{Parser, ValueEnum, value_parser};

/// Compares the queue of three processes that embed quorate with a table in one PostgreSQL server.
///
/// The data is in TMPDIR, which must be on the disk that you want to measure.
#[derive(Parser)]
pub struct Options {
    /// The numbers of handlers in all three processes together, separated by commas.
    #[arg(long, value_delimiter = ',', default_value = "3,30,300", value_parser = value_parser!(u16).range(1..))]
    pub handlers: Vec<u16>,
    /// How many milliseconds a handler takes, separated by commas.
    #[arg(long, value_delimiter = ',', default_value = "0,200")]
    pub millis: Vec<u16>,
    /// The systems, separated by commas.
    #[arg(long, value_delimiter = ',', default_value = "postgresql,quorate")]
    pub systems: Vec<System>,
    /// Also measures this build of the bench, which has a different version of quorate.
    #[arg(long, value_name = "NAME=PATH", value_parser = parse_build)]
    pub beside: Vec<Build>,
    /// The number of items in the queue.
    #[arg(long, default_value_t = 2_000, value_parser = value_parser!(u32).range(1..))]
    pub depth: u32,
    /// Each figure is the median of this many rounds.
    #[arg(long, default_value_t = 3, value_parser = value_parser!(u16).range(1..))]
    pub rounds: u16,
    /// The measured time of a turn. A warm-up of half that time precedes it.
    #[arg(long = "seconds", value_name = "SECONDS", default_value = "2", value_parser = parse_seconds)]
    pub turn: Duration,
    /// The directory with `initdb` and `postgres`. The default is the newest version in /usr/lib/postgresql.
    #[arg(long, value_name = "DIR")]
    pub postgresql: Option<PathBuf>,
    /// Runs one replica, which reads its requests from stdin.
    #[arg(long, hide = true)]
    pub serve: bool,
}

#[derive(Clone, Copy, PartialEq, ValueEnum)]
pub enum System {
    /// A table in one server, without replication.
    Postgresql,
    /// The version of quorate in this build.
    Quorate,
}

/// An executable of this bench.
#[derive(Clone)]
pub struct Build {
    pub name: String,
    pub program: PathBuf,
}

fn parse_build(text: &str) -> Result<Build> {
    let (name, path) =
        text.split_once('=').context("expected a name and a path, such as 0.1.8=./queue-bench")?;
    Ok(Build { name: name.to_owned(), program: std::fs::canonicalize(path)? })
}
