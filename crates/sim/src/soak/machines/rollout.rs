//! An operator who gives the servers one release after the other, and the clients of these releases.
//!
//! A *calm* world has no faults, and the operator waits for each server. There no server may stop, and each release must take
//! effect. Under faults, an old program may have been away when a new command was committed. It then stops, and gets the new one.
//!
//! Only calm worlds have the [other kinds](ReleaseKind) of releases. A fault could bring back a disk that needs the dropped code, or
//! leave a diverged server without a quorum to compare with.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use quorate::client::ClientOptions;
use quorate::machine::MachineStatus;
use quorate::peer::Limits;
use quorate::types::{SeededRng, ServerId, Time};

use super::release::{Caller, Release, ReleaseKind, fail};
use super::{NAME, ballast};
use crate::soak::draws::DrawnSettings;
use crate::{Case, CoveragePoint, FinalFaults, Latency, Plan, Process, SimServer, Swarm, SwarmReport, World};

/// How many processes send commands.
const SENDERS: usize = 3;

/// How long a server may take to serve in a calm world, and a release to take effect.
pub(super) const PATIENCE: Duration = Duration::from_secs(30);

type Condition<'a> = &'a (dyn Fn(&MachineStatus) -> bool + Sync);

#[derive(Clone)]
struct Rollout {
    world: World,
    releases: Arc<[Release]>,
    /// For each server, the index of its release.
    running: Arc<Mutex<Vec<usize>>>,
    is_calm: bool,
}

impl Swarm {
    /// Rolls out `releases`. With `draws_settings`, the servers also have the optional settings of the seed.
    pub(super) fn run_releases(&self, seed: u64, releases: &[Release], draws_settings: bool) -> SwarmReport {
        let mut case = self.case(seed);
        let mut rng = SeededRng::seed_from_u64(seed ^ 0x436f_7069_6573);
        let draw_copies = |release: Release| Release {
            machines: if rng.chance(1, 2) { release.machines.with_second_copies() } else { release.machines },
            ..release
        };
        let is_calm = releases.len() > 1 && seed.is_multiple_of(3);
        let is_possible = |release: &&Release| match release.kind {
            ReleaseKind::Ordinary => true,
            ReleaseKind::DropsOldCode => is_calm,
            ReleaseKind::Diverges => is_calm && case.config.voters >= 3,
        };
        let releases: Arc<[_]> = releases.iter().filter(is_possible).cloned().map(draw_copies).collect();
        let limits = &mut case.config.limits;
        limits.data_len = Limits::default().data_len;
        if releases.iter().any(|release| release.has_ballast) {
            ballast::lift_limits(limits);
        }
        if releases.iter().any(|release| release.kind == ReleaseKind::DropsOldCode) {
            limits.log_window = limits.log_window.min(16);
            limits.snapshot_every = limits.snapshot_every.min(128);
            // With large files, as in production, the storage keeps the entries that need the old code.
            case.config.files.segment_len = 64 << 20;
        }
        if is_calm {
            let final_faults = FinalFaults::healed((1..=case.config.voters).map(ServerId::new).collect());
            case = Case { plan: Plan::default(), final_faults, until: Time::from_millis(2_000), ..case };
            // The clients of a calm world never stop, so an idle time would be up to two hours under load.
            case.idle = Duration::ZERO;
            // Under this load, a server with a slow disk never catches up, so the operator would wait for ever.
            case.config.disk_latency = Latency::default();
        }
        if draws_settings && is_calm {
            DrawnSettings::of(seed).unwrap_or_default().configure(&mut case);
        } else if draws_settings {
            case = case.with_drawn_settings();
        }
        let faults_end = case.until;
        let work_end = if is_calm { Time::from_micros(u64::MAX) } else { case.work_until };
        case.run_beside(self.keep, |world| {
            let running = Arc::new(Mutex::new(vec![0; world.servers().len()]));
            let rollout = Rollout { world: world.clone(), releases: releases.clone(), running, is_calm };
            releases.first().inspect(|first| world.set_machines(&first.machines));
            Some(world.spawn(rollout.run(faults_end, work_end)))
        })
    }
}

impl Rollout {
    async fn run(self, faults_end: Time, work_end: Time) {
        let world = &self.world;
        let servers = self.world.servers();
        let mut rng = self.world.fork_rng();
        // The plan has fixed the numbers of the first processes.
        world.sleep(Duration::from_millis(2)).await;
        for process in [(); SENDERS].map(|()| world.process()) {
            drop(process.spawn(self.clone().send_until(process.clone(), work_end)));
        }
        let restarts = (servers.len() * self.releases.len()) as u64;
        let longest_pause = if self.is_calm { 500_000 } else { faults_end.as_micros() / restarts.max(1) };
        for (index, release) in self.releases.iter().enumerate() {
            match release.kind {
                ReleaseKind::Ordinary => {}
                ReleaseKind::DropsOldCode => {
                    let is_free = |it: &MachineStatus| it.oldest_version == release.version;
                    self.demand("old code is still needed", Some(&is_free)).await;
                }
                ReleaseKind::Diverges => {
                    let server = servers.get(rng.below(servers.len() as u64) as usize);
                    if let (Some(server), Some(before)) = (server, self.releases.get(index.wrapping_sub(1))) {
                        self.try_faulty(server, release, before).await;
                    }
                    continue;
                }
            }
            world.lock().newer_program = (!self.is_calm && index > 0).then(|| release.machines.clone());
            for machine in world.lock().machines.values_mut() {
                machine.has_newer_program = false;
            }
            for place in shuffled(if index > 0 { servers.len() } else { 0 }, &mut rng) {
                world.sleep(Duration::from_micros(rng.below(longest_pause))).await;
                let Some(server) = servers.get(place) else { continue };
                world.with_machine(server.id(), |machine| machine.has_newer_program = true);
                let only_hashed = ballast::only_hashed();
                server.set_machines(&release.machines);
                self.running.lock().splice(place..=place, [index]);
                self.demand("not all servers serve", None).await;
                if ballast::only_hashed() > only_hashed {
                    world.inner().coverage.sometimes(CoveragePoint::StartOnlyHashes);
                }
            }
            let what = format!("version {:?} is not in effect", release.version);
            self.demand(&what, Some(&|it| it.version == release.version)).await;
            if release.kind == ReleaseKind::DropsOldCode {
                self.restart_all_and_empty_one(&mut rng).await;
            }
            world.sleep(Duration::from_micros(rng.below(2 * longest_pause))).await;
        }
    }

    /// Starts a server three times with a release whose state differs. It must stop each time, and never be ready.
    async fn try_faulty(&self, server: &SimServer, faulty: &Release, before: &Release) {
        let world = &self.world;
        self.demand("no command was executed", Some(&|it| it.commands > 0)).await;
        server.crash();
        world.with_machine(server.id(), |machine| machine.has_faulty_program = true);
        server.set_machines(&faulty.machines);
        for start in 1..=3 {
            server.restart();
            let limit = world.now() + PATIENCE;
            while let Some(node) = server.node() {
                if world.now() > limit || node.is_ready().await == Ok(true) {
                    return fail(
                        world,
                        format!(
                            "S{} has diverged, but is ready or keeps running after start {start}",
                            server.id()
                        ),
                    );
                }
                world.sleep(Duration::from_millis(5)).await;
            }
        }
        world.with_machine(server.id(), |machine| machine.has_faulty_program = false);
        server.set_machines(&before.machines);
        server.restart();
        self.demand("not all servers serve", None).await;
    }

    /// Restarts all servers, and empties one if the others are a quorum without it. They restart at once, because the next snapshot
    /// purges the log again.
    async fn restart_all_and_empty_one(&self, rng: &mut SeededRng) {
        let servers = self.world.servers();
        let voters = self.world.inner().config.voters;
        for server in servers.iter() {
            server.crash();
        }
        let mut others = shuffled(servers.len(), rng).into_iter().filter_map(|at| servers.get(at));
        others.find(|server| voters >= 3 || server.id().number() > voters).inspect(|it| it.wipe_disk());
        for server in servers.iter() {
            server.restart();
        }
        self.demand("not all servers serve without the old code", None).await;
    }

    /// In a calm world, waits until all servers serve, and their machines fulfil the condition if one is given.
    async fn demand(&self, what: &str, condition: Option<Condition<'_>>) {
        let limit = self.world.now() + PATIENCE;
        while self.is_calm && !(self.all_serve() && self.all_fulfil(condition).await) {
            if self.world.now() > limit {
                return fail(&self.world, format!("in a rollout without faults, {what} after {PATIENCE:?}"));
            }
            self.world.sleep(Duration::from_millis(20)).await;
        }
    }

    fn all_serve(&self) -> bool {
        let checker = self.world.inner().checker();
        checker.with_cluster(|all| {
            all.servers.values().all(|it| it.status.as_ref().is_some_and(|it| it.serving))
        })
    }

    async fn all_fulfil(&self, condition: Option<Condition<'_>>) -> bool {
        let Some(condition) = condition else { return true };
        let nodes: Vec<_> = self.world.lock().machines.values().map(|machine| machine.node.clone()).collect();
        for node in nodes {
            let Some(node) = node else { return false };
            let Ok(machines) = node.machines().await else { return false };
            if let Some(cause) = machines.iter().find_map(|it| it.second_copy_failure.clone()) {
                fail(&self.world, cause);
            }
            if !machines.iter().filter(|it| it.name == NAME).all(condition) {
                return false;
            }
        }
        true
    }

    /// Makes calls in one session after the other, each time as the program of a random server.
    async fn send_until(self, process: Process, end: Time) {
        let mut rng = self.world.fork_rng();
        let world = self.world;
        while world.now() < end {
            let options = ClientOptions { session_timeout: Duration::from_secs(2), ..world.client_options() };
            let client = process.client_with(options).with_timeout(Duration::from_secs(3));
            let running = self.running.lock().clone();
            let index = running.get(rng.below(running.len() as u64) as usize);
            let Some(release) = index.and_then(|index| self.releases.get(*index)) else { return };
            (release.call)(Caller {
                world: world.clone(),
                client,
                rng: rng.fork(),
                is_mixed: self.releases.len() > 1,
            })
            .await;
        }
    }
}

pub(super) fn shuffled(len: usize, rng: &mut SeededRng) -> Vec<usize> {
    let mut places: Vec<_> = (0..len).collect();
    places.sort_by_cached_key(|_| rng.next_u64());
    places
}
