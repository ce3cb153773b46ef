use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::super::{AssignedId, Autopilot, Failure, Input, Output, Record, Report, Settings, Target};
use crate::server::ReplicaError;
use crate::transport::links::Callee;
use crate::types::{ClusterId, SeededRng, Time};

/// The replica `n` has the address `app-n:1`. The name `app:1` resolves to the first `listed` of them.
pub(super) struct Net {
    pub(super) now: Time,
    pub(super) rng: SeededRng,
    pub(super) replicas: Vec<Replica>,
    pub(super) listed: usize,
    /// The longest delay of each lookup, message and write.
    pub(super) delay: Duration,
    events: BTreeMap<(Time, u64), Event>,
    scheduled: u64,
}

pub(super) struct Replica {
    pub(super) settings: Settings,
    pub(super) record: Record,
    /// Whether calls to it fail as with another secret.
    pub(super) is_stranger: bool,
    pub(super) identity: Option<AssignedId>,
    pub(super) halted: Option<ReplicaError>,
    pub(super) log: Vec<String>,
    autopilot: Option<Autopilot>,
    starts: u64,
}

/// A replica, and the number of its start.
type Process = (usize, u64);

enum Event {
    Start(usize),
    Input(Process, Input),
    Call(Process, Target, Box<Report>),
    Persist(Process, Record),
}

impl Replica {
    /// Returns what it would answer to a call, if it runs.
    pub(super) fn report(&self) -> Option<Report> {
        self.autopilot.as_ref().map(|autopilot| autopilot.core.own().to_report(&self.settings))
    }
}

impl Net {
    pub(super) fn new(seed: u64, delay: Duration) -> Self {
        let rng = SeededRng::seed_from_u64(seed);
        let events = BTreeMap::new();
        Self { now: Time::ZERO, rng, replicas: Vec::new(), listed: usize::MAX, delay, events, scheduled: 0 }
    }

    /// Adds a replica with an empty directory, which starts after a random delay.
    pub(super) fn add(&mut self, voters: usize) -> &mut Replica {
        let number = self.replicas.len();
        let settings = Settings {
            address: format!("app-{number}:1"),
            seeds: vec!["app:1".to_owned()],
            name: None,
            zone: None,
            voters,
            may_found: true,
            replace_after: None,
            stop_timeout: Duration::from_secs(25),
            old_leases: None,
        };
        let record = Record::new(self.rng.next_u64(), settings.address.clone());
        let identity = None;
        let halted = None;
        let log = Vec::new();
        let autopilot = None;
        self.replicas.push(Replica {
            settings,
            record,
            is_stranger: false,
            identity,
            halted,
            log,
            autopilot,
            starts: 0,
        });
        self.start(number);
        &mut self.replicas[number]
    }

    pub(super) fn start(&mut self, number: usize) {
        self.schedule(Event::Start(number));
    }

    pub(super) fn kill(&mut self, number: usize) {
        self.replicas[number].autopilot = None;
    }

    /// Returns the ensemble of each replica whose server has started and was not halted.
    pub(super) fn members(&self) -> Vec<ClusterId> {
        let running = self.replicas.iter().filter(|replica| replica.halted.is_none());
        running.filter_map(|replica| Some(replica.identity.as_ref()?.cluster)).collect()
    }

    pub(super) fn ensembles(&self) -> usize {
        BTreeSet::from_iter(self.members()).len()
    }

    pub(super) fn run(&mut self, duration: Duration) {
        self.run_until(duration, |_| false);
    }

    pub(super) fn run_until(&mut self, limit: Duration, is_done: impl Fn(&Self) -> bool) {
        let end = self.now + limit;
        while !is_done(self) {
            let timers = self
                .replicas
                .iter()
                .zip(0..)
                .filter_map(|(it, n)| Some((it.autopilot.as_ref()?.poll_timeout()?, n)));
            let timer = timers.min();
            let event = self.events.first_key_value().map(|((at, _), _)| *at);
            self.now = self.now.max(Time::earliest([timer.map(|(at, _)| at), event]).unwrap_or(end).min(end));
            let now = self.now;
            if now == end {
                return;
            } else if event.is_some_and(|at| at <= now) {
                let (_, event) = self.events.pop_first().unwrap();
                self.handle(event);
            } else {
                self.step(timer.unwrap().1, |autopilot| autopilot.handle_timeout(now));
            }
        }
    }

    fn handle(&mut self, event: Event) {
        let now = self.now;
        match event {
            Event::Start(number) => {
                let rng = SeededRng::seed_from_u64(self.rng.next_u64());
                let replica = &mut self.replicas[number];
                replica.autopilot =
                    Some(Autopilot::new(now, replica.settings.clone(), replica.record.clone(), rng));
                replica.starts += 1;
            }
            Event::Input(process, input) if self.runs(process) => {
                self.step(process.0, |autopilot| autopilot.handle_input(now, input));
            }
            Event::Persist(process, record) if self.runs(process) => {
                self.replicas[process.0].record = record;
                self.schedule(Event::Input(process, Input::Persisted));
            }
            Event::Call(caller, target, question) => {
                let callee =
                    self.replicas.iter().position(|it| it.settings.address == target.address).unwrap();
                let is_stranger = self.replicas[callee].is_stranger != self.replicas[caller.0].is_stranger;
                let found = if is_stranger { Callee::Stranger } else { Callee::Unknown };
                let mut answer = Err(Failure { cause: "refused".to_owned(), callee: found });
                if !is_stranger {
                    self.step(callee, |autopilot| {
                        autopilot.handle_input(now, Input::Called(question));
                        answer = Ok(Box::new(autopilot.answer()));
                    });
                }
                self.schedule(Event::Input(caller, Input::Answered(target, answer)));
            }
            Event::Input(..) | Event::Persist(..) => {}
        }
    }

    fn step(&mut self, number: usize, act: impl FnOnce(&mut Autopilot)) {
        let replica = &mut self.replicas[number];
        let (process, Some(autopilot)) = ((number, replica.starts), &mut replica.autopilot) else { return };
        act(autopilot);
        for output in Vec::from_iter(std::iter::from_fn(|| autopilot.poll_output())) {
            match output {
                Output::Resolve(name) if name.address == "app:1" => {
                    let found = self
                        .replicas
                        .iter()
                        .take(self.listed)
                        .map(|it| it.settings.address.clone())
                        .collect();
                    self.schedule(Event::Input(process, Input::Resolved(name, Ok(found))));
                }
                Output::Resolve(name) => {
                    let found = Ok(vec![name.address.clone()]);
                    self.schedule(Event::Input(process, Input::Resolved(name, found)));
                }
                Output::Call(target, question) => self.schedule(Event::Call(process, target, question)),
                Output::Persist(record) => self.schedule(Event::Persist(process, record)),
                Output::Start(identity) => self.replicas[number].identity = Some(identity),
                Output::Log(waiting) => self.replicas[number].log.push(waiting.to_string()),
                Output::Halt(reason) => {
                    self.replicas[number].halted = Some(reason);
                    self.kill(number);
                }
                _ => {}
            }
        }
    }

    fn runs(&self, (number, start): Process) -> bool {
        self.replicas[number].starts == start && self.replicas[number].autopilot.is_some()
    }

    fn schedule(&mut self, event: Event) {
        // Most delays are short, and a few are long.
        let longest = self.delay.as_micros() as u64 >> self.rng.below(8);
        self.scheduled += 1;
        self.events
            .insert((self.now + Duration::from_micros(self.rng.below(longest + 1)), self.scheduled), event);
    }
}
