//! Three servers that read a `zoo.cfg`: ZooKeeper's, or those of the binary `quorate`.

use std::path::PathBuf;
use std::process::Command;

use anyhow::Result;
use bench_harness::members::{HOST, Member, Ports};
use bench_harness::process::Process;
use tempfile::TempDir;

pub struct ConfiguredServers {
    _processes: Vec<Process>,
    pub addresses: Vec<String>,
    /// The configuration of the first server.
    pub config: PathBuf,
    /// The address of the first server's admin routes.
    pub admin: String,
    pub dir: TempDir,
    _ports: [Ports; 2],
}

impl ConfiguredServers {
    /// Starts `command` three times, each with a configuration as its last argument. `settings` are further lines for that.
    pub fn start(command: impl Fn() -> Command, settings: &str) -> Result<Self> {
        let dir = TempDir::with_prefix("features-bench-")?;
        let ports = Ports::reserve()?;
        let admin_ports = Ports::reserve()?;
        let members = ports.members(3, 0)?;
        let mut processes = Vec::new();
        for (member, number) in members.iter().zip(1..) {
            let home = dir.path().join(member.id.to_string());
            let admin_port = admin_ports.get(number);
            let settings = format!("initLimit=10\nsyncLimit=5\nadmin.serverPort={admin_port}\n{settings}");
            let mut command = command();
            command.arg(member.configure(&home, &members, &settings)?);
            processes.push(Process::start_logged(command, &home.join("output"))?);
        }
        Ok(Self {
            _processes: processes,
            addresses: members.iter().map(Member::client_address).collect(),
            config: dir.path().join("1/zoo.cfg"),
            admin: format!("{HOST}:{}", admin_ports.get(1)),
            dir,
            _ports: [ports, admin_ports],
        })
    }
}
