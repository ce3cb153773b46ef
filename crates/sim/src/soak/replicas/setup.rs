//! What a seed draws before its world starts.

use std::time::Duration;

use quorate::peer::Limits;
use quorate::types::SeededRng;

use super::draws::{millis, pick, seconds};
use super::workers::Profile;
use crate::disk::DiskLoss;
use crate::world::host::{Addresses, Conditions};
use crate::{Latency, Rate, StorageConfig, WorldConfig};

/// The number of replicas in a large service.
const FLEET: usize = 20;

/// The domain of the second service.
pub(super) const NEIGHBOUR: &str = "neighbour";

/// The number of remote workers in a world that has any.
const WORKERS: usize = 4;

pub(super) struct WorldSetup {
    pub(super) config: WorldConfig,
    pub(super) conditions: Conditions,
    /// The service, and perhaps a neighbour that has the same secret and its own seeds.
    pub(super) services: Vec<Setup>,
}

/// How a service is deployed.
#[derive(Clone, Debug)]
pub(super) struct Setup {
    /// The name that resolves to all its replicas.
    pub(super) domain: &'static str,
    pub(super) replicas: usize,
    pub(super) voters: usize,
    /// Whether a replica keeps its directory when its process ends.
    pub(super) has_disks: bool,
    /// Whether a replica's address is the name of its host, and not its IP address.
    pub(super) uses_host_names: bool,
    /// The distance between the numbers in the names of two hosts that start one after the other, modulo 97.
    pub(super) name_step: usize,
    /// Whether the ensemble has a name.
    pub(super) is_named: bool,
    pub(super) uses_tls: bool,
    /// The number of zones, or 0 if the replicas name none.
    pub(super) zones: usize,
    pub(super) replace_after: Option<Duration>,
    /// Whether replicas that start after the first write must not found an ensemble.
    pub(super) forbids_second_founding: bool,
    /// How often the operator asks a starting replica whether it is ready.
    pub(super) probe_period: Duration,
    pub(super) session_timeout: Duration,
    /// The number of transactions between two snapshots, if it is not the default.
    snapshot_every: Option<u64>,
    pub(super) uses_recipes: bool,
    pub(super) has_random_clients: bool,
    /// Whether no random faults happen.
    pub(super) is_calm: bool,
    /// The number of the operator's steps.
    pub(super) steps: u64,
    /// Whether each replica runs a whole service.
    pub(super) is_whole: bool,
    /// How long such a service serves after its readiness has ended.
    pub(super) drain_pause: Duration,
    /// Whether its job fails from time to time.
    pub(super) job_fails: bool,
    /// Whether it has a machine, and its server is in an HTTP port.
    pub(super) is_web_service: bool,
    pub(super) ends_previous_session: bool,
    pub(super) has_crash_loops: bool,
    pub(super) extra: Option<Extra>,
    pub(super) worker_port: WorkerPort,
    pub(super) workers: Vec<Profile>,
}

/// Where the replicas accept remote workers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum WorkerPort {
    /// The port of the servers, with a secret.
    Shared,
    /// The same inside an HTTP port.
    Http,
    /// A second port, without a secret.
    Open,
}

/// What only a share of the worlds has, because it makes them slower.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Extra {
    /// The replicas use `shared_client` and a queue, and their hosts hang at times.
    Handlers,
    /// A whole service gets uploads through `drain_layer`. At the end, all replicas stop together and save their shards.
    Drains,
    /// A whole service has a consumer, a periodic job and a registry.
    SupervisedWork,
}

impl WorldSetup {
    pub(super) fn draw(rng: &mut SeededRng) -> Self {
        let has_neighbour = rng.chance(1, 9);
        let is_named = rng.chance(1, 3);
        let uses_tls = rng.chance(1, 16);
        let mut services = vec![Setup { is_named, uses_tls, ..Setup::draw(rng) }];
        if has_neighbour {
            let (replicas, voters) = pick(rng, [(2, 1), (3, 3)]);
            let small = Setup {
                replicas,
                voters,
                uses_recipes: false,
                has_random_clients: false,
                ..Setup::draw(rng)
            };
            services.push(Setup { domain: NEIGHBOUR, is_named, uses_tls, ..small });
            for service in services.iter_mut() {
                service.uses_host_names &= rng.chance(1, 4);
            }
        }
        let addresses = pick(rng, [Addresses::New, Addresses::Kept, Addresses::Reused]);
        let conditions = Conditions {
            tick: millis(pick(rng, [5, 20, 50, 50, 50, 50, 50, 50])),
            addresses: if has_neighbour { Addresses::Reused } else { addresses },
            name_latency: millis(if rng.chance(1, 6) { pick(rng, [30, 400, 2_500]) } else { 0 }),
            // An outdated record of a reused address makes a seed lead to the neighbour.
            name_lag: millis(if rng.chance(1, if has_neighbour { 2 } else { 8 }) {
                pick(rng, [200, 2_000])
            } else {
                0
            }),
            machines_vanish: rng.chance(1, 3),
            has_clients_runtime: false,
        };
        let loss = pick(rng, [DiskLoss::Ordered, DiskLoss::Adversarial]);
        let mut disk_latency =
            Latency { spread: Duration::from_micros(1 << rng.below(15)), ..Latency::default() };
        // The tail of a slow disk lasts long enough to be a hang, and a calm world promises that there is no fault.
        if disk_latency.spread > millis(3) && services.iter().any(|setup| setup.is_calm) {
            disk_latency.tail = Rate::NEVER;
        }
        let config = WorldConfig {
            disk_latency,
            files: StorageConfig { loss, ..StorageConfig::default() },
            time_limit: Duration::from_secs(3_600),
            ..WorldConfig::without_servers()
        };
        for setup in services.iter_mut().take(1).filter(|setup| setup.replace_after.is_some()) {
            setup.is_whole = rng.chance(2, 5);
            setup.drain_pause = millis(pick(rng, [0, 500, 2_000, 6_000]));
            setup.job_fails = rng.chance(1, 2);
        }
        if let [setup] = services.as_mut_slice() {
            setup.is_web_service = rng.chance(1, 3) && setup.is_whole;
            setup.ends_previous_session = rng.chance(2, 3) && setup.is_whole;
            setup.has_crash_loops = rng.chance(1, 3) && setup.has_disks;
            // Such a world costs as much as many others. With one voter, it would mostly be excused for a split brain.
            if rng.chance(1, 80) && setup.voters > 1 {
                setup.replicas = FLEET;
                setup.steps = 1;
                setup.drain_pause = Duration::ZERO;
                setup.has_random_clients = false;
            }
        }
        Self { config, conditions, services }
    }

    /// Gives the first service the extra that suits it.
    pub(super) fn add_extra(&mut self) {
        if let Some(setup) = self.services.first_mut() {
            setup.extra = Some(if setup.is_whole { Extra::Drains } else { Extra::Handlers });
            self.conditions.has_clients_runtime = !setup.is_whole;
        }
    }

    pub(super) fn add_supervised_work(&mut self) {
        if let Some(setup) = self.services.first_mut()
            && setup.is_whole
        {
            setup.extra = Some(Extra::SupervisedWork);
        }
    }

    /// Gives the first service remote workers. Removes what costs much CPU time and makes no difference to them.
    pub(super) fn add_workers(&mut self, rng: &mut SeededRng) {
        let port = if rng.chance(2, 5) {
            pick(rng, [WorkerPort::Shared, WorkerPort::Http])
        } else {
            WorkerPort::Open
        };
        for setup in &mut self.services {
            setup.uses_tls = port != WorkerPort::Open;
            setup.worker_port = port;
            setup.is_whole = false;
            setup.is_web_service = false;
            setup.ends_previous_session = false;
            setup.uses_recipes = false;
            setup.has_random_clients = false;
            setup.steps = setup.steps.min(if setup.is_calm { 1 } else { 2 });
        }
        self.conditions.tick = millis(50);
        // A client cannot recognise a fresh DNS answer that leads to the neighbour, so there no answer is outdated.
        let may_lag = self.services.len() == 1;
        self.conditions.name_lag = millis(if may_lag { pick(rng, [0, 200, 2_000]) } else { 0 });
        if let Some(setup) = self.services.first_mut() {
            // Most faults of a single voter only excuse the workers.
            if setup.voters == 1 && rng.chance(3, 4) {
                setup.voters = 3;
            }
            setup.replicas = setup.replicas.clamp(setup.voters, setup.voters + 1);
            setup.workers = (0..WORKERS).map(|_| Profile::draw(rng, may_lag)).collect();
        }
    }
}

impl Setup {
    fn draw(rng: &mut SeededRng) -> Self {
        let voters = pick(rng, [1, 1, 1, 3, 3, 3, 3, 3, 3, 5]);
        let has_disks = rng.chance(1, 2);
        Self {
            domain: "app",
            replicas: (voters + pick(rng, [0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1, 1, 1, 1, 1, 2, 2, 3, 3, 6]))
                .min(9),
            voters,
            has_disks,
            uses_host_names: rng.chance(1, 3),
            name_step: pick(rng, [1, 37, 96]),
            is_named: false,
            uses_tls: false,
            zones: pick(rng, [0, 0, 0, 2, 3]),
            replace_after: {
                let delay = Duration::from_secs(pick(rng, [8, 20, 60]));
                (!has_disks || rng.chance(7, 8)).then_some(delay)
            },
            forbids_second_founding: rng.chance(1, 3),
            probe_period: millis(pick(rng, [25, 100, 500])),
            session_timeout: Duration::from_secs(pick(rng, [2, 4, 10])),
            snapshot_every: rng.chance(1, 3).then(|| 16 << rng.below(4)),
            uses_recipes: rng.chance(1, 4),
            has_random_clients: rng.chance(1, 6),
            is_calm: rng.chance(1, 2),
            steps: pick(rng, [1, 1, 1, 2, 2, 3]),
            is_whole: false,
            drain_pause: Duration::ZERO,
            job_fails: false,
            is_web_service: false,
            ends_previous_session: false,
            has_crash_loops: false,
            extra: None,
            worker_port: WorkerPort::Shared,
            workers: Vec::new(),
        }
    }

    #[cfg(feature = "axum-no-provider")]
    pub(super) fn is_in_http_port(&self) -> bool {
        self.is_web_service || self.worker_port == WorkerPort::Http
    }

    /// Returns the number of replicas up to which the operator scales.
    pub(super) const fn max_replicas(&self) -> usize {
        if self.replicas == FLEET { FLEET + 3 } else { 9 }
    }

    /// Returns how long the work for a shard may continue once the shard moves.
    pub(super) fn shard_grace(&self) -> Duration {
        if self.extra == Some(Extra::Drains) { seconds(5) } else { Duration::ZERO }
    }

    pub(super) fn limits(&self) -> Limits {
        let mut limits = Limits::default();
        limits.snapshot_every = self.snapshot_every.unwrap_or(limits.snapshot_every);
        limits
    }
}
