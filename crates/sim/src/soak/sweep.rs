use std::fmt;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use strum::VariantArray as _;

use quorate::types::ServerId;

use crate::env::disk;
use crate::{Failure, Fault, FrameFault, World, WorldConfig};

/// The faults that are tried at every disk operation.
const DISK_FAULTS: [disk::DiskFault; 7] = [
    disk::DiskFault::CrashBefore,
    disk::DiskFault::CrashAfter,
    disk::DiskFault::Torn,
    disk::DiskFault::Error,
    disk::DiskFault::ErrorMidway,
    disk::DiskFault::ErrorAfter,
    disk::DiskFault::Full,
];

/// How often stopped servers are looked for and restarted.
const RESTART_DELAY: Duration = Duration::from_millis(50);

/// How long the ensemble may take to commit a write at the end, in virtual time. Servers may take up to five times as long to catch up; see
/// [`World::demand_progress`].
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(60);

/// Exhaustive fault injection: reruns a test with a single fault before, during or after each disk or network
/// operation.
///
/// The test first runs without a fault, to count the operations. A server that stops because of the fault is restarted
/// within 50 ms with a repaired disk. A server that the test itself stops stays down until the test restarts it or
/// ends. At the end, the ensemble must commit one more write, and all servers must reach the same state. All invariants
/// are checked in every run. The test itself must tolerate failed client calls.
///
/// The sweep does not cover disk reads, client connections, or the operations with which a server first opens an empty directory.
///
/// ```no_run
/// use quorate_sim::{Sweep, World};
///
/// let test = async |world: World| {
///     let _may_fail = world.client().create("/first", "").await;
/// };
/// let report = Sweep::default().run(test).unwrap();
/// assert!(report.failures.is_empty(), "{:?}", report.failures);
/// ```
#[derive(Clone, Debug)]
pub struct Sweep {
    /// The seed of all worlds, which differ only in the fault.
    pub seed: u64,
    /// The configuration of the worlds.
    pub config: WorldConfig,
    /// Runs only every `stride`-th injection point.
    pub stride: usize,
}

/// A fault and the operation at which it happens.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SweepPoint {
    /// A fault at one disk operation: the server, the index of the operation (from 0), and the fault.
    Disk(ServerId, u64, disk::DiskFault),
    /// A fault at one frame between servers: the frame's sequence number (from 1), and the fault.
    Frame(u64, FrameFault),
}

/// The result of a [`Sweep`].
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[must_use]
pub struct SweepReport {
    /// The number of disk operations of the test.
    pub disk_operations: u64,
    /// The number of frames that servers send each other during the test.
    pub frames: u64,
    /// The number of points that were run: every operation and frame with every fault, or every `stride`-th of them.
    pub points: u64,
    /// The number of runs that passed and in which the fault happened. If no run failed and this is less than `points`, the test is not
    /// deterministic, and the sweep has not covered all points.
    pub reached: u64,
    /// The points that failed.
    pub failures: Vec<(SweepPoint, Failure)>,
}

impl Default for Sweep {
    /// Three servers with small limits, so that snapshots, purges and new epochs are frequent.
    fn default() -> Self {
        let mut config = WorldConfig::default();
        config.limits.snapshot_every = 4;
        config.limits.snapshot_chunk = 256;
        config.limits.log_window = 2;
        config.limits.last_counter = 10;
        config.files.segment_len = 4_096;
        config.files.preallocate = 512;
        Self { seed: 1, config, stride: 1 }
    }
}

impl Sweep {
    /// Runs `test` once without a fault, and once for each point.
    ///
    /// # Errors
    ///
    /// Fails if the initial, fault-free run fails, or as [`Misused`](Failure::Misused) if it has no point.
    pub fn run<F: Future<Output = ()>>(&self, test: impl Fn(World) -> F) -> Result<SweepReport, Failure> {
        let (operations, frames) = self.count(&test)?;
        let mut report = SweepReport {
            disk_operations: operations.iter().map(|(_, count)| count).sum(),
            frames,
            ..SweepReport::default()
        };
        if report.disk_operations + frames == 0 {
            let what =
                "the sweep has no point, because the world's own servers did nothing; for hosts, use `chaos`";
            return Err(Failure::Misused(what.to_owned()));
        }
        let disks = operations.iter().flat_map(|(server, count)| {
            (0..*count).flat_map(|at| DISK_FAULTS.map(|fault| SweepPoint::Disk(*server, at, fault)))
        });
        let frames = (1..=frames)
            .flat_map(|at| FrameFault::VARIANTS.iter().map(move |fault| SweepPoint::Frame(at, *fault)));
        for point in disks.chain(frames).step_by(self.stride.max(1)) {
            report.points += 1;
            match self.run_point(point, &test) {
                Ok(reached) => report.reached += u64::from(reached),
                Err(failure) => report.failures.push((point, failure)),
            }
        }
        Ok(report)
    }

    /// Runs `test` with a single fault. Returns whether the fault happened.
    ///
    /// # Errors
    ///
    /// Returns the failure of the run.
    pub fn run_point<F: Future<Output = ()>>(
        &self,
        point: SweepPoint,
        test: impl Fn(World) -> F,
    ) -> Result<bool, Failure> {
        let world = World::with(self.seed, self.config.clone());
        let crashed_sender = Arc::new(Mutex::new(None));
        match point {
            SweepPoint::Disk(server, at, fault) => {
                world.with_machine(server, |machine| {
                    machine.disk.force_fault_at(machine.disk.operations() + 1 + at, fault)
                });
            }
            SweepPoint::Frame(at, fault) => {
                let weak = world.weak();
                let crashed_sender = Arc::clone(&crashed_sender);
                world.network().plan_fault(at, fault, move |server| {
                    *crashed_sender.lock() = Some(server);
                    if let Some(world) = weak.upgrade() {
                        world.apply(Fault::Crash(server));
                    }
                });
            }
        }
        let all: Vec<_> = world.servers().into_iter().map(|server| server.id()).collect();
        restart_stopped_servers(&world, crashed_sender);
        let outcome = world.run(async {
            test(world.clone()).await;
            world.heal(&all);
            world.demand_progress(&all, PROGRESS_TIMEOUT).await
        });
        let reached = match point {
            SweepPoint::Disk(server, ..) => {
                world.with_machine(server, |machine| machine.disk.is_forced_fault_pending()) == Some(false)
            }
            SweepPoint::Frame(at, _) => world.network().counters().sent >= at,
        };
        world.end();
        outcome?.map(|()| reached)
    }

    /// Counts the operations of each disk and the frames of the network in a run without faults.
    fn count<F: Future<Output = ()>>(
        &self,
        test: impl Fn(World) -> F,
    ) -> Result<(Vec<(ServerId, u64)>, u64), Failure> {
        let world = World::with(self.seed, self.config.clone());
        let operations = || -> Vec<_> {
            let servers = world.servers().into_iter().map(|server| server.id());
            let count = |server| world.with_machine(server, |machine| machine.disk.operations());
            servers.map(|server| (server, count(server).unwrap_or_default())).collect()
        };
        let before = operations();
        // The runs with a fault spawn the restart task. Spawn it here too, so that they match this run until their fault happens.
        restart_stopped_servers(&world, Arc::default());
        let outcome = world.run(test(world.clone()));
        let during =
            before.iter().zip(operations()).map(|((server, before), (_, after))| (*server, after - before));
        let counted = (during.collect(), world.network().counters().sent);
        world.end();
        outcome.map(|()| counted)
    }
}

/// A test for a [`Sweep`]: a quorum elects a leader, and a client writes during several snapshots and a change of the epoch. A follower and
/// then the leader lose power and restart. Finally the client reads.
///
/// The client ignores errors and continues.
pub async fn quorum_scenario(world: World) {
    let client = world.client();
    let _ = client.create("/life", "begins").await;
    for number in 0..4 {
        let _ = client.create(format!("/life/day-{number}").as_str(), "").await;
    }
    let leader = world.leader().await.id();
    if let Some(follower) = world.servers().into_iter().find(|server| server.id() != leader) {
        follower.power_loss();
        let _ = client.set("/life", "goes on").await;
        follower.restart();
    }
    for number in 4..9 {
        let _ = client.create(format!("/life/day-{number}").as_str(), "").await;
    }
    let leader = world.leader().await;
    leader.power_loss();
    let _ = client.delete("/life/day-1").await;
    leader.restart();
    let _ = client.set("/life", "ends").await;
    let _ = client.get("/life").await;
    let _ = client.close().await;
}

/// A test for a [`Sweep`] in which servers must catch up. The server with the highest id (an observer, if the world has any) is
/// down while a client writes more entries than the logs retain. A follower restarts with an empty disk, and another one without
/// its unsynced data. Finally the client reads.
///
/// The client ignores errors and continues.
pub async fn learner_scenario(world: World) {
    let client = world.client();
    let _ = client.create("/life", "begins").await;
    let away = world.servers().into_iter().next_back();
    if let Some(away) = &away {
        away.crash();
    }
    for number in 0..9 {
        let _ = client.create(format!("/life/day-{number}").as_str(), "").await;
        // Servers save a snapshot only after they have compared their states, which takes some time.
        world.sleep(Duration::from_millis(150)).await;
    }
    let leader = world.leader().await.id();
    let mut followers = world.servers().into_iter().filter(|server| server.id() != leader);
    if let Some(emptied) = followers.next() {
        emptied.wipe_disk();
        emptied.restart();
    }
    if let Some(away) = &away {
        away.restart();
    }
    let _ = client.set("/life", "goes on").await;
    if let Some(forgetful) = followers.next() {
        forgetful.power_loss();
        forgetful.restart();
    }
    let _ = client.delete("/life/day-1").await;
    let _ = client.get("/life").await;
    let _ = client.close().await;
}

/// Spawns a task that restarts servers after they stop by themselves or crash because of a frame fault. It repairs their disks first.
fn restart_stopped_servers(world: &World, crashed_sender: Arc<Mutex<Option<ServerId>>>) {
    let janitor = world.clone();
    world.spawn(async move {
        loop {
            janitor.sleep(RESTART_DELAY).await;
            let crashed = crashed_sender.lock().take();
            for server in janitor.servers().into_iter().filter(|server| !server.is_running()) {
                if server.exit_reason().is_some() || crashed == Some(server.id()) {
                    janitor.apply(Fault::RepairDisk(server.id()));
                    server.restart();
                }
            }
        }
    });
}

impl fmt::Display for SweepPoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Disk(server, at, fault) => {
                write!(f, "{fault:?} at operation {at} of the disk of S{server}")
            }
            Self::Frame(at, fault) => write!(f, "{fault:?} at frame {at}"),
        }
    }
}
