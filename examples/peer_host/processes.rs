//! Starts and kills the processes of the demonstration and of the tests, and checks what they print.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::PathBuf;
use std::process::{self, Child, Command, Stdio};
use std::sync::mpsc;
use std::time::{Duration, Instant};
use std::{env, fs, thread};

use crate::Result;

/// Long enough for a busy machine.
const PATIENCE: Duration = Duration::from_secs(180);

/// Returns the command for a process, from its arguments: the directory, the server's id and the members.
type Launcher = fn([String; 3]) -> Result<Command>;

pub struct Processes {
    pub dir: PathBuf,
    launcher: Launcher,
    addresses: BTreeMap<u64, SocketAddr>,
    running: BTreeMap<u64, Child>,
    send_line: mpsc::Sender<(u64, String)>,
    lines: mpsc::Receiver<(u64, String)>,
    counted: BTreeSet<u64>,
}

impl Processes {
    /// Starts the servers 1, 2 and 3.
    pub fn start_three(launcher: Launcher) -> Result<Self> {
        let dir = env::temp_dir().join(format!("quorate-peer-host-{}", process::id()));
        let (send_line, lines) = mpsc::channel();
        let mut all = Self {
            dir,
            launcher,
            addresses: BTreeMap::new(),
            running: BTreeMap::new(),
            send_line,
            lines,
            counted: BTreeSet::new(),
        };
        for id in 1..=3 {
            all.choose_address(id)?;
        }
        for id in 1..=3 {
            all.start(id)?;
        }
        Ok(all)
    }

    /// Lists a server for all later starts, and returns its line.
    pub fn choose_address(&mut self, id: u64) -> Result<String> {
        // Nothing else uses this address, so the port stays free while its server is down.
        let [.., high, low] = process::id().to_be_bytes();
        let host =
            if cfg!(target_os = "linux") { [127, id as u8, high, low].into() } else { Ipv4Addr::LOCALHOST };
        self.addresses.insert(id, TcpListener::bind((host, 0))?.local_addr()?);
        Ok(self.line_of(id))
    }

    /// A line has a second port, because ZooKeeper needs one for its elections.
    fn line_of(&self, id: u64) -> String {
        let address = self.addresses[&id];
        format!("server.{id}={address}:{}", address.port())
    }

    pub fn start(&mut self, id: u64) -> Result<()> {
        let members = Vec::from_iter(self.addresses.keys().map(|id| self.line_of(*id))).join(",");
        let mut command = (self.launcher)([self.dir.display().to_string(), id.to_string(), members])?;
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
        let output = BufReader::new(child.stdout.take().ok_or("there is no output")?);
        let send_line = self.send_line.clone();
        thread::spawn(move || {
            output.lines().map_while(|line| line.ok()).try_for_each(|line| send_line.send((id, line)))
        });
        self.running.insert(id, child);
        Ok(())
    }

    pub fn kill(&mut self, id: u64) -> Result<()> {
        let mut child = self.running.remove(&id).ok_or("the server is not running")?;
        child.kill()?;
        child.wait()?;
        Ok(())
    }

    /// Writes a line to the input of a process.
    pub fn tell(&mut self, id: u64, line: &str) -> Result<()> {
        let input = self.running.get_mut(&id).and_then(|child| child.stdin.as_mut());
        Ok(writeln!(input.ok_or("the server is not running")?, "{line}")?)
    }

    /// Waits for a line of this process that contains `text`. Fails if any process prints a value that was counted before.
    #[expect(clippy::disallowed_methods, reason = "real processes take real time")]
    pub fn await_line(&mut self, id: u64, text: &str) -> Result<String> {
        let deadline = Instant::now() + PATIENCE;
        let mut log = String::new();
        while let Ok((from, line)) =
            self.lines.recv_timeout(deadline.saturating_duration_since(Instant::now()))
        {
            match line.strip_prefix("counted ") {
                Some(value) if !self.counted.insert(value.parse()?) => {
                    return Err(
                        format!("server {from} counted {value} again, so a write was lost\n{log}").into()
                    );
                }
                Some(_) => {}
                None => log += &format!("{from}: {line}\n"),
            }
            if from == id && line.contains(text) {
                return Ok(line);
            }
        }
        Err(format!("server {id} did not print \"{text}\"\n{log}").into())
    }

    /// Waits until each running process has counted ten more values, and returns the highest value.
    pub fn await_counting(&mut self) -> Result<u64> {
        for id in Vec::from_iter(self.running.keys().copied()) {
            for _ in 0..10 {
                self.await_line(id, "counted ")?;
            }
        }
        Ok(self.counted.last().copied().unwrap_or(0))
    }
}

impl Drop for Processes {
    fn drop(&mut self) {
        for id in Vec::from_iter(self.running.keys().copied()) {
            drop(self.kill(id));
        }
        drop(fs::remove_dir_all(&self.dir));
    }
}
