//! Heavy load and faults that an ensemble must absorb, each with a limit on how much other clients may be affected.
//!
//! The simulator's other modes inject so many faults at once that any election or delay may be justified. Stress mode applies a
//! single load or fault, so the limits can be tight. The seed determines the size of the load or fault, its time, and the
//! affected server.

mod administration;
mod capacity;
mod faults;
mod greedy;
mod health;
mod load;
mod long_texts;
mod sessions;
mod watchers;

use std::cell::Cell;
use std::error::Error;
use std::future::{Future, IntoFuture as _};
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::{Either, select, try_join, try_join_all};
use serde::{Deserialize, Serialize};
use strum::{EnumString, VariantArray};

use quorate::client::{Client, ClientOptions};
use quorate::node::{Connection, Delivery};
use quorate::peer::{Connected, ReadLevel, Reply, Request, Role, SessionRequest};
use quorate::types::{Epoch, Password, Read, SeededRng, ServerId, SessionId, Zxid};

use crate::env::disk::SimDisk;
use crate::{CoveragePoint, Failure, Latency, LinkFaults, SimServer, World, WorldConfig};

/// A load or a fault for [`Mode::Stress`](crate::Mode::Stress), with the behaviour that is required of the ensemble.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, EnumString, VariantArray)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Stress {
    /// One write takes seconds on slow links. Other writes wait only for its transfer.
    LargeWrite,
    /// Clients send more than the links can carry. The clients are slowed down, but no request is refused.
    Overload,
    /// A client sends huge multis, and then its session ends while it owns many ephemeral nodes. Other writes wait only briefly.
    ExpensiveRequests,
    /// A client overwrites a large value again and again. The data directories stay small.
    LargeValues,
    /// A client's connection breaks while many writes are in flight. The client still gets every answer.
    BrokenConnection,
    /// A server restarts under a load that is too much for its link. The leader does not slow down for it. Under a
    /// lighter load, it catches up and serves clients again.
    ReturningServer,
    /// Every write to every disk takes up to four seconds. The leader does not change, and writes are committed.
    SlowDisks,
    /// The disk of one server hangs. That server stops serving, and the others continue.
    HungDisk,
    /// All disks become full. Writes that add data are refused, and deletes are executed.
    FullDisks,
    /// A bit flips in the memory of one server, possibly while others are down. Only that server stops, and it recovers
    /// with a restart.
    FlippedBit,
    /// The leader's snapshots are damaged when a follower needs one. The follower still catches up.
    DamagedSnapshots,
    /// The leader is paused again and again, each time briefly. The session of a dead client still expires.
    LateLeader,
    /// A server returns after many expensive writes. It applies them without losing its link.
    LongBacklog,
    /// Clients write steadily. The servers take their snapshots at different times.
    ManySnapshots,
    /// The leader is cut off, and later all servers are down, each time for longer than a session timeout. A client's
    /// session survives both outages.
    CutOffLeader,
    /// A client holds a lock, and its server is cut off. The client notices the outage before the lock is released.
    CutOffHolder,
    /// A session is resumed on a second connection and closed there. The session's first connection is notified that the session
    /// has expired.
    SecondConnection,
    /// A disconnected watcher misses several identical events from one transaction. It receives all of them later.
    MissedEvents,
    /// A client sends a burst of writes, drops many watches, and goes idle. The servers keep neither the answers nor the watches.
    IdleSession,
    /// The leader's wall clock jumps forward. TTL nodes and empty containers are not deleted at once.
    WallClockJump,
    /// The servers are restarted one by one with a much shorter tick. The leader does not change between the restarts.
    ChangedTick,
    /// One server is restored from a stale backup and forms a quorum with lagging servers, so acknowledged writes are
    /// lost. Servers that still have the lost writes stop, and keep those writes on their disks.
    OlderDirectory,
    /// A server is started with the data of another ensemble. It is refused.
    ForeignServer,
    /// The counters of a node reach the limit of 32 bits. Sequential names keep their order, and no version is -1.
    LargeCounters,
    /// The zxid counter runs out repeatedly, each time forcing a new epoch. Clients stay connected.
    ExhaustedEpochs,
    /// Clients watch very long paths, request long lists, and never read the replies. The server limits the memory that it uses
    /// for these clients.
    GreedyClients,
    /// A client reads and lists nodes with very long paths. Other writes wait only briefly.
    LongPaths,
    /// Clients list a few children with very long names. The answers share one copy of the names.
    LongNames,
    /// A client creates and deletes nodes with long ACLs. The servers do not keep all of these ACLs in memory.
    LongAcls,
    /// A client sends writes that cost far more than their size suggests. They are refused.
    HiddenCosts,
    /// Hundreds of clients of one server watch a node that is changed by one large multi, or by many small ones. Other
    /// writes wait only briefly.
    ManyEvents,
    /// Clients with many watches disconnect together. Other writes wait only briefly.
    LeavingWatchers,
    /// Clients of the leader keep it busy without pause. The writes of other clients are still executed, at every
    /// server.
    BusyLeader,
    /// Clients of the leader send small multis without pause. Other writes wait only briefly.
    SmallMultis,
    /// Writes use up the limit of outstanding proposals. New sessions are not refused, and a retried write gets its
    /// original result.
    FullLeader,
    /// Clients open sessions without pause, enough to exceed the limit of outstanding proposals. A write still
    /// succeeds.
    ManyConnects,
    /// The winner of an election fails before it has started its epoch. The other servers elect a new leader without waiting
    /// for a timeout.
    InterruptedElection,
    /// The leader's disk hangs during a log read for a follower. The leader steps down and is not re-elected.
    HungRead,
    /// The leader is shut down gracefully. The other servers elect a new leader without waiting for a timeout.
    StoppedLeader,
    /// All servers lose their data. Each voter reports why there is no leader.
    EmptyDisks,
    /// A client writes without acknowledging any answer. It is refused before the servers store too many answers.
    UnacknowledgedAnswers,
    /// The sessions and watches of a server are listed with `Detail::PublicLists`. The lists show no name that an ACL
    /// hides.
    PrivateNames,
    /// The leader answers heartbeats, but its links lose large frames or a lane. Another server leads within seconds, and stays.
    HalfWorkingLeader,
    /// The leader's link to one learner breaks, or all its links are slow or flap. It hands over once, and no lock is lost.
    BadlyConnectedLeader,
    /// The leader stops while a follower is dead or has a hung disk. That costs about a tick, not the init timeout.
    FailedSuccessor,
    /// All links break for longer than the session timeout, before the leader steps down. No session expires.
    Blackout,
    /// A learner's large frames are lost. Its client's lock passes on, and it serves again once the link is repaired.
    LearnerCannotWrite,
    /// One wall clock is hours off, and the leader changes. TTL nodes expire on time, and the clock is reported.
    WrongClock,
    /// A leader and a minority miss that they were replaced. They answer no linearizable read.
    ReplacedMinority,
}

/// How long a new ensemble may take to serve, even with slow disks.
const START_TIME: Duration = Duration::from_secs(60);

/// How long a restarted server may take to serve again.
const RETURN_TIME: Duration = Duration::from_secs(5);

/// How long an election and the first write after it may take.
const ELECTION_TIME: Duration = Duration::from_secs(1);

/// How long a small write may take, not counting the time it waits for other writes to be transmitted.
const SMALL_WRITE_TIME: Duration = Duration::from_millis(250);

type Outcome<T = ()> = Result<T, Box<dyn Error>>;

impl Stress {
    pub(crate) fn draw(rng: &mut SeededRng) -> Self {
        pick(rng, Self::VARIANTS).unwrap_or(Self::LargeWrite)
    }

    /// Sets the limits and latencies that this stress needs. Small limits keep the worlds small.
    pub(crate) fn configure(self, seed: u64, config: &mut WorldConfig) {
        let rng = &mut SeededRng::seed_from_u64(seed);
        let WorldConfig { timing, limits, disk_latency, files, work_time, .. } = config;
        match self {
            Self::Overload => {
                limits.outstanding = 512;
                limits.snapshot_chunk = 65_536;
            }
            Self::ExpensiveRequests => {
                limits.request_work = 300;
                limits.deletions_per_step = 20;
                *work_time = Duration::from_micros(20 + rng.below(80));
            }
            Self::LargeValues => {
                limits.snapshot_len = 32_768 << rng.below(3);
                files.segment_len = 16_384;
            }
            Self::ReturningServer => {
                limits.outstanding = 256;
                limits.snapshot_chunk = 65_536;
                *disk_latency = Latency::fixed(Duration::from_millis(20));
            }
            Self::SlowDisks => disk_latency.min = Duration::from_millis(400 + rng.below(2_600)),
            Self::FullDisks => files.reserve = 65_536 << rng.below(2),
            Self::DamagedSnapshots => {
                limits.snapshot_every = 10 + rng.below(20);
                limits.log_window = 4;
            }
            Self::LongBacklog => *work_time = Duration::from_micros(10 + rng.below(4)),
            Self::ManySnapshots => {
                limits.snapshot_every = 100 + rng.below(50);
                files.snapshots_kept = 20;
            }
            Self::CutOffLeader | Self::CutOffHolder | Self::Blackout => {
                timing.sync_limit = 50;
                timing.init_limit = 100;
            }
            Self::IdleSession => limits.snapshot_every = 100,
            Self::ChangedTick => timing.tick = Duration::from_millis(2_500 + rng.below(1_500)),
            Self::ExhaustedEpochs => limits.last_counter = 50 << rng.below(3),
            Self::GreedyClients => limits.watched_len = 100_000 << rng.below(3),
            Self::LongPaths => {
                limits.request_work = 2_000;
                *work_time = Duration::from_micros(10);
            }
            Self::ManyEvents => {
                limits.events_per_transaction = 8_000;
                *work_time = Duration::from_micros(3);
            }
            Self::LeavingWatchers => *work_time = Duration::from_micros(20 + rng.below(10)),
            Self::BusyLeader => {
                limits.outstanding = 8_000;
                *work_time = Duration::from_nanos(800);
            }
            Self::SmallMultis => {
                limits.outstanding = 1_024;
                *work_time = Duration::from_micros(6);
            }
            Self::FullLeader | Self::ManyConnects => {
                limits.outstanding = 1 << rng.below(3);
                *disk_latency = Latency::fixed(Duration::from_millis(10));
            }
            Self::FlippedBit if rng.chance(2, 3) => {
                limits.snapshot_every = 1 << rng.below(4);
                limits.log_window = 4;
            }
            Self::UnacknowledgedAnswers => limits.answers_len = 4_096 << rng.below(4),
            Self::InterruptedElection | Self::StoppedLeader | Self::FailedSuccessor => {
                timing.sync_limit = 25;
                timing.init_limit = 50;
                *disk_latency = Latency::fixed(Duration::from_millis(10));
            }
            Self::HiddenCosts => limits.request_work = 30_000,
            Self::HungRead => {
                limits.log_window = 4;
                timing.init_limit = 50;
            }
            _ => {}
        }
    }

    /// Applies this stress to a healthy world. Does nothing if there are fewer than three voters, because such an ensemble
    /// tolerates no fault.
    pub(crate) async fn check(self, world: &World) -> Result<(), Failure> {
        if world.inner().config.voters < 3 {
            return Ok(());
        }
        self.apply(world).await.map_err(|error| Failure::Violated {
            at: world.now(),
            invariant: "StaysAlive",
            what: format!("{self:?}: {error}"),
        })
    }

    async fn apply(self, world: &World) -> Outcome {
        let mut rng = world.fork_rng();
        // Links are slow from the start, because changing the bandwidth of a link loses its frames in flight.
        let bytes_per_milli = match self {
            // From 1 to 10 Mbit/s.
            Self::LargeWrite => 125 + rng.below(1_126),
            Self::Overload => 1_000 + rng.below(3_000),
            _ => 0,
        };
        world.network().set_all_faults(LinkFaults { bytes_per_milli, ..LinkFaults::default() });
        let mut trial = Trial::start(world, rng).await?;
        match self {
            Self::LargeWrite => trial.large_write(bytes_per_milli).await,
            Self::Overload => trial.overload(bytes_per_milli).await,
            Self::ExpensiveRequests => trial.expensive_requests().await,
            Self::LargeValues => trial.large_values().await,
            Self::BrokenConnection => trial.broken_connection().await,
            Self::ReturningServer => trial.returning_server().await,
            Self::SlowDisks => trial.slow_disks().await,
            Self::HungDisk => trial.hung_disk().await,
            Self::FullDisks => trial.full_disks().await,
            Self::FlippedBit => trial.flipped_bit().await,
            Self::DamagedSnapshots => trial.damaged_snapshots().await,
            Self::LateLeader => trial.late_leader().await,
            Self::LongBacklog => trial.long_backlog().await,
            Self::ManySnapshots => trial.many_snapshots().await,
            Self::CutOffLeader => trial.cut_off_leader().await,
            Self::CutOffHolder => trial.cut_off_holder().await,
            Self::SecondConnection => trial.second_connection().await,
            Self::MissedEvents => trial.missed_events().await,
            Self::IdleSession => trial.idle_session().await,
            Self::WallClockJump => trial.wall_clock_jump().await,
            Self::ChangedTick => trial.changed_tick().await,
            Self::OlderDirectory => trial.older_directory().await,
            Self::ForeignServer => trial.foreign_server().await,
            Self::LargeCounters => trial.large_counters().await,
            Self::ExhaustedEpochs => trial.exhausted_epochs().await,
            Self::GreedyClients => trial.greedy_clients().await,
            Self::LongPaths => trial.long_paths().await,
            Self::LongNames => trial.long_names().await,
            Self::LongAcls => trial.long_acls().await,
            Self::HiddenCosts => trial.hidden_costs().await,
            Self::ManyEvents => trial.many_events().await,
            Self::LeavingWatchers => trial.leaving_watchers().await,
            Self::BusyLeader => trial.busy_leader().await,
            Self::SmallMultis => trial.small_multis().await,
            Self::FullLeader => trial.full_leader().await,
            Self::ManyConnects => trial.many_connects().await,
            Self::InterruptedElection => trial.interrupted_election().await,
            Self::HungRead => trial.hung_read().await,
            Self::StoppedLeader => trial.stopped_leader().await,
            Self::EmptyDisks => trial.empty_disks().await,
            Self::UnacknowledgedAnswers => trial.unacknowledged_answers().await,
            Self::PrivateNames => trial.private_names().await,
            Self::HalfWorkingLeader => trial.half_working_leader().await,
            Self::BadlyConnectedLeader => trial.badly_connected_leader().await,
            Self::FailedSuccessor => trial.failed_successor().await,
            Self::Blackout => trial.blackout().await,
            Self::LearnerCannotWrite => trial.learner_cannot_write().await,
            Self::WrongClock => trial.wrong_clock().await,
            Self::ReplacedMinority => trial.replaced_minority().await,
        }
    }
}

/// A world in which all servers serve, and its state before the stress.
struct Trial<'a> {
    world: &'a World,
    rng: SeededRng,
    leader: SimServer,
    /// A random follower or observer.
    learner: SimServer,
    /// The epoch that the leader must stay in, or `None` if the leader may start new epochs.
    epoch: Option<Epoch>,
    link_resets: u64,
}

impl<'a> Trial<'a> {
    async fn start(world: &'a World, mut rng: SeededRng) -> Outcome<Self> {
        let all_serve = || world.servers().iter().all(is_serving);
        wait_until(world, "all servers to serve", START_TIME, all_serve).await?;
        world.sleep(Duration::from_millis(rng.below(1_000))).await;
        let leader = world.leader().await;
        let learners: Vec<_> =
            world.servers().into_iter().filter(|server| server.id() != leader.id()).collect();
        let learner = pick(&mut rng, &learners).ok_or("there is no learner")?;
        let epoch = epoch_of(&leader);
        let link_resets = world.hits(CoveragePoint::LinkReset);
        Ok(Self { world, rng, leader, learner, epoch, link_resets })
    }

    /// Returns the leader or the learner, at random.
    fn any_server(&mut self) -> SimServer {
        if self.rng.chance(1, 2) { self.leader.clone() } else { self.learner.clone() }
    }

    fn between(&mut self, least: usize, most: usize) -> usize {
        least + usize::try_from(self.rng.below((most - least + 1) as u64)).unwrap_or(0)
    }

    fn client_of(&self, server: ServerId) -> Client {
        let options =
            ClientOptions { session_timeout: Duration::from_secs(30), ..self.world.client_options() };
        self.world.process().client_of(&[server], options)
    }

    /// Awaits `future` for at most `limit`.
    async fn with_timeout<T>(
        &self,
        limit: Duration,
        what: &str,
        future: impl Future<Output = T>,
    ) -> Outcome<T> {
        Ok(self
            .world
            .timeout(limit, future)
            .await
            .ok_or_else(|| format!("{what} took more than {limit:?}"))?)
    }

    /// Runs `work` while a client of each server sends small writes. Checks that none of these writes takes longer than
    /// `limit`, that the leader does not change, and that no link is reset.
    async fn run_with_bystanders(&self, limit: Duration, work: impl Future<Output = Outcome>) -> Outcome {
        let servers = self.world.servers();
        let clients: Vec<_> = servers.iter().map(|server| self.client_of(server.id())).collect();
        let creates =
            clients.iter().map(|client| client.create("/bystander-", "").sequential().into_future());
        let nodes = self.with_timeout(START_TIME, "the first writes", try_join_all(creates)).await??;
        let is_done = &Cell::new(false);
        let bystanders = clients.iter().zip(&nodes).map(|(client, node)| async move {
            while !is_done.get() {
                let write = client.set(&node.path, "x").into_future();
                self.with_timeout(limit, "the write of another client", write).await??;
                self.world.sleep(Duration::from_millis(100)).await;
            }
            Ok(())
        });
        try_join(work.inspect(|_| is_done.set(true)), try_join_all(bystanders)).await?;
        self.check_leader_stays()?;
        self.check_links_stay()
    }

    /// Like [`run_with_bystanders`](Self::run_with_bystanders), without other work.
    async fn run_bystanders_for(&self, limit: Duration, duration: Duration) -> Outcome {
        self.run_with_bystanders(limit, self.world.sleep(duration).map(Ok)).await
    }

    fn check_links_stay(&self) -> Outcome {
        let resets = self.world.hits(CoveragePoint::LinkReset) - self.link_resets;
        demand(resets == 0, || format!("{resets} links between servers were reset"))
    }

    fn check_leader_stays(&self) -> Outcome {
        let stays =
            is_serving(&self.leader) && (self.epoch.is_none() || epoch_of(&self.leader) == self.epoch);
        demand(stays, || format!("S{} has lost its leadership", self.leader.id()))
    }

    /// Waits until `server` serves and has applied everything that was committed before this call.
    async fn await_caught_up(&self, server: &SimServer) -> Outcome {
        let committed = self.world.counters().last_committed;
        let is_synced =
            || server.status().is_some_and(|status| status.serving && status.applied >= committed);
        wait_until(self.world, &format!("S{} to catch up", server.id()), RETURN_TIME, is_synced).await
    }

    fn disk_of(&self, server: &SimServer) -> Outcome<SimDisk> {
        let disk = self.world.with_machine(server.id(), |machine| machine.disk.clone());
        Ok(disk.ok_or("there is no such server")?)
    }

    /// Returns the names of the snapshot files of a server, oldest first.
    fn snapshots_of(&self, server: &SimServer) -> Outcome<Vec<String>> {
        let mut names = self.disk_of(server)?.files();
        names.retain(|name| name.starts_with("snapshot-"));
        names.sort_unstable();
        Ok(names)
    }
}

async fn wait_until(world: &World, what: &str, limit: Duration, is_done: impl Fn() -> bool) -> Outcome {
    let deadline = world.now() + limit;
    while !is_done() {
        demand(world.now() < deadline, || format!("waited more than {limit:?} for {what}"))?;
        world.sleep(Duration::from_millis(10)).await;
    }
    Ok(())
}

/// Opens a connection that does not reconnect, for a new session or for the one in `resume`.
async fn connect(
    server: &SimServer,
    resume: Option<(SessionId, Password)>,
) -> Outcome<(Connection, Connected)> {
    let request = SessionRequest {
        resume,
        timeout_millis: 30_000,
        last_seen: Zxid::ZERO,
        identities: Vec::new(),
        accepts_read_only: false,
    };
    let mut connection = server.node().ok_or("the server is down")?.open(request)?;
    match connection.next().await {
        Some(Delivery::Connected(connected)) => Ok((connection, connected)),
        other => Err(format!("a new connection received {other:?}").into()),
    }
}

/// Sends a request, and returns the next delivery, which must be a reply.
async fn ask(connection: &mut Connection, request: Request) -> Outcome<Reply> {
    connection.send(0, request).await?;
    next_reply(connection).await
}

async fn next_reply(connection: &mut Connection) -> Outcome<Reply> {
    match connection.next().await {
        Some(Delivery::Reply(reply)) => Ok(reply),
        other => Err(format!("a client received {other:?} instead of a reply").into()),
    }
}

/// Returns a request for a read without a watch.
fn read_request(read: Read) -> Request {
    Request::Read { read, level: ReadLevel::Session, watch: false }
}

/// Runs `work` and `load` concurrently until one of them ends. `load` ends only if it fails.
async fn first_of(work: impl Future<Output = Outcome>, load: impl Future<Output = Outcome>) -> Outcome {
    let (Either::Left((done, _)) | Either::Right((done, _))) = select(Box::pin(work), Box::pin(load)).await;
    done
}

fn demand(holds: bool, otherwise: impl FnOnce() -> String) -> Outcome {
    holds.ok_or_else(|| otherwise().into())
}

fn is_serving(server: &SimServer) -> bool {
    server.status().is_some_and(|status| status.serving)
}

fn has_role(server: &SimServer, role: Role) -> bool {
    server.status().is_some_and(|status| status.role == role)
}

fn epoch_of(server: &SimServer) -> Option<Epoch> {
    server.status().map(|status| status.epoch)
}

fn pick<T: Clone>(rng: &mut SeededRng, items: &[T]) -> Option<T> {
    items.get(usize::try_from(rng.below(items.len() as u64)).ok()?).cloned()
}
