use std::time::Duration;

use quorate::client::{ClientError, ClientOptions};
use quorate::peer::Timing;
use quorate::types::{Epoch, ErrorCode, ServerId, Zxid};

use crate::world::servers::{Listing, STORAGE_TIMEOUT};
use crate::{Actor, CoveragePoint, Failure, Fault, JoinHandle, LinkFaults, Process, World, WorldConfig};

/// The maximum number of times that `demand_progress` waits for the servers to catch up. Each wait lasts up to that
/// function's `limit`. Another wait follows only if the server that is furthest behind advanced during the previous wait.
const CATCH_UP_PERIODS: u32 = 5;

/// How long an idle ensemble must stay unchanged.
const QUIET_TIME: Duration = Duration::from_secs(10);

/// The maximum number of periods of `QUIET_TIME` to wait for the last sessions to expire.
const SETTLE_PERIODS: u32 = 6;

/// How often an idle ensemble may change its leader for one with better links.
const MAX_BETTER_LEADERS: u32 = 2;

/// How long such a leader must stay. The former leader's cool-down ends meanwhile.
const STAY_TIME: Duration = Duration::from_secs(60);

/// The maximum number of messages per second that an idle ensemble sends for each ordered pair of servers. This allows for
/// heartbeats, their answers, and the votes of servers that find no leader.
const IDLE_MESSAGES_PER_SECOND: u64 = 60;

/// Returns how long a client's next write may take after a quorum has been healed. This allows time for:
///
/// * detecting the loss of the leader;
/// * an election in which the votes are resent once and the first candidate fails;
/// * two attempts by the client to find a server that is serving.
fn next_write_timeout(timing: &Timing, session_timeout: Duration) -> Duration {
    let election = timing.notification_max + timing.tick * timing.init_limit;
    timing.sync_timeout() + election + session_timeout * 2
}

/// Returns the extra time that the next write may take if this many running voters have a disk that will fail or hang.
///
/// Such a voter looks healthy until it writes, and its first write may be the one that starts its epoch. If it then falls silent, it
/// looks like a slow leader. So each of them can cost an election and the wait for an epoch, whatever the design.
/// [`next_write_timeout`] includes that time for the first one.
fn failing_candidates_time(timing: &Timing, voters: usize) -> Duration {
    let further = u32::try_from(voters.saturating_sub(1)).unwrap_or(u32::MAX);
    (timing.sync_timeout() + timing.tick * timing.init_limit) * further
}

/// Returns the extra time that the next write may take in a world with tiny limits. Such limits allow only about one
/// write or log entry per disk access. Up to 256 earlier requests of the same client (its default window) may be ahead of the
/// write. Or the write may have to wait for a learner that is 256 entries behind.
fn backlog_time(config: &WorldConfig) -> Duration {
    let is_tiny = config.limits.outstanding <= 8 || config.limits.snapshot_chunk <= 64;
    let access = config.disk_latency.min + config.disk_latency.spread / 2;
    if is_tiny { access * 256 } else { Duration::ZERO }
}

/// Liveness checks for an ensemble without new faults.
impl World {
    /// Heals the servers of `core` and the links between them. Everything else stays as it is: stopped servers stay down, and links that are
    /// cut, held or [impaired](Fault::Impair) stay so.
    ///
    /// However, random faults such as frame loss stop on all links, and clients can reach all running servers again.
    pub fn heal(&self, core: &[ServerId]) {
        self.note(Actor::World, "heal", &[core.len() as u64], || format!("{core:?}"));
        self.network().set_all_faults(LinkFaults::default());
        for a in core {
            for b in core.iter().filter(|b| *b != a) {
                self.network().repair(*a, *b);
            }
            self.return_disk(*a);
            if self.with_machine(*a, |machine| machine.is_unmounted()) == Some(true) {
                self.apply(Fault::Mount(*a));
            }
            self.apply(Fault::RepairDisk(*a));
            if self.servers().len() > 1 {
                self.relist(*a, Listing::All);
            }
            self.with_clock(*a, |clock| clock.set_rate(1_000_000));
            self.apply(Fault::Resume(*a));
            let flipped = self.with_machine(*a, |machine| machine.memory_damaged) == Some(true);
            self.apply(if flipped { Fault::Bounce(*a) } else { Fault::Restart(*a) });
        }
        let mut number = 0;
        while let Some(links) = self.client_links(number) {
            links.set_blocked(false);
            number += 1;
        }
    }

    /// Like [`heal`](Self::heal), but the links of the other servers keep losing frames at random.
    pub(crate) fn heal_but_keep_other_losses(&self, core: &[ServerId]) {
        let servers: Vec<_> = self.servers().iter().map(crate::SimServer::id).collect();
        let links = servers.iter().flat_map(|from| servers.iter().map(|to| (*from, *to)));
        let losses: Vec<_> = links
            .filter(|(from, to)| from != to && !(core.contains(from) && core.contains(to)))
            .map(|(from, to)| (from, to, self.network().faults(from, to).drop))
            .collect();
        self.heal(core);
        for (from, to, drop) in losses {
            self.network().set_faults(from, to, LinkFaults { drop, ..LinkFaults::default() });
        }
    }

    /// Checks that the servers of `core`, a healed quorum, make progress. Within `limit` of virtual time, a new client
    /// must complete a write through one of them. The leader may be outside the core. Then all servers of the core that
    /// are connected to the leader must reach the same state.
    ///
    /// How long a server needs to catch up depends on its disk and on how much it has missed. The check therefore waits
    /// for up to five periods of length `limit`, provided that the server furthest behind advances in each period.
    ///
    /// # Errors
    ///
    /// Returns [`Failure::TooSlow`] if the write times out or fails other than by a refusal, or if the servers do not
    /// reach the same state in time.
    pub async fn demand_progress(&self, core: &[ServerId], limit: Duration) -> Result<(), Failure> {
        let mut deadline = self.now() + limit;
        let process = self.process();
        let client = process.client_of(core, self.client_options());
        let write = async {
            loop {
                match client.create("/quorum-lives-", "").sequential().await {
                    Err(error) if error.is(ErrorCode::Throttled) => {
                        self.sleep(Duration::from_millis(20)).await;
                    }
                    other => return other,
                }
            }
        };
        match self.timeout(limit, write).await {
            // A refusal counts as progress, because most refusals are committed as transactions.
            Some(Ok(_) | Err(ClientError::Refused(_))) => {}
            Some(Err(error)) => return Err(self.too_slow(core, &format!("a write, which failed: {error}"))),
            None => return Err(self.too_slow(core, "a write of a new client")),
        }
        for _ in 0..CATCH_UP_PERIODS {
            let before = self.lowest_applied(core);
            while self.now() < deadline {
                if self.is_synced(core) {
                    drop(client);
                    return Ok(());
                }
                self.sleep(Duration::from_millis(50)).await;
            }
            if self.lowest_applied(core) <= before {
                break;
            }
            deadline += limit;
        }
        Err(self.too_slow(core, "all servers to reach the same state"))
    }

    /// Returns the applied zxid of the server that is furthest behind.
    fn lowest_applied(&self, servers: &[ServerId]) -> Option<Zxid> {
        self.inner().checker().with_cluster(|cluster| {
            let views = servers.iter().filter_map(|server| cluster.servers.get(server));
            views.filter_map(|view| view.status.as_ref()).map(|status| status.applied).min()
        })
    }

    /// Returns whether `servers` serve and have applied everything that is committed. Skips servers that are not connected to the
    /// leader in both directions. This is needed because a leader outside the core may still have broken links: it can have a
    /// quorum without reaching every server of the core.
    fn is_synced(&self, servers: &[ServerId]) -> bool {
        let Some((leader, last)) = self.leader_and_last_commit(servers) else { return false };
        let reachable = |server: ServerId| {
            self.network().is_connected(server, leader) && self.network().is_connected(leader, server)
        };
        self.inner().checker().with_cluster(|cluster| {
            servers.iter().filter(|server| reachable(**server)).all(|server| {
                cluster
                    .servers
                    .get(server)
                    .and_then(|view| view.status.as_ref())
                    .is_some_and(|status| status.serving && status.applied == last)
            })
        })
    }

    /// Returns the leader of `servers`, and the last committed transaction. Once there are two histories, several servers may
    /// lead, and only a leader knows what it has committed.
    fn leader_and_last_commit(&self, servers: &[ServerId]) -> Option<(ServerId, Zxid)> {
        let checker = self.inner().checker();
        if checker.has_one_history() {
            return Some((self.current_leader()?.id(), checker.with_cluster(|cluster| cluster.ghost.last())));
        }
        checker.with_cluster(|cluster| {
            let status = |server: &ServerId| cluster.servers.get(server)?.status.as_ref();
            let leader = servers.iter().find_map(|server| status(server)?.leader)?;
            Some((leader, status(&leader)?.committed))
        })
    }

    fn too_slow(&self, core: &[ServerId], what: &str) -> Failure {
        let states: Vec<_> = self
            .servers()
            .iter()
            .filter(|server| core.contains(&server.id()))
            .map(|server| match server.status() {
                Some(status) => format!(
                    "S{} {:?} serving {} epoch {} logged {} committed {} applied {}",
                    status.server,
                    status.role,
                    status.serving,
                    status.epoch,
                    status.logged,
                    status.committed,
                    status.applied
                ),
                None => format!("S{} down ({:?})", server.id(), server.exit_reason()),
            })
            .collect();
        Failure::TooSlow { at: self.now(), what: format!("{what} ({})", states.join("; ")) }
    }

    /// Checks that an ensemble makes progress once no new faults happen, even if existing faults are permanent. Within
    /// `limit`, it elects a leader and commits a write. Within another `limit`, all clients complete their pending
    /// requests. Then the ensemble comes to rest: it keeps its leader and its epoch, and sends no more messages than
    /// heartbeats need.
    ///
    /// # Errors
    ///
    /// Returns [`Failure::TooSlow`] or [`Failure::Violated`] if a check fails.
    pub(crate) async fn demand_liveness(
        &self,
        core: &[ServerId],
        clients: Vec<JoinHandle<()>>,
        limit: Duration,
    ) -> Result<(), Failure> {
        self.demand_progress(core, limit).await?;
        let all = futures::future::join_all(clients);
        let Some(_) = self.timeout(limit, all).await else {
            return Err(self.too_slow(core, "all clients to complete their requests"));
        };
        self.demand_drained(core, limit).await?;
        self.demand_progress(core, limit).await?;
        self.demand_quiet(core).await
    }

    /// Checks that the next write of every client completes [in time](next_write_timeout), despite permanent faults
    /// outside the core (the healed quorum). Each process in `0..clients` sends one write through its active
    /// client. If that client's session has ended, the process uses a new client.
    ///
    /// # Errors
    ///
    /// Returns [`Failure::TooSlow`] if a write does not complete in time.
    pub(crate) async fn demand_next_writes(
        &self,
        clients: u64,
        session_timeout: Duration,
    ) -> Result<(), Failure> {
        let config = &self.inner().config;
        let mut limit = next_write_timeout(&config.timing, session_timeout)
            + failing_candidates_time(&config.timing, self.voters_with_failing_disks())
            + backlog_time(config);
        let leader = self.current_leader().map(|leader| leader.id());
        if leader.and_then(|leader| self.with_machine(leader, |machine| machine.disk.is_hung())) == Some(true)
        {
            // Allow extra time: a leader whose disk has hung before treats the disk as slow, and steps down
            // later. A leader whose disk was always fast steps down sooner; `Stress::HungDisk` checks that.
            limit += STORAGE_TIMEOUT;
        }
        let processes = (0..clients).filter_map(|number| self.process_numbered(number));
        let writes = processes.map(|process| async move {
            let write = self.next_write(&process, session_timeout);
            let what = || format!("the next write of C{} within {limit:?}", process.number());
            match self.timeout(limit, write).await {
                Some(Ok(())) => Ok(()),
                Some(Err(error)) => Err(format!("{}: {error}", what())),
                None => Err(what()),
            }
        });
        let done = futures::future::try_join_all(writes).await;
        let servers: Vec<_> = self.servers().iter().map(crate::SimServer::id).collect();
        done.map(drop).map_err(|what| self.too_slow(&servers, &what))
    }

    /// Writes through the active client of this process, or through a new one if there is none.
    async fn next_write(&self, process: &Process, session_timeout: Duration) -> Result<(), ClientError> {
        let new = || process.client_with(ClientOptions { session_timeout, ..self.client_options() });
        let mut client = self.inner().active_clients.of(process.number()).unwrap_or_else(new);
        loop {
            match client.create("/next-write-", "").sequential().await {
                Err(error) if error.is(ErrorCode::Throttled) => {
                    self.sleep(Duration::from_millis(20)).await;
                }
                Err(ClientError::SessionExpired | ClientError::Closed) => client = new(),
                // A refusal counts as progress, because most refusals are committed as transactions.
                Ok(_) | Err(ClientError::Refused(_)) => return Ok(()),
                Err(error) => return Err(error),
            }
        }
    }

    /// Waits until the servers of the core have answered all requests.
    async fn demand_drained(&self, core: &[ServerId], limit: Duration) -> Result<(), Failure> {
        let deadline = self.now() + limit;
        loop {
            let waiting: usize = core.iter().map(|server| self.inner().oracle.unanswered(*server)).sum();
            if waiting == 0 {
                return Ok(());
            }
            if self.now() >= deadline {
                return Err(self.too_slow(core, &format!("{waiting} unanswered requests")));
            }
            self.sleep(Duration::from_millis(100)).await;
        }
    }

    /// Checks that an idle ensemble keeps its leader and its epoch, and sends no more messages than necessary. (SCN-36, SCN-37.)
    ///
    /// If some links are bad, a leader may still be about to give way to a better one.
    ///
    /// A server whose disk fails permanently may keep requesting snapshots. The chunks of these snapshots are not
    /// counted.
    async fn demand_quiet(&self, core: &[ServerId]) -> Result<(), Failure> {
        struct Sample {
            committed: usize,
            applied: Vec<Zxid>,
            leadership: (Option<ServerId>, Epoch),
            sent: u64,
            chunks: u64,
        }
        let sample = || Sample {
            committed: self.inner().checker().with_cluster(|cluster| cluster.ghost.len()),
            applied: self.servers().iter().filter_map(|server| Some(server.status()?.applied)).collect(),
            leadership: (self.current_leader().map(|leader| leader.id()), self.newest_epoch(core)),
            sent: self.network().counters().sent,
            chunks: self.hits(CoveragePoint::SnapshotResumed),
        };
        // Votes of the last election may still be in flight.
        self.sleep(QUIET_TIME / 2).await;
        let mut before = sample();
        let mut after = sample();
        for _ in 0..SETTLE_PERIODS {
            before = sample();
            self.sleep(QUIET_TIME).await;
            after = sample();
            // Sessions of former clients still expire, which may use up the last zxids of an epoch and so start a new
            // one. A server outside the core may still catch up. The first period without either is checked, or else the last one.
            if before.committed == after.committed && before.applied == after.applied {
                break;
            }
        }
        if before.leadership != after.leadership && self.has_bad_link() {
            self.demand_last_leader().await?;
        } else if before.leadership != after.leadership {
            let before = before.leadership;
            let after = after.leadership;
            let what =
                format!("leader and newest epoch changed from {before:?} to {after:?} without a fault");
            return Err(Failure::Violated { at: self.now(), invariant: "StableLeader", what });
        }
        let servers = self.servers().len() as u64;
        let mut bound = servers * servers.saturating_sub(1) * IDLE_MESSAGES_PER_SECOND * QUIET_TIME.as_secs();
        if self.has_failing_disk() {
            // Each chunk is acknowledged.
            bound += 2 * (after.chunks - before.chunks);
        }
        let sent = after.sent - before.sent;
        if sent > bound {
            let what = format!(
                "{servers} idle servers sent {sent} messages in {QUIET_TIME:?}; the limit is {bound}"
            );
            return Err(Failure::Violated { at: self.now(), invariant: "NoMessageStorm", what });
        }
        Ok(())
    }

    /// Checks that the leader stops changing, after it has changed once.
    async fn demand_last_leader(&self) -> Result<(), Failure> {
        for _ in 0..MAX_BETTER_LEADERS {
            self.sleep(QUIET_TIME / 2).await;
            let before = self.counters().epochs;
            self.sleep(STAY_TIME).await;
            if self.counters().epochs == before && self.current_leader().is_some() {
                return Ok(());
            }
        }
        let what = "the leader keeps changing, although the faults stay the same".to_owned();
        Err(Failure::Violated { at: self.now(), invariant: "StableLeader", what })
    }

    fn has_bad_link(&self) -> bool {
        let network = self.network();
        let servers = self.servers();
        let is_bad =
            |from, to| !network.is_connected(from, to) || network.faults(from, to) != LinkFaults::default();
        servers.iter().any(|from| servers.iter().any(|to| is_bad(from.id(), to.id())))
    }

    /// Returns how often the coverage point was reached.
    pub(crate) fn hits(&self, point: CoveragePoint) -> u64 {
        let all = self.inner().coverage.hits();
        all.iter().filter(|(reached, _)| *reached == point).map(|(_, hits)| hits).sum()
    }

    /// Returns how many running voters have a disk that is failing or has limited space.
    fn voters_with_failing_disks(&self) -> usize {
        let is_failing =
            |server| self.with_machine(server, |machine| machine.node.is_some() && machine.disk.is_failing());
        self.inner().ensemble.voters().iter().filter(|voter| is_failing(voter.server) == Some(true)).count()
    }

    /// Returns whether the disk of any server is failing or has limited space.
    fn has_failing_disk(&self) -> bool {
        self.lock().machines.values().any(|machine| machine.disk.is_failing())
    }

    /// Returns the newest epoch that any of these servers has promised.
    fn newest_epoch(&self, servers: &[ServerId]) -> Epoch {
        self.inner().checker().with_cluster(|cluster| {
            let views = servers.iter().filter_map(|server| cluster.servers.get(server));
            views.map(|view| view.requested.accepted).max().unwrap_or_default()
        })
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use bytes::Bytes;

    use super::*;
    use crate::{Latency, SimServer, Workload, WorldConfig};
    use quorate::peer::{ClientRequest, Input, Request, SessionRequest};
    use quorate::transport::Transport as _;
    use quorate::types::{ClientId, Lane, Time};

    const LIMIT: Duration = Duration::from_secs(10);

    fn all(world: &World) -> Vec<ServerId> {
        world.servers().iter().map(SimServer::id).collect()
    }

    async fn follower(world: &World) -> SimServer {
        let leader = world.leader().await.id();
        world.servers().into_iter().find(|server| server.id() != leader).unwrap()
    }

    /// Applies `fault`, then runs all liveness checks and returns their outcome.
    fn demand(fault: impl Fn(&World)) -> Result<(), Failure> {
        let world = World::new(11);
        let core = all(&world);
        let outcome = world.run(async {
            world.leader().await;
            fault(&world);
            world.demand_liveness(&core, Vec::new(), LIMIT).await
        });
        world.end();
        outcome.and_then(|outcome| outcome)
    }

    fn violated(outcome: Result<(), Failure>) -> &'static str {
        match outcome {
            Err(Failure::Violated { invariant, .. }) => invariant,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn undisturbed_ensemble_passes_all_liveness_checks() {
        assert_eq!(demand(|_| {}), Ok(()));
    }

    #[test]
    fn core_without_a_quorum_is_reported() {
        let outcome = demand(|world| {
            for server in world.servers().iter() {
                server.isolate();
            }
        });
        assert_matches!(outcome, Err(Failure::TooSlow { .. }));
    }

    /// Runs `demand_progress` after a follower has missed `writes` writes. The leader reads the missed entries one at a
    /// time from a slow disk.
    fn demand_after_missing(writes: usize) -> Result<(), Failure> {
        let mut config =
            WorldConfig { disk_latency: Latency::fixed(Duration::from_millis(20)), ..WorldConfig::default() };
        config.limits.snapshot_chunk = 16;
        config.limits.log_window = 1;
        let world = World::with(11, config);
        let core = all(&world);
        let outcome = world.run(async {
            let away = follower(&world).await;
            away.crash();
            let client = world.client();
            let written = (0..writes).map(|_| async { client.set("/", "x").await.map(drop) });
            futures::future::try_join_all(written).await.unwrap();
            away.restart();
            world.demand_progress(&core, LIMIT / 10).await
        });
        world.end();
        outcome.and_then(|outcome| outcome)
    }

    #[test]
    fn server_that_keeps_catching_up_gets_more_time() {
        assert_eq!(demand_after_missing(100), Ok(()));
    }

    #[test]
    fn server_that_catches_up_too_slowly_is_reported() {
        let outcome = demand_after_missing(1_000);
        assert_matches!(outcome, Err(Failure::TooSlow { .. }));
    }

    #[test]
    fn server_that_does_not_catch_up_is_reported_after_one_period() {
        let world = World::new(11);
        let core = all(&world);
        let took = world.run(async {
            follower(&world).await.pause();
            let started = world.now();
            let outcome = world.demand_progress(&core, LIMIT).await;
            assert_matches!(outcome, Err(Failure::TooSlow { .. }));
            world.now().since(started)
        });
        assert_eq!(took.unwrap().as_secs(), LIMIT.as_secs());
        world.end();
    }

    /// Returns whether two active clients write in time after `fault`.
    fn demand_of_workers(fault: impl Fn(&World)) -> Result<(), Failure> {
        let world = World::new(11);
        let workload = Workload { session_timeout: Duration::from_millis(800), ..Workload::default() };
        let until = Time::from_millis(20_000);
        let workers = workload.start(&world, 2, until);
        let written = world.run(async {
            world.leader().await;
            world.sleep(Duration::from_secs(1)).await;
            fault(&world);
            world.demand_next_writes(2, workload.session_timeout).await
        });
        world.end();
        drop(workers);
        written.and_then(|written| written)
    }

    #[test]
    fn all_clients_write_in_time_after_loss_of_the_leader() {
        let lose = |world: &World| world.current_leader().unwrap().pause();
        assert_eq!(demand_of_workers(lose), Ok(()));
    }

    #[test]
    fn client_that_does_not_write_in_time_is_reported() {
        let outcome = demand_of_workers(|world| world.process_numbered(1).unwrap().cut_off());
        assert!(
            outcome.is_err_and(|outcome| outcome.to_string().contains("the next write of C1 within 6.6s"))
        );
    }

    #[test]
    fn unnecessary_change_of_the_leader_is_reported() {
        let outcome = demand(|world| {
            let later = world.clone();
            drop(world.spawn(async move {
                later.sleep(Duration::from_secs(12)).await;
                later.leader().await.bounce();
            }));
        });
        assert_eq!(violated(outcome), "StableLeader");
    }

    /// An unknown server sends a thousand messages per second.
    fn storm(world: &World) {
        let later = world.clone();
        let unknown = world.network().transport(ServerId::new(99));
        drop(world.spawn(async move {
            for _ in 0..200 {
                later.sleep(Duration::from_millis(100)).await;
                for _ in 0..100 {
                    unknown.send(ServerId::new(1), Lane::Bulk, Bytes::new());
                }
            }
        }));
    }

    #[test]
    fn message_storm_is_reported() {
        assert_eq!(violated(demand(storm)), "NoMessageStorm");
    }

    /// Runs the liveness checks while a server has no disk space for the snapshot that it requests. The leader sends the
    /// snapshot in small chunks.
    fn demand_with_full_disk(fault: impl Fn(&World)) -> Result<(), Failure> {
        let mut config = WorldConfig::default();
        config.limits.snapshot_chunk = 16;
        config.limits.snapshot_every = 2;
        config.limits.log_window = 1;
        config.files.preallocate = 0;
        let world = World::with(11, config);
        let outcome = world.run(async {
            let away = follower(&world).await;
            away.crash();
            let client = world.client();
            for _ in 0..20 {
                client.create("/part-", vec![7; 1_000]).sequential().await.unwrap();
                // Leaves time to save a snapshot, after which the older log is purged.
                world.sleep(Duration::from_secs(1)).await;
            }
            drop(client);
            away.wipe_disk();
            world.apply(Fault::DiskFull(away.id(), 16_000));
            away.restart();
            fault(&world);
            let core: Vec<_> = all(&world).into_iter().filter(|server| *server != away.id()).collect();
            let outcome = world.demand_liveness(&core, Vec::new(), LIMIT).await;
            assert!(world.hits(CoveragePoint::SnapshotNotSaved) > 5, "the server keeps requesting snapshots");
            outcome
        });
        world.end();
        outcome.and_then(|outcome| outcome)
    }

    #[test]
    fn repeated_snapshot_requests_of_a_full_disk_are_no_message_storm() {
        assert_eq!(demand_with_full_disk(|_| {}), Ok(()));
        assert_eq!(violated(demand_with_full_disk(storm)), "NoMessageStorm");
    }

    #[test]
    fn unanswered_request_is_reported() {
        let server = ServerId::new(1);
        let client = ClientId::new(7);
        let request = |world: &World| {
            let resume = None;
            let timeout_millis = 1_000;
            let last_seen = Zxid::ZERO;
            let identities = Vec::new();
            let session =
                SessionRequest { resume, timeout_millis, last_seen, identities, accepts_read_only: false };
            let ping = ClientRequest { client, tag: 1, request: Request::Ping };
            for input in [Input::Connect(client, session), Input::Request(ping)] {
                world.inner().oracle.input(server, &input);
            }
        };
        match demand(request) {
            Err(Failure::TooSlow { what, .. }) => {
                assert!(what.starts_with("1 unanswered requests"), "{what}")
            }
            other => panic!("{other:?}"),
        }
        let request_and_disconnect = |world: &World| {
            request(world);
            let later = world.clone();
            drop(world.spawn(async move {
                later.sleep(LIMIT / 2).await;
                later.inner().oracle.input(server, &Input::Disconnect(client));
            }));
        };
        assert_eq!(demand(request_and_disconnect), Ok(()), "a disconnected client waits for nothing");
    }

    #[test]
    fn client_that_never_gets_a_reply_is_reported() {
        let world = World::new(11);
        let core = all(&world);
        let stuck = world.spawn(std::future::pending());
        let outcome = world.run(world.demand_liveness(&core, vec![stuck], LIMIT)).unwrap();
        assert_matches!(outcome, Err(Failure::TooSlow { .. }));
        world.end();
    }
}
