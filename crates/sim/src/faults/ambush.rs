//! Faults that are aimed at the unanswered writes of a client without request numbers.
//!
//! A server keeps its clients for at most one tick without a leader. Random faults rarely end within that time, and even more
//! rarely meet a client that has just moved. An ambush watches the world, and injects each fault at the right moment.

use std::time::Duration;

use quorate::types::{SeededRng, ServerId};

use crate::world::Roamer;
use crate::{Fault, World};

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
        let (process, mut rng) = (self.process(), self.fork_rng());
        let client = Roamer::new(&process, rng.fork(), SESSION_TIMEOUT);
        process.spawn(Ambush { world: self.clone(), rng, client }.run());
    }
}

impl Ambush {
    async fn run(mut self) {
        let Some((own, leader)) = self.connect().await else { return };
        if own != leader && self.rng.chance(3, 5) {
            self.end_leader(own, leader).await;
        } else {
            self.isolate(own, leader).await;
        }
        self.client.roam_for(Duration::from_millis(500)).await;
    }

    /// Connects the client, and returns its server and the leader.
    async fn connect(&mut self) -> Option<(ServerId, ServerId)> {
        for _ in 0..ATTEMPTS {
            let own = self.servers().into_iter().min_by_key(|_| self.rng.next_u64())?;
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
        let held = match self.rng.below(6) {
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
        held.iter().for_each(|(from, to)| self.world.apply(Fault::Hold(*from, *to)));
        self.client.send_writes().await;
        self.listen_up_to(20).await;
        if self.rng.chance(1, 2) {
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
        match self.rng.below(4) {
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

    /// Partitions the client's server until it gives up its role, and then lets it return immediately. A former leader then
    /// needs a TRUNC, and a learner finds the same leader, which may still have the client's writes.
    async fn isolate(&mut self, own: ServerId, leader: ServerId) {
        let (others, is_heard) = (self.others(own), own != leader && self.rng.chance(3, 4));
        for other in &others {
            self.world.apply(if is_heard {
                Fault::PartitionOneway(*other, own)
            } else {
                Fault::Partition(*other, own)
            });
        }
        let timing = self.world.inner().config.timing.clone();
        self.client.send_writes().await;
        self.client.listen(timing.sync_timeout().saturating_sub(timing.tick * 3 / 2)).await;
        // While the leader cannot commit, a write that it has accepted has no answer yet when the learner is synchronised.
        let stalled = if is_heard && self.rng.chance(3, 4) { others.as_slice() } else { &[] };
        stalled.iter().for_each(|server| self.world.apply(Fault::DiskHang(*server)));
        self.client.send_writes().await;
        if !is_heard && self.rng.chance(1, 3) {
            self.move_away(own).await;
        }
        self.wait_until_not_serving(own).await;
        if own == leader {
            // The others need a moment to elect a different leader.
            self.listen_up_to(150).await;
        }
        others.iter().for_each(|other| self.world.apply(Fault::Repair(*other, own)));
        self.client.listen(timing.tick / 2).await;
        stalled.iter().for_each(|server| self.world.apply(Fault::RepairDisk(*server)));
        self.client.listen(timing.tick / 2).await;
    }

    /// Resumes the session at a different server, and sometimes writes there. The old server does not notice.
    async fn move_away(&mut self, own: ServerId) {
        if self.client.connect_elsewhere(Some(own)).await && self.rng.chance(1, 4) {
            self.client.send_writes().await;
            self.listen_up_to(20).await;
        }
    }

    /// Waits until a server has noticed the loss of its leader or its quorum, or should have.
    async fn wait_until_not_serving(&mut self, server: ServerId) {
        let end = self.world.now() + self.world.inner().config.timing.sync_timeout() * 3 / 2;
        let server = self.world.server(server.number());
        while self.world.now() < end && server.status().is_some_and(|status| status.serving) {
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
