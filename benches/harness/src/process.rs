//! The processes that a bench starts, and what they use of the machine.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::Path;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use rustix::process::{Pid, Signal, kill_process, set_parent_process_death_signal};
use rustix::time::{ClockId, clock_gettime};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::io::{AsyncBufReadExt as _, BufReader, Lines};
use tokio::process::ChildStdout;
use tokio::signal::unix::{SignalKind, signal};

/// A child process. It is killed when this is dropped.
pub struct Process {
    command: Command,
    child: Child,
}

impl Process {
    /// Starts a server whose output goes to the file `log`.
    pub fn start_logged(mut command: Command, log: &Path) -> Result<Self> {
        let output = File::create(log)?;
        command.stdin(Stdio::null()).stdout(output.try_clone()?).stderr(output);
        Self::start(command)
    }

    fn start(mut command: Command) -> Result<Self> {
        let child = command.spawn().with_context(|| format!("cannot run {command:?}"))?;
        Ok(Self { command, child })
    }

    /// Runs the same command again. The previous process must have exited.
    pub fn start_again(&mut self) -> io::Result<()> {
        self.child = self.command.spawn()?;
        Ok(())
    }

    /// Sends SIGKILL, and waits until the process has exited.
    pub fn kill(&mut self) -> io::Result<()> {
        self.child.kill()?;
        self.child.wait().map(drop)
    }

    /// Returns `None` while the process is running.
    pub fn exit_status(&mut self) -> io::Result<Option<ExitStatus>> {
        self.child.try_wait()
    }

    pub fn signal(&self, signal: Signal) -> io::Result<()> {
        Ok(kill_process(Pid::from_child(&self.child), signal)?)
    }

    pub fn id(&self) -> u32 {
        self.child.id()
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        if let Err(error) = self.kill() {
            eprintln!("cannot kill process {}: {error}", self.id());
        }
    }
}

/// A child process that answers each line of JSON with another. [`Requests`] is the child's side.
pub struct Worker {
    process: Process,
    output: Lines<BufReader<ChildStdout>>,
}

impl Worker {
    pub fn start(mut command: Command) -> Result<Self> {
        command.stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut process = Process::start(command)?;
        let output = process.child.stdout.take().context("the process has no output")?;
        Ok(Self { process, output: BufReader::new(ChildStdout::from_std(output)?).lines() })
    }

    /// Starts an executable of a bench with the argument `--serve`, sends it `settings`, and waits until it is ready.
    pub async fn serve(mut bench: Command, settings: &impl Serialize) -> Result<Self> {
        bench.arg("--serve");
        let mut worker = Self::start(bench)?;
        worker.ask::<()>(settings).await?;
        Ok(worker)
    }

    pub async fn ask<T: DeserializeOwned>(&mut self, request: &impl Serialize) -> Result<T> {
        let input = self.process.child.stdin.as_mut().context("the process has no input")?;
        writeln!(input, "{}", serde_json::to_string(request)?).context("a worker's process has exited")?;
        let line = self.output.next_line().await?.context("a worker's process has exited")?;
        Ok(serde_json::from_str(&line)?)
    }
}

/// The input of a process that [`Worker::serve`] has started.
pub struct Requests(io::Lines<io::StdinLock<'static>>);

impl Requests {
    /// Makes this process exit together with the bench, and reads its settings.
    pub fn open<S: DeserializeOwned>() -> Result<(Self, S)> {
        set_parent_process_death_signal(Some(Signal::KILL))?;
        let mut lines = io::stdin().lines();
        let settings = serde_json::from_str(&lines.next().context("there are no settings")??)?;
        Ok((Self(lines), settings))
    }

    /// Tells the bench that this process is ready. Then answers each request, until the bench closes the input.
    pub fn answer<R: DeserializeOwned>(self, mut answer: impl FnMut(R) -> Result<Value>) -> Result<()> {
        println!("{}", Value::Null);
        for line in self.0 {
            println!("{}", answer(serde_json::from_str(&line?)?)?);
        }
        Ok(())
    }
}

/// Runs a bench. A signal drops it, which kills its servers and deletes their data. Paused servers could not handle the signal themselves.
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

/// Returns the CPU time of this process, including its threads that have exited.
pub fn processor_time() -> Result<Duration> {
    Ok(clock_gettime(ClockId::ProcessCPUTime).try_into()?)
}

/// Returns a field of `/proc/PID/status` in bytes, such as `VmRSS`.
pub fn memory(pid: u32, field: &str) -> Result<u64> {
    let status = fs::read_to_string(format!("/proc/{pid}/status"))?;
    let value = status.lines().find_map(|line| line.strip_prefix(field)?.split_whitespace().nth(1));
    let kibibytes: u64 = value.with_context(|| format!("the process has no {field}"))?.parse()?;
    Ok(kibibytes << 10)
}

/// Flushes the file system that contains `dir`, so that earlier writes do not slow down the next turn.
pub fn flush_disk(dir: &Path) -> io::Result<()> {
    Ok(rustix::fs::syncfs(File::open(dir)?)?)
}
