//! The kinds of stress that concern sessions and the lifetimes of nodes.

use std::future::IntoFuture as _;
use std::time::Duration;

use futures::future::try_join_all;

use quorate::client::{Client, ClientOptions, Multi, SessionState, WatchItem};
use quorate::node::Delivery;
use quorate::peer::{CloseReason, Connected, Request};
use quorate::types::CreateMode;

use super::{ELECTION_TIME, Outcome, RETURN_TIME, Trial, connect, demand};
use crate::{Fault, Process, SimServer};

/// A session timeout that is shorter than the sync timeout of these worlds, as with a typical `zoo.cfg`.
const SHORT_SESSION: Duration = Duration::from_secs(3);

impl Trial<'_> {
    pub(super) async fn cut_off_leader(&mut self) -> Outcome {
        let (process, holder) = self.lock_holder(&self.world.servers()).await?;
        self.leader.isolate();
        process.cut_off();
        // The leader proposes to close the session, but cannot commit the proposal.
        self.world.sleep(SHORT_SESSION + Duration::from_millis(300 + self.rng.below(500))).await;
        process.reconnect();
        let limit = self.world.inner().config.timing.sync_timeout() + ELECTION_TIME;
        let write = || holder.set("/lock", "").into_future();
        self.with_timeout(limit, "the holder's write", write()).await??;
        self.leader.rejoin();
        for server in self.world.servers().iter() {
            server.crash();
        }
        self.world.sleep(SHORT_SESSION * 2 + Duration::from_millis(self.rng.below(5_000))).await;
        for server in self.world.servers().iter() {
            server.restart();
        }
        self.with_timeout(RETURN_TIME, "the holder's write after an outage", write()).await??;
        Ok(())
    }

    pub(super) async fn cut_off_holder(&mut self) -> Outcome {
        let (_, holder) = self.lock_holder(std::slice::from_ref(&self.learner)).await?;
        let rival = self.client_of(self.leader.id());
        let mut changes = rival.watch("/lock").await?;
        self.world.sleep(Duration::from_millis(self.rng.below(2_000))).await;
        self.learner.isolate();
        self.with_timeout(SHORT_SESSION * 2, "the release of the lock", changes.next()).await?;
        let state = holder.state();
        demand(rival.exists("/lock").await?.is_none(), || "the lock was not released".to_owned())?;
        demand(state != SessionState::Connected, || {
            "a client is connected although its session has expired".to_owned()
        })
    }

    pub(super) async fn second_connection(&mut self) -> Outcome {
        let mut servers = [&self.leader, &self.learner];
        servers.rotate_left(usize::from(self.rng.chance(1, 2)));
        let (mut first, Connected { session, password, .. }) = connect(servers[0], None).await?;
        let (mut second, _) = connect(servers[1], Some((session, password))).await?;
        self.world.sleep(Duration::from_millis(self.rng.below(1_000))).await;
        second.send(1, Request::CloseSession).await?;
        let last = self.with_timeout(RETURN_TIME, "the end of the first connection", first.next()).await?;
        demand(matches!(last, Some(Delivery::Closed(CloseReason::Expired))), || {
            format!("the first connection of a closed session received {last:?}")
        })
    }

    pub(super) async fn missed_events(&mut self) -> Outcome {
        let server = self.any_server().id();
        let count = self.between(2, 20);
        let process = self.world.process();
        let writer = self.client_of(server);
        let watcher = process.client();
        writer.create("/parent", "").await?;
        watcher.sync().await?;
        let mut events = watcher.watch("/parent").await?;
        process.cut_off();
        process.disconnect();
        // Each create in this transaction fires the same event: the children of `/parent` have changed.
        let create =
            |multi: Multi, number| multi.create(format!("/parent/{number}"), "", CreateMode::PERSISTENT);
        (0..count).fold(writer.multi(), create).await?;
        process.reconnect();
        for _ in 0..count {
            let item = self.with_timeout(RETURN_TIME, "a missed event", events.next()).await?;
            demand(matches!(item, Some(WatchItem::Event(_))), || format!("a watch received {item:?}"))?;
        }
        Ok(())
    }

    pub(super) async fn idle_session(&mut self) -> Outcome {
        let server = self.any_server();
        let count = self.between(100, 250);
        let idle = self.client_of(server.id());
        let other = self.client_of(self.leader.id());
        try_join_all((0..count).map(|number| idle.exists(format!("/{number}")).watch().into_future()))
            .await?;
        idle.create("/many", "").await?;
        try_join_all((0..count).map(|_| idle.create("/many/burst-", "").sequential().into_future())).await?;
        // After this delete, the names of the children exist only in the answers that the servers cache for retries.
        other.delete_tree("/many").await?;
        self.world.sleep(Duration::from_secs(15)).await;
        // The clients of the background workload have a few watches too.
        let watches = server.status().ok_or("the server is down")?.watches;
        demand(watches < count as u64 / 2, || {
            format!("{watches} watches are left after {count} were dropped")
        })?;
        for _ in 0..=self.world.inner().config.limits.snapshot_every {
            other.set("/", "").await?;
        }
        self.world.sleep(Duration::from_secs(1)).await;
        let newest = self.snapshots_of(&self.leader)?.pop().ok_or("there is no snapshot")?;
        let snapshot = self.disk_of(&self.leader)?.contents(&newest).ok_or("the snapshot has gone")?;
        let kept = snapshot.windows(6).filter(|name| name == b"burst-").count();
        demand(kept <= 16, || format!("a snapshot contains {kept} answers for an idle client"))
    }

    pub(super) async fn wall_clock_jump(&mut self) -> Outcome {
        let server = self.any_server().id();
        let client = self.client_of(server);
        let child = || client.create("/container/child-", "").sequential();
        client.create("/ttl", "").ttl(Duration::from_secs(60)).await?;
        client.create("/container", "").container().await?;
        let first = child().await?.path;
        client.delete(&first).await?;
        self.world.apply(Fault::WallJump(self.leader.id(), 1_000 << self.rng.below(20)));
        self.world.sleep(Duration::from_secs(1 + self.rng.below(20))).await;
        demand(client.exists("/ttl").await?.is_some(), || "a TTL node was deleted too early".to_owned())?;
        let second = child().await?.path;
        demand(second.as_str() > first.as_str(), || format!("{second} does not sort after {first}"))
    }

    /// Returns a new process and its client, which uses only `servers`, has a short session timeout and owns `/lock`.
    async fn lock_holder(&self, servers: &[SimServer]) -> Outcome<(Process, Client)> {
        let servers: Vec<_> = servers.iter().map(SimServer::id).collect();
        let options = ClientOptions { session_timeout: SHORT_SESSION, ..self.world.client_options() };
        let process = self.world.process();
        let holder = process.client_of(&servers, options);
        holder.create("/lock", "").ephemeral().await?;
        Ok((process, holder))
    }
}
