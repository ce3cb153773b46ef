//! The processes of all systems, and one turn of one of them.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use bench_harness::members::{Member, Ports, peer_addresses};
use bench_harness::process::Worker;
use futures::future::try_join_all;
use tempfile::TempDir;
use tokio::time::timeout;

use crate::messages::{Load, Request, Settings, Step};
use crate::options::System;
use crate::servers::ConfiguredServers;

/// How long a start or a turn may take before the bench fails.
const TIMEOUT: Duration = Duration::from_secs(180);

/// Debian's libraries, in /usr/share/java.
const JARS: &str =
    "zookeeper zookeeper-jute curator-client curator-framework curator-recipes guava slf4j-api slf4j-nop";

pub struct Contenders {
    embedded: Vec<Worker>,
    remote: Worker,
    /// Where the servers accept remote clients.
    addresses: Vec<String>,
    curator: Option<(Worker, ConfiguredServers)>,
    turns: u32,
    _dir: TempDir,
    _ports: Ports,
}

impl Contenders {
    pub async fn start(systems: &[System]) -> Result<Self> {
        let dir = TempDir::with_prefix("features-bench-")?;
        let ports = Ports::reserve()?;
        let members = ports.members(3, 0)?;
        let replica = |member: &Member| Settings::Embedded {
            dir: dir.path().join(member.id.to_string()),
            id: member.id,
            members: peer_addresses(&members),
            clients: member.client_address(),
        };
        let embedded = try_join_all(members.iter().map(replica).map(start_worker)).await?;
        let addresses: Vec<_> = members.iter().map(Member::client_address).collect();
        let remote = start_worker(Settings::Remote { servers: addresses.clone() }).await?;
        let curator = systems.contains(&System::Curator).then(start_curator).transpose()?;
        Ok(Self { embedded, remote, addresses, curator, turns: 0, _dir: dir, _ports: ports })
    }

    /// Returns the calls per second.
    pub async fn turn(&mut self, system: System, load: &Load) -> Result<f64> {
        self.turns += 1;
        let processes = match system {
            System::Embedded => self.embedded.iter_mut().collect(),
            System::Remote => vec![&mut self.remote],
            System::Curator => Vec::from_iter(self.curator.as_mut().map(|(callers, _)| callers)),
        };
        let load =
            Load { path: format!("/turn-{}", self.turns), parts: processes.len() as u16, ..load.clone() };
        timeout(TIMEOUT, run_turn(processes, &load)).await.context("the turn takes too long")?
    }

    /// Returns by how many bytes each remote caller raises the peak memory. A new process takes this turn, because the allocator keeps freed memory.
    pub async fn memory_per_caller(&mut self, load: &Load) -> Result<u64> {
        self.turns += 1;
        let load = Load { path: format!("/turn-{}", self.turns), ..load.clone() };
        let mut process = start_worker(Settings::Remote { servers: self.addresses.clone() }).await?;
        let peak = Request(Step::PeakMemory, load.clone());
        let before: u64 = process.ask(&peak).await?;
        timeout(TIMEOUT, run_turn(vec![&mut process], &load)).await.context("the turn takes too long")??;
        Ok((process.ask::<u64>(&peak).await? - before) / u64::from(load.callers))
    }
}

async fn run_turn(mut processes: Vec<&mut Worker>, load: &Load) -> Result<f64> {
    let request = |step, part| Request(step, Load { part, ..load.clone() });
    processes[0].ask::<()>(&request(Step::Prepare, 0)).await?;
    try_join_all(
        processes
            .iter_mut()
            .zip(0..)
            .map(async |(process, part)| process.ask::<()>(&request(Step::Arm, part)).await),
    )
    .await?;
    let runs = processes
        .iter_mut()
        .zip(0..)
        .map(async |(process, part)| process.ask::<(u64, f64)>(&request(Step::Run, part)).await);
    let (calls, seconds) =
        try_join_all(runs).await?.into_iter().fold((0, 0.0), |all, one| (all.0 + one.0, one.1.max(all.1)));
    processes[0].ask::<()>(&request(Step::Finish(calls), 0)).await?;
    Ok(calls as f64 / seconds)
}

async fn start_worker(settings: Settings) -> Result<Worker> {
    let start = Worker::serve(Command::new(std::env::current_exe()?), &settings);
    timeout(TIMEOUT, start).await.context("quorate does not start")?
}

fn start_curator() -> Result<(Worker, ConfiguredServers)> {
    let jars: Vec<_> = JARS.split(' ').map(|jar| format!("/usr/share/java/{jar}.jar")).collect();
    ensure!(
        jars.iter().all(|jar| Path::new(jar).exists()),
        "install Debian's packages zookeeper, libcurator-recipes-java and default-jdk-headless, or pass `--systems remote,embedded`"
    );
    let java = |main: &str| {
        let mut command = Command::new("java");
        command.args(["-cp", &jars.join(":"), main]);
        command
    };
    let servers = ConfiguredServers::start(
        || java("org.apache.zookeeper.server.quorum.QuorumPeerMain"),
        "admin.enableServer=false\n",
    )?;
    let mut callers = java(concat!(env!("CARGO_MANIFEST_DIR"), "/CuratorCallers.java"));
    callers.args(&servers.addresses);
    Ok((Worker::start(callers)?, servers))
}
