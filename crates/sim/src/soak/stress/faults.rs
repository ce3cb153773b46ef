//! The kinds of stress that disks and machines cause.

use std::future::IntoFuture as _;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::{join, try_join_all};

use quorate::client::ClientOptions;
use quorate::hooks::MemoryFault;
use quorate::peer::Role;
use quorate::types::ErrorCode;

use super::{ELECTION_TIME, Outcome, RETURN_TIME, Trial, demand, has_role, is_serving, pick, wait_until};
use crate::{Fault, SimServer};

impl Trial<'_> {
    pub(super) async fn slow_disks(&mut self) -> Outcome {
        // A write waits for two disk syncs: the one in progress, and the one that makes the write durable. This happens
        // both at the leader and at the client's server. The limit allows twice the minimum latency for each of these
        // four syncs.
        let limit = self.world.inner().config.disk_latency.min * 8;
        self.run_bystanders_for(limit, Duration::from_secs(20)).await
    }

    pub(super) async fn hung_disk(&mut self) -> Outcome {
        let hung = self.any_server();
        let config = &self.world.inner().config;
        let mut others = self.world.servers();
        others.retain(|server| server.id() != hung.id());
        let mut limit = config.timing.sync_timeout();
        if hung.id() == self.leader.id() && self.rng.chance(1, 2) {
            // Cut off followers until the leader has only a bare quorum. Then every commit needs the leader's disk.
            let cut = usize::try_from((config.voters - 1) / 2)?;
            for other in others.iter().take(cut) {
                hung.partition(other);
            }
            self.world.sleep(limit * 2).await;
            limit = config.timing.tick * config.timing.init_limit + config.timing.notification_max;
        }
        let others: Vec<_> = others.iter().map(SimServer::id).collect();
        let client = self.world.process().client_of(&others, self.world.client_options());
        client.connected().await?;
        hung.hang_disk();
        let began = self.world.now();
        let write = || client.create("/after-", "").sequential().into_future();
        self.with_timeout(limit + ELECTION_TIME, "the first write", write()).await??;
        let left = (limit + ELECTION_TIME).saturating_sub(self.world.now().since(began));
        wait_until(self.world, "the server with the hung disk to stop serving", left, || !is_serving(&hung))
            .await?;
        self.with_timeout(RETURN_TIME, "the next write", write()).await??;
        hung.rejoin();
        hung.repair_disk();
        self.await_caught_up(&hung).await
    }

    pub(super) async fn hung_read(&mut self) -> Outcome {
        let leader = &self.leader.clone();
        let config = &self.world.inner().config;
        let mut followers = self.world.servers();
        followers.retain(|server| has_role(server, Role::Following));
        // The leader will be cut off from `current`. Then it needs all of `behind` for a quorum, and must read its log
        // to send them the entries that they missed.
        let (current, behind) = followers.split_at(followers.len() / 2);
        for server in behind.iter() {
            server.crash();
        }
        let client = self.client_of(leader.id());
        for _ in 0..self.between(10, 50) {
            client.set("/", "").await?;
        }
        // Wait until no write is in progress. A hung write would also keep the leader from being elected again, and so
        // hide the effect of the hung read.
        self.world.sleep(RETURN_TIME * 2).await;
        leader.hang_disk();
        for server in behind.iter() {
            server.restart();
        }
        self.world.sleep(Duration::from_millis(100 + self.rng.below(200))).await;
        for follower in current.iter() {
            leader.partition(follower);
        }
        let limit = config.timing.tick * config.timing.init_limit * 2;
        wait_until(self.world, "the leader to give up", limit, || !is_serving(leader)).await?;
        leader.rejoin();
        let has_leader = || followers.iter().all(is_serving);
        wait_until(self.world, "another leader", config.timing.notification_max + ELECTION_TIME, has_leader)
            .await
    }

    pub(super) async fn interrupted_election(&mut self) -> Outcome {
        let servers = self.world.servers();
        self.leader.bounce();
        let is_elected = |server: &&SimServer| has_role(server, Role::Leading) && !is_serving(server);
        let deadline = self.world.now() + RETURN_TIME;
        let winner = loop {
            self.world.sleep(Duration::from_micros(100)).await;
            demand(self.world.now() < deadline, || "no server was elected".to_owned())?;
            if let Some(winner) = servers.iter().find(is_elected) {
                break winner;
            }
        };
        self.world.sleep(Duration::from_micros(self.rng.below(5_000))).await;
        winner.bounce();
        let has_leader =
            || servers.iter().any(|server| has_role(server, Role::Leading) && is_serving(server));
        wait_until(self.world, "the next leader", ELECTION_TIME, has_leader).await
    }

    pub(super) async fn full_disks(&mut self) -> Outcome {
        let server = self.any_server().id();
        let len = self.between(500, 4_000);
        let client = self.client_of(server);
        client.create("/first", "").await?;
        for server in self.world.servers() {
            self.world.apply(Fault::DiskFull(server.id(), self.rng.below(20_000)));
        }
        let fill = async {
            loop {
                if let Err(error) = client.create("/value-", vec![1; len]).sequential().await {
                    return error;
                }
            }
        };
        let refusal = self.with_timeout(RETURN_TIME, "filling the disks", fill).await?;
        demand(refusal.is(ErrorCode::DiskFull), || format!("a write failed: {refusal}"))?;
        self.with_timeout(RETURN_TIME, "a delete", client.delete("/first").into_future()).await??;
        self.check_leader_stays()
    }

    pub(super) async fn flipped_bit(&mut self) -> Outcome {
        let damaged = self.any_server();
        let client = self.world.client();
        // Until a server has found the fault, it serves the wrong data. Random clients read the data of the root's children, but
        // of nothing below this one.
        client.create("/victim", "").await?;
        let path = client.create("/victim/leaf", "data").await?.path.to_string();
        self.await_caught_up(&damaged).await?;
        let faults = [MemoryFault::Digest, MemoryFault::Data(path.clone()), MemoryFault::Transaction(path)];
        let (fault, writes) = match self.world.inner().config.limits.snapshot_every {
            every @ ..100 => (pick(&mut self.rng, &faults).ok_or("there is no fault")?, 2 * every),
            _ => (MemoryFault::Digest, 1),
        };
        // While the followers in `absent` are down, every quorum includes the damaged server (if it votes), so no
        // quorum agrees on the state. When the followers return, they may need a snapshot.
        let mut absent = self.world.servers();
        absent.retain(|server| server.id() != damaged.id() && has_role(server, Role::Following));
        let tolerated = usize::try_from((self.world.inner().config.voters - 1) / 2)?;
        absent.truncate(if self.rng.chance(1, 2) { tolerated } else { 0 });
        for server in absent.iter() {
            server.crash();
        }
        let absence = Duration::from_millis(self.rng.below(1_000));
        // The fault is found only after further writes: servers compare their states only after a change, and they
        // notice wrong data only when they take a snapshot.
        let write = async || -> Outcome {
            for _ in 0..writes {
                self.with_timeout(RETURN_TIME, "a write", client.set("/", "").into_future()).await??;
            }
            Ok(())
        };
        write().await?;
        // The invariant `NodeRuns` fails if any undamaged server stops. `ReplicaEquality` fails if the fault survives the
        // restart.
        self.world.flip_memory(damaged.id(), fault);
        let returns = self.world.sleep(absence).map(|()| {
            for server in absent.iter() {
                server.restart();
            }
        });
        join(write(), returns).await.0?;
        try_join_all(absent.iter().map(|server| self.await_caught_up(server))).await?;
        write().await?;
        wait_until(self.world, "the damaged server to stop", RETURN_TIME, || !damaged.is_running()).await?;
        damaged.restart();
        self.await_caught_up(&damaged).await?;
        let servers = self.world.servers();
        for server in servers.iter() {
            server.bounce();
        }
        write().await?;
        try_join_all(servers.iter().map(|server| self.await_caught_up(server))).await.map(drop)
    }

    pub(super) async fn damaged_snapshots(&mut self) -> Outcome {
        let client = self.client_of(self.leader.id());
        self.learner.crash();
        for _ in 0..self.between(100, 200) {
            client.create("/value-", "").sequential().await?;
        }
        self.world.sleep(Duration::from_millis(self.rng.below(1_000))).await;
        let disk = self.disk_of(&self.leader)?;
        for name in &self.snapshots_of(&self.leader)? {
            let len = disk.contents(name).map_or(1, |file| file.len() as u64);
            disk.flip_bit(name, self.rng.below(len), 0);
        }
        self.learner.restart();
        self.await_caught_up(&self.learner).await?;
        self.check_leader_stays()
    }

    pub(super) async fn late_leader(&mut self) -> Outcome {
        let process = self.world.process();
        let session_timeout = Duration::from_secs(2);
        let holder = process.client_with(ClientOptions { session_timeout, ..self.world.client_options() });
        holder.create("/lock", "").ephemeral().await?;
        process.cut_off();
        // The leader extends a session by the time for which the leader itself was paused, but by at most one more
        // session timeout.
        let deadline = self.world.now() + session_timeout * 4;
        while self.world.now() < deadline {
            self.leader.pause();
            self.world.sleep(Duration::from_millis(210 + self.rng.below(200))).await;
            self.leader.resume();
            self.world.sleep(Duration::from_millis(10)).await;
        }
        let lock = self.client_of(self.leader.id()).exists("/lock").await?;
        demand(lock.is_none(), || {
            format!("a session is alive {:?} after its client died", session_timeout * 4)
        })?;
        self.check_leader_stays()
    }
}

#[cfg(test)]
mod tests {
    use quorate::types::Time;

    use super::*;
    use crate::{Case, KeptEvents, Mode, Stress, World};

    /// Reads the root's children with their data at every server, again and again, during the first second.
    fn list_root(world: &World) {
        for server in world.servers() {
            let process = world.process();
            let handle = world.clone();
            let client = process.client_of(&[server.id()], world.client_options());
            drop(process.spawn(async move {
                while handle.now() < Time::ZERO + Duration::from_secs(1) {
                    drop(client.entries("/").await);
                    handle.sleep(Duration::from_micros(200)).await;
                }
            }));
        }
    }

    #[test]
    fn bit_flips_where_no_random_client_reads() {
        for seed in 1..=8 {
            let case = Case { mode: Mode::Stress, stress: Some(Stress::FlippedBit), ..Case::quiet(seed) };
            assert_eq!(case.run_watched(KeptEvents::Nothing, list_root).failure, None, "seed {seed}");
        }
    }
}
