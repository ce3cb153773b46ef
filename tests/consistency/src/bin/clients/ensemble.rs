use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use processes::ServerProcess;
use rustix::process::Signal;

use crate::outcome::{Outcome, hold, until};

/// The session timeout that every client requests.
pub const SESSION: Duration = Duration::from_secs(10);
pub const SERVERS: usize = 3;

/// `initLimit` and `syncLimit` are long, so that no leader steps down on a busy machine. A killed process is detected immediately anyway.
const SETTINGS: &str = "tickTime=500\ninitLimit=20\nsyncLimit=20\nclientPortAddress=127.0.0.1\nadmin.enableServer=false\n\
    maxSessionTimeout=40000\nextendedTypesEnabled=true\n4lw.commands.whitelist=srvr,wchs\n\
    znode.container.checkIntervalMs=500\n";

/// Three `quorate server` processes on the loopback address.
///
/// Some methods block their thread. That delays no client, because the steps run on the main thread and the clients' tasks on others.
pub struct Ensemble {
    program: PathBuf,
    pub dir: PathBuf,
    servers: Vec<ServerProcess>,
}

impl Ensemble {
    pub fn new(program: &Path) -> Outcome<Self> {
        let program = program.canonicalize().map_err(|error| format!("{}: {error}", program.display()))?;
        let dir = std::env::temp_dir().join(format!("quorate-rust-clients-{}", std::process::id()));
        let ports = free_ports(SERVERS * 3)?;
        let members = || (1..).zip(ports.as_chunks().0);
        let lines: String = members()
            .map(|(id, [_, quorum, election])| format!("server.{id}=127.0.0.1:{quorum}:{election}\n"))
            .collect();
        let mut servers = Vec::new();
        for (id, [port, _, _]) in members() {
            let server = ServerProcess::new(dir.join(format!("{id}")), format!("127.0.0.1:{port}"))?;
            server.write_id(id)?;
            server.configure(&format!("{SETTINGS}clientPort={port}\n{lines}"))?;
            servers.push(server);
        }
        Ok(Self { program, dir, servers })
    }

    pub fn start(&mut self, n: usize) -> Outcome {
        Ok(self.servers[n].start(Command::new(&self.program))?)
    }

    /// Kills a server with SIGKILL.
    pub fn kill(&mut self, n: usize) -> Outcome {
        Ok(self.servers[n].kill()?)
    }

    /// Stops all servers with SIGTERM. Each must exit with the code 0.
    pub async fn stop(&mut self) -> Outcome {
        for server in &self.servers {
            server.signal(Signal::TERM)?;
        }
        for server in &mut self.servers {
            let status = until("a server stops", async || Ok(server.take_exit_status()?)).await?;
            hold!(status.success(), "a server exited with {status}");
        }
        Ok(())
    }

    /// Returns the addresses of all servers, separated by commas, starting with the server `first`.
    pub fn hosts(&self, first: usize) -> String {
        let hosts: Vec<_> = (0..SERVERS).map(|n| self.host((first + n) % SERVERS)).collect();
        hosts.join(",")
    }

    pub fn host(&self, n: usize) -> String {
        self.servers[n].client_address().to_owned()
    }

    /// Waits until one server leads and all others follow. Returns the leader's index.
    pub async fn all_serve(&mut self) -> Outcome<usize> {
        until("all servers serve", async || {
            let mut leader = None;
            let mut followers = 0;
            for (n, server) in self.servers.iter_mut().enumerate() {
                if let Some(status) = server.take_exit_status()? {
                    return Err(format!("server {} has exited: {status}", n + 1).into());
                }
                match server.status().map_or_default(|status| status.mode).as_str() {
                    "leader" => leader = Some(n),
                    "follower" => followers += 1,
                    _ => {}
                }
            }
            Ok(if followers == SERVERS - 1 { leader } else { None })
        })
        .await
    }

    /// Waits until no server holds a watch.
    pub async fn no_watch_is_left(&self) -> Outcome {
        let has_none = |server: &ServerProcess| {
            server.ask("wchs").is_some_and(|text| text.lines().any(|line| line == "Total watches:0"))
        };
        until("no server holds a watch", async || Ok(self.servers.iter().all(has_none).then_some(()))).await
    }
}

/// Returns ports that were free a moment ago.
fn free_ports(count: usize) -> Outcome<Vec<u16>> {
    let held = (0..count).map(|_| TcpListener::bind("127.0.0.1:0")).collect::<Result<Vec<_>, _>>()?;
    held.iter().map(|each| Ok(each.local_addr()?.port())).collect()
}
