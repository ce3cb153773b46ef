//! A quick failover, with a client's requests in flight.
//!
//! A server keeps its clients for only one tick, and after the faults of an ordinary round an election rarely ends that soon. So a
//! failover is a sequence of short rounds in which almost everything works. It runs between two ordinary rounds.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::{Length, Round, Scheduler};
use crate::clients::CLIENTS;
use crate::invariants::Verdict;
use crate::step::Step;
use crate::world::Actor;

/// How many timers may fire while the servers look for a leader.
const MAX_TICKS: usize = 20;

/// A server pauses for less than this between two slices of its work, so a request needs such timers even if nothing fails.
const PAUSE: Duration = Duration::from_millis(1);

impl Scheduler<'_> {
    pub(super) fn fail_over(&mut self) -> Verdict {
        (0..self.servers).try_for_each(|server| self.world.apply(Step::Start(server)))?;
        self.settle(0.0)?;
        let client = self.random.below(CLIENTS);
        let mut round = self.calm_round(0.0);
        if !self.world.clients.is_connected(client) || self.random.chance(0.5) {
            self.reconnect(client, &mut round)?;
        }
        let Some((leader, server)) = self.pick_leader().zip(self.world.clients.server_of(client)) else {
            return Ok(());
        };

        // The requests get stuck at some point between the client and their commit.
        let links = [(server, leader), (leader, server)];
        round.broken = links.into_iter().filter(|_| self.random.chance(0.5)).collect();
        let slow = self.random.share(self.servers, &[0.0, 0.0, 0.3, 1.0]);
        round.stalled = slow.into_iter().filter(|other| *other != server).map(Actor::Disk).collect();
        self.send_requests(client)?;
        let steps = self.random.pick(&[0, 5, 15, 60]);
        self.run_briefly(&mut round, steps, 0)?;
        if self.random.chance(0.4) {
            self.abandon_connection(client, &mut round)?;
        }

        self.lose_leader(server, leader)?;
        // With stalled disks, the same leader still has uncommitted proposals when the server is back.
        round.broken.clear();
        let ticks = self.random.below(3);
        self.run_briefly(&mut round, 200, ticks)?;
        self.settle(self.rates.load)
    }

    /// Moves a client without its server noticing. Requests of the old connection may arrive only after the leader is lost.
    fn abandon_connection(&mut self, client: usize, round: &mut Round) -> Verdict {
        if self.random.chance(0.5) {
            self.send_requests(client)?;
            round.stalled.push(Actor::Connection { client, age: 1 });
        }
        self.reconnect(client, round)?;
        if self.random.chance(0.5) {
            self.send_requests(client)?;
            self.run_briefly(round, 100, 0)?;
        }
        Ok(())
    }

    fn reconnect(&mut self, client: usize, round: &mut Round) -> Verdict {
        self.world.apply(Step::Connect { client, server: self.random.below(self.servers) })?;
        self.run_briefly(round, 100, 0)
    }

    /// Makes `server` lose its leader, and usually all other servers too.
    fn lose_leader(&mut self, server: usize, leader: usize) -> Verdict {
        let mut notified: BTreeSet<_> = (0..self.servers).collect();
        match self.random.below(6) {
            0 => return self.world.apply(Step::Stop(leader)),
            1..3 => self.world.apply(Step::Crash { server: leader, surviving: 0 })?,
            3 => {}
            _ => notified = [server].into(),
        }
        notified.remove(&leader);
        notified
            .into_iter()
            .try_for_each(|server| self.world.apply(Step::ReportGone { server, peer: leader }))
    }

    /// Runs until all running servers are serving, or that seems out of reach.
    fn settle(&mut self, load: f64) -> Verdict {
        let mut round = self.calm_round(load);
        for _ in 0..MAX_TICKS {
            self.run_briefly(&mut round, 200, 1)?;
            if self.world.servers.iter().all(|server| server.role.is_none() || server.serving.is_some()) {
                break;
            }
        }
        Ok(())
    }

    fn run_briefly(&mut self, round: &mut Round, steps: usize, ticks: usize) -> Verdict {
        self.run_round(round, Length { goal: None, occurrences: 1, ticks, free_wait: PAUSE, steps }).map(drop)
    }

    /// Returns a round in which all links, disks and clocks work.
    fn calm_round(&mut self, load: f64) -> Round {
        Round {
            broken: BTreeSet::new(),
            delays: self.random.chance(0.5),
            filter: BTreeMap::new(),
            ticking: (0..self.servers).collect(),
            stalled: Vec::new(),
            priorities: self.random.chance(0.5).then(BTreeMap::new),
            noise: 0.0,
            load,
        }
    }
}
