//! The servers with their disks, the network and the clients. Nothing happens here unless a [`Step`] says so.

mod effects;

use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

use quorate::consensus::{ConsensusInput, Role, StorageTask};
use quorate::peer::{Input, Message, Timing};
use quorate::storage::{Storage, perform};
use quorate::types::{Epoch, LogOp, Now, Time, WallTime, WriteBatch};

use crate::clients::{CLIENTS, Clients};
use crate::disk::{Disk, finish};
use crate::event::{Event, Operation, is_joint};
use crate::invariants::{Durability, History, Proposals, Verdict, ensure, leaderless};
use crate::message::{Kind, forge_vote, request_snapshot};
use crate::network::{Channel, MessageName, Network};
use crate::process::Process;
use crate::random::Random;
use crate::setup::{Clocks, Setup, Subject, server_id};
use crate::step::Step;

pub struct World {
    pub setup: Setup,
    pub servers: Vec<Server>,
    pub disks: Vec<Disk>,
    clocks: Vec<Time>,
    pub network: Network,
    pub clients: Clients,
    pub history: History,
    pub proposals: Proposals,
    durability: Durability,
    /// For each server, the source of its processes' seeds.
    entropy: Vec<Random>,
    /// Every step so far.
    pub steps: Vec<Step>,
    /// Every event so far, with the server at which it occurred.
    pub events: Vec<(Event, usize)>,
    /// If present, the world describes each step and its effects here.
    pub transcript: Option<String>,
}

/// The part of a server that a crash destroys.
#[derive(Default)]
pub struct Server {
    process: Option<Process>,
    pub role: Option<Role>,
    /// While the server is serving, its stream of [`Proposals`].
    pub serving: Option<usize>,
    /// The epoch in which it last began to serve.
    epoch: Epoch,
    /// When it last stopped serving, by its own clock.
    served_until: Time,
    /// Whether it still had clients when a leader last began to synchronise it.
    had_clients_at_sync: bool,
    /// How many entries its state includes.
    pub delivered: usize,
}

/// Something that is ready for a step.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Actor {
    Channel(Channel),
    Disk(usize),
    Connection { client: usize, age: usize },
}

impl World {
    pub fn new(setup: Setup, transcript: Option<String>) -> Self {
        let servers = 0..setup.servers;
        Self {
            servers: servers.clone().map(|_| Server::default()).collect(),
            disks: servers.clone().map(|_| Disk::default()).collect(),
            clocks: vec![Time::ZERO; setup.servers],
            network: Network::default(),
            clients: Clients::new(&setup.unnumbered),
            history: History::default(),
            proposals: Proposals::default(),
            durability: Durability::default(),
            entropy: servers.map(|server| Random::new(setup.seed, &format!("server {server}"))).collect(),
            steps: Vec::new(),
            events: Vec::new(),
            transcript,
            setup,
        }
    }

    pub fn apply(&mut self, step: Step) -> Verdict {
        self.narrate(format_args!("{step:?}"));
        self.steps.push(step.clone());
        match step {
            Step::Deliver(name) => self.deliver(name, |_| {})?,
            Step::RequestSnapshot(name) => self.deliver(name, request_snapshot)?,
            Step::ForgeVotes { server, leader } => self.forge_votes(server, leader)?,
            Step::ReportGone { server, peer } => self.input(server, Input::PeerGone(server_id(peer)))?,
            Step::Tick(servers) => self.tick(&servers)?,
            Step::Jump { server, millis } => self.pass_time(&[server].into(), Duration::from_millis(millis)),
            Step::Complete { server, task } => self.complete(server, task)?,
            Step::ReportSpace { server, is_full } => {
                if is_full {
                    self.clients.unnumbered.record_full_disk();
                }
                self.input(server, Input::DiskFull(is_full))?;
            }
            Step::Start(server) => self.start(server)?,
            Step::Stop(server) => {
                self.input(server, Input::Stop)?;
                self.crash(server, 0)?;
            }
            Step::Crash { server, surviving } => self.crash(server, surviving)?,
            Step::Propose(server) => self.propose(server)?,
            Step::ChangeVoters { server, voters } => self.drive(server, |process, now| {
                if let Process::Consensus(consensus) = process {
                    consensus.handle_input(now, ConsensusInput::ChangeVoters(voters));
                }
            })?,
            Step::Connect { client, server } => self.clients.connect(client, server),
            Step::Send { client, request } => self.clients.send(client, *request, self.clocks[0]),
            Step::Receive { client, age } => self.receive(client, age)?,
            Step::KeepAlive { server, connection } => self.input(server, Input::KeepAlive(connection))?,
        }
        Ok(())
    }

    /// Adds a line to the transcript, if there is one. Long lines are truncated.
    pub fn narrate(&mut self, line: fmt::Arguments<'_>) {
        if let Some(transcript) = &mut self.transcript {
            *transcript += &format!("{:.400}\n", line.to_string());
        }
    }

    pub fn ready_actors(&self) -> Vec<Actor> {
        let mut actors: Vec<_> = self.network.busy_channels().map(Actor::Channel).collect();
        let busy_disks = (0..self.setup.servers).filter(|server| !self.disks[*server].tasks.is_empty());
        actors.extend(busy_disks.map(Actor::Disk));
        for client in 0..CLIENTS {
            let ages = (0..2).filter(|age| self.clients.has_input(client, *age));
            actors.extend(ages.map(|age| Actor::Connection { client, age }));
        }
        actors
    }

    pub fn servers_where(&self, condition: impl Fn(&Server) -> bool) -> Vec<usize> {
        (0..self.setup.servers).filter(|server| condition(&self.servers[*server])).collect()
    }

    /// Returns how long it takes until the first timer of these servers is due.
    pub fn until_tick(&self, servers: &BTreeSet<usize>) -> Option<Duration> {
        servers.iter().filter_map(|server| self.until_due(*server)).min()
    }

    pub fn now(&self, server: usize) -> Now {
        let time = self.clocks[server];
        Now { time, wall: WallTime::from_millis(1_800_000_000_000 + time.as_micros() as i64 / 1_000) }
    }

    /// Calls the server's process if it is running, and carries out the outputs.
    fn drive(&mut self, server: usize, call: impl FnOnce(&mut Process, Now)) -> Verdict {
        let now = self.now(server);
        let Some(process) = &mut self.servers[server].process else { return Ok(()) };
        call(process, now);
        let effects = process.poll_effects(&self.setup, now)?;
        effects.into_iter().try_for_each(|effect| self.carry_out(server, effect))?;
        self.check_clients(server)
    }

    /// Checks the clients that a server has at the end of a step.
    fn check_clients(&self, server: usize) -> Verdict {
        let Server { process, serving, served_until, delivered, .. } = &self.servers[server];
        if serving.is_none() && self.clients.attached_to(server).next().is_some() {
            let limit = self.setup.keeping.contains(&server).then(|| Timing::default().tick);
            let timer = process.as_ref().and_then(Process::poll_timeout);
            leaderless::check_kept(server, *served_until, limit, timer)?;
        }
        self.clients.check_watches(server, self.history.last_of(*delivered))
    }

    fn input(&mut self, server: usize, input: Input) -> Verdict {
        self.narrate(format_args!("    server {server} receives {input:?}"));
        self.drive(server, |process, now| process.handle_input(now, input))
    }

    fn deliver(&mut self, name: MessageName, edit: fn(&mut Message)) -> Verdict {
        let Some(mut message) = self.network.find(name).cloned() else { return Ok(()) };
        edit(&mut message);
        if name.kind == Kind::Sync {
            self.servers[name.to].had_clients_at_sync = self.clients.attached_to(name.to).next().is_some();
        }
        self.events.push((Event::Received(name.kind), name.to));
        self.input(name.to, Input::Message { from: server_id(name.from), message })
    }

    fn forge_votes(&mut self, server: usize, leader: usize) -> Verdict {
        for other in 0..self.setup.servers {
            let vote = self.network.find(MessageName { from: server, to: other, kind: Kind::Vote, age: 0 });
            let from = server_id(other);
            if let Some(message) = vote.and_then(|vote| forge_vote(vote, from, server_id(leader))) {
                self.input(server, Input::Message { from, message })?;
            }
        }
        Ok(())
    }

    fn receive(&mut self, client: usize, age: usize) -> Verdict {
        match self.clients.take_input(client, age) {
            Some((server, input)) if self.servers[server].process.is_some() => self.input(server, input),
            Some((server, _)) => self.clients.disconnect_from(server),
            None => Ok(()),
        }
    }

    fn propose(&mut self, server: usize) -> Verdict {
        let Server { process, serving, .. } = &mut self.servers[server];
        if let (Some(Process::Consensus(consensus)), Some(stream)) = (process, *serving)
            && consensus.propose(self.proposals.next_payload(stream).into()).is_ok()
        {
            self.proposals.record_proposal(stream);
        }
        self.drive(server, |_, _| {})
    }

    fn tick(&mut self, servers: &BTreeSet<usize>) -> Verdict {
        self.pass_time(servers, self.until_tick(servers).unwrap_or_default());
        for &server in servers {
            if self.until_due(server) == Some(Duration::ZERO) {
                self.drive(server, Process::handle_timeout)?;
                // Only a `Peer` promises this.
                let is_due =
                    self.setup.subject == Subject::Peer && self.until_due(server) == Some(Duration::ZERO);
                ensure!(!is_due, TimersAdvance, "the timer of server {server} is still due");
            }
        }
        Ok(())
    }

    fn until_due(&self, server: usize) -> Option<Duration> {
        Some(self.servers[server].process.as_ref()?.poll_timeout()?.since(self.clocks[server]))
    }

    fn pass_time(&mut self, servers: &BTreeSet<usize>, duration: Duration) {
        for (server, clock) in self.clocks.iter_mut().enumerate() {
            if self.setup.clocks == Clocks::Shared || servers.contains(&server) {
                *clock += duration;
            }
        }
    }

    fn complete(&mut self, server: usize, index: usize) -> Verdict {
        if index >= self.disks[server].tasks.len() {
            return Ok(());
        }
        let task = self.disks[server].tasks.remove(index);
        if let StorageTask::Write { batch, .. } = &task {
            self.record_writes(server, &batch.ops)?;
        }
        let done = finish(perform(&self.disks[server].storage, task))?;
        self.drive(server, |process, now| process.handle_stored(now, done))
    }

    fn record_writes(&mut self, server: usize, ops: &[LogOp]) -> Verdict {
        for op in ops {
            self.narrate(format_args!("    server {server} has stored {op:?}"));
            let durable = &mut self.disks[server].durable;
            self.durability.record_write(server, durable, op, &self.history)?;
            let was_joint = is_joint(&durable.membership);
            durable.record(op, self.history.committed());
            if was_joint && !is_joint(&durable.membership) {
                self.events.push((Event::ChangeCompleted, server));
            }
            self.events.push((Event::Durable(Operation::of(op)), server));
        }
        Ok(())
    }

    fn start(&mut self, server: usize) -> Verdict {
        if self.servers[server].process.is_none() {
            let (seed, now) = (self.entropy[server].key(), self.now(server));
            let process = Process::start(&self.setup, server_id(server), &self.disks[server], seed, now)?;
            self.servers[server].process = Some(process);
            self.servers[server].role = Some(Role::Looking);
        }
        self.drive(server, |_, _| {})
    }

    fn crash(&mut self, server: usize, surviving: usize) -> Verdict {
        let mut ops = self.disks[server].unwritten_ops();
        if (1..ops.len()).contains(&surviving) {
            self.events.push((Event::TornBatch, server));
        }
        ops.truncate(surviving);
        self.record_writes(server, &ops)?;
        finish(self.disks[server].storage.write(WriteBatch { ops }))?;
        self.disks[server].tasks.clear();
        self.servers[server] = Server::default();
        self.clients.disconnect_from(server)
    }
}
