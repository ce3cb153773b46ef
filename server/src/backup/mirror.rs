use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io::{self, ErrorKind, Read};
use std::net::{IpAddr, TcpStream, ToSocketAddrs as _};
use std::path::PathBuf;
use std::process::ExitCode;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, TryRecvError};
use std::time::Duration;

use quorate::hooks::AddressParts;
use quorate::node::{Clock as _, SystemClock};
use quorate::peer::Ensemble;
use quorate::quorum::Quorum;
use quorate::types::{ServerId, ServerLine, Time};
use quorate_zookeeper::files::ZooKeeperMirror;

use super::import::write;
use super::new_data::{FoundingFlags, report};
use crate::config::Directories;
use crate::console::errln;
use crate::data_dir::{DataSource, ensure_no_data, replace_data};
use crate::error::{MirrorError, RunError};
use crate::run::signals;
use crate::setup::Setup;
use crate::shell::client::{Client, ClientSecurity, ConnectString, KeeperCode};

/// The timeout of the session that reads ZooKeeper's list of servers.
const SESSION_TIMEOUT: Duration = Duration::from_secs(10);
/// How long to wait for a connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// The read timeout of the connection to the leader, which sends pings at least twice in each `tickTime`.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(30);
/// How long to search until a leader has answered for the first time.
const FIRST_ANSWER_TIMEOUT: Duration = Duration::from_secs(20);
/// How long to wait before the next search for a leader.
const SEARCH_INTERVAL: Duration = Duration::from_millis(100);
/// How long a leader may take to end, after it has closed the connection.
const STOPPING_TIME: Duration = Duration::from_secs(3);
/// A longer period without a packet or a search for a leader counts as a gap; see `Gaps`. With the usual settings, a
/// leader sends a ping every second, and drops a silent observer after ten.
const MAX_GAP: Duration = Duration::from_secs(5);

/// The options of `quorate mirror`.
#[derive(clap::Args, Clone, Debug)]
pub struct MirrorOptions {
    /// Servers of the running ZooKeeper ensemble, with their client ports: zk1:2181,zk2:2181,zk3:2181
    #[arg(value_name = "SERVERS")]
    servers: ConnectString,
    /// The configuration file of the new server
    #[arg(value_name = "ZOO_CFG")]
    config: PathBuf,
    /// The properties of zkCli, if ZooKeeper's clients need TLS or a log-in
    #[arg(long, value_name = "FILE")]
    client_configuration: Option<PathBuf>,
    #[command(flatten)]
    founding: FoundingFlags,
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
    let create = |setup: &Setup, new: &Directories| {
        ensure_no_data(&setup.plan)?;
        let clock = SystemClock::new().map_err(|source| RunError::System { what: "clock", source })?;
        let security = options.client_configuration.as_deref().map(ClientSecurity::read).transpose()?;
        let ensemble = ZooKeeper::find(&options.servers, &security.unwrap_or_default())?;
        let copy = ensemble.follow(&clock, &signal)?;
        let findings = copy.findings();
        let imported = copy.finish(clock.now().wall)?;
        if imported.digest_matches == Some(false) {
            return Err(MirrorError::Differs.into());
        }
        let mut text = write((imported, findings), setup, new, &options.founding)?;
        if !ensemble.is_stopped() {
            text += "ZooKeeper still runs, or one of its servers cannot be reached. Any further writes to ZooKeeper will be missing from this \
                     data.\n";
        }
        Ok(text)
    };
    report(replace_data(&options.config, DataSource::ZooKeeper, create))
}

/// A running ZooKeeper ensemble.
struct ZooKeeper {
    /// The servers that can lead.
    voters: BTreeMap<ServerId, ServerLine>,
    /// Decides which sets of voters form a quorum. With groups or weights, even a minority of the voters can be a quorum.
    quorum: Quorum,
}

impl ZooKeeper {
    /// Reads the ensemble's voters from the first of `servers` that answers.
    fn find(servers: &ConnectString, security: &ClientSecurity) -> Result<Self, MirrorError> {
        for server in &servers.servers {
            let client = server.parse().ok().and_then(|one| {
                Client::open(one, SESSION_TIMEOUT, false, security.clone(), Arc::new(|_| {})).ok()
            });
            match client.map(|client| client.configuration(false).map_err(|error| error.code())) {
                Some(Ok(config)) => {
                    return Self::parse(server, &String::from_utf8_lossy(&config.data.unwrap_or_default()));
                }
                Some(Err(Some(
                    KeeperCode::LOGIN_REQUIRED | KeeperCode::AUTH_FAILED | KeeperCode::NO_AUTH,
                ))) => {
                    return Err(MirrorError::LoginRequired(server.clone()));
                }
                _ => {}
            }
        }
        Err(MirrorError::Unreachable(servers.text.clone()))
    }

    /// Parses the `config` that was read from `server`. A server may list itself with the host 0.0.0.0, which is
    /// replaced by the host of `server`.
    fn parse(server: &str, config: &str) -> Result<Self, MirrorError> {
        let ensemble: Ensemble = config.parse().map_err(MirrorError::InvalidConfig)?;
        let quorum = Quorum::from(&ensemble.voters());
        let mut voters: BTreeMap<_, _> =
            quorum.voters().filter_map(|id| Some((id, ensemble.address(id)?.clone()))).collect();
        if voters.is_empty() {
            return Err(MirrorError::NoServers(server.to_owned()));
        }
        let own_host = AddressParts::of(server).bare_host();
        for voter in voters.values_mut() {
            if voter.quorum.host.parse::<IpAddr>().is_ok_and(|ip| ip.is_unspecified()) {
                voter.quorum.host = own_host.to_owned();
            }
        }
        Ok(Self { voters, quorum })
    }

    /// Keeps a copy of the ensemble's data until all voters have stopped, or `signal` is disconnected. Then returns the
    /// copy.
    ///
    /// A leader does not wait until its observers have received all commits. If a quorum is still running after the leader is
    /// lost, that quorum could have newer data, so the copy is discarded. It is also discarded if the servers have stopped
    /// while this process was suspended or cut off.
    fn follow(&self, clock: &SystemClock, signal: &Receiver<!>) -> Result<ZooKeeperMirror, MirrorError> {
        let mut copy = None;
        let mut gaps = Gaps::default();
        let mut last_error = String::new();
        let mut lost = None;
        let began = clock.now().time;
        loop {
            for (id, leader, stream) in self
                .voters
                .iter()
                .filter_map(|(id, voter)| Some((*id, &voter.quorum, connect_to_leader(voter)?)))
            {
                let while_joining = Rc::default();
                let Ok(input) = stream.try_clone() else { continue };
                let input = Timed { stream: input, clock: clock.clone(), gaps: Rc::clone(&while_joining) };
                let joined = ZooKeeperMirror::join(input, stream);
                // A port forwarder accepts connections for a follower too.
                if while_joining.borrow().last_seen.is_none() {
                    continue;
                }
                // From here on only whole packets count: while one trickles in, the copy lacks a committed write.
                gaps = while_joining.take();
                copy = None;
                let followed = joined.and_then(|joined| {
                    last_error.clear();
                    errln!(
                        "Following the leader at {leader}, from zxid {:#x}. To switch, stop the other ZooKeeper servers first and the leader last.",
                        joined.last_zxid().as_u64()
                    );
                    copy.insert(joined).follow(|| {
                        gaps.record_packet(clock.now().time);
                        signal.try_recv() == Err(TryRecvError::Disconnected)
                    })
                });
                lost = Some((id, clock.now().time));
                match followed {
                    Ok(()) => return copy.ok_or(MirrorError::Incomplete),
                    Err(source) if source.kind() == ErrorKind::InvalidData => {
                        return Err(MirrorError::Protocol { leader: leader.clone(), source });
                    }
                    Err(error) if error.to_string() == last_error => {}
                    Err(error) => {
                        errln!(
                            "Lost the leader at {leader}: {error}. Waiting for a new leader, or for all ZooKeeper servers to stop."
                        );
                        last_error = error.to_string();
                    }
                }
            }
            if lost.is_none() && clock.now().time.since(began) > FIRST_ANSWER_TIMEOUT && !self.is_stopped() {
                return Err(MirrorError::NoLeader);
            }
            // A leader that stops closes its quorum port before its election port.
            let stopping =
                lost.filter(|(_, at)| clock.now().time.since(*at) < STOPPING_TIME).map(|(leader, _)| leader);
            if self.has_running_quorum(stopping) {
                copy = None;
            }
            let is_stopped = self.is_stopped();
            gaps.record_search(clock.now().time);
            if is_stopped && gaps.may_have_missed_writes() {
                return Err(MirrorError::Incomplete);
            }
            if is_stopped || signal.recv_timeout(SEARCH_INTERVAL) == Err(RecvTimeoutError::Disconnected) {
                break;
            }
        }
        copy.ok_or(MirrorError::Incomplete)
    }

    fn has_running_quorum(&self, without: Option<ServerId>) -> bool {
        self.quorum.is_reached(|id| {
            Some(id) != without && self.voters.get(&id).is_some_and(|voter| probe(voter).is_ok())
        })
    }

    /// Returns whether all voters refuse connections. Other errors, such as a timeout, do not count: the voter may be running
    /// but unreachable.
    fn is_stopped(&self) -> bool {
        self.voters
            .values()
            .all(|voter| probe(voter).is_err_and(|error| error.kind() == ErrorKind::ConnectionRefused))
    }
}

/// Detects gaps: periods in which the mirror has neither received packets nor searched for a leader, for example
/// because it was suspended. During a gap, the leader may have dropped the mirror, and continued without it.
#[derive(Default)]
struct Gaps {
    last_seen: Option<Time>,
    /// When the last gap ended. `None` if there was no gap, or if the connection is known to have survived the last
    /// one.
    gap_ended: Option<Time>,
}

impl Gaps {
    fn record_search(&mut self, now: Time) {
        if self.last_seen.is_some_and(|seen| now.since(seen) > MAX_GAP) {
            self.gap_ended = Some(now);
        }
        self.last_seen = Some(now);
    }

    fn record_packet(&mut self, now: Time) {
        self.record_search(now);
        // The first packets after a gap prove nothing, because they may have waited in a buffer.
        self.gap_ended.take_if(|ended| now.since(*ended) > MAX_GAP);
    }

    fn may_have_missed_writes(&self) -> bool {
        self.gap_ended.is_some()
    }
}

/// Connects to the quorum port, at which only a leader listens.
fn connect_to_leader(voter: &ServerLine) -> Option<TcpStream> {
    let stream = connect(&voter.quorum.host, voter.quorum.port).ok()?;
    stream.set_read_timeout(Some(SILENCE_TIMEOUT)).ok()?;
    stream.set_nodelay(true).ok()?;
    Some(stream)
}

/// A connection that records when data arrives. That shows the gaps during the first copy, which reports no packets.
struct Timed {
    stream: TcpStream,
    clock: SystemClock,
    gaps: Rc<RefCell<Gaps>>,
}

impl Read for Timed {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let len = self.stream.read(buffer)?;
        if len > 0 {
            self.gaps.borrow_mut().record_packet(self.clock.now().time);
        }
        Ok(len)
    }
}

/// Connects to the election port, at which every running voter listens.
fn probe(voter: &ServerLine) -> io::Result<TcpStream> {
    connect(&voter.quorum.host, voter.election_port)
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

#[cfg(test)]
mod tests {
    use std::assert_matches;
    use std::io::Write as _;
    use std::net::TcpListener;
    use std::thread;

    use super::*;

    #[test]
    fn single_running_voter_is_a_quorum_if_it_has_most_of_the_weight() {
        let running = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = running.local_addr().unwrap().port();
        let servers = format!("server.1=0.0.0.0:2:{port}\nserver.2=127.0.0.1:3:1\nserver.3=127.0.0.1:4:1\n");
        let parse = |rest| ZooKeeper::parse("127.0.0.1:2181", &format!("{servers}{rest}version=0")).unwrap();
        assert!(!parse("").has_running_quorum(None));
        assert!(parse("group.1=1:2:3\nweight.1=3\n").has_running_quorum(None));
    }

    #[test]
    fn writes_may_be_missing_after_a_gap_until_the_leader_has_sent_new_packets() {
        let second = |number: u64| Time::from_millis(number * 1_000);
        let mut gaps = Gaps::default();
        for number in 1..20 {
            gaps.record_packet(second(number));
        }
        assert!(!gaps.may_have_missed_writes());
        for _ in 0..100 {
            gaps.record_packet(second(60));
        }
        assert!(gaps.may_have_missed_writes());
        for number in 61..70 {
            gaps.record_packet(second(number));
        }
        assert!(!gaps.may_have_missed_writes());
        for number in 100..120 {
            gaps.record_search(second(number));
        }
        assert!(gaps.may_have_missed_writes());
    }

    #[test]
    #[expect(clippy::disallowed_methods, reason = "the command runs in real time")]
    fn copy_is_refused_if_the_leader_stops_during_a_transaction_that_arrives_slowly() {
        let inform = 8;
        let up_to_date = 12;
        let snap = 15;
        let leader_info = 17;
        let field = |data: &[u8]| [&(data.len() as u32).to_be_bytes(), data].concat();
        let packet = |kind: i32, data| [&kind.to_be_bytes()[..], &[0; 8], &field(data), &[0; 4]].concat();
        let empty_tree = [vec![0; 8], field(b"/"), field(b"BenWasHere")].concat();
        let first_copy =
            [packet(leader_info, &[0, 1, 0, 0]), packet(snap, &[]), empty_tree, packet(up_to_date, &[])];
        let transaction = packet(inform, &[0; 100]);

        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let zookeeper = ZooKeeper::parse("zk1:2181", &format!("server.1={address}:1\nversion=0")).unwrap();
        let leader = thread::spawn(move || {
            let (mut stream, _) = listener.accept().unwrap();
            drop(listener);
            stream.write_all(&first_copy.concat()).unwrap();
            // The mirror's greeting and its acknowledgement, which shows that it has begun to read.
            stream.read_exact(&mut [0; 40 + 24]).unwrap();
            for byte in &transaction[..8] {
                thread::sleep(MAX_GAP / 4);
                stream.write_all(&[*byte]).unwrap();
            }
        });
        let (_no_signal, signal) = mpsc::channel();
        let copy = zookeeper.follow(&SystemClock::new().unwrap(), &signal);
        assert_matches!(copy, Err(MirrorError::Incomplete));
        leader.join().unwrap();
    }

    #[test]
    fn standalone_server_cannot_be_mirrored() {
        assert!(matches!(ZooKeeper::parse("zk1:2181", ""), Err(MirrorError::NoServers(_))));
    }
}
