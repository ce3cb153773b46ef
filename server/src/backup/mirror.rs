use std::convert::Infallible;
use std::io::{self, ErrorKind};
use std::net::{IpAddr, TcpStream, ToSocketAddrs as _};
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, TryRecvError};
use std::time::Duration;

use quorate::node::{Clock as _, SystemClock};
use quorate::types::{HostPort, ServerLine};
use quorate_zookeeper::files::ZooKeeperMirror;

use super::MirrorError;
use super::import::write;
use super::new_data::{ensure_no_data, replace_data, report};
use crate::config::{Directories, ServerPlan};
use crate::run::{RunError, signals};
use crate::shell::client::{Client, ConnectString};

/// The timeout of the session that reads ZooKeeper's list of servers.
const SESSION_TIMEOUT: Duration = Duration::from_secs(10);
/// How long to wait for a connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// The read timeout of the connection to the leader, which sends pings at least twice in each `tickTime`.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(30);
/// How long to wait before the next search for a leader.
const SEARCH_INTERVAL: Duration = Duration::from_millis(100);

/// The options of `quorate mirror`.
#[derive(clap::Args, Clone, Debug)]
pub struct MirrorOptions {
    /// Servers of the running ZooKeeper ensemble, with their client ports: zk1:2181,zk2:2181,zk3:2181
    #[arg(value_name = "SERVERS")]
    servers: ConnectString,
    /// The configuration file of the new server
    #[arg(value_name = "ZOO_CFG")]
    config: PathBuf,
}

/// Follows a running ZooKeeper ensemble as an observer, until the ensemble stops or a signal arrives. Then imports the
/// data into a quorate server, which must be stopped and have no data.
pub fn mirror(options: &MirrorOptions) -> ExitCode {
    let (open, signal) = mpsc::channel();
    let stop = signals::stop();
    tokio::spawn(async move {
        stop.await;
        drop(open);
    });
    let create = |plan: &ServerPlan, new: &Directories| {
        ensure_no_data(plan)?;
        let clock = SystemClock::new().map_err(|source| RunError::System { what: "clock", source })?;
        let ensemble = ZooKeeper::find(&options.servers)?;
        let copy = ensemble.follow(&signal)?;
        let imported = copy.finish(clock.now().wall)?;
        if imported.digest_matches == Some(false) {
            return Err(MirrorError::Differs.into());
        }
        let mut text = write(imported, plan, new)?;
        if ensemble.count(is_stopped) < ensemble.voters.len() {
            text += "ZooKeeper still runs, or one of its servers cannot be reached. What clients write to it from now on is not in this \
                     data.\n";
        }
        Ok(text)
    };
    report(replace_data(&options.config, create))
}

/// A running ZooKeeper ensemble.
struct ZooKeeper {
    /// The servers that can lead.
    voters: Vec<ServerLine>,
}

impl ZooKeeper {
    /// Reads the ensemble's voters from the first of `servers` that answers.
    fn find(servers: &ConnectString) -> Result<Self, MirrorError> {
        for server in &servers.servers {
            let client = server
                .parse()
                .ok()
                .and_then(|one| Client::open(one, SESSION_TIMEOUT, false, Arc::new(|_| {})).ok());
            let Some(config) = client.and_then(|client| client.configuration(false).ok()) else { continue };
            let voters = voters(server, &String::from_utf8_lossy(&config.data.unwrap_or_default()));
            return if voters.is_empty() {
                Err(MirrorError::NoServers(server.clone()))
            } else {
                Ok(Self { voters })
            };
        }
        Err(MirrorError::Unreachable(servers.text.clone()))
    }

    /// Keeps a copy of the ensemble's data until all servers have stopped, or `signal` is disconnected. Then returns the copy.
    ///
    /// A leader does not wait until its observers have received all commits. So after the leader is lost, the copy is
    /// discarded if a quorum is still running, because that quorum could have newer data.
    fn follow(&self, signal: &Receiver<Infallible>) -> Result<ZooKeeperMirror, MirrorError> {
        let mut copy = None;
        let mut last_error = String::new();
        loop {
            if let Some((leader, stream)) = self.connect_to_leader() {
                copy = None;
                let joined = stream.try_clone().and_then(|output| ZooKeeperMirror::join(stream, output));
                let followed = joined.and_then(|joined| {
                    last_error.clear();
                    eprintln!(
                        "Following the leader at {leader}, from zxid {:#x}. To switch, stop the other ZooKeeper servers first and the leader last.",
                        joined.last_zxid().as_u64()
                    );
                    copy.insert(joined).follow(|| signal.try_recv() == Err(TryRecvError::Disconnected))
                });
                match followed {
                    Ok(()) => break,
                    Err(source) if source.kind() == ErrorKind::InvalidData => {
                        return Err(MirrorError::Protocol { leader: leader.clone(), source });
                    }
                    Err(error) if error.to_string() == last_error => {}
                    Err(error) => {
                        eprintln!(
                            "Lost the leader at {leader}: {error}. Waiting until there is another, or all servers have stopped."
                        );
                        last_error = error.to_string();
                    }
                }
            }
            if 2 * self.count(is_running) > self.voters.len() {
                copy = None;
            }
            if self.count(is_stopped) == self.voters.len()
                || signal.recv_timeout(SEARCH_INTERVAL) == Err(RecvTimeoutError::Disconnected)
            {
                break;
            }
        }
        copy.ok_or(MirrorError::Incomplete)
    }

    /// Connects to the leader, if there is one. Only a leader listens at its quorum port.
    fn connect_to_leader(&self) -> Option<(&HostPort, TcpStream)> {
        self.voters.iter().find_map(|voter| {
            let stream = connect(&voter.quorum.host, voter.quorum.port).ok()?;
            stream.set_read_timeout(Some(SILENCE_TIMEOUT)).ok()?;
            stream.set_nodelay(true).ok()?;
            Some((&voter.quorum, stream))
        })
    }

    /// Connects to each voter's election port, and counts the results for which `state` returns true. Every running
    /// voter listens at its election port.
    fn count(&self, state: fn(&io::Result<TcpStream>) -> bool) -> usize {
        let voters = self.voters.iter();
        voters.filter(|voter| state(&connect(&voter.quorum.host, voter.election_port))).count()
    }
}

/// Returns the servers that can lead, from the `config` that was read from `server`. A server may list itself with the
/// host 0.0.0.0, which is replaced by the host of `server`.
fn voters(server: &str, config: &str) -> Vec<ServerLine> {
    let lines =
        config.lines().filter_map(|line| line.strip_prefix("server.")?.split_once('=')?.1.parse().ok());
    let mut voters: Vec<ServerLine> = lines.filter(|line: &ServerLine| !line.observer).collect();
    let own_host = server.rsplit_once(':').map_or(server, |(host, _)| host).trim_matches(['[', ']']);
    for voter in &mut voters {
        if voter.quorum.host.parse::<IpAddr>().is_ok_and(|ip| ip.is_unspecified()) {
            voter.quorum.host = own_host.to_owned();
        }
    }
    voters
}

fn is_running(connection: &io::Result<TcpStream>) -> bool {
    connection.is_ok()
}

/// Returns whether the connection was refused, which shows that the server is stopped. After any other error, the
/// server may be running but unreachable.
fn is_stopped(connection: &io::Result<TcpStream>) -> bool {
    connection.as_ref().is_err_and(|error| error.kind() == ErrorKind::ConnectionRefused)
}

fn connect(host: &str, port: u16) -> io::Result<TcpStream> {
    let mut result = Err(ErrorKind::NotFound.into());
    for address in (host, port).to_socket_addrs()? {
        result = TcpStream::connect_timeout(&address, CONNECT_TIMEOUT);
        if result.is_ok() {
            break;
        }
    }
    result
}
