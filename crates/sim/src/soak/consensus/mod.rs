//! Random worlds of servers that run a bare [`Consensus`](quorate::consensus::Consensus), on the file storage and under the same
//! invariants as peers. Each server proposes all the time. After the faults, each must deliver a new proposal of its own.

mod host;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::channel::mpsc;
use parking_lot::Mutex;

use quorate::consensus::{ConsensusConfig, ConsensusInput};
use quorate::types::{SeededRng, ServerId, VoterList};

use self::host::{Process, Progress};
use crate::checks::ServerEvent;
use crate::soak::swarm::draw_config;
use crate::world::servers::{Machine, SimStorage};
use crate::{
    Actor, CoveragePoint, Failure, Impairment, LinkFaults, Rate, Swarm, SwarmReport, World, WorldConfig,
};

/// How long the healed servers may take, in virtual time.
const RECOVERY_LIMIT: Duration = Duration::from_secs(60);

/// How long servers must work on a faulty network before any other fault.
const STEADY_TIME: Duration = Duration::from_secs(3);

impl Swarm {
    /// Runs the world of bare `Consensus` servers that this seed draws, with faults of all links that are never healed. Of the swarm's
    /// fields, `keep` and `fault_duration` apply.
    pub(super) fn run_consensus_on(&self, seed: u64, links: LinkFaults) -> SwarmReport {
        let mut drawn = draw_config(&mut SeededRng::seed_from_u64(seed ^ 0x436f_6e73_656e_7375));
        if links != LinkFaults::default() {
            // A write that takes over a second interrupts its server on any network.
            drawn.disk_latency.tail = Rate::NEVER;
        }
        let world =
            World::with(seed, WorldConfig { voters: 0, observers: 0, keep: self.keep, ..drawn.clone() });
        let servers = (drawn.voters, drawn.observers);
        let story = async {
            if let Err(failure) = Servers::new(&world, servers).run(links, self.fault_duration).await {
                world.inner().checker().fail(failure);
            }
        };
        let report = SwarmReport::of_story(&world, servers, story);
        world.end();
        report
    }
}

struct Servers {
    world: World,
    rng: SeededRng,
    voters: u64,
    machines: BTreeMap<ServerId, Machine>,
    /// The operator's line to each running process.
    orders: BTreeMap<ServerId, mpsc::UnboundedSender<ConsensusInput>>,
    progress: Progress,
    pause: Duration,
    /// Whether the voters change. Otherwise server 1 may lose its disk, if the others are a quorum.
    changes_voters: bool,
}

impl Servers {
    fn new(world: &World, (voters, observers): (u64, u64)) -> Self {
        let machine = |server: ServerId| {
            world.inner().checker().change_view(server, |view| view.voting = server.number() <= voters);
            (server, Machine::new(server, world.clock(), world.inner().config.files))
        };
        let mut rng = world.fork_rng();
        Self {
            world: world.clone(),
            voters,
            machines: (1..=voters + observers).map(ServerId::new).map(machine).collect(),
            orders: BTreeMap::new(),
            progress: Progress::default(),
            pause: Duration::from_millis(50 << rng.below(4)),
            changes_voters: rng.chance(1, 3),
            rng,
        }
    }

    async fn run(mut self, links: LinkFaults, fault_duration: Duration) -> Result<(), Failure> {
        let world = self.world.clone();
        let all: Vec<_> = self.machines.keys().copied().collect();
        for server in all.iter() {
            self.start(*server);
        }
        if links != LinkFaults::default() {
            self.demand_service_with(links).await?;
        }
        let end = world.now() + fault_duration;
        let longest_pause = 100 << self.rng.below(5);
        while world.now() < end {
            world.sleep(Duration::from_millis(self.rng.below(longest_pause))).await;
            self.inject_fault().await;
        }
        world.network().set_all_faults(links);
        for server in &all {
            for other in all.iter() {
                world.network().repair(*server, *other);
            }
            world.inner().executor().resume(Actor::Server(*server));
            self.start(*server);
        }
        self.demand_progress().await
    }

    /// Demands that the ensemble forms and works with these links. If they lose nothing, no server may stop serving.
    async fn demand_service_with(&self, links: LinkFaults) -> Result<(), Failure> {
        let world = &self.world;
        world.network().set_all_faults(links);
        self.demand_progress().await?;
        let before = world.hits(CoveragePoint::StopsServing);
        world.sleep(STEADY_TIME).await;
        self.demand_progress().await?;
        if links.drop == Rate::NEVER && world.hits(CoveragePoint::StopsServing) > before {
            let what = format!("a server stopped serving, with {:?}", links.latency);
            return Err(Failure::Violated { at: world.now(), invariant: "NobodyIsInterrupted", what });
        }
        Ok(())
    }

    /// Waits until each server has delivered a new proposal of its own.
    async fn demand_progress(&self) -> Result<(), Failure> {
        let world = &self.world;
        let began = self.world.now();
        while let Some(late) =
            self.machines.keys().find(|server| self.progress.lock().get(server) < Some(&began))
        {
            if world.now() > began + RECOVERY_LIMIT {
                let what = format!("S{late} has delivered no proposal of its own since {began}");
                return Err(Failure::Violated { at: world.now(), invariant: "Recovers", what });
            }
            world.sleep(Duration::from_millis(100)).await;
        }
        Ok(())
    }

    async fn inject_fault(&mut self) {
        let world = self.world.clone();
        let count = self.machines.len() as u64;
        let [server, other] = [(); 2].map(|()| ServerId::new(1 + self.rng.below(count)));
        let network = world.network();
        let executor = world.inner().executor();
        let name = match self.rng.below(20) {
            0 => self.kill(server).then_some("crash"),
            1 => self.cut_power(server).then_some("power_loss"),
            2 if self.rng.chance(1, 3) => {
                for number in 1..=count {
                    _ = self.cut_power(ServerId::new(number));
                }
                for number in 1..=count {
                    self.start(ServerId::new(number));
                }
                Some("power_loss_of_all")
            }
            3 => {
                self.order(server, ConsensusInput::Stop);
                world.sleep(Duration::from_millis(5)).await;
                self.kill(server).then_some("stop")
            }
            4 => Some("partition").inspect(|_| network.partition(server, other)),
            5 => Some("partition_oneway").inspect(|_| network.partition_oneway(server, other)),
            6 => Some("reset").inspect(|_| network.reset(server, other)),
            7 => Some("pause").inspect(|_| executor.pause(Actor::Server(server))),
            8 => {
                let [drop, duplicate, reorder] =
                    [(); 3].map(|()| Rate::millionths(self.rng.below(50_000) as u32));
                network.set_all_faults(LinkFaults { drop, duplicate, reorder, ..LinkFaults::default() });
                Some("link")
            }
            9 | 10 if self.changes_voters => {
                let voters =
                    self.machines.keys().copied().filter(|it| *it == server || self.rng.chance(1, 2));
                let change = ConsensusInput::ChangeVoters(VoterList::equal(voters));
                for server in self.orders.keys() {
                    self.order(*server, change.clone());
                }
                Some("change_members")
            }
            9 if self.voters >= 3 && self.progress.lock().len() == self.machines.len() => {
                self.wipe(ServerId::new(1));
                Some("wipe_disk")
            }
            11 => {
                let impairment = Impairment::draw(&mut self.rng);
                for other in self.machines.keys() {
                    network.impair(server, *other, impairment);
                }
                Some("impair")
            }
            _ => {
                for other in self.machines.keys() {
                    network.repair(server, *other);
                }
                executor.resume(Actor::Server(server));
                self.start(server);
                None
            }
        };
        if let Some(name) = name {
            world.note(Actor::World, "fault", &[server.number(), other.number()], || {
                format!("{name} S{server} S{other}")
            });
            world.count_fault(name);
        }
    }

    fn order(&self, server: ServerId, input: ConsensusInput) {
        // Fails only if the process has failed the world.
        drop(self.orders.get(&server).map(|orders| orders.unbounded_send(input)));
    }

    fn start(&mut self, server: ServerId) {
        let inner = self.world.inner();
        let members = self.machines.len() as u64;
        if self.orders.contains_key(&server) {
            return;
        }
        let Some(machine) = self.machines.get_mut(&server) else { return };
        let (storage, opened_before) = match machine.open() {
            Ok(opened) => opened,
            Err(error) => return self.world.report_unexpected_stop(server, &error.to_string()),
        };
        let mut config = ConsensusConfig::new(server, (1..=self.voters).map(ServerId::new), [0; 32]);
        self.rng.fill(&mut config.seed);
        config.founds_when_all_are_new = true;
        config.observers = (self.voters + 1..=members).map(ServerId::new).collect();
        config.snapshot_every = inner.config.limits.snapshot_every;
        machine.incarnation += 1;
        let storage = SimStorage {
            is_of_host: false,
            server,
            inner: storage,
            disk: machine.disk.clone(),
            opened_before,
            executor: inner.executor().clone(),
            trace: inner.trace.clone(),
            checker: inner.checker().clone(),
            coverage: inner.coverage.clone(),
            reach: None,
            lose_power: Box::new(|| {}),
            latency: inner.config.disk_latency,
            rng: Mutex::new(self.rng.fork()),
        };
        let process = Process {
            world: self.world.clone(),
            config,
            incarnation: machine.incarnation,
            storage: Arc::new(storage),
            transport: inner.network.transport(server),
            clock: machine.clock.clone(),
            rng: self.rng.fork(),
            pause: self.pause,
            progress: Arc::clone(&self.progress),
        };
        let (orders, received) = mpsc::unbounded();
        self.orders.insert(server, orders);
        self.world.note(Actor::Server(server), "start", &[machine.incarnation], String::new);
        inner.executor().spawn(Actor::Server(server), "consensus", process.run(received));
    }

    /// Kills the process of a server. Returns whether it was running.
    fn kill(&mut self, server: ServerId) -> bool {
        let inner = self.world.inner();
        let was_running = self.orders.remove(&server).is_some();
        if was_running && let Some(machine) = self.machines.get(&server) {
            inner.network.close(server);
            inner.executor().kill(Actor::Server(server));
            machine.disk.kill();
            inner.checker().handle_event(self.world.now(), server, &ServerEvent::Down);
        }
        was_running
    }

    fn cut_power(&mut self, server: ServerId) -> bool {
        let was_running = self.kill(server);
        self.machines.get(&server).inspect(|machine| machine.power_loss(&mut self.rng));
        was_running
    }

    fn wipe(&mut self, server: ServerId) {
        self.kill(server);
        self.machines.entry(server).and_modify(Machine::wipe);
        self.world.inner().checker().handle_event(self.world.now(), server, &ServerEvent::Damaged);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ended_world_has_no_tasks_that_keep_it_in_memory() {
        let world = World::with(1, WorldConfig::without_servers());
        let story = async { Servers::new(&world, (3, 0)).run(LinkFaults::default(), Duration::ZERO).await };
        world.run(story).unwrap().unwrap();
        world.end();
        assert_eq!(world.inner().executor().actors(), []);
    }
}
