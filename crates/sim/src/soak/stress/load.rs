//! The kinds of stress that clients cause.

use std::future::IntoFuture as _;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::{join, try_join_all};

use quorate::client::{Client, ClientOptions};
use quorate::types::{Acl, CreateMode, Epoch, ErrorCode, ExpectedVersion, Lifetime, Write};

use super::{
    Outcome, RETURN_TIME, SMALL_WRITE_TIME, Trial, demand, epoch_of, first_of, is_serving, wait_until,
};
use crate::{CoveragePoint, Fault, LinkFaults, SimServer};

/// How many bytes may be queued on one link under overload: the 1 MiB flow-control window, plus a margin for the
/// messages that overshoot it. A real transport drops frames when its queue is full.
const MAX_QUEUED: u64 = 3 << 19;

impl Trial<'_> {
    pub(super) async fn large_write(&mut self, bytes_per_milli: u64) -> Outcome {
        let server = self.any_server().id();
        let len = self.between(100_000, 1 << 20);
        // The write is transmitted to the leader, from there to the followers, and to observers once it is committed.
        let ways = 1 + u64::from(server != self.leader.id()) + self.world.inner().config.observers.min(1);
        let limit = Duration::from_millis(ways * len as u64 / bytes_per_milli) + SMALL_WRITE_TIME;
        let writer = self.client_of(server);
        self.run_with_bystanders(limit, async {
            self.with_timeout(limit, "the large write", writer.create("/large", vec![1; len]).into_future())
                .await??;
            Ok(())
        })
        .await
    }

    pub(super) async fn overload(&mut self, bytes_per_milli: u64) -> Outcome {
        // Few large values, or many small ones.
        let len = 100 << self.between(0, 10);
        let concurrency = (1_000_000 / len).clamp(10, 100);
        // The learner gets at most three clients. Their requests reach the leader in batches, and a batch must fit into
        // `Limits::outstanding`.
        let mut servers = vec![self.learner.id(); self.between(1, 3)];
        servers.extend(vec![self.leader.id(); self.between(0, 7)]);
        let clients: Vec<_> = servers.into_iter().map(|server| self.client_of(server)).collect();
        // At worst, a small write waits while all other writes are transmitted twice: to the leader, and from there to the learners.
        let limit =
            Duration::from_millis(2 * (clients.len() * concurrency * (len + 100)) as u64 / bytes_per_milli);
        self.run_with_bystanders(limit + SMALL_WRITE_TIME, async {
            try_join_all(clients.iter().map(|client| overwrite(client, len, concurrency, 1))).await.map(drop)
        })
        .await?;
        let queued = self.world.network().counters().most_queued;
        demand(queued <= MAX_QUEUED, || format!("{queued} bytes were queued on one link"))
    }

    pub(super) async fn expensive_requests(&mut self) -> Outcome {
        let process = self.world.process();
        let session_timeout = Duration::from_secs(2);
        let options = ClientOptions { session_timeout, ..self.world.client_options() };
        let client = process.client_of(&[self.any_server().id()], options);
        let multi_len = self.between(100, 2_000);
        let multis = self.between(10, 150);
        // Whether the client closes its session. If not, the client is killed and the session expires.
        let is_closed = self.rng.chance(1, 2);
        let ephemerals = |count| {
            let acl = Acl::open();
            let mode = CreateMode { lifetime: Lifetime::Ephemeral, sequential: true };
            Write::Multi(vec![Write::Create { path: "/many/".into(), data: None, acl, mode }; count])
        };
        self.run_with_bystanders(SMALL_WRITE_TIME, async {
            client.create("/many", "").await?;
            for _ in 0..multis {
                client.write(ephemerals(10)).await?;
            }
            client.create("/zookeeper/quota/many", "").await?;
            client.create("/zookeeper/quota/many/zookeeper_limits", "countHardLimit=100000").await?;
            client.write(ephemerals(20)).await?;
            for write in [ephemerals(multi_len), Write::DeleteTree { path: "/many".into(), limit: u32::MAX }]
            {
                match client.write(write).await {
                    Err(error) if !error.is(ErrorCode::TooExpensive) => return Err(error.into()),
                    _ => {}
                }
            }
            if is_closed {
                return Ok(client.close().await?);
            }
            process.kill();
            self.world.sleep(session_timeout + RETURN_TIME).await;
            let left = self.world.client().exists("/many").await?.map_or_default(|stat| stat.num_children);
            demand(left == 0, || format!("{left} ephemerals of a dead client are left"))
        })
        .await
    }

    pub(super) async fn large_values(&mut self) -> Outcome {
        let server = self.any_server().id();
        let len = self.between(5_000, 20_000);
        let client = self.client_of(server);
        let config = &self.world.inner().config;
        // `interval` is the disk space for one snapshot and the log before it. A directory contains up to
        // `snapshots_kept + 1` snapshots, and needs space for the next one.
        let interval = config.limits.snapshot_len + config.files.segment_len + 4 * len as u64;
        let limit = (config.files.snapshots_kept as u64 + 2) * interval + config.files.reserve;
        let writes = async {
            let path = client.create("/large", "").await?.path;
            for _ in 0..3 * limit / len as u64 {
                client.set(&path, vec![1; len]).await?;
                self.world.sleep(Duration::from_millis(100)).await;
            }
            Ok(())
        };
        self.run_with_bystanders(SMALL_WRITE_TIME, writes).await?;
        self.world.servers().iter().try_for_each(|server| {
            let disk = self.disk_of(server)?;
            let used: usize =
                disk.files().iter().filter_map(|name| disk.contents(name)).map(|file| file.len()).sum();
            demand(used as u64 <= limit, || {
                format!("S{} uses {used} bytes; the limit is {limit}", server.id())
            })
        })
    }

    pub(super) async fn many_snapshots(&mut self) -> Outcome {
        self.run_bystanders_for(SMALL_WRITE_TIME, Duration::from_secs(20)).await?;
        let own = self.snapshots_of(&self.leader)?;
        let other = self.snapshots_of(&self.learner)?;
        demand(own.iter().zip(&other).any(|(own, other)| own != other), || {
            format!("two servers did not stagger their snapshots: {own:?} and {other:?}")
        })
    }

    pub(super) async fn long_backlog(&mut self) -> Outcome {
        let client = self.client_of(self.leader.id());
        // A write visits all ancestors of its node, so even a small write to a deep node is expensive.
        let path = "/d".repeat(250);
        // One transaction with all ancestors would keep these slow servers busy for longer than the sync timeout.
        for depth in (10..=250).step_by(10) {
            client.create("/d".repeat(depth), "").with_parents().await?;
        }
        self.learner.crash();
        for _ in 0..self.between(90, 110) {
            (0..10).fold(client.multi(), |multi, _| multi.set(&path, "", ExpectedVersion::Any)).await?;
        }
        self.link_resets = self.world.hits(CoveragePoint::LinkReset);
        self.learner.restart();
        if self.rng.chance(1, 2) {
            wait_until(self.world, "the server to serve", RETURN_TIME * 2, || is_serving(&self.learner))
                .await?;
            return self.run_bystanders_for(RETURN_TIME, Duration::from_secs(1)).await;
        }
        // Crash the leader while the learner still applies its backlog. The learner may then become the next leader, or
        // be needed for its quorum.
        let committed = self.world.counters().last_committed;
        let has_backlog = || self.learner.status().is_some_and(|status| status.logged >= committed);
        wait_until(self.world, "the learner to receive its backlog", RETURN_TIME, has_backlog).await?;
        self.leader.crash();
        self.with_timeout(RETURN_TIME * 2, "a write", self.world.client().set("/d", "").into_future())
            .await??;
        let first = self.epoch.map(Epoch::number);
        let last = epoch_of(&self.world.leader().await).map(Epoch::number);
        demand(last == first.map(|first| first + 1), || "more than one election was needed".to_owned())
    }

    pub(super) async fn broken_connection(&mut self) -> Outcome {
        let process = self.world.process();
        let client = process.client();
        for round in 0..10 {
            let parent = client.create(format!("/{round}"), "").await?.path;
            let creates = (0..self.between(10, 100))
                .map(|number| client.create(format!("{parent}/{number}"), "").into_future());
            // The connection should break while answers are in flight. That window is short, and latencies differ widely
            // between worlds, so the pause is drawn from a wide range.
            let pause = Duration::from_micros(self.rng.below(20_000) >> self.rng.below(5));
            let breaks = self.world.sleep(pause).map(|()| process.disconnect());
            // A create that was executed twice would fail, because its node exists.
            self.with_timeout(RETURN_TIME, "the writes", join(try_join_all(creates), breaks)).await?.0?;
        }
        Ok(())
    }

    pub(super) async fn returning_server(&mut self) -> Outcome {
        let world = self.world;
        let leader = self.leader.clone();
        let learner = self.learner.clone();
        // `overwrite` below sends up to 4 MB per second, but the slow link carries only 2.4 to 2.8 MB.
        let slow = LinkFaults { bytes_per_milli: self.between(2_400, 2_800) as u64, ..LinkFaults::default() };
        let client = self.client_of(leader.id());
        let period = Duration::from_millis(650 + self.rng.below(100));
        let logged = |server: &SimServer| server.status().map_or_default(|status| status.logged.counter());
        let writes_in_period = async || {
            let before = logged(&leader);
            world.sleep(period).await;
            logged(&leader).saturating_sub(before)
        };
        let restart = async {
            learner.crash();
            world.apply(Fault::Link(leader.id(), learner.id(), slow));
            let without = writes_in_period().await;
            learner.restart();
            let with = writes_in_period().await;
            demand(4 * with >= 3 * without, || {
                format!("{with} writes with the slow server, and {without} without")
            })
        };
        first_of(restart, overwrite(&client, 6_400, 64, usize::MAX)).await?;
        // These writes take at most 70 % of the link.
        let lighter = async {
            let path = client.create("/lighter", "").await?.path;
            loop {
                let writes = try_join_all((0..25).map(|_| client.set(&path, vec![1; 6_400]).into_future()));
                join(writes, world.sleep(Duration::from_millis(100))).await.0?;
            }
        };
        let is_back = || is_serving(&learner) && logged(&leader) <= logged(&learner) + 100;
        first_of(wait_until(world, "the server to catch up", Duration::from_secs(15), is_back), lighter)
            .await?;
        self.check_leader_stays()
    }
}

/// Overwrites a new node with `len` bytes, in `concurrency` concurrent sequences of `times` writes each.
async fn overwrite(client: &Client, len: usize, concurrency: usize, times: usize) -> Outcome {
    let path = client.create("/value-", "").sequential().await?.path;
    let lane = |_| async {
        for _ in 0..times {
            client.set(&path, vec![1; len]).await?;
        }
        Ok(())
    };
    try_join_all((0..concurrency).map(lane)).await.map(drop)
}
