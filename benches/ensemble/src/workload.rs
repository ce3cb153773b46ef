//! The workloads, and how to run a turn: one measurement of one system under one workload.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use bench_harness::rounds::{median, quantile};

use crate::distance::Relays;
use crate::ensemble::Ensemble;
use crate::keys::KeySet;
use crate::load::{self, Requests};
use crate::minority;
use crate::options::Options;
use crate::report::Unit;
use crate::system::System;

const SMALL_VALUES: KeySet = KeySet { root: "/small", count: 1_000, value_size: 100 };
pub const LARGE_VALUES: KeySet = KeySet { root: "/large", count: 1_000, value_size: 1_024 };

#[derive(Clone, Copy, PartialEq)]
pub enum Pattern {
    OneWrite,
    Uniform { percent_gets: u8 },
    LargeSets,
    OpenLoop,
    Create,
    Ycsb { percent_gets: u8 },
    SlowFollower,
    DistantFollower,
    Restart,
}

pub struct Workload {
    pub name: &'static str,
    pub title: &'static str,
    pub pattern: Pattern,
}

/// The workloads in the order in which they run: `p99` needs the result of `set`, and YCSB and `restart` need the keys of `create`.
pub const WORKLOADS: &[Workload] = &[
    Workload::new("one-write", "one write at a time, median", Pattern::OneWrite),
    Workload::new("set", "set 100 B", Pattern::Uniform { percent_gets: 0 }),
    Workload::new("set-1k", "set 1 KiB", Pattern::LargeSets),
    Workload::new("get", "get 100 B", Pattern::Uniform { percent_gets: 100 }),
    Workload::new("mix", "90 % get, 10 % set", Pattern::Uniform { percent_gets: 90 }),
    Workload::new("p99", "99th percentile", Pattern::OpenLoop),
    Workload::new("slow", "sets while a follower runs a tenth of the time", Pattern::SlowFollower),
    Workload::new("far", "sets while a follower is 50 ms away", Pattern::DistantFollower),
    Workload::new("create", "create 64 B", Pattern::Create),
    Workload::new("ycsb-a", "YCSB A (50 % get)", Pattern::Ycsb { percent_gets: 50 }),
    Workload::new("ycsb-b", "YCSB B (95 % get)", Pattern::Ycsb { percent_gets: 95 }),
    Workload::new("ycsb-c", "YCSB C (100 % get)", Pattern::Ycsb { percent_gets: 100 }),
    Workload::new("restart", "ready after a restart of all servers", Pattern::Restart),
];

impl Workload {
    const fn new(name: &'static str, title: &'static str, pattern: Pattern) -> Self {
        Self { name, title, pattern }
    }

    pub fn find(name: &str) -> Result<&'static Self> {
        WORKLOADS.iter().find(|one| one.name == name).with_context(|| format!("unknown workload {name}"))
    }

    pub fn unit(&self) -> Unit {
        match self.pattern {
            Pattern::OneWrite | Pattern::OpenLoop | Pattern::Restart => Unit::Milliseconds,
            Pattern::SlowFollower | Pattern::DistantFollower => Unit::Percent,
            _ => Unit::PerSecond,
        }
    }

    /// Resumes the servers, measures them once, and pauses them again. Only the open loop needs `rate`. The result is NaN if the
    /// workload does not apply.
    pub async fn turn(
        &self,
        ensemble: &mut Ensemble,
        options: &Options,
        round: usize,
        rate: Option<f64>,
    ) -> Result<f64> {
        ensemble.resume().await?;
        let ycsb = KeySet { root: "/ycsb", count: options.keys, value_size: 64 };
        let uniform = |keys, percent_gets| Requests::new(keys, keys.uniform(percent_gets, round));
        let throughput = |requests| load::throughput(ensemble, options, requests, options.turn);
        let figure = match self.pattern {
            Pattern::OneWrite => {
                median(load::one_at_a_time(ensemble, uniform(SMALL_VALUES, 0), options.turn).await?)
            }
            Pattern::Uniform { percent_gets } => throughput(uniform(SMALL_VALUES, percent_gets)).await?,
            Pattern::LargeSets => throughput(uniform(LARGE_VALUES, 0)).await?,
            Pattern::OpenLoop => {
                let rate = rate.context("the rate is unknown; use --rate")?;
                let latencies = load::open_loop(ensemble, options, uniform(SMALL_VALUES, 0), rate).await?;
                ensure!(!latencies.is_empty(), "nothing was measured; increase --seconds");
                quantile(latencies, 0.99)
            }
            Pattern::Create => {
                if round == 0 {
                    load::create_parents(ensemble, ycsb).await?;
                }
                let first_key = |round| ycsb.count * round / options.rounds;
                load::create(ensemble, options, ycsb, first_key(round)..first_key(round + 1)).await?
            }
            Pattern::Ycsb { percent_gets } => {
                throughput(Requests::new(ycsb, ycsb.zipfian(percent_gets, round))).await?
            }
            // Fewer voters have no minority. All servers of etcd must use the same addresses, so it cannot have relays.
            Pattern::SlowFollower | Pattern::DistantFollower if options.voters < 3 => f64::NAN,
            Pattern::DistantFollower if ensemble.system == System::Etcd => f64::NAN,
            Pattern::SlowFollower => {
                minority::with_slow_follower(ensemble, options, uniform(SMALL_VALUES, 0)).await?
            }
            Pattern::DistantFollower => {
                ensemble.pause()?;
                let mut relays = Relays::default();
                let mut relayed = Ensemble::start_with(&ensemble.system, options, Some(&mut relays)).await?;
                // The warm-up is divided among the rounds, each of which has new servers.
                prepare(&mut relayed, options, options.warm_up / options.rounds as u32).await?;
                relayed.resume().await?;
                minority::with_distant_follower(&relayed, &relays, options, uniform(SMALL_VALUES, 0)).await?
            }
            Pattern::Restart => ensemble.restart().await?.as_secs_f64() * 1e3,
        };
        ensemble.pause()?;
        Ok(figure)
    }
}

/// Creates the first keys, warms the servers up, and pauses them.
pub async fn prepare(ensemble: &mut Ensemble, options: &Options, warm_up: Duration) -> Result<()> {
    for keys in [SMALL_VALUES, LARGE_VALUES] {
        load::create_parents(ensemble, keys).await?;
        load::create(ensemble, options, keys, 0..keys.count).await?;
    }
    ensemble.wait_until_ready().await?;
    // Only ZooKeeper needs a long warm-up, for the JIT compiler. Each kind of load runs twice, because a new kind triggers
    // recompilation.
    let total = if ensemble.system == System::ZooKeeper { warm_up } else { warm_up / 10 };
    // The loop below runs eight loads, and each takes 1.2 × `part`, so together they take about `total`.
    let part = total / 10;
    for seed in 0..2 {
        let requests = |percent_gets| Requests::new(SMALL_VALUES, SMALL_VALUES.uniform(percent_gets, seed));
        for percent_gets in [50, 100, 0] {
            load::throughput(ensemble, options, requests(percent_gets), part).await?;
        }
        load::one_at_a_time(ensemble, requests(0), part).await?;
    }
    ensemble.pause()
}
