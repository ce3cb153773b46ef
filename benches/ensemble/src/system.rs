//! The measured systems, and how their servers are configured.

use std::fmt::Write as _;
use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Result, bail, ensure};

const ZOOKEEPER_JAR: &str = "/usr/share/java/zookeeper.jar";
const ETCD_PROGRAM: &str = "/usr/bin/etcd";

/// The settings of both ZooKeeper and quorate. `syncLimit` is very high, so that suspending the servers between
/// measurements causes no election.
const ZOO_CFG: &str = "\
tickTime=2000
initLimit=900
syncLimit=900
clientPortAddress=127.0.0.1
maxClientCnxns=0
admin.enableServer=false
4lw.commands.whitelist=srvr
";

#[derive(Clone, PartialEq)]
pub enum System {
    ZooKeeper,
    Etcd,
    Quorate { name: String, program: String },
}

/// A server's id, role and ports.
#[derive(Clone)]
pub struct Member {
    pub id: usize,
    pub observer: bool,
    pub client_port: u16,
    pub peer_port: u16,
    pub election_port: u16,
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
        let data = dir.join("data");
        fs::create_dir_all(&data)?;
        fs::write(data.join("myid"), own.id.to_string())?;
        let mut config = format!("{ZOO_CFG}dataDir={}\nclientPort={}\n", data.display(), own.client_port);
        if own.observer {
            config.push_str("peerType=observer\n");
        }
        if members.len() > 1 {
            config.push_str("standaloneEnabled=false\n");
            for Member { id, observer, peer_port, election_port, .. } in members {
                let role = if *observer { "observer" } else { "participant" };
                writeln!(config, "server.{id}=127.0.0.1:{peer_port}:{election_port}:{role}")?;
            }
        }
        fs::write(dir.join("zoo.cfg"), config)?;
        let mut command = Command::new(program);
        command.args(arguments).arg(dir.join("zoo.cfg"));
        Ok(command)
    }
}

fn etcd_command(dir: &Path, own: &Member, members: &[Member]) -> Command {
    let url = |port| format!("http://127.0.0.1:{port}");
    let (clients, peers) = (url(own.client_port), url(own.peer_port));
    let all: Vec<_> = members.iter().map(|one| format!("{}={}", one.id, url(one.peer_port))).collect();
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
