//! A private PostgreSQL server with the default settings, in a temporary directory.

use std::fs::{self, File};
use std::os::unix::fs::chown;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use bench_harness::members::{HOST, Ports};
use rustix::process::{Pid, Signal, geteuid, kill_process};
use tempfile::TempDir;
use tokio::time::sleep;
use tokio_postgres::Client;

use crate::postgres_table::connect;

/// Where Debian installs each major version.
const VERSIONS: &str = "/usr/lib/postgresql";
/// PostgreSQL refuses to run as root, so root runs it as this user and group, `nobody`.
const NOBODY: u32 = 65_534;
const START_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// A running server. It is stopped and its data is deleted when this is dropped.
pub struct PostgresServer {
    /// The settings with which a client connects.
    pub connection: String,
    pub client: Client,
    _process: Postmaster,
    _dir: TempDir,
    _ports: Ports,
}

struct Postmaster(Child);

impl Drop for Postmaster {
    fn drop(&mut self) {
        if let Ok(Some(_)) = self.0.try_wait() {
            return;
        }
        // After SIGKILL, the processes of its connections and its shared memory would remain.
        let signalled = kill_process(Pid::from_child(&self.0), Signal::QUIT).map_err(Into::into);
        if let Err(error) = signalled.and_then(|()| self.0.wait()) {
            eprintln!("cannot stop PostgreSQL's process {}: {error}", self.0.id());
        }
    }
}

impl PostgresServer {
    pub async fn start(programs: Option<PathBuf>) -> Result<Self> {
        let programs = std::path::absolute(programs.map_or_else(newest_installed, Ok)?)?;
        let dir = TempDir::with_prefix("queue-bench-")?;
        let password = initialise(&programs, dir.path())?;
        let ports = Ports::reserve()?;
        let port = ports.get(1).to_string();
        let log = dir.path().join("log");
        let mut command = unprivileged(&programs.join("postgres"), dir.path());
        // An empty directory for Unix sockets disables them.
        command.args(["-D", "data", "-h", HOST, "-p", &port, "-k", ""]).stderr(File::create(&log)?);
        let mut process = Postmaster(command.spawn()?);

        let connection = format!("host={HOST} port={port} user=bench password={password} dbname=postgres");
        let started = Instant::now();
        let client = loop {
            match connect(&connection).await {
                Ok(client) => break client,
                Err(error) if process.0.try_wait()?.is_some() || started.elapsed() > START_TIMEOUT => {
                    bail!("{error}; its log has:\n{}", fs::read_to_string(&log)?)
                }
                Err(_) => sleep(POLL_INTERVAL).await,
            }
        };
        Ok(Self { connection, client, _process: process, _dir: dir, _ports: ports })
    }

    pub async fn version(&self) -> Result<String> {
        Ok(self.client.query_one("SHOW server_version", &[]).await?.try_get(0)?)
    }
}

/// Creates the data directory `data` in `dir`, and returns the superuser's password.
fn initialise(programs: &Path, dir: &Path) -> Result<String> {
    // Any local user can reach the port, and a superuser can run programs.
    let random = || getrandom::u64().map_err(|error| anyhow!("cannot create a password: {error}"));
    let password = format!("{:016x}{:016x}", random()?, random()?);
    fs::set_permissions(dir, std::os::unix::fs::PermissionsExt::from_mode(0o700))?;
    fs::write(dir.join("password"), &password)?;
    if geteuid().is_root() {
        for path in [dir, &dir.join("password")] {
            chown(path, Some(NOBODY), Some(NOBODY))?;
        }
    }
    let initdb = programs.join("initdb");
    let output = unprivileged(&initdb, dir)
        .args([
            "-D",
            "data",
            "--username=bench",
            "--pwfile=password",
            "--auth=scram-sha-256",
            "--no-locale",
            "--no-sync",
        ])
        .output()
        .with_context(|| format!("cannot run {} in {}", initdb.display(), dir.display()))?;
    ensure!(output.status.success(), "initdb failed: {}", String::from_utf8_lossy(&output.stderr));
    Ok(password)
}

fn unprivileged(program: &Path, dir: &Path) -> Command {
    let mut command = Command::new(program);
    command.current_dir(dir).stdin(Stdio::null());
    if geteuid().is_root() {
        command.uid(NOBODY).gid(NOBODY);
    }
    command
}

fn newest_installed() -> Result<PathBuf> {
    let programs = |version: &u32| Path::new(VERSIONS).join(format!("{version}/bin"));
    let entries = fs::read_dir(VERSIONS).into_iter().flatten().flatten();
    let versions = entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    let newest = versions.filter(|version| programs(version).join("initdb").exists()).max();
    newest.as_ref().map(programs).with_context(|| {
        format!("{VERSIONS} has no server; install Debian's package postgresql, or pass --postgresql DIR or --systems quorate")
    })
}
