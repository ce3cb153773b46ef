//! Mistakes of operators that can lead to a second ensemble, and so to a second holder of each lock.

use std::time::Duration;

use quorate::types::{SeededRng, ServerId, Time};

use super::planning::{finish, push_with_restart, remove_disk_damage, rotate, servers};
use crate::{Case, Fault, LinkFaults, Plan, Topology};

/// Adds mistakes of one kind to `case`.
pub(super) fn draw(rng: &mut SeededRng, topology: &Topology, case: &mut Case) {
    let Case { plan, until, .. } = case;
    // It is not known in advance which servers can repair the damage of others.
    remove_disk_damage(plan);
    plan.faults.retain(|(_, fault)| !matches!(fault, Fault::MemoryFlip(_) | Fault::SwapDisks(..)));
    calm_down(rng, plan);
    let mut operator = Operator { rng, plan, servers: servers(topology), until: *until };
    match operator.rng.below(8) {
        0 | 1 => operator.lose_lists(),
        2 => operator.grow_standalone_server(),
        3 | 4 => operator.empty_servers(),
        _ => operator.restore(),
    }
    finish(plan, *until);
    if plan.exceeds_fault_tolerance() {
        case.final_faults.core = servers(topology);
    }
}

/// Removes all faults of servers and links from half of the plans. Only a server that reaches the others can be blamed for
/// what it does.
pub(super) fn calm_down(rng: &mut SeededRng, plan: &mut Plan) {
    if rng.chance(1, 2) {
        plan.links = LinkFaults::default();
        plan.faults.retain(|(_, fault)| fault.client().is_some());
    }
}

struct Operator<'a> {
    rng: &'a mut SeededRng,
    plan: &'a mut Plan,
    servers: Vec<ServerId>,
    until: Time,
}

impl Operator<'_> {
    /// Starts servers with only their own line, and corrects their lists later.
    fn lose_lists(&mut self) {
        for at in self.rounds() {
            for server in self.some_servers() {
                let fault = if self.rng.chance(1, 2) { Fault::Standalone } else { Fault::LoseList };
                let lost = at + self.pause(500);
                let corrected = lost + self.pause(3_000);
                self.plan.faults.extend([(lost, fault(server)), (corrected, Fault::RestoreList(server))]);
            }
        }
    }

    /// Runs one server alone, and then adds the others, which are new.
    fn grow_standalone_server(&mut self) {
        rotate(self.rng, &mut self.servers);
        let Some((&first, others)) = self.servers.split_first() else { return };
        let grown = Time::from_millis(1_000 + self.rng.below(2_000));
        self.plan.faults.retain(|(at, _)| *at > grown);
        for other in others {
            let started = grown + Duration::from_millis(self.rng.below(2) * self.rng.below(1_500));
            self.plan.faults.extend([(Time::ZERO, Fault::Format(*other)), (started, Fault::Restart(*other))]);
        }
        self.plan.faults.extend([(Time::ZERO, Fault::Standalone(first)), (grown, Fault::RestoreList(first))]);
    }

    /// Empties servers and starts them as new ones. Sometimes removes them from the ensemble first.
    fn empty_servers(&mut self) {
        for mut at in self.rounds() {
            let emptied = self.some_servers();
            if self.rng.chance(1, 2) {
                let bits = emptied.iter().fold(0, |bits, server| bits | 1 << server.number());
                self.plan.faults.push((at, Fault::RemoveMembers(bits)));
                at += Duration::from_millis(200) + self.pause(1_000);
            }
            let faults = emptied.into_iter().map(|server| (server, Fault::Format(server)));
            self.one_by_one(at, faults.collect());
        }
    }

    /// Restores backups or recovers survivors, on any number of servers. Empties the others, or forgets to.
    fn restore(&mut self) {
        for (round, at) in (1..).zip(self.rounds()) {
            let sources = self.some_servers();
            for source in &sources {
                // Sometimes an older backup is restored again.
                if round == 1 || self.rng.chance(1, 2) {
                    let made = at + self.pause(800);
                    self.plan.faults.push((made, Fault::Backup(*source)));
                }
            }
            // Above all epochs of the rounds before: a restore skips 2²⁰ of them.
            let min_epoch = if self.rng.chance(1, 2) { round << 22 } else { 0 };
            let recovers = self.rng.chance(1, 3);
            let differ = self.rng.chance(1, 4);
            let restored = if self.rng.chance(1, 2) { self.servers.clone() } else { self.some_servers() };
            let mut faults = Vec::new();
            for (&server, &source) in self.servers.iter().zip(sources.iter().cycle()) {
                let source = if differ { source } else { sources.first().copied().unwrap_or(source) };
                let fault = match (restored.contains(&server), self.rng.below(5)) {
                    (true, _) if recovers => Fault::Recover(server, min_epoch),
                    (true, _) => Fault::Restore(server, source, min_epoch),
                    (false, 0 | 1) => Fault::Format(server),
                    (false, 2 | 3) => Fault::WipeDisk(server),
                    (false, _) => continue,
                };
                faults.push((server, fault));
            }
            self.one_by_one(at + Duration::from_secs(1), faults);
        }
    }

    /// Applies a fault to each of these servers, and starts the server again: on all at once, or on one after the other.
    fn one_by_one(&mut self, mut at: Time, faults: Vec<(ServerId, Fault)>) {
        let longest = if self.rng.chance(1, 2) { 1 } else { 600 };
        for (server, fault) in faults {
            push_with_restart(self.rng, self.plan, fault, server, at);
            at += self.pause(longest);
        }
    }

    /// Draws the times at which the operator acts.
    fn rounds(&mut self) -> Vec<Time> {
        let first = Time::from_millis(500) + self.pause(1_500);
        let until = self.until;
        let next = |at: &Time| Some(*at + Duration::from_secs(2) + self.pause(4_000));
        std::iter::successors(Some(first), next).take_while(|at| *at < until).collect()
    }

    /// Draws at least one server.
    fn some_servers(&mut self) -> Vec<ServerId> {
        rotate(self.rng, &mut self.servers);
        let count = 1 + usize::try_from(self.rng.below(self.servers.len() as u64)).unwrap_or(0);
        self.servers.iter().copied().take(count).collect()
    }

    fn pause(&mut self, below_millis: u64) -> Duration {
        Duration::from_millis(self.rng.below(below_millis))
    }
}

#[cfg(test)]
#[path = "mistakes_tests.rs"]
mod tests;
