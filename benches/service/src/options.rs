//! The command line.

use std::fmt;
use std::time::Duration;

use bench_harness::rounds::parse_seconds;
use clap::{Parser, ValueEnum, value_parser};
use serde::{Deserialize, Serialize};

/// Compares three processes that embed quorate with three that embed hiqlite.
///
/// The data is in TMPDIR, which must be on the disk that you want to measure.
#[derive(Parser)]
pub struct Options {
    /// The loads, separated by commas.
    #[arg(long, value_delimiter = ',', default_value = "one,256,many,protocols,large")]
    pub loads: Vec<Load>,
    /// The systems, separated by commas.
    #[arg(long, value_delimiter = ',', default_value = "hiqlite,quorate,second-copy,no-snapshots")]
    pub systems: Vec<System>,
    /// Each figure is the median of this many rounds.
    #[arg(long, default_value_t = 5, value_parser = value_parser!(u16).range(1..))]
    pub rounds: u16,
    /// The time of a turn. A turn of `large` then continues until a snapshot is saved.
    #[arg(long = "seconds", value_name = "SECONDS", default_value = "1.5", value_parser = parse_seconds)]
    pub turn: Duration,
    /// The size of the values in the state of `large`.
    #[arg(long, default_value_t = 100)]
    pub megabytes: u16,
    /// Runs one server, which reads its requests from stdin.
    #[arg(long, hide = true)]
    pub serve: bool,
}

#[derive(Clone, Copy, PartialEq, ValueEnum)]
pub enum Load {
    /// One write at a time, at the leader.
    One,
    /// 256 writes in flight, at the leader.
    #[value(name = "256")]
    Window,
    /// 30 tasks with 64 writes in flight each, in all three processes.
    Many,
    /// Like `many`, with sets of znodes: by embedded clients, and over ZooKeeper's protocol. Only for quorate.
    Protocols,
    /// Like `256`, with a large state and its snapshots.
    Large,
}

#[derive(Clone, Copy, PartialEq, ValueEnum, Serialize, Deserialize)]
pub enum System {
    /// hiqlite's cache, with a synced log.
    Hiqlite,
    /// quorate with the default settings.
    Quorate,
    /// quorate with a second copy of the machine for its snapshots. Only for `large`.
    SecondCopy,
    /// quorate without snapshots. Only for `large`.
    NoSnapshots,
}

impl fmt::Display for System {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Hiqlite => "hiqlite",
            Self::Quorate => "quorate",
            Self::SecondCopy => "quorate with a second copy",
            Self::NoSnapshots => "quorate without snapshots",
        })
    }
}
