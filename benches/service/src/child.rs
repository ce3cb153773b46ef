//! The processes that a bench starts, and their ports. `benches/queue` and `benches/features` use this file too.

use std::io::Write as _;
use std::net::TcpListener;
use std::process::{Child, Command, Stdio};

use anyhow::{Context as _, Result, bail};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::io::{AsyncBufReadExt as _, BufReader, Lines};
use tokio::process::ChildStdout;
use tokio::signal::unix::{SignalKind, signal};

use crate::messages::HOST;

/// A process that is killed when this is dropped.
pub struct Process(pub Child);

impl Drop for Process {
    fn drop(&mut self) {
        if let Err(error) = self.0.kill().and_then(|()| self.0.wait()) {
            eprintln!("cannot kill process {}: {error}", self.0.id());
        }
    }
}

/// A process that answers each line of JSON with another.
pub struct Server {
    process: Process,
    output: Lines<BufReader<ChildStdout>>,
}

impl Server {
    pub fn start(command: &mut Command) -> Result<Self> {
        let mut process = Process(command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?);
        let output = ChildStdout::from_std(process.0.stdout.take().context("the process has no output")?)?;
        Ok(Self { process, output: BufReader::new(output).lines() })
    }

    pub async fn ask<T: DeserializeOwned>(&mut self, request: &impl Serialize) -> Result<T> {
        let input = self.process.0.stdin.as_mut().context("the process has no input")?;
        writeln!(input, "{}", serde_json::to_string(request)?).context("a server's process has ended")?;
        let line = self.output.next_line().await?.context("a server's process has ended")?;
        Ok(serde_json::from_str(&line)?)
    }
}

/// Runs a bench. A signal drops it, which kills the servers and deletes their data.
pub async fn run_until_signal(bench: impl Future<Output = Result<()>>) -> Result<()> {
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    let mut hangup = signal(SignalKind::hangup())?;
    tokio::select! {
        biased;
        _ = interrupt.recv() => bail!("stopped by SIGINT"),
        _ = terminate.recv() => bail!("stopped by SIGTERM"),
        _ = hangup.recv() => bail!("stopped by SIGHUP"),
        result = bench => result,
    }
}

/// Finds a block of ten free ports below the range for outgoing connections, and returns the first.
///
/// The returned listener keeps that port bound, so that no other ensemble picks the same block.
pub fn reserve_ports() -> Result<(TcpListener, u16)> {
    const BLOCK: u16 = 10;
    let bind = |port| TcpListener::bind((HOST, port));
    for first in (31_500..32_500).step_by(BLOCK.into()) {
        let Ok(reservation) = bind(first) else { continue };
        if (first + 1..first + BLOCK).all(|port| bind(port).is_ok()) {
            return Ok((reservation, first));
        }
    }
    bail!("no {BLOCK} consecutive ports are free between 31500 and 32500")
}
