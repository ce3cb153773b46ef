//! The adversary's choices.
//!
//! If each step were drawn on its own, the servers would rarely get far, and a fault would rarely hit the moment at which it matters.
//! So a schedule consists of rounds. A round fixes which links, disks and clocks work, and lets the servers run until a chosen event,
//! such as "a server has stored its current epoch". At exactly that point it injects a fault, and the next round changes the conditions.

mod failover;
mod work;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorate::consensus::Role;

use crate::clients::CLIENTS;
use crate::event::{Event, Operation};
use crate::invariants::Verdict;
use crate::message::Kind;
use crate::random::Random;
use crate::setup::{Rates, Subject};
use crate::step::Step;
use crate::world::{Actor, World};

const ROUNDS: usize = 40;

pub struct Scheduler<'a> {
    world: &'a mut World,
    random: Random,
    rates: Rates,
    servers: usize,
    /// A leader whose timers have stopped. That lasts for several rounds, so that a successor can get ahead of it.
    frozen: Option<usize>,
}

/// The conditions during one round.
struct Round {
    /// The links that do not work, as pairs of sender and receiver.
    broken: BTreeSet<(usize, usize)>,
    /// Whether messages on those links stay in flight until a later round, or are lost.
    delays: bool,
    /// The kind of message that is lost on the way to each of these servers.
    filter: BTreeMap<usize, Kind>,
    /// The servers whose timers fire.
    ticking: BTreeSet<usize>,
    /// The disks and connections that take no step.
    stalled: Vec<Actor>,
    /// If present, the ready actor with the highest priority goes first, so that others fall far behind.
    priorities: Option<BTreeMap<Actor, usize>>,
    noise: f64,
    load: f64,
}

/// When a round ends.
#[derive(Clone, Copy)]
struct Length {
    goal: Option<Event>,
    /// How often the goal has to occur.
    occurrences: usize,
    /// How often time may pass, which it does when nothing else can happen.
    ticks: usize,
    /// A timer that is due sooner than this fires in addition to those ticks.
    free_wait: Duration,
    steps: usize,
}

/// # Rounds
impl<'a> Scheduler<'a> {
    pub fn new(world: &'a mut World) -> Self {
        let random = Random::new(world.setup.seed, "scheduler");
        Self { random, rates: world.setup.rates, servers: world.setup.servers, frozen: None, world }
    }

    pub fn run(mut self) -> Verdict {
        for _ in 0..ROUNDS {
            let mut round = self.draw_round();
            self.open_round(&round)?;
            let length = self.draw_length();
            let server = self.run_round(&mut round, length)?;
            self.strike(server)?;
            if self.random.chance(self.rates.failover) {
                self.fail_over()?;
            }
        }
        Ok(())
    }

    fn draw_round(&mut self) -> Round {
        let leader = self.pick_leader();
        let group = self.draw_group(self.frozen.or(leader));
        let random = &mut self.random;
        let mut broken = BTreeSet::new();
        let failure_rate = if random.chance(self.rates.partition / 4.0) { 0.3 } else { 0.0 };
        for from in 0..self.servers {
            let peers = (0..self.servers).filter(|to| group.contains(&from) != group.contains(to));
            broken.extend(peers.chain(random.subset(self.servers, failure_rate)).map(|to| (from, to)));
        }
        let choices = [random.subset(self.servers, 0.7), group, (0..self.servers).collect()];
        let mut ticking = random.pick(&choices);
        ticking.retain(|server| Some(*server) != self.frozen);
        let kind = random.pick(&[&Kind::PHASES[..], &[Kind::Vote, Kind::Reply, Kind::EndOfLink]].concat());
        let filter_rate = if random.chance(0.2) { 0.6 } else { 0.0 };
        let disks = random.subset(self.servers, self.rates.stall).into_iter().map(Actor::Disk);
        let connections =
            random.subset(CLIENTS, 0.6).into_iter().map(|client| Actor::Connection { client, age: 1 });
        Round {
            broken,
            delays: random.chance(0.5),
            filter: random.subset(self.servers, filter_rate).into_iter().map(|to| (to, kind)).collect(),
            ticking,
            stalled: disks.chain(connections).collect(),
            priorities: random.chance(0.6).then(BTreeMap::new),
            noise: random.pick(&[0.0, self.rates.noise]),
            load: random.pick(&[0.0, self.rates.load, self.rates.load]),
        }
    }

    /// Chooses a group of servers that is partitioned from the others.
    fn draw_group(&mut self, leader: Option<usize>) -> BTreeSet<usize> {
        let others = (0..self.servers).filter(|server| Some(*server) != leader);
        let majority = self.servers / 2 + 1;
        if self.frozen.is_none() && !self.random.chance(self.rates.partition) {
            return (0..self.servers).collect();
        }
        match self.random.below(6) {
            // A majority can depose the leader.
            0..3 => self.random.sample(others, majority),
            // The leader, perhaps a deposed one, reaches one other server.
            3 => self.random.sample(others, 1).into_iter().chain(leader).collect(),
            _ => self.random.sample(0..self.servers, majority),
        }
    }

    fn open_round(&mut self, round: &Round) -> Verdict {
        for server in self.world.servers_where(|server| server.role.is_none()) {
            if self.random.chance(0.8) {
                self.world.apply(Step::Start(server))?;
            }
        }
        if self.rates.full_disks > 0.0 {
            let is_full = self.random.chance(self.rates.full_disks);
            (0..self.servers)
                .try_for_each(|server| self.world.apply(Step::ReportSpace { server, is_full }))?;
        }
        // These reports save the many steps until a timeout.
        if self.random.chance(0.6) {
            for &(peer, server) in
                round.broken.iter().filter(|(from, to)| from != to && round.ticking.contains(to))
            {
                self.world.apply(Step::ReportGone { server, peer })?;
            }
        }
        self.interfere(1.0)
    }

    /// Takes steps until the round's goal is reached, or seems out of reach. Returns the server at which it was reached.
    /// A membership change completes too rarely to be a goal, so that event can end any round.
    fn run_round(&mut self, round: &mut Round, length: Length) -> Verdict<usize> {
        let Length { goal, mut occurrences, mut ticks, free_wait, steps } = length;
        for _ in 0..steps {
            let known = self.world.events.len();
            self.interfere(0.01)?;
            self.add_noise(round.noise)?;
            if self.random.chance(self.rates.change_voters) {
                self.change_voters()?;
            }
            let actor = self.choose_actor(round);
            if self.random.chance(if actor.is_some() { round.load } else { 5.0 * round.load }) {
                self.submit_work()?;
            } else if let Some(actor) = actor {
                self.step(round, actor)?;
            } else if self.world.until_tick(&round.ticking).is_some_and(|wait| wait < free_wait) {
                self.world.apply(Step::Tick(round.ticking.clone()))?;
            } else if ticks > 0 {
                ticks -= 1;
                self.world.apply(Step::Tick(round.ticking.clone()))?;
            } else {
                break;
            }
            for &(event, server) in &self.world.events[known..] {
                occurrences -= usize::from(Some(event) == goal);
                if occurrences == 0 || (event == Event::ChangeCompleted && self.random.chance(0.4)) {
                    return Ok(server);
                }
            }
        }
        Ok(self.random.below(self.servers))
    }

    fn draw_length(&mut self) -> Length {
        Length {
            goal: self.draw_goal(),
            occurrences: self.random.pick(&[1, 1, 1, 2, 2, 3, 5]),
            ticks: self.random.pick(&[1, 5, 15, 40]),
            free_wait: Duration::ZERO,
            steps: self.random.pick(&[30, 150, 400]),
        }
    }

    fn draw_goal(&mut self) -> Option<Event> {
        let random = &mut self.random;
        let role = random.pick(&[Role::Leading, Role::Following]);
        match random.below(10) {
            0..2 => Some(Event::Sent(random.pick(&Kind::PHASES))),
            2..4 => Some(Event::Received(random.pick(&Kind::PHASES))),
            4 => Some(Event::Issued(random.pick(&Operation::PHASES))),
            5..7 => Some(Event::Durable(random.pick(&Operation::PHASES))),
            7 => Some(random.pick(&[Event::Became(role), Event::Serving(role), Event::Committed])),
            8 if self.world.setup.subject == Subject::Peer => Some(random.pick(&Event::OF_SETTINGS)),
            _ => None,
        }
    }

    fn choose_actor(&mut self, round: &mut Round) -> Option<Actor> {
        let random = &mut self.random;
        let mut actors = self.world.ready_actors();
        actors.retain(|actor| match actor {
            Actor::Channel(channel) => !(round.delays && round.broken.contains(&(channel.from, channel.to))),
            _ => !round.stalled.contains(actor),
        });
        if let Some(slow) = self.world.setup.slow_disk
            && random.chance(if actors.len() > 1 { 0.98 } else { 0.3 })
        {
            actors.retain(|actor| *actor != Actor::Disk(slow));
        }
        let Some(priorities) = &mut round.priorities else { return random.try_pick(&actors) };
        let priority = |actor: &Actor| *priorities.entry(*actor).or_insert_with(|| random.below(1 << 30));
        let actor = actors.into_iter().max_by_key(priority)?;
        if random.chance(0.03) {
            priorities.entry(actor).and_modify(|priority| *priority >>= 8);
        }
        Some(actor)
    }

    fn step(&mut self, round: &Round, actor: Actor) -> Verdict {
        match actor {
            Actor::Channel(channel) => {
                let position = if self.random.chance(2.0 * round.noise) { self.random.below(8) } else { 0 };
                let name = self.world.network.take(channel, position);
                let is_lost = round.broken.contains(&(name.from, name.to))
                    || round.filter.get(&name.to) == Some(&name.kind)
                    || self.random.chance(round.noise);
                let is_forged = name.kind == Kind::Join && self.random.chance(self.rates.forge / 2.0);
                let step = if is_forged { Step::RequestSnapshot(name) } else { Step::Deliver(name) };
                if is_lost { Ok(()) } else { self.world.apply(step) }
            }
            Actor::Disk(server) => {
                let task = self.random.below(self.world.disks[server].tasks.len());
                self.world.apply(Step::Complete { server, task })
            }
            Actor::Connection { client, age } => self.world.apply(Step::Receive { client, age }),
        }
    }

    fn pick_leader(&mut self) -> Option<usize> {
        self.random.try_pick(&self.world.servers_where(|server| server.role == Some(Role::Leading)))
    }
}

/// # Faults
impl Scheduler<'_> {
    /// Ends a round with a fault, usually on the server that has just reached the goal.
    fn strike(&mut self, server: usize) -> Verdict {
        // The fault then finds an entry that only one server has.
        if self.random.chance(4.0 * self.rates.load) {
            self.submit_work()?;
        }
        let leader = self.pick_leader();
        self.frozen.take_if(|frozen| {
            self.world.servers[*frozen].role != Some(Role::Leading) || self.random.chance(0.1)
        });
        if self.frozen.is_none() && self.random.chance(self.rates.freeze) {
            self.frozen = leader;
        }
        let leader = leader.unwrap_or(server);
        if self.random.chance(0.04) {
            self.world.apply(Step::Stop(leader))?;
        } else if self.random.chance(self.rates.crash) {
            let victims = match self.random.below(7) {
                0 => self.random.subset(self.servers, 0.8),
                1..3 => (0..self.servers).filter(|other| *other != server).collect(),
                3 => [leader].into(),
                _ => [server].into(),
            };
            for server in victims {
                let unwritten = self.world.disks[server].unwritten_ops().len();
                let surviving = if self.random.chance(0.6) { self.random.below(unwritten + 1) } else { 0 };
                self.world.apply(Step::Crash { server, surviving })?;
            }
        }
        Ok(())
    }

    /// Injects the faults that can occur at any point of a round. `share` scales their rates.
    fn interfere(&mut self, share: f64) -> Verdict {
        if self.random.chance(share * self.rates.forge) {
            self.forge_election()?;
        }
        if self.random.chance(share * self.rates.replay) {
            self.replay_messages()?;
        }
        Ok(())
    }

    fn add_noise(&mut self, rate: f64) -> Verdict {
        if self.random.chance(rate / 4.0) {
            let millis = self.random.pick(&[1, 70, 400, 1_200, 2_500]);
            self.world.apply(Step::Jump { server: self.random.below(self.servers), millis })?;
        }
        if self.random.chance(rate)
            && let Some(recent) = self.world.network.sent().len().checked_sub(1 + self.random.below(20))
        {
            self.world.apply(Step::Deliver(self.world.network.name(recent)))?;
        }
        Ok(())
    }

    /// Makes most of the servers that are looking for a leader accept an arbitrary one.
    fn forge_election(&mut self) -> Verdict {
        let mut looking = self.world.servers_where(|server| server.role == Some(Role::Looking));
        let candidates: Vec<_> = looking.iter().copied().chain(self.pick_leader()).collect();
        let Some(leader) = self.random.try_pick(&candidates) else { return Ok(()) };
        looking.retain(|server| *server == leader || self.random.chance(0.7));
        looking.into_iter().try_for_each(|server| self.world.apply(Step::ForgeVotes { server, leader }))
    }

    /// Delivers a part of an earlier conversation again, such as a learner's half of a handshake.
    fn replay_messages(&mut self) -> Verdict {
        let first = self.random.pick(&[Kind::Join, Kind::Join, Kind::LeaderInfo, Kind::Vote, Kind::Forward]);
        let sent = self.world.network.sent();
        let starts = (0..sent.len()).rev().filter(|index| sent[*index].kind == first);
        let starts: Vec<_> = starts.take(self.random.pick(&[1, 4, 20])).collect();
        let Some(start) = self.random.try_pick(&starts) else { return Ok(()) };
        let channel = sent[start].channel;
        let conversation = (start..sent.len()).filter(|index| sent[*index].channel == channel);
        let conversation: Vec<_> = conversation.take(self.random.pick(&[1, 4, 12])).collect();
        if self.random.chance(0.5) {
            self.world.apply(Step::ReportGone { server: channel.to, peer: channel.from })?;
        }
        for index in conversation {
            self.world.apply(Step::Deliver(self.world.network.name(index)))?;
        }
        Ok(())
    }
}
