//! Worlds that test the comparison of the machines. Each server takes from milliseconds to minutes to hash and encode its state.
//!
//! An operator starts servers with a diverged build, and meanwhile changes the voters or restarts other servers. The healthy voters
//! remain a quorum, unless one of them is down while the diverged one starts. No healthy server may halt, which the invariant `NodeRuns` checks.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::future::try_join;
use serde::{Deserialize, Serialize};

use quorate::machine::{Context, Machine, Machines};
use quorate::peer::{Ensemble, EnsembleProblem, MemberChange};
use quorate::types::{SeededRng, ServerId};

use super::NAME;
use super::release::fail;
use super::rollout::shuffled;
use crate::soak::draws::DrawnSettings;
use crate::{CoveragePoint, Process, SimServer, Swarm, SwarmReport, World, WorldConfig};

/// How much longer than the leader the others may take for a task, before a comparison times out for the first time.
const TIMEOUT: Duration = Duration::from_secs(60);

/// How long elections, synchronisations and membership changes may take.
const PATIENCE: Duration = Duration::from_secs(30);

const OBSERVERS: u64 = 2;

/// How many transactions make a snapshot due.
const SNAPSHOT_EVERY: u32 = 16;

type Servers = BTreeSet<ServerId>;

#[derive(Clone, Default, Serialize, Deserialize)]
struct Count {
    executed: u64,
}

/// A build whose state differs from that of `Count`, whether it reads the log or a snapshot. Its replies are the same, so only a
/// comparison of the whole states can find it.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Forgetful<const VERSION: u16> {
    #[serde(skip_deserializing)]
    executed: u64,
}

struct Operator {
    world: World,
    /// The longest time that any server takes for one task.
    longest_task: Duration,
    commands_pause: Arc<AtomicBool>,
}

impl Swarm {
    pub(super) fn run_comparisons(&self, seed: u64) -> SwarmReport {
        let mut rng = SeededRng::seed_from_u64(seed ^ 0x436f_6d70_6172_6500);
        let voters = if rng.chance(2, 3) { 3 } else { 5 };
        let time_limit = Duration::from_secs(4 * 3_600);
        let mut config = WorldConfig {
            voters,
            observers: OBSERVERS,
            keep: self.keep,
            time_limit,
            ..WorldConfig::default()
        };
        config.limits.snapshot_every = SNAPSHOT_EVERY.into();
        if rng.chance(1, 4) {
            config.limits.last_counter = 3 << rng.below(6);
        }
        let world = World::with(seed, config);
        let settings = DrawnSettings::of(seed).unwrap_or_default();
        for server in world.servers().iter().map(SimServer::id) {
            world.with_machine(server, |machine| machine.settings = settings.of_server(server.number()));
        }
        let operator = Operator {
            longest_task: draw_task_times(&world, &mut rng),
            world: world.clone(),
            commands_pause: Arc::default(),
        };
        let story = async {
            if let Err(what) = operator.run(&mut rng).await {
                fail(&world, what);
            }
        };
        let report = SwarmReport::of_story(&world, (voters, OBSERVERS), story);
        world.end();
        report
    }
}

/// Gives each server its times for hashing and encoding, and returns the longest. Most servers of a world are about equally fast.
fn draw_task_times(world: &World, rng: &mut SeededRng) -> Duration {
    let usual = rng.below(17);
    let mut longest = Duration::ZERO;
    for server in world.servers() {
        let scale = if rng.chance(1, 3) { rng.below(usual + 1) } else { usual };
        let hashing = (1 << scale) + rng.below(1 << scale);
        let times = (Duration::from_millis(hashing), Duration::from_millis(hashing + rng.below(hashing)));
        world.with_machine(server.id(), |machine| machine.task_times = Some(times));
        longest = longest.max(times.1);
    }
    longest
}

impl Operator {
    async fn run(&self, rng: &mut SeededRng) -> Result<(), String> {
        self.world.set_machines(&healthy_build());
        self.await_all_ready().await?;
        let process = self.world.process();
        let pause = Arc::clone(&self.commands_pause);
        drop(process.spawn(send_commands(
            self.world.clone(),
            process.clone(),
            self.command_interval(),
            pause,
        )));
        self.demand("no command was executed", TIMEOUT, async || self.all_have_executed().await).await?;
        for _ in 0..if self.longest_task < PATIENCE { 3 } else { 1 } {
            self.try_diverged_build(rng).await?;
        }
        self.demand_snapshots().await
    }

    /// Starts one server or two observers with a diverged build, disturbs their comparison, and then restores the healthy build.
    async fn try_diverged_build(&self, rng: &mut SeededRng) -> Result<(), String> {
        let world = &self.world;
        let voters = self.voters().await;
        let mut candidates = self.shuffled_servers(rng);
        let count = if rng.chance(1, 3) { 2 } else { 1 };
        if count > 1 {
            candidates.retain(|server| !voters.contains(server));
        }
        let diverged: Servers = candidates.into_iter().take(count).collect();
        let build = match rng.chance(1, 2) {
            true => Machines::new().with::<Forgetful<1>>(NAME),
            false => Machines::new().with::<Forgetful<2>>(NAME),
        };
        let is_decisive = voters.len() == 3 && diverged.is_subset(&voters) && 6 * self.longest_task < TIMEOUT;
        let absent = voters.difference(&diverged).min_by_key(|_| rng.next_u64());
        let absent = match absent {
            Some(server) if is_decisive && rng.chance(1, 2) => Some(self.server(*server)),
            _ => None,
        };
        if let Some(server) = &absent {
            server.crash();
        }
        self.install(&diverged, &build, true);
        if let Some(absent) = absent {
            world.sleep(PATIENCE).await;
            // A server that misses over 1,024 epochs needs a snapshot, which the others cannot verify without it.
            self.commands_pause.store(self.has_tiny_epochs(), Ordering::Relaxed);
            world.sleep(TIMEOUT).await;
            self.commands_pause.store(false, Ordering::Relaxed);
            for server in &diverged {
                if self.is_ready(*server).await {
                    return Err(format!(
                        "S{server} has diverged, but is ready while S{} is down",
                        absent.id()
                    ));
                }
            }
            absent.restart();
        }
        try_join(self.demand_halts(&diverged), self.disturb(&diverged, rng)).await?;
        self.install(&diverged, &healthy_build(), false);
        world.sleep(self.poll_interval()).await;
        self.await_all_ready().await?;
        // A change outlasts a call that times out. It could otherwise make a quorum of the servers that diverge next.
        self.demand("a membership change has not ended", self.time_for_comparisons(), async || {
            self.has_fixed_members()
        })
        .await
    }

    fn install(&self, servers: &Servers, build: &Machines, is_faulty: bool) {
        for server in servers.iter().map(|server| self.server(*server)) {
            server.crash();
            self.world.with_machine(server.id(), |machine| machine.has_faulty_program = is_faulty);
            server.set_machines(build);
            server.restart();
        }
    }

    /// Changes the voters or restarts a healthy server, up to three times.
    async fn disturb(&self, diverged: &Servers, rng: &mut SeededRng) -> Result<(), String> {
        let longest_pause = self.longest_task.min(PATIENCE / 3) + Duration::from_millis(100);
        for _ in 0..rng.below(4) {
            self.world.sleep(Duration::from_micros(rng.below(longest_pause.as_micros() as u64))).await;
            let voters = self.voters().await;
            self.demand("not all healthy servers are synced", PATIENCE, async || self.are_synced(diverged))
                .await?;
            let mut servers = self.shuffled_servers(rng);
            let is_quorum_without = |others: &Servers, voters: &Servers| {
                2 * voters.iter().filter(|it| !diverged.contains(it) && !others.contains(it)).count()
                    > voters.len()
            };
            if rng.chance(1, 2) {
                let new: Servers = servers.iter().copied().take(voters.len()).collect();
                // The leader delays a change that would let unverified servers outvote the others.
                self.change_voters(&new).await;
                continue;
            }
            servers.retain(|it| !diverged.contains(it) && is_quorum_without(&Servers::from([*it]), &voters));
            let leader = self.world.leader().await.id();
            if servers.contains(&leader) && rng.chance(2, 3) {
                self.server(leader).bounce();
            } else if let Some(server) = servers.first() {
                self.server(*server).bounce();
            }
        }
        Ok(())
    }

    /// Requests a change, and waits for its result. It is rejected if a new voter has halted.
    async fn change_voters(&self, voters: &Servers) {
        let observers = self.world.servers().into_iter().map(|it| it.id()).filter(|it| !voters.contains(it));
        let members = Ensemble::majority(voters.iter().copied()).with_observers(observers);
        let process = self.world.process();
        let client = process.client_with(self.world.superuser_options()).with_timeout(TIMEOUT + PATIENCE);
        let _may_fail = client.change_members(MemberChange::replace_all(members)).await;
        process.kill();
    }

    /// Demands that these servers are never ready, and that they halt unless comparisons keep timing out.
    async fn demand_halts(&self, diverged: &Servers) -> Result<(), String> {
        let world = &self.world;
        let began = self.world.now();
        while diverged.iter().any(|server| self.server(*server).is_running()) {
            let waited = world.now().since(began);
            for server in diverged {
                if self.is_ready(*server).await {
                    return Err(format!("S{server} has diverged, but is ready after {waited:?}"));
                }
            }
            if self.reports_timeouts().await {
                return Ok(());
            }
            if waited > self.time_for_comparisons() {
                return Err(format!(
                    "the diverged servers {diverged:?} have not all halted after {waited:?}"
                ));
            }
            world.sleep(self.poll_interval()).await;
        }
        Ok(())
    }

    /// Demands a new snapshot from each server, unless comparisons keep timing out.
    async fn demand_snapshots(&self) -> Result<(), String> {
        let before = self.newest_snapshots();
        let is_done = async || {
            self.newest_snapshots().iter().zip(&before).all(|(now, before)| now > before)
                || self.reports_timeouts().await
        };
        self.demand(
            "a server has saved no snapshot, and no problem is reported",
            self.time_for_comparisons(),
            is_done,
        )
        .await
    }

    async fn await_all_ready(&self) -> Result<(), String> {
        for server in self.world.servers().iter().map(SimServer::id) {
            let what = format!("S{server} is healthy, but not ready");
            self.demand(&what, self.time_for_comparisons(), async || self.is_ready(server).await).await?;
        }
        Ok(())
    }

    /// Demands a condition within `limit`. Tiny epochs can end faster than a learner joins, so the commands that use them up pause
    /// before it fails.
    async fn demand(&self, what: &str, limit: Duration, holds: impl AsyncFn() -> bool) -> Result<(), String> {
        let mut is_met = self.within(limit, &holds).await;
        if !is_met && self.has_tiny_epochs() {
            self.commands_pause.store(true, Ordering::Relaxed);
            is_met = self.within(limit, &holds).await;
            self.commands_pause.store(false, Ordering::Relaxed);
        }
        is_met.ok_or_else(|| format!("{what} after {limit:?}"))
    }

    fn has_tiny_epochs(&self) -> bool {
        self.world.inner().config.limits.last_counter < u32::MAX
    }

    async fn within(&self, limit: Duration, holds: &impl AsyncFn() -> bool) -> bool {
        let deadline = self.world.now() + limit;
        while !holds().await {
            if self.world.now() > deadline {
                return false;
            }
            self.world.sleep(self.poll_interval()).await;
        }
        true
    }

    /// Returns enough time for the tasks that are running, and for several comparisons that time out.
    fn time_for_comparisons(&self) -> Duration {
        5 * (self.longest_task + TIMEOUT)
    }

    /// Returns an interval at which a snapshot is due about once for each task.
    fn command_interval(&self) -> Duration {
        (self.longest_task / SNAPSHOT_EVERY).clamp(Duration::from_millis(20), Duration::from_secs(2))
    }

    fn poll_interval(&self) -> Duration {
        self.command_interval() / 4
    }
}

/// What the operator can see.
impl Operator {
    fn server(&self, server: ServerId) -> SimServer {
        self.world.server(server.number())
    }

    fn shuffled_servers(&self, rng: &mut SeededRng) -> Vec<ServerId> {
        let places = shuffled(self.world.servers().len(), rng);
        places.into_iter().map(|place| ServerId::new(place as u64 + 1)).collect()
    }

    async fn voters(&self) -> Servers {
        let status = self.world.leader().await.status();
        status
            .iter()
            .flat_map(|it| it.members.voters().iter().map(|voter| voter.server).collect::<Vec<_>>())
            .collect()
    }

    /// Returns whether there is a leader, and no membership change is in progress.
    fn has_fixed_members(&self) -> bool {
        let leader = self.world.current_leader().and_then(|leader| leader.status());
        leader.is_some_and(|status| status.next_members.is_none())
    }

    /// Returns whether there is a leader, with which all servers but these are synced.
    fn are_synced(&self, except: &Servers) -> bool {
        let Some(leader) = self.world.current_leader().and_then(|leader| leader.status()) else {
            return false;
        };
        let follows = |server: &SimServer| {
            server.status().is_some_and(|it| it.leader == Some(leader.server) && it.epoch == leader.epoch)
        };
        self.world.servers().iter().all(|server| except.contains(&server.id()) || follows(server))
    }

    async fn is_ready(&self, server: ServerId) -> bool {
        let Some(node) = self.server(server).node() else { return false };
        node.is_ready().await == Ok(true)
    }

    async fn all_have_executed(&self) -> bool {
        for node in self.world.servers().iter().filter_map(SimServer::node) {
            if !node.machines().await.is_ok_and(|machines| machines.iter().any(|it| it.commands > 0)) {
                return false;
            }
        }
        true
    }

    /// Returns whether the leader reports that comparisons time out, which only tasks of over a minute can explain.
    async fn reports_timeouts(&self) -> bool {
        let Some(node) = self.world.current_leader().and_then(|leader| leader.node()) else { return false };
        let is_timeout =
            |problem: &EnsembleProblem| matches!(problem, EnsembleProblem::ComparisonsTimeOut { .. });
        let is_reported =
            self.longest_task > TIMEOUT && node.problems().await.is_ok_and(|all| all.iter().any(is_timeout));
        if is_reported {
            self.world.inner().coverage.sometimes(CoveragePoint::ComparisonsTimeOut);
        }
        is_reported
    }

    /// Returns the file name of each server's newest snapshot. These names sort by their zxids.
    fn newest_snapshots(&self) -> Vec<Option<String>> {
        let is_snapshot = |name: &String| name.starts_with("snapshot-") && !name.contains('.');
        let newest = |files: Vec<String>| files.into_iter().filter(is_snapshot).max();
        self.world.lock().machines.values().map(|machine| newest(machine.disk.files())).collect()
    }
}

fn healthy_build() -> Machines {
    Machines::new().with::<Count>(NAME)
}

async fn send_commands(world: World, process: Process, interval: Duration, pause: Arc<AtomicBool>) {
    loop {
        let client = process.client();
        while !client.state().is_final() {
            if !pause.load(Ordering::Relaxed) {
                let _may_fail = client.machine::<Count>(NAME).send(()).await;
            }
            world.sleep(interval).await;
        }
    }
}

impl Machine for Count {
    type Command = ();
    type Reply = ();
    type Query = ();
    type Answer = ();

    fn apply(&mut self, (): (), _: &Context) {
        self.executed += 1;
    }

    fn query(&self, (): ()) {}
}

impl<const VERSION: u16> Machine for Forgetful<VERSION> {
    const VERSION: u16 = VERSION;
    const OLDEST_VERSION: u16 = 1;
    type Command = ();
    type Reply = ();
    type Query = ();
    type Answer = ();

    fn apply(&mut self, (): (), _: &Context) {}

    fn query(&self, (): ()) {}
}
