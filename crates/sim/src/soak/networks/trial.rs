//! What the clients and the operator of a world in the mode `networks` do, and what they demand.

use std::cell::{Cell, RefCell};
use std::time::Duration;

use futures::future::{try_join, try_join_all};
use quorate::client::{Client, ClientOptions};
use quorate::peer::{Ensemble, MemberChange};
use quorate::types::Identity;
use quorate::{SeededRng, ServerId};

use super::{HEARTBEAT, SNAPSHOT_EVERY};
use crate::{Actor, CoveragePoint, Failure, LinkFaults, Rate, SimServer, World};

/// How many writes a client makes in a row.
const WRITES: u32 = 20;

/// How long a write may take with an election or with losses.
const OUTAGE_LIMIT: Duration = Duration::from_secs(30);

/// How long a server may take to receive all large nodes. The slowest link carries them in less than a second.
const JOIN_LIMIT: Duration = Duration::from_secs(10);

pub(super) struct Trial {
    world: World,
    rng: RefCell<SeededRng>,
    links: LinkFaults,
}

impl Trial {
    pub(super) fn new(world: &World, rng: SeededRng, links: LinkFaults) -> Self {
        Self { world: world.clone(), rng: RefCell::new(rng), links }
    }

    pub(super) async fn run(self) -> Result<(), Failure> {
        self.write_everywhere(1, OUTAGE_LIMIT).await?;
        self.write_steadily().await?;
        if self.draw(2) == 0 {
            self.change_members().await?;
        }
        if self.draw(2) == 0 {
            self.compare_stop_with_crash().await?;
        } else {
            self.world.leader().await.bounce();
        }
        self.write_everywhere(1, OUTAGE_LIMIT).await?;
        if self.draw(2) == 0 {
            self.catch_up_with_large_nodes().await?;
        }
        Ok(())
    }

    /// Demands small writes at each server. Without loss, they must be fast and interrupt no server.
    async fn write_steadily(&self) -> Result<(), Failure> {
        if self.is_lossy() {
            return self.write_everywhere(WRITES, OUTAGE_LIMIT).await;
        }
        // A write takes four frames in a row, and so does the opening of its session.
        let limit = 8 * self.links.latency.spread + 2 * HEARTBEAT;
        self.without_interruption(self.write_everywhere(WRITES, limit)).await
    }

    /// Demands a membership change to three random voters. The other servers become observers.
    async fn change_members(&self) -> Result<(), Failure> {
        let mut voters = self.running();
        voters.sort_by_cached_key(|_| self.draw(u64::MAX));
        let observers = voters.split_off(3);
        let change = MemberChange::replace_all(Ensemble::majority(voters).with_observers(observers));
        let options = ClientOptions { identities: vec![Identity::new("super", "")], ..self.client_options() };
        let client = self.world.process().client_with(options);
        let request = async {
            // The leader rejects or undoes the change if a voter is not synced at that moment.
            while client.change_members(change.clone()).await.is_err() {
                self.world.sleep(HEARTBEAT).await;
            }
        };
        if self.world.timeout(2 * OUTAGE_LIMIT, request).await.is_none() {
            return Err(self.too_slow(format!("the membership change {change:?}")));
        }
        self.write_everywhere(1, OUTAGE_LIMIT).await
    }

    /// Crashes one leader and stops the next. Without loss, the planned stop must delay the writes less than the crash.
    async fn compare_stop_with_crash(&self) -> Result<(), Failure> {
        let crash = self.longest_write_around(SimServer::crash).await?;
        let stop = self.longest_write_around(shut_down).await?;
        let describe = || format!("a planned stop delayed a write for {stop:?}, and a crash for {crash:?}");
        self.world.trace().note(self.world.now(), Actor::World, "outages", &[], describe);
        if stop >= crash && !self.is_lossy() {
            return Err(self.too_slow(format!("a leadership transfer: {}", describe())));
        }
        Ok(())
    }

    /// Ends the leader while clients write at all other servers, and restarts it afterwards. Returns how long the slowest write took.
    async fn longest_write_around(&self, end: fn(&SimServer)) -> Result<Duration, Failure> {
        self.settle().await?;
        let leader = self.world.leader().await;
        let others = self.running().into_iter().filter(|server| *server != leader.id());
        let clients: Vec<_> = others.map(|server| self.client_of(server)).collect();
        try_join_all(clients.iter().map(|client| self.write(client, "/", 0, OUTAGE_LIMIT))).await?;

        let (has_ended, longest) = (Cell::new(false), Cell::new(Duration::ZERO));
        let keep_writing = async |client: &Client| {
            // The old leader may still commit the first write that starts after its end.
            let mut writes_after_end = 0;
            while writes_after_end < 2 {
                writes_after_end += u32::from(has_ended.get());
                let began = self.world.now();
                self.write(client, "/", 8, OUTAGE_LIMIT).await?;
                longest.set(longest.get().max(self.world.now().since(began)));
            }
            Ok::<(), Failure>(())
        };
        let end_leader = async {
            self.world.sleep(self.links.latency.spread * (2 + self.draw(4) as u32)).await;
            end(&leader);
            has_ended.set(true);
            Ok(())
        };
        // With several writes in flight, the leader's last frames are close enough to be reordered.
        let writers = clients.iter().flat_map(|client| [client; 3]).map(keep_writing);
        try_join(try_join_all(writers), end_leader).await?;
        while leader.is_running() {
            self.world.sleep(HEARTBEAT).await;
        }
        leader.restart();
        Ok(longest.get())
    }

    /// Writes several megabytes while a learner is down, and restarts it. Usually the log is purged meanwhile, so the learner needs
    /// a snapshot. Without loss, the writes must interrupt no server, and the learner must join.
    async fn catch_up_with_large_nodes(&self) -> Result<(), Failure> {
        self.settle().await?;
        let leader = self.world.leader().await.id();
        let mut learners = self.running();
        learners.retain(|server| *server != leader);
        let absent =
            self.world.server(learners.swap_remove(self.draw(learners.len() as u64) as usize).number());
        shut_down(&absent);
        self.world.sleep(2 * HEARTBEAT).await;

        let outcome = async {
            self.without_interruption(self.write_large_nodes()).await?;
            if self.draw(4) > 0 {
                self.purge_logs().await?;
            }
            absent.restart();
            self.await_service(&absent).await
        };
        match outcome.await {
            // A link is reset if it loses a large frame three times, so only the invariants apply to a lossy network.
            Err(Failure::TooSlow { .. }) if self.is_lossy() => Ok(()),
            outcome => outcome,
        }
    }

    /// Writes 2 to 4 MB concurrently, in nodes of 125 kB to 1 MB.
    async fn write_large_nodes(&self) -> Result<(), Failure> {
        let servers = self.running();
        let clients: Vec<_> = servers.iter().map(|server| self.client_of(*server)).collect();
        let len = 125_000 << self.draw(4);
        let count = (2 + self.draw(3) as usize) * 1_000_000 / len;
        let paths: Vec<_> = (0..count).map(|number| format!("/large-{number}")).collect();
        let writes = paths.iter().zip(clients.iter().cycle());
        try_join_all(writes.map(|(path, client)| self.write(client, path, len, OUTAGE_LIMIT))).await?;
        Ok(())
    }

    /// Makes enough small writes for two snapshots.
    async fn purge_logs(&self) -> Result<(), Failure> {
        let client = self.client_of(self.world.leader().await.id());
        for _ in 0..2 {
            try_join_all((0..SNAPSHOT_EVERY).map(|_| self.write(&client, "/", 0, OUTAGE_LIMIT))).await?;
            self.world.sleep(HEARTBEAT).await;
        }
        Ok(())
    }

    async fn await_service(&self, server: &SimServer) -> Result<(), Failure> {
        let deadline = self.world.now() + JOIN_LIMIT;
        while !server.status().is_some_and(|status| status.serving) {
            if self.world.now() > deadline {
                return Err(self.too_slow(format!("S{} to join within {JOIN_LIMIT:?}", server.id())));
            }
            self.world.sleep(HEARTBEAT / 2).await;
        }
        Ok(())
    }

    /// Waits until all servers serve, and the frames of the last election have arrived.
    async fn settle(&self) -> Result<(), Failure> {
        self.write_everywhere(1, OUTAGE_LIMIT).await?;
        self.world.sleep(10 * HEARTBEAT).await;
        Ok(())
    }

    /// Runs `work`. Without loss, no link may be reset and no server may stop serving meanwhile.
    async fn without_interruption(
        &self,
        work: impl Future<Output = Result<(), Failure>>,
    ) -> Result<(), Failure> {
        // Frames of an earlier election or of a stopped server may still be in flight.
        self.world.sleep(10 * HEARTBEAT).await;
        let before = self.interruptions();
        work.await?;
        if self.interruptions() != before && !self.is_lossy() {
            let what = format!("a link was reset or a server stopped serving, with {:?}", self.links.latency);
            return Err(Failure::Violated { at: self.world.now(), invariant: "NobodyIsInterrupted", what });
        }
        Ok(())
    }

    fn interruptions(&self) -> u64 {
        let hits = self.world.counters().coverage.into_iter();
        hits.filter(|(point, _)| matches!(point, CoveragePoint::LinkReset | CoveragePoint::StopsServing))
            .map(|(_, count)| count)
            .sum()
    }

    /// Makes `count` small writes at each running server, with a new client. Each must succeed within `limit`.
    async fn write_everywhere(&self, count: u32, limit: Duration) -> Result<(), Failure> {
        let write_at = async |server| {
            let client = self.client_of(server);
            for _ in 0..count {
                self.write(&client, "/", 1 << self.draw(13), limit).await?;
                self.world.sleep(Duration::from_millis(1 << self.draw(9))).await;
            }
            Ok::<(), Failure>(())
        };
        try_join_all(self.running().into_iter().map(write_at)).await?;
        Ok(())
    }

    /// Sets the root, or creates another node.
    async fn write(&self, client: &Client, path: &str, len: usize, limit: Duration) -> Result<(), Failure> {
        let data = vec![self.draw(256) as u8; len];
        let write = async {
            if path == "/" {
                client.set(path, data).await.map(drop)
            } else {
                client.create(path, data).await.map(drop)
            }
        };
        match self.world.timeout(limit, write).await {
            Some(Ok(())) => Ok(()),
            result => Err(self.too_slow(format!("a write of {len} bytes within {limit:?}: {result:?}"))),
        }
    }

    /// Creates a client that knows only `server`.
    fn client_of(&self, server: ServerId) -> Client {
        self.world.process().client_of(&[server], self.client_options())
    }

    fn client_options(&self) -> ClientOptions {
        let mut seed = [0; 32];
        self.rng.borrow_mut().fill(&mut seed);
        ClientOptions { session_timeout: OUTAGE_LIMIT, ..ClientOptions::new(seed) }
    }

    fn running(&self) -> Vec<ServerId> {
        self.world.servers().iter().filter(|server| server.is_running()).map(SimServer::id).collect()
    }

    fn is_lossy(&self) -> bool {
        self.links.drop != Rate::NEVER
    }

    fn draw(&self, bound: u64) -> u64 {
        self.rng.borrow_mut().below(bound)
    }

    fn too_slow(&self, what: String) -> Failure {
        Failure::TooSlow { at: self.world.now(), what }
    }
}

/// Stops a server cleanly. A leader names its successor.
fn shut_down(server: &SimServer) {
    if let Some(node) = server.node() {
        node.shutdown();
    }
}
