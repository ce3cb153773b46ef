//! The server processes of one system.

use std::fs;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use bench_harness::members::{HOST, Ports};
use bench_harness::process::{self, Process, flush_disk};
use bench_harness::zookeeper::Operation;
use futures_util::future::try_join_all;
use rustix::process::Signal;
use tempfile::TempDir;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

use crate::connection::{Connection, TIMEOUT};
use crate::distance::Relays;
use crate::options::Options;
use crate::system::System;

const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// How long to wait for the write that tests whether a server is ready. A write sent during an election may never get a reply.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

struct Server {
    process: Process,
    port: u16,
    log: PathBuf,
}

/// Running servers. Their data is deleted when they are dropped.
pub struct Ensemble {
    pub system: System,
    servers: Vec<Server>,
    dir: TempDir,
    _ports: Ports,
}

impl Ensemble {
    /// Starts servers without data, and waits until they are ready.
    pub async fn start(system: &System, options: &Options) -> Result<Self> {
        Self::start_with(system, options, None).await
    }

    /// Like [`start`](Self::start). With `relays`, one server is connected to the others through them.
    pub async fn start_with(
        system: &System,
        options: &Options,
        mut relays: Option<&mut Relays>,
    ) -> Result<Self> {
        let dir = TempDir::with_prefix("ensemble-bench-")?;
        let ports = Ports::reserve()?;
        let members = ports.members(options.voters, options.observers)?;
        let mut servers = Vec::new();
        for member in &members {
            let seen = match &mut relays {
                Some(relays) => relays.seen_by(member, &members).await?,
                None => members.clone(),
            };
            let command = system.configure(&dir.path().join(member.id.to_string()), member, &seen)?;
            let log = dir.path().join(format!("{}.log", member.id));
            servers.push(Server {
                process: Process::start_logged(command, &log)?,
                port: member.client_port,
                log,
            });
        }
        let mut ensemble = Self { system: system.clone(), servers, dir, _ports: ports };
        ensemble.wait_until_ready().await.with_context(|| ensemble.describe_failure())?;
        Ok(ensemble)
    }

    /// Waits until a write succeeds through each server. This proves that each server has applied all earlier writes.
    pub async fn wait_until_ready(&mut self) -> Result<()> {
        let started = Instant::now();
        while let Err(error) = try_join_all(self.servers.iter().map(|one| self.probe(one.port))).await {
            for server in &mut self.servers {
                if let Some(status) = server.process.exit_status()? {
                    bail!("the server at port {} has ended: {status}", server.port);
                }
            }
            ensure!(started.elapsed() < TIMEOUT, "the servers are not ready after {TIMEOUT:?}: {error:#}");
            sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    async fn probe(&self, port: u16) -> Result<()> {
        let write = async {
            let mut connection = Connection::open(&self.system, port).await?;
            let path = format!("/probe-{:x}", fastrand::u64(..));
            connection.call(Operation::Create, path.as_bytes(), &[]).await?;
            connection.close().await
        };
        timeout(PROBE_TIMEOUT, write).await?
    }

    /// Suspends the servers and flushes their files, so that they use neither processor nor disk.
    pub fn pause(&self) -> Result<()> {
        self.signal(Signal::STOP)?;
        Ok(flush_disk(self.dir.path())?)
    }

    pub async fn resume(&mut self) -> Result<()> {
        self.signal(Signal::CONT)?;
        // Links may have timed out during the pause. The servers must notice that before they count as ready.
        sleep(Duration::from_millis(50)).await;
        self.wait_until_ready().await
    }

    /// Stops all servers with SIGTERM, even if they are paused.
    pub async fn stop(&mut self) -> Result<()> {
        self.signal(Signal::TERM)?;
        self.signal(Signal::CONT)?;
        let signalled = Instant::now();
        for server in &mut self.servers {
            while server.process.exit_status()?.is_none() {
                ensure!(signalled.elapsed() < TIMEOUT, "a server still runs {TIMEOUT:?} after SIGTERM");
                sleep(POLL_INTERVAL).await;
            }
        }
        Ok(())
    }

    /// Stops all servers, and starts them again. Returns the time from the start until they are ready.
    pub async fn restart(&mut self) -> Result<Duration> {
        self.stop().await?;
        let started = Instant::now();
        for server in &mut self.servers {
            server.process.start_again()?;
        }
        self.wait_until_ready().await?;
        Ok(started.elapsed())
    }

    /// Restarts the last server of a quorate ensemble without its data. Returns the time from the start until it is ready.
    pub async fn replace_last(&mut self) -> Result<Duration> {
        let id = self.servers.len().to_string();
        let data = self.dir.path().join(&id).join("data");
        let server = self.servers.last_mut().context("there is no server")?;
        server.process.kill()?;
        fs::remove_dir_all(&data)?;
        fs::create_dir(&data)?;
        fs::write(data.join("myid"), id)?;
        let started = Instant::now();
        server.process.start_again()?;
        self.wait_until_ready().await?;
        Ok(started.elapsed())
    }

    /// Returns the client port of the last server. If the ensemble has observers, the last server is one of them.
    pub fn last_port(&self) -> Result<u16> {
        Ok(self.servers.last().context("there is no server")?.port)
    }

    fn signal(&self, signal: Signal) -> Result<()> {
        (0..self.servers.len()).try_for_each(|index| self.signal_one(index, signal))
    }

    pub fn signal_one(&self, index: usize, signal: Signal) -> Result<()> {
        Ok(self.servers[index].process.signal(signal)?)
    }

    /// Opens `count` connections, spread evenly over the servers.
    pub async fn connect(&self, count: usize) -> Result<Vec<Connection>> {
        self.connect_except(count, None).await
    }

    /// Like [`connect`](Self::connect), but leaves out the server at this index.
    pub async fn connect_except(&self, count: usize, except: Option<usize>) -> Result<Vec<Connection>> {
        let servers = self.servers.iter().enumerate().filter(|(index, _)| Some(*index) != except);
        let servers = servers.map(|(_, server)| server).cycle().take(count);
        try_join_all(servers.map(|server| Connection::open(&self.system, server.port))).await
    }

    pub async fn connect_to_leader(&self) -> Result<Connection> {
        Connection::open(&self.system, self.servers[self.leader().await?].port).await
    }

    /// Returns the index of the leader.
    pub async fn leader(&self) -> Result<usize> {
        let (request, markers): (_, &[_]) = match self.system {
            System::Etcd => ("GET /metrics HTTP/1.0\r\n\r\n", &["etcd_server_is_leader 1"]),
            _ => ("srvr", &["Mode: leader", "Mode: standalone"]),
        };
        for (index, server) in self.servers.iter().enumerate() {
            let mut stream = TcpStream::connect((HOST, server.port)).await?;
            stream.write_all(request.as_bytes()).await?;
            let mut status = String::new();
            timeout(TIMEOUT, stream.read_to_string(&mut status)).await??;
            if status.lines().any(|line| markers.contains(&line)) {
                return Ok(index);
            }
        }
        bail!("no server is the leader")
    }

    /// Returns the largest value of a field of `/proc/PID/status` among the servers, in MB.
    pub fn memory(&self, field: &str) -> Result<f64> {
        let mut largest = 0;
        for server in &self.servers {
            largest = largest.max(process::memory(server.process.id(), field)?);
        }
        Ok(largest as f64 / 1e6)
    }

    /// Returns an error message with the end of each server's log.
    pub fn describe_failure(&self) -> String {
        let mut message = format!("cannot measure {}", self.system.name());
        for Server { log, port, .. } in &self.servers {
            let log = fs::read_to_string(log).unwrap_or_else(|error| format!("(unreadable: {error})"));
            let lines: Vec<_> = log.lines().collect();
            let end = lines[lines.len().saturating_sub(8)..].join("\n");
            message += &format!("\n\nThe log of the server at port {port} ends with:\n{end}");
        }
        message
    }
}
