//! Three servers that read a `zoo.cfg`: ZooKeeper's, or those of the binary `quorate`.

use std::fs::{self, File};
use std::net::TcpListener;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use anyhow::{Context as _, Result};
use tempfile::TempDir;

use crate::child::{Process, reserve_ports};
use crate::messages::HOST;

pub struct ConfiguredServers {
    _processes: Vec<Process>,
    pub addresses: Vec<String>,
    /// The configuration of the first server.
    pub config: PathBuf,
    /// The address of the first server's admin routes.
    pub admin: String,
    pub dir: TempDir,
    _ports: [TcpListener; 2],
}

impl ConfiguredServers {
    /// Starts `command` three times, each with a configuration as its last argument. `settings` are further lines for that.
    pub fn start(command: impl Fn() -> Command, settings: &str) -> Result<Self> {
        let (dir, (ports, first), (admin_ports, first_admin)) =
            (TempDir::with_prefix("features-bench-")?, reserve_ports()?, reserve_ports()?);
        let members: String =
            (1..=3).map(|id| format!("server.{id}={HOST}:{}:{}\n", first + 3 + id, first + 6 + id)).collect();
        let mut processes = Vec::new();
        for id in 1..=3 {
            let data = dir.path().join(id.to_string());
            fs::create_dir(&data)?;
            fs::write(data.join("myid"), id.to_string())?;
            let own = format!(
                "dataDir={}\nclientPort={}\nadmin.serverPort={}\n",
                data.display(),
                first + id,
                first_admin + id
            );
            let common = format!(
                "tickTime=2000\ninitLimit=10\nsyncLimit=5\nmaxClientCnxns=0\nclientPortAddress={HOST}\n"
            );
            fs::write(data.join("zoo.cfg"), [common, own, members.clone(), settings.to_owned()].concat())?;
            let (mut command, log) = (command(), File::create(data.join("output"))?);
            command.arg(data.join("zoo.cfg")).stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
            processes.push(Process(command.spawn().with_context(|| format!("cannot run {command:?}"))?));
        }
        Ok(Self {
            _processes: processes,
            addresses: (1..=3).map(|id| format!("{HOST}:{}", first + id)).collect(),
            config: dir.path().join("1/zoo.cfg"),
            admin: format!("{HOST}:{}", first_admin + 1),
            dir,
            _ports: [ports, admin_ports],
        })
    }
}
