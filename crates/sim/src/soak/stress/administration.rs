//! The kinds of stress that operators cause, and counter overflows in a long-lived ensemble.

use std::future::IntoFuture as _;
use std::sync::Arc;
use std::time::Duration;

use quorate::peer::{Detail, NodeCopy, Role, StateBuilder, Timing};
use quorate::storage::Storage;
use quorate::types::{
    Acl, AclEntry, EnsembleId, EntryId, Epoch, Identity, LeadershipId, Lifetime, LogOp, Membership,
    Permissions, SessionId, WallTime, WriteBatch, ZnodePath, Zxid,
};

use super::{
    ELECTION_TIME, Outcome, RETURN_TIME, SMALL_WRITE_TIME, START_TIME, Trial, demand, epoch_of, has_role,
    is_serving, wait_until,
};
use crate::{CoveragePoint, Fault, SimServer};

impl Trial<'_> {
    pub(super) async fn changed_tick(&mut self) -> Outcome {
        let timing = Timing { tick: Timing::default().tick, ..self.world.inner().config.timing.clone() };
        let mut servers = self.world.servers();
        while !servers.is_empty() {
            let server = servers.swap_remove(self.between(0, servers.len() - 1));
            self.world.with_machine(server.id(), |machine| machine.timing = Some(timing.clone()));
            server.bounce();
            // An observer does not notice a restart of its leader until the sync timeout has passed.
            self.world.sleep(self.world.inner().config.timing.sync_timeout()).await;
            let trial = Trial::start(self.world, self.rng.fork()).await?;
            let joined = self.world.hits(CoveragePoint::SyncDiff);
            // Without writes, only heartbeats keep the links alive.
            self.world.sleep(self.world.inner().config.timing.tick).await;
            trial.run_bystanders_for(SMALL_WRITE_TIME, Duration::from_millis(300)).await?;
            let again = self.world.hits(CoveragePoint::SyncDiff) - joined;
            demand(again == 0, || format!("learners had to rejoin their leader {again} times"))?;
        }
        Ok(())
    }

    pub(super) async fn stopped_leader(&mut self) -> Outcome {
        let client = self.client_of(self.learner.id());
        client.connected().await?;
        self.leader.node().ok_or("the leader is down")?.stop().await;
        self.with_timeout(ELECTION_TIME, "the next write", client.set("/", "").into_future()).await??;
        Ok(())
    }

    pub(super) async fn empty_disks(&mut self) -> Outcome {
        // The invariants do not hold if a quorum loses acknowledged writes.
        self.world.inner().checker().disable();
        let servers = self.world.servers();
        let voters = self.world.inner().config.voters;
        for server in servers.iter() {
            server.wipe_disk();
        }
        for server in &servers {
            self.world.sleep(Duration::from_millis(self.rng.below(1_000))).await;
            server.restart();
        }
        let explains = |server: &SimServer| {
            let missing = server.status().and_then(|status| status.missing);
            missing.is_some_and(|missing| missing.without_data.len() as u64 == voters)
        };
        let all_explain = || servers.iter().filter(|server| server.id().number() <= voters).all(explains);
        wait_until(self.world, "all voters to report that none has data", RETURN_TIME, all_explain).await
    }

    pub(super) async fn private_names(&mut self) -> Outcome {
        let server = self.any_server();
        let parent = "/closed".repeat(self.between(1, 3));
        let client = self.client_of(server.id());
        let secret = format!("{parent}/secret");
        client.create(&secret, "").ephemeral().with_parents().await?;
        client.create("/open", "").ephemeral().await?;
        let _watch = client.watch(&secret).await?;
        let entry =
            AclEntry { permissions: Permissions::ALL, identity: Identity::new("digest", "owner:hash") };
        client.set_acl("/closed", Acl::new([entry])).await?;
        let lists = server.node().ok_or("the server is down")?.inspect(Detail::PublicLists).await?;
        let ephemerals = lists.sessions.iter().flat_map(|session| &session.ephemerals);
        let watched = lists.watches.iter().flat_map(|client| &client.paths);
        let paths: Vec<_> = ephemerals.chain(watched).map(ZnodePath::as_str).collect();
        demand(paths.contains(&"/open") && !paths.contains(&&*secret), || {
            format!("the public lists show {paths:?}")
        })
    }

    pub(super) async fn older_directory(&mut self) -> Outcome {
        let voters = usize::try_from(self.world.inner().config.voters)?;
        let mut servers = self.world.servers();
        servers.get_mut(..voters).unwrap_or_default().rotate_left(self.between(0, voters - 1));
        // Only `restored` and `complete` get the next writes. Then `restored` loses these writes, and forms a quorum
        // with `behind`.
        let (quorum, behind) = servers.split_at(voters / 2 + 1);
        let (restored, complete) = quorum.split_first().ok_or("there is no server")?;
        self.world.apply(Fault::CopyDirectory(restored.id()));
        for server in behind.iter() {
            server.crash();
        }
        for _ in 0..self.between(1, 3) {
            for server in quorum.iter() {
                server.bounce();
            }
            self.write_to_ledger().await?;
        }
        for server in quorum.iter() {
            server.crash();
        }
        self.world.apply(Fault::RestoreDirectory(restored.id()));
        self.world.accept_disk_contents();
        for server in behind.iter().chain([restored]) {
            server.restart();
        }
        self.write_to_ledger().await?;
        // The servers in `complete` must stop when they find that their history conflicts with the ensemble's. In the second
        // iteration they are cut off from all other servers, but must remember the conflict and stop again.
        for _ in 0..2 {
            for server in complete.iter() {
                server.restart();
            }
            let has_stopped =
                |server: &SimServer| server.exit_reason().is_some_and(|why| why.contains("two histories"));
            let all_have_stopped = || complete.iter().all(has_stopped);
            wait_until(self.world, "servers with a divergent history to stop", START_TIME, all_have_stopped)
                .await?;
            for server in complete.iter() {
                server.isolate();
            }
        }
        self.world.leader().await.bounce();
        self.write_to_ledger().await?;
        Ok(self.world.check_writes_served_or_kept().await?)
    }

    pub(super) async fn foreign_server(&mut self) -> Outcome {
        // The invariants assume that all servers belong to one ensemble.
        self.world.inner().checker().disable();
        let stranger = self.learner.clone();
        let epoch = Epoch::new(u32::try_from(self.between(5, 1_000))?);
        let membership = Membership {
            ensemble: Some(EnsembleId::new(self.rng.next_u64().max(1))),
            voters: self.world.inner().ensemble.voters(),
            ..Membership::default()
        };
        self.client_of(self.leader.id()).create("/own", "").await?;
        if self.rng.chance(1, 2) {
            // Give the ensemble a newer membership than the stranger's. The stranger must not adopt it.
            let others =
                self.world.servers().into_iter().map(|server| server.id()).filter(|id| *id != stranger.id());
            self.world.apply(Fault::ChangeMembers(others.map(|id| 1 << id.number()).sum()));
            let observes = || has_role(&stranger, Role::Observing) && is_serving(&stranger);
            self.world.sleep(RETURN_TIME).await;
            wait_until(self.world, "the members to change", RETURN_TIME, observes).await?;
        }
        let storage = self.replace_data(&stranger, epoch, []).await?;
        storage.write(WriteBatch { ops: vec![LogOp::Membership(membership)] }).await?;
        drop(storage);
        // The stranger has the highest epoch, so as a voter it would win the next election.
        for server in self.world.servers().iter() {
            server.bounce();
        }
        self.with_timeout(START_TIME, "a write", self.world.client().set("/own", "").into_future()).await??;
        self.world.sleep(RETURN_TIME).await;
        demand(self.world.servers().iter().all(SimServer::is_running), || "a server has stopped".to_owned())?;
        let members = stranger.node().ok_or("the foreign server stopped")?.members().await?;
        demand(members.voters() == self.world.inner().ensemble.voters(), || {
            "a server has adopted the members of another ensemble".to_owned()
        })?;
        demand(!is_serving(&stranger), || "a server of another ensemble serves clients".to_owned())
    }

    pub(super) async fn large_counters(&mut self) -> Outcome {
        // The invariants assume that every history begins with an empty tree.
        self.world.inner().checker().disable();
        let epoch = Epoch::new(9);
        let left = u8::try_from(self.between(1, 10))?;
        let zxid = Zxid::new(epoch, 1);
        let time = WallTime::default();
        let node = NodeCopy {
            path: ZnodePath::parse("/old")?,
            data: None,
            acl: Acl::open(),
            lifetime: Lifetime::Persistent,
            owner: SessionId::NONE,
            czxid: zxid,
            mzxid: zxid,
            pzxid: zxid,
            ctime: time,
            mtime: time,
            version: -1 - i32::from(left),
            aversion: 0,
            children_created: (u32::MAX >> self.rng.below(2)) - u32::from(left),
        };
        for server in self.world.servers() {
            self.replace_data(&server, epoch, [node.clone()]).await?;
        }
        for server in self.world.servers().iter() {
            server.restart();
        }
        let client = self.world.client();
        let mut previous = node.path;
        let writes = async {
            for _ in 0..left + 2 {
                let child = client.create("/old/child-", "").sequential().await?.path;
                demand(child.as_str() > previous.as_str(), || {
                    format!("{child} was created after {previous}, but does not sort after it")
                })?;
                previous = child;
                let version = client.set("/old", "").await?.version;
                demand(version != -1, || "a node has the version -1, which means any version".to_owned())?;
            }
            Ok(())
        };
        self.with_timeout(RETURN_TIME, "the writes", writes).await?
    }

    pub(super) async fn exhausted_epochs(&mut self) -> Outcome {
        let first = self.epoch.take();
        let closed = self.world.hits(CoveragePoint::ClosedNotServing);
        self.run_bystanders_for(SMALL_WRITE_TIME, Duration::from_secs(10)).await?;
        demand(epoch_of(&self.leader) > first, || "the leader has not started a new epoch".to_owned())?;
        demand(self.world.hits(CoveragePoint::StopsServing) == 0, || {
            "a server has stopped serving".to_owned()
        })?;
        // A server that serves closes a connection like that if a new ACL interrupts one of its watches.
        let interrupted = self.world.hits(CoveragePoint::ClosedNotServing) - closed;
        let resumed = self.world.hits(CoveragePoint::SessionResumed).saturating_sub(interrupted);
        demand(resumed == 0, || format!("{resumed} clients had to reconnect"))
    }

    /// Writes until the ledger, which records acknowledged writes, has at least ten more entries.
    async fn write_to_ledger(&self) -> Outcome {
        let before = self.world.inner().ledger.len();
        let write = async {
            while self.world.inner().ledger.len() < before + 10 {
                self.world.write_to_ledger(self.world.now() + Duration::from_millis(300)).await;
            }
        };
        self.with_timeout(START_TIME, "ten writes", write).await
    }

    /// Stops a server, and replaces its data with a snapshot of `nodes` in `epoch`. Returns the server's open storage.
    async fn replace_data(
        &self,
        server: &SimServer,
        epoch: Epoch,
        nodes: impl IntoIterator<Item = NodeCopy>,
    ) -> Outcome<Arc<dyn Storage>> {
        server.wipe_disk();
        let (storage, _) = self
            .world
            .with_machine(server.id(), |machine| machine.open())
            .ok_or("there is no such server")??;
        storage.recover().await?;
        let mut state = StateBuilder::new(0);
        nodes.into_iter().try_for_each(|node| state.add_node(node))?;
        let entry = |counter| EntryId { zxid: Zxid::new(epoch, counter), leadership: LeadershipId::new(1) };
        for chunk in state.finish(entry(1), entry(2), WallTime::default()) {
            storage.save_snapshot(chunk).await?;
        }
        let ops =
            vec![LogOp::ResetTo(entry(2).zxid), LogOp::AcceptedEpoch(epoch), LogOp::CurrentEpoch(epoch)];
        storage.write(WriteBatch { ops }).await?;
        Ok(storage)
    }
}
