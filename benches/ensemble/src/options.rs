//! The command line.

use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use bench_harness::rounds::parse_seconds;

use crate::system::System;
use crate::workload::{WORKLOADS, Workload};

pub const USAGE: &str = "\
usage: ensemble-bench [OPTIONS]         compares ZooKeeper, etcd and quorate
       ensemble-bench large [OPTIONS]   measures quorate with a large tree

  --program PATH     quorate's program; repeat it to compare builds [target/production/quorate]
  --servers N        voters [3; large: 1]
  --observers N      additional observers [0]
  --rounds N         each figure is the median of this many rounds [5; large: 1]
  --clients N        connections, spread over all servers [30; large: 8]
  --in-flight N      requests in flight on each connection [64]

For the comparison:
  --systems A,B      any of zookeeper,etcd,quorate; ratios refer to the first [all]
  --workloads A,B    any of one-write,set,set-1k,get,mix,p99,slow,far,create,ycsb-a,ycsb-b,ycsb-c,restart,library [all]
  --seconds S        measured time of a turn [1.5]
  --warm-up S        load before ZooKeeper's first turn; the others get a tenth [30]
  --keys N           keys of create, YCSB and restart [1000000]
  --rate N           sets per second for p99 [half of the first system's figure for set]
  --plot PATH        where to write the plot of set, get, mix and create [target/ensemble.svg]

For large:
  --nodes N          nodes of 100 bytes [1000000]
  --watchers N       connections that watch one node while it changes [0]

The data is in TMPDIR, which must be on the disk that you want to measure.";

/// The settings of a run. [`USAGE`] describes them.
pub struct Options {
    pub large: bool,
    pub systems: Vec<System>,
    pub voters: usize,
    pub observers: usize,
    pub rounds: usize,
    pub clients: usize,
    pub in_flight: usize,
    pub workloads: Vec<&'static str>,
    /// Whether the workloads include `library`, which needs no servers.
    pub library: bool,
    pub turn: Duration,
    pub warm_up: Duration,
    pub keys: usize,
    pub watchers: usize,
    pub rate: Option<f64>,
    pub plot: PathBuf,
}

impl Options {
    pub fn parse(arguments: impl Iterator<Item = String>) -> Result<Self> {
        let mut arguments = arguments.peekable();
        let large = arguments.next_if_eq("large").is_some();
        let mut options = Self {
            large,
            systems: Vec::new(),
            voters: if large { 1 } else { 3 },
            observers: 0,
            rounds: if large { 1 } else { 5 },
            clients: if large { 8 } else { 30 },
            in_flight: 64,
            workloads: WORKLOADS.iter().map(|workload| workload.name).collect(),
            library: true,
            turn: Duration::from_millis(1_500),
            warm_up: Duration::from_secs(30),
            keys: 1_000_000,
            watchers: 0,
            rate: None,
            plot: "target/ensemble.svg".into(),
        };
        let mut systems = if large { "quorate" } else { "zookeeper,etcd,quorate" }.to_owned();
        let mut programs = Vec::new();
        while let Some(name) = arguments.next() {
            let value = arguments.next().with_context(|| format!("{name} has no value; see --help"))?;
            match name.as_str() {
                "--program" => programs.push(value),
                "--systems" if !large => systems = value,
                _ => options.set(&name, &value).with_context(|| format!("{name} {value}: see --help"))?,
            }
        }
        if programs.is_empty() {
            programs.push("target/production/quorate".into());
        }
        options.systems = System::find(&systems, &programs, options.observers)?;
        ensure!(options.keys >= options.rounds, "there must be at least as many keys as rounds");
        if options.workloads.contains(&"p99") && options.rate.is_none() {
            options.workloads.push("set");
        }
        if options.workloads.iter().any(|name| name.starts_with("ycsb") || *name == "restart") {
            options.workloads.push("create");
        }
        Ok(options)
    }

    fn set(&mut self, name: &str, value: &str) -> Result<()> {
        let positive = || value.parse().map(NonZeroUsize::get);
        match (name, self.large) {
            ("--servers", _) => self.voters = positive()?,
            ("--observers", _) => self.observers = value.parse()?,
            ("--rounds", _) => self.rounds = positive()?,
            ("--clients", _) => self.clients = positive()?,
            ("--in-flight", _) => self.in_flight = positive()?,
            ("--workloads", false) => {
                let (library, names): (Vec<_>, Vec<_>) =
                    value.split(',').partition(|name| *name == "library");
                self.library = !library.is_empty();
                self.workloads =
                    names.into_iter().map(|name| Ok(Workload::find(name)?.name)).collect::<Result<_>>()?;
            }
            ("--seconds", false) => self.turn = parse_seconds(value)?,
            ("--warm-up", false) => self.warm_up = Duration::try_from_secs_f64(value.parse()?)?,
            ("--keys", false) | ("--nodes", true) => self.keys = positive()?,
            ("--watchers", true) => self.watchers = value.parse()?,
            ("--rate", false) => self.rate = Some(positive()? as f64),
            ("--plot", false) => self.plot = value.into(),
            _ => bail!("this command has no such option"),
        }
        Ok(())
    }

    /// Returns the number of voters and observers.
    pub fn members(&self) -> usize {
        self.voters + self.observers
    }
}
