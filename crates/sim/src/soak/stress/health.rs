//! The kinds of stress in which a server or a link half works.

use std::future::IntoFuture as _;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::try_join_all;

use quorate::client::{Client, ClientOptions};
use quorate::peer::{EnsembleProblem, Role};
use quorate::recipes::Lock;

use super::{ELECTION_TIME, Outcome, RETURN_TIME, Trial, demand, has_role, is_serving, pick, wait_until};
use crate::{Fault, Impairment, Latency, LinkFaults, Outage, SimServer};

const SECOND: Duration = Duration::from_secs(1);
const HOUR: Duration = Duration::from_secs(3_600);

const WRONG_MTU: Impairment = Impairment::LosesAbove(1_400);
const LARGE: [u8; 3_000] = [7; 3_000];

impl Trial<'_> {
    pub(super) async fn half_working_leader(&mut self) -> Outcome {
        let clients =
            try_join_all(self.followers().iter().map(|server| self.session_at(server, 10 * SECOND))).await?;
        let impairment = if self.rng.chance(2, 3) { WRONG_MTU } else { Impairment::LosesBulk };
        let outages =
            [Outage::SendsBadly, Outage::ReceivesBadly, Outage::Impaired].map(|outage| outage(impairment));
        let outage = pick(&mut self.rng, &outages).ok_or("there is no outage")?;
        self.impair(&self.leader, outage);
        let write = || try_join_all(clients.iter().map(|client| client.set("/", LARGE).into_future()));
        self.with_timeout(3 * SECOND, &format!("a write with {outage:?}"), write()).await??;
        let epochs = self.world.counters().epochs;
        for _ in 0..8 {
            self.world.sleep(5 * SECOND).await;
            self.with_timeout(ELECTION_TIME, "a later write", write()).await??;
        }
        self.check_epochs(epochs)?;
        self.await_problem(|problem| {
            matches!(problem, EnsembleProblem::CannotLead { server, .. } if *server == self.leader.id())
        })
        .await
    }

    pub(super) async fn badly_connected_leader(&mut self) -> Outcome {
        let client = self.session_at(&self.learner, 10 * SECOND).await?;
        let guard = Lock::new(&client, "/own/lock")?.acquire().await?;
        let leader = self.leader.id();
        let epochs = self.world.counters().epochs;
        let kind = self.rng.below(3);
        let time = Duration::from_millis(150 + self.rng.below(200));
        let slow = LinkFaults { latency: Latency::fixed(time), ..LinkFaults::default() };
        match kind {
            0 => self.leader.partition(&self.learner),
            1 => self.impair(&self.leader, Outage::Impaired(Impairment::Flaps(time))),
            _ => {
                for other in self.world.servers().iter() {
                    self.world.apply(Fault::Link(leader, other.id(), slow));
                    self.world.apply(Fault::Link(other.id(), leader, slow));
                }
            }
        }
        let limit = if kind == 0 { 4 * SECOND } else { 60 * SECOND };
        let has_moved = || !has_role(&self.leader, Role::Leading) && is_serving(&self.learner);
        wait_until(self.world, "the leader to give way", limit, has_moved).await?;
        let loss = self.world.timeout(45 * SECOND, guard.lost()).await;
        demand(loss.is_none(), || format!("a lock was lost: {loss:?}"))?;
        self.with_timeout(time, "a write", client.set("/", "").into_future()).await??;
        if kind == 0 {
            self.await_problem(|problem| matches!(problem, EnsembleProblem::LinkBroken { .. })).await?;
        }
        // A link that flaps can lose the hand-over, or cause elections before it.
        if kind == 1 { Ok(()) } else { self.check_epochs(epochs + 1) }
    }

    pub(super) async fn failed_successor(&mut self) -> Outcome {
        let followers = self.followers();
        let [healthy, _, .., successor] = &followers[..] else { return Ok(()) };
        let client = self.session_at(healthy, 10 * SECOND).await?;
        // The servers get two seconds to settle after the bootstrap. Once the random clients have ended, the follower with the largest id
        // is the successor.
        self.world.sleep(Duration::from_millis(2_000 + self.rng.below(8_000))).await;
        if self.rng.chance(1, 2) {
            successor.crash()
        } else {
            successor.hang_disk()
        }
        self.leader.node().ok_or("the leader is down")?.shutdown();
        wait_until(self.world, "the leader to stop", RETURN_TIME, || !is_serving(&self.leader)).await?;
        self.with_timeout(2 * ELECTION_TIME, "the next write", client.set("/", "").into_future()).await??;
        Ok(())
    }

    pub(super) async fn blackout(&mut self) -> Outcome {
        let server = self.any_server();
        let client = self.session_at(&server, 5 * SECOND).await?;
        let servers = self.world.servers();
        for server in servers.iter() {
            server.isolate();
        }
        self.world.sleep(Duration::from_millis(6_000 + self.rng.below(9_000))).await;
        for server in servers.iter() {
            server.rejoin();
        }
        self.with_timeout(2 * RETURN_TIME, "the next write", client.set("/", "").into_future()).await??;
        Ok(())
    }

    pub(super) async fn learner_cannot_write(&mut self) -> Outcome {
        let holder = self.session_at(&self.learner, 4 * SECOND).await?;
        let other = self.client_of(self.leader.id());
        let _guard = Lock::new(&holder, "/own/lock")?.acquire().await?;
        self.impair(&self.learner, Outage::SendsBadly(WRONG_MTU));
        let _write = self.world.spawn(holder.set("/", LARGE).into_future().map(drop));
        let _taken = self
            .with_timeout(8 * SECOND, "taking the lock", Lock::new(&other, "/own/lock")?.acquire())
            .await??;
        self.await_problem(|problem| {
            matches!(problem, EnsembleProblem::LargeFramesLost { from, .. } if *from == self.learner.id())
        })
        .await?;
        demand(!is_serving(&self.learner), || "a server that cannot write serves".to_owned())?;
        self.learner.rejoin();
        self.await_caught_up(&self.learner).await?;
        self.check_leader_stays()
    }

    pub(super) async fn wrong_clock(&mut self) -> Outcome {
        let client = self.session_at(&self.learner, 10 * SECOND).await?;
        let began = self.world.clock().now().wall.as_millis();
        client.create("/own/long", "").ttl(HOUR).await?;
        let wrong = if self.rng.chance(1, 2) { Some(self.leader.clone()) } else { self.followers().pop() };
        let wrong = wrong.ok_or("there is no follower")?;
        let hours = if self.rng.chance(2, 3) { 8 } else { -8 };
        self.world.apply(Fault::WallJump(wrong.id(), hours * 3_600_000));
        self.leader.crash();
        self.world.sleep(Duration::from_millis(self.rng.below(3_000))).await;
        self.leader.restart();
        self.await_problem(|problem| {
            matches!(problem, EnsembleProblem::ClocksDiffer { servers, .. } if *servers == [wrong.id()])
        })
        .await?;
        self.await_caught_up(&self.leader).await?;
        client.create("/own/short", "").ttl(3 * SECOND).await?;
        let created = client.exists("/own/short").await?.ok_or("a new TTL node is gone")?.ctime.as_millis();
        demand((created - began).abs() < 60_000, || format!("a write's time is {} ms off", created - began))?;
        self.world.sleep(6 * SECOND).await;
        let long = client.exists("/own/long").await?;
        let short = client.exists("/own/short").await?;
        demand(long.is_some(), || "a node with a TTL of an hour is gone".to_owned())?;
        demand(short.is_none(), || "a node has outlived its TTL".to_owned())
    }

    pub(super) async fn replaced_minority(&mut self) -> Outcome {
        let followers = self.followers();
        let majority = followers.get(followers.len() / 2 - 1..).ok_or("there is no follower")?;
        let mut minority = self.world.servers();
        minority.retain(|server| majority.iter().all(|other| other.id() != server.id()));
        let readers =
            try_join_all(minority.iter().map(|server| self.session_at(server, 60 * SECOND))).await?;
        for server in &minority {
            // With a slow clock, the server notices nothing for a long time.
            self.world.apply(Fault::ClockRate(server.id(), 50_000));
            for other in majority.iter() {
                server.partition(other);
            }
        }
        let writer = self.client_of(majority.first().ok_or("there is no follower")?.id());
        self.with_timeout(RETURN_TIME, "a write", writer.set("/own", "new").into_future()).await??;
        for reader in readers {
            let read = self.world.timeout(SECOND, reader.get("/own").linearizable().into_future()).await;
            demand(read.is_none(), || format!("a replaced leader has confirmed a read: {read:?}"))?;
        }
        Ok(())
    }

    fn followers(&self) -> Vec<SimServer> {
        self.world.servers().into_iter().filter(|server| has_role(server, Role::Following)).collect()
    }

    /// Returns a client of one server, after it has made sure of the node `/own`, which no random client uses.
    async fn session_at(&self, server: &SimServer, session_timeout: Duration) -> Outcome<Client> {
        let options = ClientOptions { session_timeout, ..self.world.client_options() };
        let client = self.world.process().client_of(&[server.id()], options);
        client.put("/own", "").await?;
        Ok(client)
    }

    fn impair(&self, server: &SimServer, outage: Outage) {
        for other in self.world.servers() {
            for fault in outage.impairments(server.id(), other.id()) {
                self.world.apply(fault);
            }
        }
    }

    fn check_epochs(&self, expected: u64) -> Outcome {
        let epochs = self.world.counters().epochs;
        demand(epochs == expected, || format!("there were {epochs} leaders instead of {expected}"))
    }

    /// Waits until some server reports a matching problem.
    async fn await_problem(&self, matches: impl Fn(&EnsembleProblem) -> bool) -> Outcome {
        let deadline = self.world.now() + RETURN_TIME;
        loop {
            let mut problems = Vec::new();
            for node in self.world.servers().iter().filter_map(SimServer::node) {
                problems.extend(node.problems().await.unwrap_or_default());
            }
            if problems.iter().any(&matches) {
                return Ok(());
            }
            demand(self.world.now() < deadline, || format!("the fault is not reported, only {problems:?}"))?;
            self.world.sleep(SECOND / 4).await;
        }
    }
}
