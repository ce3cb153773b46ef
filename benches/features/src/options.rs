//! The command line.

use std::path::PathBuf;
use std::time::Duration;

use bench_harness::rounds::parse_seconds;
use clap::{Parser, ValueEnum, value_parser};

use crate::messages::{Feature, Tasks};

/// Measures each feature of quorate with three real servers, beside Curator on ZooKeeper. Lists are separated by commas.
///
/// The data is in TMPDIR, which must be on the disk that you want to measure.
#[derive(Parser)]
pub struct Options {
    /// What to measure.
    #[arg(long, value_delimiter = ',', default_value = "calls,tools")]
    pub parts: Vec<Part>,
    /// The calls to measure. The default is all.
    #[arg(long, value_delimiter = ',')]
    pub features: Vec<Feature>,
    /// The numbers of concurrent callers.
    #[arg(long, value_delimiter = ',', default_value = "1,30,300", value_parser = value_parser!(u16).range(1..))]
    pub callers: Vec<u16>,
    /// Who makes the calls.
    #[arg(long, value_delimiter = ',', default_value = "curator,remote,embedded")]
    pub systems: Vec<System>,
    /// How quorate's callers run.
    #[arg(long, default_value = "tokio")]
    pub tasks: Tasks,
    /// The only size of the loads, in bytes or nodes. The default is a small and a large one for each feature.
    #[arg(long)]
    pub size: Option<u32>,
    /// The sizes of the tree for the tools.
    #[arg(long, value_delimiter = ',', default_value = "1000,100000", value_parser = value_parser!(u32).range(1..))]
    pub nodes: Vec<u32>,
    /// The binary `quorate`, for the tools.
    #[arg(long, default_value = "target/release/quorate")]
    pub program: PathBuf,
    /// Each figure is the median of this many rounds.
    #[arg(long, default_value_t = 3, value_parser = value_parser!(u16).range(1..))]
    pub rounds: u16,
    /// For how long the callers of a turn begin calls.
    #[arg(long = "seconds", value_name = "SECONDS", default_value = "0.5", value_parser = parse_seconds)]
    pub turn: Duration,
    /// Runs one process of callers, which reads its requests from stdin.
    #[arg(long, hide = true)]
    pub serve: bool,
}

#[derive(Clone, Copy, PartialEq, ValueEnum)]
pub enum Part {
    /// The client's calls, machines and recipes.
    Calls,
    /// The binary's commands, and the admin routes.
    Tools,
}

#[derive(Clone, Copy, PartialEq, Debug, ValueEnum)]
pub enum System {
    /// Curator in one process, on three servers of ZooKeeper.
    Curator,
    /// quorate's clients in one process, on three servers in others.
    Remote,
    /// quorate's clients in the processes of the three servers.
    Embedded,
}
