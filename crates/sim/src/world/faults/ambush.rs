//! Faults that are aimed at the writes of a client without request numbers.
//!
//! A server keeps its clients for at most one tick without a leader. Random faults rarely end within that time, and even more
//! rarely meet a client that has just moved, or a server that is ahead of its disk. An ambush watches the world, and injects
//! each fault at the right moment.

use std::time::Duration;

use quorate::peer::Role;
use quorate::types::{SeededRng, ServerId};

use crate::world::clients::Roamer;
use crate::{Actor, Fault, Process, World};

/// Long enough that a server keeps the client even after it has waited for a silent leader.
const SESSION_TIMEOUT: Duration = Duration::from_secs(6);

/// How often an ambush looks at a server that it waits for.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// How often an ambush tries to find a leader and a server for its client.
const ATTEMPTS: u32 = 5;

struct Ambush {
    world: World,
    rng: SeededRng,
    client: Roamer,
}

impl World {
    /// Starts a new client process, and takes the leader from its server while it has unanswered writes. After a few seconds,
    /// all faults of the ambush have ended.
    pub(super) fn ambush(&self) {
        let process = self.process();
        process.spawn(Ambush::new(self, &process).take_leader());
    }

    /// Starts a new client process that writes through `server`. As soon as the server is ahead of its disk, it is backed up, stopped
    /// cleanly or loses power.
    pub(super) fn ambush_disk(&self, server: ServerId) {
        let process = self.process();
        process.spawn(Ambush::new(self, &process).overtake_disk(server));
    }
}

impl Ambush {
    fn new(world: &World, process: &Process) -> Self {
        let mut rng = world.fork_rng();
        let client = Roamer::new(process, rng.fork(), SESSION_TIMEOUT);
        Self { world: world.clone(), rng, client }
    }

    async fn take_leader(mut self) {
        let Some((own, leader)) = self.connect().await else { return };
        if own != leader && self.rng.chance(1, 3) {
            self.rejoin_same_leader(own).await;
            // The server has closed the connection, unless all writes were answered in time.
            self.client.connect(own).await;
        }
        match self.rng.below(7) {
            0 | 1 => self.freeze(own, leader).await,
            2 => self.isolate(own, leader).await,
            _ if own == leader => self.freeze(own, leader).await,
            _ => self.end_leader(own, leader).await,
        }
        self.client.roam_for(Duration::from_millis(500)).await;
    }

    async fn overtake_disk(mut self, server: ServerId) {
        if self.client.connect(server).await {
            self.client.send_writes().await;
            let is_ahead =
                |world: &World| world.inner().checker().with_cluster(|all| all.is_ahead_of_disk(server));
            self.wait_until(Duration::from_millis(200), is_ahead).await;
        }
        match self.rng.below(5) {
            0 => self.world.apply(Fault::RestartCleanly(server)),
            1 => {
                self.world.apply(Fault::PowerLoss(server));
                // The power may fail up to 100 ms later.
                self.client.listen(Duration::from_millis(150)).await;
                self.world.apply(Fault::Restart(server));
            }
            _ => self.world.apply(Fault::Backup(server)),
        }
        // The client has seen more than a restarted server has.
        self.client.roam_for(Duration::from_millis(200)).await;
    }

    /// Connects the client, and returns its server and the leader.
    async fn connect(&mut self) -> Option<(ServerId, ServerId)> {
        for _ in 0..ATTEMPTS {
            // A leader that has lost its quorum abstains from the next election, which then takes too long for kept clients.
            let spared = match self.world.current_leader() {
                Some(leader) if self.rng.chance(1, 2) => Some(leader),
                _ => None,
            };
            let candidates = spared.map_or_else(|| self.servers(), |leader| self.others(leader.id()));
            let own = candidates.into_iter().min_by_key(|_| self.rng.next_u64())?;
            let is_connected = self.client.connect(own).await;
            self.client.listen(Duration::from_millis(50)).await;
            if is_connected && let Some(leader) = self.world.current_leader() {
                return Some((own, leader.id()));
            }
        }
        None
    }

    /// Ends the leader's process while the client's writes are on their way to the leader, or in only some logs.
    async fn end_leader(&mut self, own: ServerId, leader: ServerId) {
        let held = match self.rng.below(8) {
            0 => vec![(leader, own)],
            1 => self.others(leader).into_iter().map(|other| (other, leader)).collect(),
            2 => self
                .others(leader)
                .into_iter()
                .filter(|other| *other != own)
                .map(|other| (leader, other))
                .collect(),
            _ => vec![(own, leader)],
        };
        for (from, to) in held.iter() {
            self.world.apply(Fault::Hold(*from, *to));
        }
        self.client.send_writes().await;
        self.listen_up_to(20).await;
        if self.rng.chance(2, 3) {
            self.move_away(own).await;
        }
        self.world.apply(match self.rng.below(4) {
            0 => Fault::RestartCleanly(leader),
            1 => Fault::PowerLoss(leader),
            _ => Fault::Crash(leader),
        });
        // The held frames are lost with the leader's connections.
        for (from, to) in held {
            self.world.apply(Fault::Release(from, to));
            self.world.apply(Fault::Reset(from, to));
        }
        self.wait_until_not_serving(own).await;
        match self.rng.below(5) {
            0 => self.client.send_writes().await,
            1 => {
                self.client.send_writes().await;
                self.listen_up_to(80).await;
                self.move_away(own).await;
            }
            _ => {}
        }
        // A write of the client's new connection would take the session before the old server can.
        self.client.listen(self.world.inner().config.timing.tick).await;
        self.world.apply(Fault::Restart(leader));
    }

    /// Makes a learner give up on its leader and rejoin it, while that leader cannot commit. The learner is then synchronised
    /// although the client's writes have no answer, and are not lost either.
    async fn rejoin_same_leader(&mut self, own: ServerId) {
        let others = self.others(own);
        for other in others.iter() {
            self.world.apply(Fault::DiskHang(*other));
        }
        self.client.send_writes().await;
        self.listen_up_to(20).await;
        if self.world.server(own.number()).status().is_some_and(|status| status.role != Role::Leading) {
            // Leases do not depend on a learner's clock, so this is no `ClockJump`, which would suspend the checks of locks.
            let timeout = self.world.inner().config.timing.sync_timeout();
            self.world.note(Actor::World, "fault", &[own.number()], || {
                format!("the clock of the learner S{own} jumps by {timeout:?}")
            });
            self.world.with_clock(own, |clock| clock.jump(timeout));
        }
        self.listen_up_to(100).await;
        for other in others.iter() {
            self.world.apply(Fault::RepairDisk(*other));
        }
        self.client.listen(Duration::from_millis(50)).await;
    }

    /// Partitions the client's server until it gives up its role, and then lets it return immediately.
    async fn isolate(&mut self, own: ServerId, leader: ServerId) {
        let others = self.others(own);
        let cut =
            if own != leader && self.rng.chance(1, 2) { Fault::PartitionOneway } else { Fault::Partition };
        for other in others.iter() {
            self.world.apply(cut(*other, own));
        }
        self.client.send_writes().await;
        self.listen_up_to(20).await;
        if self.rng.chance(1, 3) {
            self.move_away(own).await;
        }
        self.wait_until_not_serving(own).await;
        if own == leader {
            // The others may elect a different leader meanwhile.
            self.listen_up_to(150).await;
        }
        for other in others.iter() {
            self.world.apply(Fault::Repair(*other, own));
        }
        self.client.listen(self.world.inner().config.timing.tick).await;
    }

    /// Partitions and pauses the client's server, while the others continue without it. It notices that only when it can rejoin
    /// them. A former leader then needs a TRUNC, and a server that has missed much needs a SNAP.
    async fn freeze(&mut self, own: ServerId, leader: ServerId) {
        let others = self.others(own);
        let timing = self.world.inner().config.timing.clone();
        for other in others.iter() {
            self.world.apply(Fault::Partition(*other, own));
        }
        self.client.send_writes().await;
        self.listen_up_to(40).await;
        self.world.apply(Fault::Pause(own));
        self.world.apply(Fault::Roam(timing.sync_timeout()));
        self.client.listen(timing.sync_timeout() + timing.tick).await;
        if own == leader {
            let is_replaced = |world: &World| world.current_leader().is_some_and(|it| it.id() != leader);
            self.wait_until(timing.sync_timeout() / 2, is_replaced).await;
        }
        if self.rng.chance(1, 3) {
            self.move_away(own).await;
        }
        for other in others.iter() {
            self.world.apply(Fault::Repair(*other, own));
        }
        self.world.apply(Fault::Resume(own));
        self.client.listen(timing.tick).await;
    }

    /// Resumes the session at a different server, and sometimes writes there. The old server does not notice.
    async fn move_away(&mut self, own: ServerId) {
        if self.client.connect_elsewhere(Some(own)).await && self.rng.chance(1, 6) {
            self.client.send_writes().await;
            self.listen_up_to(20).await;
        }
    }

    /// Waits until a server has noticed the loss of its leader or its quorum, or should have.
    async fn wait_until_not_serving(&mut self, server: ServerId) {
        let limit = self.world.inner().config.timing.sync_timeout() * 3 / 2;
        let status = |world: &World| world.server(server.number()).status();
        self.wait_until(limit, |world| status(world).is_none_or(|status| !status.serving)).await;
    }

    /// Waits until `condition` holds, but at most for `limit`.
    async fn wait_until(&mut self, limit: Duration, condition: impl Fn(&World) -> bool) {
        let end = self.world.now() + limit;
        while self.world.now() < end && !condition(&self.world) {
            self.client.listen(POLL_INTERVAL).await;
        }
    }

    async fn listen_up_to(&mut self, millis: u64) {
        let duration = Duration::from_micros(self.rng.below(millis * 1_000));
        self.client.listen(duration).await;
    }

    fn servers(&self) -> Vec<ServerId> {
        self.world.inner().ensemble.members().map(|(server, _)| server).collect()
    }

    fn others(&self, server: ServerId) -> Vec<ServerId> {
        self.servers().into_iter().filter(|other| *other != server).collect()
    }
}
