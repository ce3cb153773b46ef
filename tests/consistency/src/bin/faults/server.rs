use std::fs::{self, File};
use std::io::{ErrorKind, Write as _};
use std::path::{Path, PathBuf};

use processes::ServerProcess;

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
    pub process: ServerProcess,
}

impl Server {
    /// Gives a machine an empty disk, for a server with this id.
    pub fn install(id: u64, machine: Machine) -> Outcome<Self> {
        let process = ServerProcess::new(Path::new(FILES).join(machine.name()), machine.client_address())?;
        execute(&format!("mount -t tmpfs -o size={DISK_SIZE} none {}", process.data_dir().display()))?;
        process.write_id(id)?;
        Ok(Self { id, machine, process })
    }

    /// Stops the server, and discards its disk.
    pub fn uninstall(mut self) -> Outcome {
        self.process.kill()?;
        self.rotate_log()?;
        execute(&format!("umount {}", self.process.data_dir().display()))
    }

    pub fn line(&self) -> String {
        format!("server.{}={}:2888:3888", self.id, self.machine.address())
    }

    /// Writes `zoo.cfg`, with these lines after the common settings.
    pub fn configure(&self, lines: &str) -> Outcome {
        Ok(self.process.configure(&format!("{SETTINGS}{lines}"))?)
    }

    /// Starts the server if it is down.
    pub fn start(&mut self, program: &Path) -> Outcome {
        Ok(self.process.start(self.machine.command(program))?)
    }

    /// Returns the end of the log if the server has stopped by itself. The server is then down.
    pub fn take_last_words(&mut self) -> Outcome<Option<String>> {
        let Some(status) = self.process.take_exit_status()? else { return Ok(None) };
        let log = self.process.log()?;
        let lines: Vec<_> = log.lines().collect();
        Ok(Some(format!("{status}\n{}", lines[lines.len().saturating_sub(10)..].join("\n"))))
    }

    /// Takes all free space of the disk.
    pub fn fill_disk(&self) -> Outcome {
        let mut ballast = File::options().create(true).append(true).open(self.ballast())?;
        let piece = vec![1; 1 << 20];
        loop {
            match ballast.write_all(&piece) {
                Err(error) if error.kind() == ErrorKind::StorageFull => return Ok(()),
                written => written?,
            }
        }
    }

    pub fn free_disk(&self) -> Outcome {
        match fs::remove_file(self.ballast()) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            removed => Ok(removed?),
        }
    }

    /// Returns whether the server has its reserve. It gives that up when a write finds the disk full.
    pub fn has_reserve(&self) -> bool {
        self.process.data_dir().join("quorate/reserve").exists()
    }

    /// Fails if the log shows a panic. Otherwise starts a new log, and keeps the old one until the next call.
    pub fn rotate_log(&self) -> Outcome {
        let log = self.process.log()?;
        if let Some(line) = log.lines().find(|line| line.contains("panicked at")) {
            return Err(format!("server {} has panicked: {line}", self.id).into());
        }
        let file = self.process.log_file();
        fs::write(file.with_extension("1"), log)?;
        Ok(fs::write(file, "")?)
    }

    fn ballast(&self) -> PathBuf {
        self.process.data_dir().join("ballast")
    }
}
