//! Draws a whole world from a seed, runs it under faults, and then demands progress.

mod losses;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use quorate::peer::{Limits, Timing};
use quorate::storage::RecoveryPolicy;
use quorate::types::{SeededRng, ServerId, Time};

use crate::env::disk::DiskLoss;
use crate::soak::draws::{ailments, contention, maintenance};
use crate::{
    Case, CoreShape, Failure, FaultKind, FinalFaults, JoinHandle, KeptEvents, Latency, Mode, Plan,
    RegisterCounters, StorageConfig, Stress, Topology, TraceEvent, Workload, World, WorldConfig,
    WorldCounters,
};

/// How long a healed quorum may take to elect a leader and commit a write, in virtual time. Servers may take up to five times as
/// long to catch up; see [`World::demand_progress`].
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(60);

/// How long clients continue to work after the fault phase, unless the run ends earlier.
const EXTRA_WORK_TIME: Duration = Duration::from_secs(10);

/// A generator of random worlds (swarm testing). Each seed selects its own ensemble, limits, clients, fault kinds and
/// rates.
///
/// ```no_run
/// use quorate_sim::Swarm;
///
/// for seed in 0..100 {
///     let report = Swarm::default().run(seed);
///     assert_eq!(report.failure, None, "seed {seed}");
/// }
/// ```
#[derive(Clone, Debug)]
pub struct Swarm {
    /// What is checked.
    pub mode: Mode,
    /// The fault kinds from which each seed selects. Stress mode ignores them. Whatever this list contains, safety mode
    /// may also add clients that use recipes, and what operators do to members, lists, directories and backups.
    pub kinds: Vec<FaultKind>,
    /// The duration of the fault phase, in virtual time. In stress mode, how long the random clients work.
    pub fault_duration: Duration,
    /// Which events of the trace are kept.
    pub keep: KeptEvents,
    /// Whether the clients connect as if they ran outside the server processes; see [`WorldConfig::remote_clients`].
    /// In [`run_replicas`](Self::run_replicas), whether the world has remote workers.
    #[cfg(feature = "tokio-no-provider")]
    pub remote_clients: bool,
}

impl Default for Swarm {
    fn default() -> Self {
        Self::new(Mode::Safety)
    }
}

/// The result of one simulated world.
#[derive(Clone, Debug)]
pub struct SwarmReport {
    /// The seed.
    pub seed: u64,
    /// The hash of the trace. Equal cases have equal hashes.
    pub hash: u64,
    /// The number of voters and of observers.
    pub servers: (u64, u64),
    /// The fault kinds that the seed selected.
    pub kinds: Vec<FaultKind>,
    /// In liveness mode, the permanent faults at the end.
    pub final_faults: Option<FinalFaults>,
    /// In stress mode, the scenario that ran.
    pub stress: Option<Stress>,
    /// The duration of the run, in virtual time.
    pub virtual_time: Duration,
    /// The counters of the world.
    pub counters: WorldCounters,
    /// The counters of the linearizability check.
    pub registers: RegisterCounters,
    /// The failure, if there was one.
    pub failure: Option<Failure>,
    /// The kept events of the trace.
    pub events: Vec<TraceEvent>,
}

impl SwarmReport {
    /// Runs a world that has no case.
    pub(crate) fn of_story<T>(world: &World, servers: (u64, u64), story: impl Future<Output = T>) -> Self {
        Self::of(world, servers, catching(world, || world.run(story)).err())
    }

    fn of(world: &World, servers: (u64, u64), failure: Option<Failure>) -> Self {
        Self {
            seed: world.seed(),
            hash: world.trace_hash(),
            servers,
            kinds: Vec::new(),
            final_faults: None,
            stress: None,
            virtual_time: world.now().since(Time::ZERO),
            counters: world.counters(),
            registers: RegisterCounters::default(),
            failure,
            events: world.trace().events(),
        }
    }
}

/// Reports a panic like any other failure, so that it has a seed.
fn catching<T>(world: &World, run: impl FnOnce() -> Result<T, Failure>) -> Result<T, Failure> {
    catch_unwind(AssertUnwindSafe(run)).unwrap_or_else(|panic| Err(Failure::from_panic(world.now(), &*panic)))
}

impl Swarm {
    /// Creates a swarm with all fault kinds and the default duration of the mode.
    #[must_use]
    pub fn new(mode: Mode) -> Self {
        let fault_duration = match mode {
            Mode::Safety => Duration::from_secs(8),
            // Just long enough to build up some history. Liveness mode is about the permanent faults that follow.
            Mode::Liveness | Mode::Stress => Duration::from_secs(5),
        };
        Self {
            mode,
            kinds: FaultKind::ALL.to_vec(),
            fault_duration,
            keep: KeptEvents::Nothing,
            #[cfg(feature = "tokio-no-provider")]
            remote_clients: false,
        }
    }

    /// Runs the world of this seed.
    #[must_use]
    pub fn run(&self, seed: u64) -> SwarmReport {
        self.case(seed).run(self.keep)
    }

    /// Returns the world of this seed without running it.
    #[must_use]
    pub fn case(&self, seed: u64) -> Case {
        let rng = SeededRng::seed_from_u64(seed ^ 0x5377_6172_6d00_0000);
        let case = match self.mode {
            Mode::Safety | Mode::Liveness => self.case_with_faults(seed, rng),
            Mode::Stress => self.case_with_stress(seed, rng),
        };
        #[cfg(feature = "tokio-no-provider")]
        let case =
            Case { config: WorldConfig { remote_clients: self.remote_clients, ..case.config }, ..case };
        case
    }

    fn case_with_faults(&self, seed: u64, mut rng: SeededRng) -> Case {
        let config = draw_config(&mut rng);
        let clients = 1 + rng.below(4);
        let topology = Topology::of(&config, clients);
        let start = Time::from_millis(rng.below(2_000));
        let until = start + self.fault_duration;
        let plan = Plan::draw(&mut rng, &topology, &self.kinds, start, until);
        // The core (the quorum that is healed at the end) must not depend on a disk that may have lost acknowledged
        // data.
        let intact =
            topology.voters.iter().copied().filter(|server| !plan.victims.contains(server)).collect();
        let longest = if rng.chance(1, 16) { 10 } else { 7 };
        // A world whose clients never pause takes ten times as long to simulate, so very short pauses are chosen rarely.
        let shortest = if rng.chance(1, 16) { 5 } else { 40 };
        let workload = Workload {
            pause: Duration::from_millis(shortest << rng.below(5)),
            session_timeout: Duration::from_millis(400 << rng.below(5)),
            pipeline: 1 << rng.below(longest),
            // Up to 8 KiB, so that the data of one node can fill a whole log segment (the smallest has 4 KiB).
            data_len: 1 << rng.below(if config.limits.snapshot_chunk >= 4096 { 14 } else { 12 }),
            registers: if rng.chance(1, 3) { 25 } else { 0 },
            quotas: rng.chance(1, 6),
            // `huge` and `crowd` need large snapshot chunks. In chunks of a few bytes, the snapshot of a huge tree
            // would never finish.
            huge: config.limits.snapshot_chunk >= 4096 && rng.chance(1, 25),
            crowd: if config.limits.snapshot_chunk >= 4096 && rng.chance(1, 2_000) { 100_000 } else { 0 },
            ..Workload::default()
        };
        // Some ensembles are idle for minutes, a few for hours.
        let idle = match rng.below(3_000) {
            0 => Duration::from_secs(2 * 3_600),
            1..=10 => Duration::from_secs(600),
            _ => Duration::ZERO,
        };
        let final_faults = match self.mode {
            Mode::Safety | Mode::Stress => FinalFaults::healed(draw_core(&mut rng, &topology, intact)),
            Mode::Liveness => {
                FinalFaults::draw(&mut rng, &topology, intact).suited_to(workload.session_timeout)
            }
        };
        let mut case = Case {
            seed,
            mode: self.mode,
            config,
            clients,
            workload,
            plan,
            until,
            work_until: until + EXTRA_WORK_TIME,
            final_faults,
            recovery_limit: PROGRESS_TIMEOUT,
            idle,
            stress: None,
        };
        maintenance::draw(&mut rng, &topology, &mut case);
        if self.mode == Mode::Safety && (case.plan.has_mistakes() || rng.chance(1, 2)) {
            contention::draw(&mut rng, &topology, &mut case);
        }
        ailments::draw(&mut rng, &topology, &self.kinds, &mut case);
        case
    }

    /// Draws a healthy ensemble, a few random clients, and a stress.
    fn case_with_stress(&self, seed: u64, mut rng: SeededRng) -> Case {
        let config = WorldConfig {
            voters: if rng.chance(2, 3) { 3 } else { 5 },
            observers: rng.below(2),
            // No tail latency: on a disk that is already slow, a latency spike would look like a hang.
            disk_latency: Latency {
                spread: Duration::from_micros(1 << rng.below(13)),
                ..Latency::fixed(Duration::from_micros(100))
            },
            ..WorldConfig::default()
        };
        let clients = rng.below(3);
        let stress = Some(Stress::draw(&mut rng));
        let work_until = Time::ZERO + self.fault_duration;
        Case { mode: self.mode, config, clients, work_until, stress, ..Case::quiet(seed) }
    }
}

impl Case {
    /// Runs the case: injects its faults while the clients work, and then runs the checks of its mode. If the plan
    /// may lose more data than a quorum tolerates, every acknowledged write must survive on a disk. Progress is then demanded unless
    /// the run has really left no quorum.
    #[must_use]
    pub fn run(&self, keep: KeptEvents) -> SwarmReport {
        self.run_watched(keep, |_| {})
    }

    /// Like [`run`](Self::run), but passes the new world to `prepare` first.
    pub(crate) fn run_watched(&self, keep: KeptEvents, prepare: impl FnOnce(&World)) -> SwarmReport {
        self.run_beside(keep, |world| {
            prepare(world);
            None
        })
    }

    /// Like [`run_watched`](Self::run_watched). If `prepare` returns a task, the world lasts until that has ended too.
    pub(crate) fn run_beside(
        &self,
        keep: KeptEvents,
        prepare: impl FnOnce(&World) -> Option<JoinHandle<()>>,
    ) -> SwarmReport {
        let mut config = WorldConfig { keep, ..self.config.clone() };
        if let Some(stress) = self.stress {
            stress.configure(self.seed, &mut config);
        }
        let world = World::with(self.seed, config);
        let task = prepare(&world);
        let outcome = catching(&world, || self.run_and_check(&world, task));
        let report = SwarmReport {
            kinds: self.plan.kinds.clone(),
            final_faults: (self.mode == Mode::Liveness).then(|| self.final_faults.clone()),
            stress: self.stress,
            registers: *outcome.as_ref().unwrap_or(&RegisterCounters::default()),
            ..SwarmReport::of(&world, (self.config.voters, self.config.observers), outcome.err())
        };
        world.end();
        report
    }

    fn run_and_check(
        &self,
        world: &World,
        task: Option<JoinHandle<()>>,
    ) -> Result<RegisterCounters, Failure> {
        world.schedule(&self.plan);
        let working = self.workload.start(world, self.clients, self.work_until);
        match self.mode {
            _ if self.plan.exceeds_fault_tolerance() => world.run(self.check_after_losses(world)),
            Mode::Safety => world.run(self.check_safety(world)),
            Mode::Liveness => world.run(self.check_liveness(world, working)),
            Mode::Stress => {
                let missing = || Failure::Misused("a case in stress mode needs the key `stress`".to_owned());
                world.run(self.stress.ok_or_else(missing)?.check(world))
            }
        }??;
        task.map(|task| world.run(task)).transpose()?;
        if world.inner().checker().has_one_history() {
            world.check_registers()
        } else {
            Ok(RegisterCounters::default())
        }
    }

    /// Checks that a majority makes progress when it is healed after the fault phase, while everything else stays broken.
    async fn check_safety(&self, world: &World) -> Result<(), Failure> {
        if self.plan.has_mistakes() {
            write_at_each_server(world, self.until).await;
        }
        world.sleep_until(self.until).await;
        if world.counters().committed == 0 {
            // Servers configured with different voter lists may be unable to form a new ensemble, so finish their planned restarts.
            for fault in maintenance::remaining_restarts(self) {
                world.apply(fault);
            }
        }
        world.heal(&self.final_faults.core);
        world.demand_progress(&self.final_faults.core, self.recovery_limit).await?;
        self.check_serving(world, &self.final_faults.core).await
    }

    /// Checks the recipes of an ensemble whose `core` has made progress, and that it still does so after an idle time.
    async fn check_serving(&self, world: &World, core: &[ServerId]) -> Result<(), Failure> {
        world.check_queue(core).await;
        let members = contention::members_of_shards(&self.plan);
        if !members.is_empty() {
            world.check_shards(&members, core, self.recovery_limit).await;
        }
        if self.idle.is_zero() {
            return Ok(());
        }
        world.sleep(self.idle).await;
        world.demand_progress(core, self.recovery_limit).await
    }

    /// Checks that every acknowledged write survives on at least one disk, even though operators empty or
    /// replace data directories. Then checks that each ensemble with a quorum makes progress.
    async fn check_after_losses(&self, world: &World) -> Result<(), Failure> {
        let end = self.until + EXTRA_WORK_TIME / 2;
        write_at_each_server(world, end).await;
        world.sleep_until(self.until).await;
        world.heal(&self.final_faults.core);
        world.sleep_until(end).await;
        world.check_writes_served_or_kept().await?;
        match world.demand_progress_unless_lost(&self.final_faults.core, self.recovery_limit).await? {
            // The checks of recipes assume one history.
            Some(core) if world.inner().checker().has_one_history() => self.check_serving(world, &core).await,
            _ => Ok(()),
        }
    }

    /// Checks the liveness of a core that is healed after the fault phase, while everything else is permanently broken.
    async fn check_liveness(&self, world: &World, working: Vec<JoinHandle<()>>) -> Result<(), Failure> {
        let final_faults = &self.final_faults;
        world.sleep_until(self.until).await;
        world.heal_but_keep_other_losses(&final_faults.core);
        if final_faults.shape != CoreShape::Clique {
            // The final faults may leave only one server that can reach a quorum. Let the core catch up first, so that
            // this server has all acknowledged writes. Without the newest history, it may never be elected. (SCN-35)
            world.demand_progress(&final_faults.core, self.recovery_limit).await?;
        }
        final_faults.apply_to(world);
        world.demand_next_writes(self.clients, self.workload.session_timeout).await?;
        world.demand_liveness(&final_faults.core, working, self.recovery_limit).await
    }
}

/// Starts the writers once the first faults have created their client processes, whose numbers the plan has fixed.
async fn write_at_each_server(world: &World, end: Time) {
    world.sleep(Duration::from_millis(1)).await;
    world.write_at_each_server(end);
}

/// Selects a random majority of the voters, all of them from `intact`.
fn draw_core(rng: &mut SeededRng, topology: &Topology, intact: Vec<ServerId>) -> Vec<ServerId> {
    let mut core = intact;
    while core.len() > topology.voters.len() / 2 + 1 {
        let index = usize::try_from(rng.below(core.len() as u64)).unwrap_or(0);
        core.swap_remove(index);
    }
    core.sort_unstable();
    core
}

pub(crate) fn draw_config(rng: &mut SeededRng) -> WorldConfig {
    const VOTERS: [u64; 10] = [1, 2, 3, 3, 3, 3, 4, 5, 5, 7];
    let voters = VOTERS.get(usize::try_from(rng.below(10)).unwrap_or(0)).copied().unwrap_or(3);
    let observers = if rng.chance(1, 3) { 1 + rng.below(2) } else { 0 };
    WorldConfig {
        voters,
        observers,
        timing: Timing { container_grace: Duration::from_millis(rng.below(2_000)), ..Timing::default() },
        limits: draw_limits(rng),
        disk_latency: Latency {
            min: Duration::from_micros(rng.below(1_000)),
            spread: Duration::from_micros(1 << rng.below(16)),
            ..Latency::default()
        },
        work_time: Duration::from_micros(if rng.chance(1, 4) { 1 << rng.below(4) } else { 0 }),
        files: draw_files(rng),
        client_latency: Latency { spread: Duration::from_micros(1 << rng.below(15)), ..Latency::default() },
        time_limit: Duration::from_secs(4 * 3_600),
        ..WorldConfig::default()
    }
}

fn draw_files(rng: &mut SeededRng) -> StorageConfig {
    StorageConfig {
        loss: if rng.chance(1, 2) { DiskLoss::Ordered } else { DiskLoss::Adversarial },
        recovery: RecoveryPolicy::Resynchronise,
        segment_len: 4096 << rng.below(8),
        preallocate: 512 << rng.below(6),
        reserve: if rng.chance(1, 2) { 0 } else { 4096 << rng.below(4) },
        snapshots_kept: 1 + usize::try_from(rng.below(3)).unwrap_or(0),
    }
}

/// Draws random limits. Tiny limits expose rare cases much sooner than long runs do.
fn draw_limits(rng: &mut SeededRng) -> Limits {
    let mut limits = Limits::default();
    if rng.chance(1, 4) {
        limits.answers_len = 128 << rng.below(7);
    }
    if rng.chance(1, 2) {
        limits.log_window = 1 << rng.below(5);
    }
    if rng.chance(1, 2) {
        limits.snapshot_every = 1 << rng.below(7);
    }
    if rng.chance(1, 4) {
        limits.snapshot_len = 256 << rng.below(10);
    }
    if rng.chance(1, 2) {
        limits.snapshot_chunk = 16 << rng.below(9);
    }
    if rng.chance(1, 4) {
        limits.last_counter = 3 + u32::try_from(rng.below(200)).unwrap_or(0);
    }
    if rng.chance(1, 4) {
        limits.outstanding = 1 << rng.below(4);
    }
    if rng.chance(1, 3) {
        limits.remembered_changes = usize::try_from(rng.below(20)).unwrap_or(0);
    }
    if rng.chance(1, 4) {
        limits.data_len = 100;
    }
    if rng.chance(1, 4) {
        limits.answer_work = 1 + rng.below(50);
    }
    if rng.chance(1, 3) {
        limits.deletions_per_step = 1 + usize::try_from(rng.below(3)).unwrap_or(0);
    }
    limits
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn panic_in_a_world_is_reported_as_its_failure() {
        let swarm = Swarm { fault_duration: Duration::from_secs(1), ..Swarm::default() };
        let report = swarm.case(3).run_watched(KeptEvents::Nothing, |world| {
            let later = world.clone();
            drop(world.spawn(async move {
                later.sleep(Duration::from_secs(1)).await;
                panic!("planted");
            }));
        });
        let at = Time::from_millis(1_000);
        assert_eq!(report.failure, Some(Failure::Panicked { at, what: "planted".to_owned() }));
        assert_eq!(report.seed, 3);
    }
}
