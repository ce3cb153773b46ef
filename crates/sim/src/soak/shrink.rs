use std::collections::BTreeSet;
use std::time::Duration;

use serde_json::{Value, json};

use quorate::types::{ServerId, Time};

use crate::{Case, CoreShape, Failure, Fault, LinkFaults, Workload, WorldConfig};

/// How long the fault phase of a shrunk case continues after its last fault or its failure. `shorten` ends a phase
/// earlier only if that saves more than half of this time.
const REMAINING: Duration = Duration::from_secs(1);

/// Searches for a smaller case that fails in the same way: with fewer servers, clients, faults and operations, a shorter duration, and default
/// limits.
///
/// Shrinking is deterministic if `run` and `stop` are. It tries large steps first, and starts again after every round that
/// made the case smaller, because one removal often makes others possible. (Faults are removed as in delta debugging:
/// halves, then quarters, down to single ones.)
///
/// ```no_run
/// use quorate_sim::{Case, KeptEvents, Shrink, Swarm};
///
/// let case = Swarm::default().case(7);
/// let run = |case: &Case| case.run(KeptEvents::Nothing).failure;
/// if let Some(failure) = run(&case) {
///     let shrunk = Shrink::default().shrink(&case, &failure, run, || false);
///     println!("{}", shrunk.case);
/// }
/// ```
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Shrink {
    /// The maximum number of worlds to run.
    pub attempts: u64,
    /// How many seeds to try after servers or clients were removed. The smaller world makes different random choices, and may no
    /// longer fail with the original seed.
    pub seeds: u64,
}

impl Default for Shrink {
    fn default() -> Self {
        Self { attempts: 2_000, seeds: 4 }
    }
}

/// The result of [`Shrink::shrink`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Shrunk {
    /// The smallest failing case that was found.
    pub case: Case,
    /// How it fails.
    pub failure: Failure,
    /// How many worlds were run.
    pub attempts: u64,
    /// Whether the search ran to completion. `false` if `stop` or the limit on attempts ended it early.
    pub complete: bool,
}

impl Shrink {
    /// Shrinks `case`, which fails with `failure`. `run` runs a case and returns its failure, if any. `stop` is called before each run, and ends
    /// the search when it returns `true`.
    pub fn shrink(
        &self,
        case: &Case,
        failure: &Failure,
        run: impl FnMut(&Case) -> Option<Failure>,
        stop: impl FnMut() -> bool,
    ) -> Shrunk {
        let mut smallest =
            Shrunk { case: case.clone(), failure: failure.clone(), attempts: 0, complete: false };
        // Clear the list of drawn fault kinds: it becomes stale as faults are removed.
        smallest.case.plan.kinds.clear();
        let mut search = Search { shrink: *self, smallest, run, stop, stopped: false };
        search.cut_after_failure();
        loop {
            let before = search.smallest.case.clone();
            search.remove_servers();
            search.remove_clients();
            search.cut_after_failure();
            search.remove_kinds();
            search.remove_faults();
            search.cut_after_failure();
            search.move_earlier();
            search.shorten();
            search.reduce_workload();
            search.restore_defaults();
            search.reduce_final_faults();
            if search.stopped {
                break;
            }
            if search.smallest.case == before {
                search.smallest.complete = true;
                break;
            }
        }
        let plan = &mut search.smallest.case.plan;
        plan.victims.retain(|victim| plan.faults.iter().any(|(_, fault)| damages(fault, *victim)));
        search.smallest
    }
}

struct Search<R, S> {
    shrink: Shrink,
    smallest: Shrunk,
    run: R,
    stop: S,
    stopped: bool,
}

impl<R: FnMut(&Case) -> Option<Failure>, S: FnMut() -> bool> Search<R, S> {
    /// Runs the candidate, and keeps it if it fails in the same way.
    fn attempt(&mut self, candidate: Case) -> bool {
        self.stopped |= self.smallest.attempts >= self.shrink.attempts || (self.stop)();
        if self.stopped || candidate == self.smallest.case {
            return false;
        }
        self.smallest.attempts += 1;
        match (self.run)(&candidate) {
            Some(failure) if is_same(&failure, &self.smallest.failure) => {
                self.smallest.case = candidate;
                self.smallest.failure = failure;
                true
            }
            _ => false,
        }
    }

    /// Like [`attempt`](Self::attempt), with several seeds.
    fn attempt_from_seeds(&mut self, candidate: &Case) -> bool {
        (0..self.shrink.seeds.max(1)).any(|offset| {
            let seed = candidate.seed.wrapping_add(offset);
            self.attempt(Case { seed, ..candidate.clone() })
        })
    }

    fn change(&mut self, change: impl FnOnce(&mut Case)) -> bool {
        let mut candidate = self.smallest.case.clone();
        change(&mut candidate);
        self.attempt(candidate)
    }

    /// Removes everything that is planned after the failure, because none of that can be the cause. This also saves time, because
    /// a candidate runs for its full duration unless it fails.
    fn cut_after_failure(&mut self) {
        if let Some(at) = failure_time(&self.smallest.failure) {
            self.change(|case| {
                case.plan.faults.retain(|(when, _)| *when <= at);
                case.until = case.until.min(at + REMAINING);
                case.work_until = case.work_until.min(at + REMAINING);
            });
        }
    }

    fn remove_servers(&mut self) {
        loop {
            let case = &self.smallest.case;
            let voters = [1, 2, 3, 5].into_iter().filter(|voters| *voters < case.config.voters);
            let sizes: Vec<_> = voters
                .map(|voters| (voters, 0))
                .chain((case.config.observers > 0).then_some((case.config.voters, 0)))
                .chain(case.config.voters.checked_sub(1).filter(|voters| *voters > 0).map(|less| (less, 0)))
                .collect();
            let mut tried = BTreeSet::new();
            let found = sizes.into_iter().filter(|size| tried.insert(*size)).any(|(voters, observers)| {
                let candidate = with_servers(&self.smallest.case, voters, observers);
                self.attempt_from_seeds(&candidate)
            });
            if !found {
                return;
            }
        }
    }

    fn remove_clients(&mut self) {
        loop {
            let clients = self.smallest.case.clients;
            let fewer: BTreeSet<_> = [0, 1, clients / 2, clients.saturating_sub(1)].into();
            let found = fewer.into_iter().filter(|fewer| *fewer < clients).any(|fewer| {
                let mut candidate = Case { clients: fewer, ..self.smallest.case.clone() };
                // The processes of contenders follow those of the clients.
                candidate.plan.faults.retain_mut(|(_, fault)| match fault.client_mut() {
                    Some(contender) if *contender >= clients => {
                        *contender -= clients - fewer;
                        true
                    }
                    client => client.is_none_or(|client| *client < fewer),
                });
                self.attempt_from_seeds(&candidate)
            });
            if !found {
                return;
            }
        }
    }

    /// Tries to remove all faults of one kind at a time, and then the random link faults.
    fn remove_kinds(&mut self) {
        let names: BTreeSet<_> =
            self.smallest.case.plan.faults.iter().map(|(_, fault)| fault.name()).collect();
        for name in names {
            self.change(|case| case.plan.faults.retain(|(_, fault)| fault.name() != name));
        }
        let good = LinkFaults::default();
        if !self.change(|case| case.plan.links = good) {
            self.change(|case| case.plan.links.drop = good.drop);
            self.change(|case| case.plan.links.duplicate = good.duplicate);
            self.change(|case| case.plan.links.reorder = good.reorder);
            self.change(|case| case.plan.links.stale = good.stale);
            self.change(|case| case.plan.links.latency = good.latency);
            self.change(|case| case.plan.links.bytes_per_milli = good.bytes_per_milli);
        }
    }

    fn remove_faults(&mut self) {
        let mut piece = self.smallest.case.plan.faults.len();
        while piece > 0 && !self.stopped {
            let mut at = 0;
            while at < self.smallest.case.plan.faults.len() && !self.stopped {
                let end = (at + piece).min(self.smallest.case.plan.faults.len());
                let removed = self.change(|case| drop(case.plan.faults.drain(at..end)));
                // After a removal, the next faults have shifted down to `at`.
                at = if removed { at } else { end };
            }
            piece /= 2;
        }
    }

    /// Ends the fault phase, and the work of the clients, soon after the last fault.
    fn shorten(&mut self) {
        let last = self.smallest.case.plan.faults.last().map_or(Time::ZERO, |(at, _)| *at);
        let Case { until, work_until, .. } = self.smallest.case;
        for end in [last + REMAINING, halfway(last, until)] {
            if end + REMAINING / 2 < until && self.change(|case| case.until = end) {
                break;
            }
        }
        for end in [self.smallest.case.until, halfway(self.smallest.case.until, work_until)] {
            if end + REMAINING / 2 < work_until && self.change(|case| case.work_until = end) {
                break;
            }
        }
    }

    /// Moves all faults to an earlier time.
    fn move_earlier(&mut self) {
        let first = self.smallest.case.plan.faults.first().map_or(Time::ZERO, |(at, _)| *at);
        for divisor in [1, 2, 4] {
            let by = first.since(Time::ZERO) / divisor;
            let earlier = |time: Time| Time::ZERO + time.since(Time::ZERO).saturating_sub(by);
            let moved = self.change(|case| {
                for (at, _) in case.plan.faults.iter_mut() {
                    *at = earlier(*at);
                }
                case.until = earlier(case.until);
                case.work_until = earlier(case.work_until);
            });
            if moved {
                break;
            }
        }
    }

    /// Reduces the operations of the clients.
    fn reduce_workload(&mut self) {
        for steps in [1, 2, 4, 8, 16, 32, 64, 128] {
            if steps < self.smallest.case.workload.steps && self.change(|case| case.workload.steps = steps) {
                break;
            }
        }
        for pipeline in [1, 4] {
            if pipeline < self.smallest.case.workload.pipeline
                && self.change(|case| case.workload.pipeline = pipeline)
            {
                break;
            }
        }
        if self.smallest.case.workload.data_len > 1 {
            self.change(|case| case.workload.data_len = 1);
        }
    }

    /// Reduces the permanent faults.
    fn reduce_final_faults(&mut self) {
        let mut place = 0;
        while let Some(server) = self.smallest.case.final_faults.outages.get(place).map(|(server, _)| *server)
        {
            if !self.change(|case| case.final_faults.outages.retain(|(other, _)| *other != server)) {
                place += 1;
            }
        }
        self.change(|case| case.final_faults.shape = CoreShape::Clique);
    }

    /// Resets unusual settings, such as tiny limits, to their defaults.
    fn restore_defaults(&mut self) {
        const REDUCED_ELSEWHERE: [&str; 5] = [
            "/config/voters",
            "/config/observers",
            "/workload/steps",
            "/workload/pipeline",
            "/workload/data_len",
        ];
        self.change(|case| case.idle = Duration::ZERO);
        let defaults = json!({ "config": WorldConfig::default(), "workload": Workload::default() });
        for (setting, default) in settings(&defaults, "") {
            let mut candidate = json!(self.smallest.case);
            match candidate.pointer_mut(&setting) {
                Some(value) if !REDUCED_ELSEWHERE.contains(&&*setting) => *value = default,
                _ => continue,
            }
            if let Ok(candidate) = serde_json::from_value(candidate) {
                self.attempt(candidate);
            }
        }
    }
}

/// Flattens nested settings into pairs of JSON pointer and value.
fn settings(group: &Value, pointer: &str) -> Vec<(String, Value)> {
    match group {
        Value::Object(members) => {
            members.iter().flat_map(|(name, member)| settings(member, &format!("{pointer}/{name}"))).collect()
        }
        value => vec![(pointer.to_owned(), value.clone())],
    }
}

/// Returns whether two failures are of the same kind: the same violated invariant, or the same other failure.
fn is_same(one: &Failure, other: &Failure) -> bool {
    match (one, other) {
        (Failure::Violated { invariant: one, .. }, Failure::Violated { invariant: other, .. }) => {
            one == other
        }
        _ => std::mem::discriminant(one) == std::mem::discriminant(other),
    }
}

/// Returns the time of the failure, if it has one. Returns `None` for a timeout, because any part of the run may have
/// caused it.
fn failure_time(failure: &Failure) -> Option<Time> {
    if matches!(failure, Failure::TooSlow { .. }) { None } else { failure.at() }
}

fn halfway(from: Time, to: Time) -> Time {
    from + to.since(from) / 2
}

/// Returns the case with this many voters and observers, without the faults that name removed servers. Ids are
/// consecutive, so a former voter may become an observer.
fn with_servers(case: &Case, voters: u64, observers: u64) -> Case {
    let mut smaller = case.clone();
    smaller.config.voters = voters;
    smaller.config.observers = observers;
    let is_there = |server: ServerId| server.number() <= voters + observers;
    smaller.plan.faults.retain(|(_, fault)| fault.servers().all(is_there));
    let minority = usize::try_from(voters.saturating_sub(1) / 2).unwrap_or(usize::MAX);
    smaller.plan.victims.retain(|server| server.number() <= voters);
    // The servers with damaged disks must remain a minority.
    for server in smaller.plan.victims.split_off(minority.min(smaller.plan.victims.len())) {
        smaller.plan.faults.retain(|(_, fault)| !damages(fault, server));
    }
    let victims = &smaller.plan.victims;
    // If the core is fully connected (`CoreShape::Clique`), it consists of a majority of the voters. With any other `CoreShape`,
    // the core must include every voter.
    let clique = case.final_faults.shape == CoreShape::Clique;
    let needed = if clique { voters / 2 + 1 } else { voters };
    let needed = usize::try_from(needed).unwrap_or(usize::MAX);
    let is_voter = |server: &ServerId| server.number() <= voters;
    let mut core: Vec<_> = case.final_faults.core.iter().copied().filter(is_voter).collect();
    core.retain(|server| !(clique && victims.contains(server)));
    for server in (1..=voters).map(ServerId::new) {
        if core.len() < needed && !core.contains(&server) && !(clique && victims.contains(&server)) {
            core.push(server);
        }
    }
    core.truncate(needed);
    core.sort_unstable();
    let final_faults = &mut smaller.final_faults;
    if matches!(final_faults.shape, CoreShape::Hub(hub) if !is_voter(&hub)) {
        final_faults.shape = CoreShape::Hub(ServerId::new(1));
    }
    final_faults.outages.retain(|(server, outage)| {
        is_there(*server) && !core.contains(server) && outage.server().is_none_or(is_there)
    });
    final_faults.core = core;
    smaller
}

fn damages(fault: &Fault, server: ServerId) -> bool {
    matches!(fault, Fault::BitFlip(victim) | Fault::WipeDisk(victim) if *victim == server)
}

#[cfg(test)]
#[path = "shrink_tests.rs"]
mod tests;
