//! The three processes of one system.

use std::env;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result};
use bench_harness::members::{HOST, Member, Ports};
use bench_harness::process::{Worker, flush_disk, processor_time};
use futures_util::future::try_join_all;
use serde::de::DeserializeOwned;
use tempfile::TempDir;
use tokio::time::{sleep, timeout};

use crate::connection;
use crate::messages::{Outcome, Request, Settings, Status, Writes};
use crate::options::System;

/// How much longer than planned a start, a request or a turn may take before the bench fails.
const TIMEOUT: Duration = Duration::from_secs(180);
/// Servers are idle once they use less than a tenth of a core for this time.
const IDLE_TIME: Duration = Duration::from_millis(150);

/// Where the writes of a turn come from.
#[derive(Clone, Copy)]
pub enum Writers {
    Leader,
    AllServers,
    /// Connections with ZooKeeper's protocol, to all servers.
    Connections,
}

/// The result of a turn.
#[derive(Clone, Copy)]
pub struct Measured {
    pub outcome: Outcome,
    /// The processor time of the servers and of the bench, until the servers were idle again.
    pub processor_time: Duration,
    /// How many of the servers have saved a snapshot.
    pub saving_servers: usize,
    pub had_election: bool,
}

/// Running servers. Their data is deleted when they are dropped.
pub struct Ensemble {
    pub system: System,
    members: Vec<Member>,
    servers: Vec<Worker>,
    dir: TempDir,
    _ports: Ports,
}

impl Ensemble {
    /// Starts servers without data, and waits until they are ready.
    pub async fn start(system: System) -> Result<Self> {
        let dir = TempDir::with_prefix("service-bench-")?;
        let ports = Ports::reserve()?;
        let members = ports.members(3, 0)?;
        let start = |&own: &Member| {
            let dir = dir.path().join(own.id.to_string());
            start_server(Settings { system, dir, own, members: members.clone() })
        };
        let started = limit(Duration::ZERO, try_join_all(members.iter().map(start))).await;
        let servers = started.with_context(|| format!("cannot start {system}"))?;
        Ok(Self { system, members, servers, dir, _ports: ports })
    }

    /// Sends a request to the leader, and waits until the servers have finished all work that follows from it.
    pub async fn prepare(&mut self, request: &Request) -> Result<()> {
        let prepare = async {
            let leader = self.leader().await?;
            self.servers[leader].ask::<()>(request).await?;
            self.wait_until_idle().await.map(drop)
        };
        limit(Duration::ZERO, prepare).await.with_context(|| format!("cannot prepare {}", self.system))
    }

    /// Runs a turn, and waits until the servers have finished all work that follows from it.
    pub async fn turn(&mut self, writers: Writers, writes: Writes) -> Result<Measured> {
        let turn = async {
            let leader = self.leader().await?;
            let request = Request::Write(writes);
            let before = self.statuses().await?;
            let own_time = processor_time()?;
            let outcome = match writers {
                Writers::Leader => self.servers[leader].ask(&request).await?,
                Writers::AllServers => {
                    self.ask_all(&request).await?.into_iter().fold(Outcome::default(), Outcome::merge)
                }
                Writers::Connections => connection::write(&self.members, writes).await?,
            };
            let after = self.wait_until_idle().await?;
            let changes = || before.iter().zip(&after);
            Ok(Measured {
                outcome,
                processor_time: total_time(&after) - total_time(&before) + (processor_time()? - own_time),
                saving_servers: changes().filter(|(old, new)| old.snapshot != new.snapshot).count(),
                had_election: changes().any(|(old, new)| old.epoch != new.epoch),
            })
        };
        limit(writes.time, turn).await.with_context(|| format!("cannot measure {}", self.system))
    }

    async fn ask_all<T: DeserializeOwned>(&mut self, request: &Request) -> Result<Vec<T>> {
        try_join_all(self.servers.iter_mut().map(|server| server.ask(request))).await
    }

    async fn statuses(&mut self) -> Result<Vec<Status>> {
        self.ask_all(&Request::Status).await
    }

    /// Waits for a leader, and returns its index.
    async fn leader(&mut self) -> Result<usize> {
        loop {
            if let Some(index) = self.statuses().await?.iter().position(|status| status.leads) {
                return Ok(index);
            }
            sleep(IDLE_TIME).await;
        }
    }

    /// Waits until the servers use neither processor nor disk, so that they do not slow the next system down.
    async fn wait_until_idle(&mut self) -> Result<Vec<Status>> {
        let mut before = total_time(&self.statuses().await?);
        loop {
            flush_disk(self.dir.path())?;
            sleep(IDLE_TIME).await;
            let statuses = self.statuses().await?;
            if total_time(&statuses) - before < IDLE_TIME / 10 {
                return Ok(statuses);
            }
            before = total_time(&statuses);
        }
    }
}

fn total_time(statuses: &[Status]) -> Duration {
    statuses.iter().map(|status| status.processor_time).sum()
}

async fn limit<T>(planned: Duration, work: impl Future<Output = Result<T>>) -> Result<T> {
    timeout(planned + TIMEOUT, work).await.context("the servers take too long")?
}

async fn start_server(settings: Settings) -> Result<Worker> {
    let mut command = Command::new(env::current_exe()?);
    // hiqlite's servers join each other over HTTP, and would use a proxy from the environment.
    command.env("NO_PROXY", HOST);
    Worker::serve(command, &settings).await
}
