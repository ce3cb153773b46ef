use std::fs::{self, File};
use std::io::{self, ErrorKind, Read as _, Write as _};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Stdio};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};

use crate::network::Machine;
use crate::sandbox::FILES;
use crate::system::{Outcome, execute};

/// Short timeouts let a fault of a few seconds cause elections and end sessions. With few transactions between snapshots, servers
/// also synchronise by snapshot. With little preallocation, a server soon notices a full disk.
const SETTINGS: &str = "tickTime=200\ninitLimit=25\nsyncLimit=6\nsnapCount=500\ncommitLogCount=50\npreAllocSize=4\n\
    clientPort=2181\nmaxClientCnxns=0\n4lw.commands.whitelist=srvr\nstandaloneEnabled=false\n\
    quorumInsecureTrustedNetwork=true\n";

/// Enough for a whole segment of the log, and for creating the reserve.
const DISK_SIZE: &str = "128m";

/// A `quorate server` with its machine and its disk.
pub struct Server {
    pub id: u64,
    pub machine: Machine,
    /// `None` while the server is down.
    process: Option<Child>,
}

/// What a server that serves clients reports about itself.
pub struct Status {
    pub leads: bool,
    pub epoch: u64,
}

impl Server {
    /// Gives a machine an empty disk, for a server with this id.
    pub fn install(id: u64, machine: Machine) -> Outcome<Self> {
        let server = Self { id, machine, process: None };
        let disk = server.file("disk");
        fs::create_dir_all(&disk)?;
        execute(&format!("mount -t tmpfs -o size={DISK_SIZE} none {}", disk.display()))?;
        fs::write(disk.join("myid"), id.to_string())?;
        Ok(server)
    }

    /// Stops the server, and discards its disk.
    pub fn uninstall(mut self) -> Outcome {
        self.kill()?;
        self.rotate_log()?;
        execute(&format!("umount {}", self.file("disk").display()))
    }

    pub fn line(&self) -> String {
        format!("server.{}={}:2888:3888", self.id, self.machine.address())
    }

    pub fn config_file(&self) -> PathBuf {
        self.file("zoo.cfg")
    }

    /// Writes `zoo.cfg`, with these lines after the common settings.
    pub fn configure(&self, lines: &str) -> Outcome {
        let draft = self.file("zoo.cfg.new");
        fs::write(&draft, format!("{SETTINGS}dataDir={}\n{lines}", self.file("disk").display()))?;
        Ok(fs::rename(draft, self.config_file())?)
    }

    /// Starts the server if it is down.
    pub fn start(&mut self, program: &Path) -> Outcome {
        if self.process.is_none() {
            let log = File::options().create(true).append(true).open(self.file("log"))?;
            let mut command = self.machine.command(program);
            command.arg("server").arg(self.config_file());
            self.process = Some(command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log).spawn()?);
        }
        Ok(())
    }

    pub fn kill(&mut self) -> Outcome {
        if let Some(mut process) = self.process.take() {
            process.kill()?;
            process.wait()?;
        }
        Ok(())
    }

    pub fn signal(&self, signal: Signal) -> Outcome {
        Ok(self.process.as_ref().map_or(Ok(()), |process| kill_process(Pid::from_child(process), signal))?)
    }

    /// Returns the end of the log if the server has stopped by itself. The server is then down.
    pub fn take_last_words(&mut self) -> Outcome<Option<String>> {
        let Some(status) = self.process.as_mut().map(Child::try_wait).transpose()?.flatten() else {
            return Ok(None);
        };
        self.process = None;
        let log = self.log()?;
        let lines: Vec<_> = log.lines().collect();
        Ok(Some(format!("{status}\n{}", lines[lines.len().saturating_sub(10)..].join("\n"))))
    }

    /// Returns `None` if the server serves no clients.
    pub fn status(&self) -> Option<Status> {
        let timeout = Duration::from_secs(2);
        let address = self.machine.client_address().parse().ok()?;
        let mut stream = TcpStream::connect_timeout(&address, timeout).ok()?;
        stream.set_read_timeout(Some(timeout)).ok()?;
        stream.write_all(b"srvr").ok()?;
        let mut text = String::new();
        stream.read_to_string(&mut text).ok()?;
        let field = |name| text.lines().find_map(|line| line.strip_prefix(name));
        let zxid = u64::from_str_radix(field("Zxid: 0x")?, 16).ok()?;
        Some(Status { leads: field("Mode: ")? == "leader", epoch: zxid >> 32 })
    }

    /// Takes all free space of the disk.
    pub fn fill_disk(&self) -> Outcome {
        let mut ballast = File::options().create(true).append(true).open(self.file("disk/ballast"))?;
        let piece = vec![1; 1 << 20];
        loop {
            match ballast.write_all(&piece) {
                Err(error) if error.kind() == ErrorKind::StorageFull => return Ok(()),
                written => written?,
            }
        }
    }

    pub fn free_disk(&self) -> Outcome {
        Ok(unless_missing(fs::remove_file(self.file("disk/ballast")))?)
    }

    /// Returns whether the server has its reserve. It gives that up when a write finds the disk full.
    pub fn has_reserve(&self) -> bool {
        self.file("disk/quorate/reserve").exists()
    }

    /// Fails if the log shows a panic. Otherwise starts a new log, and keeps the old one until the next call.
    pub fn rotate_log(&self) -> Outcome {
        let log = self.log()?;
        if let Some(line) = log.lines().find(|line| line.contains("panicked at")) {
            return Err(format!("server {} has panicked: {line}", self.id).into());
        }
        fs::write(self.file("log.1"), log)?;
        Ok(fs::write(self.file("log"), "")?)
    }

    fn log(&self) -> io::Result<String> {
        Ok(String::from_utf8_lossy(&unless_missing(fs::read(self.file("log")))?).into_owned())
    }

    fn file(&self, name: &str) -> PathBuf {
        Path::new(FILES).join(self.machine.name()).join(name)
    }
}

fn unless_missing<T: Default>(result: io::Result<T>) -> io::Result<T> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(T::default()),
        result => result,
    }
}
