//! The measured systems, and how their servers are configured.

use std::path::Path;
use std::process::Command;

use anyhow::{Result, bail, ensure};
use bench_harness::members::Member;

const ZOOKEEPER_JAR: &str = "/usr/share/java/zookeeper.jar";
const ETCD_PROGRAM: &str = "/usr/bin/etcd";

/// The settings of both ZooKeeper and quorate. `syncLimit` is very high, so that suspending the servers between
/// measurements causes no election.
const ZOO_CFG: &str = "\
initLimit=900
syncLimit=900
admin.enableServer=false
4lw.commands.whitelist=srvr
";

#[derive(Clone, PartialEq)]
pub enum System {
    ZooKeeper,
    Etcd,
    Quorate { name: String, program: String },
}

impl System {
    /// Parses a comma-separated list of system names. Skips each system that cannot run, and prints the reason.
    pub fn find(names: &str, programs: &[String], observers: usize) -> Result<Vec<Self>> {
        let missing = |path: &str| !Path::new(path).exists();
        let mut systems = Vec::new();
        for name in names.split(',') {
            match name {
                "zookeeper" if missing(ZOOKEEPER_JAR) => {
                    eprintln!("SKIPPED: ZooKeeper (install Debian's package zookeeper)");
                }
                "zookeeper" => systems.push(Self::ZooKeeper),
                "etcd" if missing(ETCD_PROGRAM) => {
                    eprintln!("SKIPPED: etcd (install Debian's package etcd-server)");
                }
                "etcd" if observers > 0 => eprintln!("SKIPPED: etcd (it has no observers)"),
                "etcd" => systems.push(Self::Etcd),
                "quorate" => {
                    for program in programs {
                        ensure!(!missing(program), "{program} does not exist; build it, or use --program");
                        let name = if programs.len() == 1 { name } else { program }.to_owned();
                        systems.push(Self::Quorate { name, program: program.clone() });
                    }
                }
                _ => bail!("unknown system {name}; see --help"),
            }
        }
        ensure!(!systems.is_empty(), "none of the selected systems can run");
        Ok(systems)
    }

    pub fn name(&self) -> &str {
        match self {
            Self::ZooKeeper => "ZooKeeper",
            Self::Etcd => "etcd",
            Self::Quorate { name, .. } => name,
        }
    }

    /// Writes the configuration of `own` into `dir`. Returns the command that starts this server.
    pub fn configure(&self, dir: &Path, own: &Member, members: &[Member]) -> Result<Command> {
        let (program, arguments) = match self {
            Self::Etcd => return Ok(etcd_command(dir, own, members)),
            Self::ZooKeeper => {
                ("java", vec!["-cp", ZOOKEEPER_JAR, "org.apache.zookeeper.server.quorum.QuorumPeerMain"])
            }
            Self::Quorate { program, .. } => (program.as_str(), vec!["server"]),
        };
        let mut command = Command::new(program);
        command.args(arguments).arg(own.configure(dir, members, ZOO_CFG)?);
        Ok(command)
    }
}

fn etcd_command(dir: &Path, own: &Member, members: &[Member]) -> Command {
    let clients = format!("http://{}", own.client_address());
    let peers = format!("http://{}", own.peer_address());
    let all: Vec<_> = members.iter().map(|one| format!("{}=http://{}", one.id, one.peer_address())).collect();
    let mut command = Command::new(ETCD_PROGRAM);
    command.arg("--data-dir").arg(dir.join("data"));
    command.args(["--name", &own.id.to_string(), "--initial-cluster", &all.join(",")]);
    command.args(["--listen-client-urls", &clients, "--advertise-client-urls", &clients]);
    command.args(["--listen-peer-urls", &peers, "--initial-advertise-peer-urls", &peers]);
    command.args(["--quota-backend-bytes", "8589934592"]);
    // Otherwise etcd logs every request that takes more than 100 ms, and under this load most requests do.
    command.args(["--logger", "zap", "--log-level", "error"]);
    command
}
