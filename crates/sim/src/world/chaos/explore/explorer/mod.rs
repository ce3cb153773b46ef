//! Runs the steps of a seed's scenarios.

mod overlaps;
mod own_io;

use std::future::poll_fn;
use std::sync::Weak;
use std::time::Duration;

use futures::future::select;

use quorate::peer::Role;
use quorate::types::{SeededRng, Time};

use super::kind::Kind;
use super::points::Focus;
use super::scenario::{Step, appended_steps, scenarios};
use crate::world::chaos::state::{Chaos, ChaosState, POLL};
use crate::world::chaos::strike::{Strike, up_to};
use crate::world::chaos::victim::Victim;
use crate::{Actor, World};

/// How long a step with several faults lasts.
const BURST: Duration = Duration::from_secs(4);

/// The time that a program gets to resume its usual work after a fault.
const REST: Duration = Duration::from_secs(1);

/// How long after the duration and one session timeout an appended step may still inject a fault. The slowest step and the last expiries
/// then end within the time that `explore` documents.
const APPENDIX: Duration = Duration::from_secs(30);

/// How long, beside six session timeouts, the steps for sockets and files may inject faults.
const IO_TIME: Duration = Duration::from_secs(60);

/// The parts of a round, which have different deadlines.
#[derive(Clone, Copy)]
enum Part {
    Scenarios,
    /// The steps for sockets and files, which have begun at this time.
    Io(Time),
    Appendix,
}

struct Explorer<'a> {
    world: &'a World,
    chaos: &'a Chaos,
    caller: &'a Weak<()>,
    began: Time,
    duration: Duration,
    round: u32,
    part: Part,
    /// How long the steps for sockets and files have taken, if they have run.
    io_time: Option<Duration>,
    /// The world's own generator must yield the same numbers in a run that follows a script.
    rng: SeededRng,
}

impl World {
    /// Runs scenarios until `duration` has passed. Returns `false` immediately if this world gets an ordinary chaos instead.
    pub(in crate::world::chaos) async fn run_scenarios(&self, duration: Duration, caller: &Weak<()>) -> bool {
        let chaos = &self.inner().chaos;
        let began = self.now();
        let round = chaos.lock().round;
        let rng = SeededRng::seed_from_u64(!self.seed() ^ (u64::from(round) << 40));
        let mut explorer = Explorer {
            world: self,
            chaos,
            caller,
            began,
            duration,
            round,
            part: Part::Scenarios,
            io_time: None,
            rng,
        };
        let Some(scenarios) = scenarios(self.seed(), round) else { return false };
        if explorer.processes().is_empty() {
            return false;
        }
        for scenario in scenarios {
            explorer.run_all(scenario).await;
            if explorer.is_over() || self.now().since(began) >= duration {
                break;
            }
        }
        explorer.part = Part::Appendix;
        let steps = appended_steps(self.seed(), round, &mut explorer.rng);
        explorer.run_all(&steps).await;
        chaos.lock().restriction = None;
        if caller.strong_count() > 0 {
            self.demand_hit();
        }
        true
    }
}

impl Explorer<'_> {
    async fn run_all(&mut self, steps: &[Step]) {
        for step in steps {
            self.world.restrict_faults(self.caller);
            self.run(*step).await;
            self.run_io_steps().await;
        }
    }

    async fn run(&mut self, step: Step) {
        if self.is_over() {
            return;
        }
        match step {
            Step::One(kind) => self.one(kind).await,
            Step::Several(kind) => self.several(kind).await,
            Step::Takeover(kind) => self.takeover(kind).await,
            Step::SlowStart => self.slow_start().await,
            Step::LateRestart => self.late_restart().await,
            Step::HandBack => self.hand_back().await,
            Step::Lags => self.lags().await,
            Step::MissedRestart => self.missed_restart().await,
            Step::MissedTerm => self.missed_term().await,
            Step::StaleOwner => self.stale_owner().await,
            Step::Random => {
                let from = self.world.now().since(self.began);
                let strikes = Strike::draw_aftershocks(&mut self.rng, self.round, from, BURST);
                self.world.inject_all(self.began, strikes, from + BURST).await;
            }
        }
    }

    async fn one(&mut self, kind: Kind) {
        self.await_healing().await;
        self.await_service().await;
        // Otherwise the rare points of a startup or a recovery would attract most of these expensive faults.
        if self.rng.chance(2, 3) {
            self.rest().await;
        }
        self.strike_somewhere(kind).await;
        self.await_healing().await;
    }

    async fn several(&mut self, kind: Kind) {
        self.await_service().await;
        let end = self.world.now() + BURST;
        self.strike_somewhere(kind).await;
        while self.world.now() < end && !self.is_over() {
            self.until(end, |chaos| chaos.victims.is_empty()).await;
            // Without a rest, the startup after each kill would attract the next one.
            if !matches!(kind, Kind::Stall | Kind::Hiccup) && self.rng.chance(2, 3) {
                self.rest().await;
            }
            self.strike_at_point(kind, Focus::AllPoints, end).await;
        }
    }

    async fn takeover(&mut self, kind: Kind) {
        let mut has_struck = false;
        while !has_struck && self.await_orphan_expiry().await {
            has_struck = self.strike_at_point(kind, Focus::RarePoints, self.world.now() + 2 * REST).await;
        }
        if !has_struck {
            self.strike_somewhere(kind).await;
        }
        self.await_healing().await;
    }

    async fn slow_start(&mut self) {
        self.await_service().await;
        for process in self.shuffled(self.processes()).into_iter().take(2) {
            self.strike(Kind::Shutdown, process);
            self.await_healing().await;
            let end = self.world.now() + BURST;
            while self
                .strike_at_point(Kind::Stall, Focus::NextOf(process), end.min(self.world.now() + REST / 2))
                .await
            {
                self.await_healing().await;
            }
        }
        // A stall across an expiry lets an ephemeral node vanish between two calls.
        let end = self.world.now() + self.world.longest_timeout();
        while self.orphans() > 0 && self.strike_at_point(Kind::Stall, Focus::AllPoints, end).await {
            self.await_healing().await;
        }
    }

    async fn late_restart(&mut self) {
        self.one(Kind::LongKill).await;
        if !self.strike_at_point(Kind::LongStall, Focus::NewPoints, self.world.now() + REST).await {
            self.strike_somewhere(Kind::LongStall).await;
        }
        self.await_healing().await;
        self.rest().await;
    }

    async fn hand_back(&mut self) {
        let survivor = self.chaos.lock().struck.last().and_then(|strike| strike.victim);
        self.await_service().await;
        self.rest().await;
        for process in self.processes().into_iter().filter(|process| Some(*process) != survivor) {
            self.strike(Kind::Shutdown, process);
            self.await_healing().await;
            self.await_service().await;
        }
    }

    async fn lags(&mut self) {
        self.await_service().await;
        let mut learners = self.world.running_servers();
        learners.retain(|_, status| status.role != Role::Leading);
        for server in self.shuffled(learners.into_keys().collect()).into_iter().cycle().take(4) {
            self.lag(server).await;
        }
    }

    async fn lag(&mut self, server: Actor) {
        self.strike(Kind::Lag, server);
        self.await_healing().await;
        // The server must catch up, or the next lag would stop all commits.
        self.world.sleep(REST / 4).await;
    }

    /// Strikes at a point if one comes up, and otherwise at a process that is in a long wait.
    async fn strike_somewhere(&mut self, kind: Kind) {
        // A process that only waits visits no point, so a busy one would take all its faults. A freeze needs work in flight.
        let is_blind = kind != Kind::Freeze && self.rng.chance(1, 8);
        let patience = if is_blind { POLL } else { (self.duration / 3).max(2 * REST) };
        if self.strike_at_point(kind, Focus::AllPoints, self.world.now() + patience).await {
            return;
        }
        let processes = self.shuffled(self.processes());
        let owner = self.chaos.lock().last_owner.filter(|owner| processes.contains(owner));
        let preferred = if self.rng.chance(2, 3) { owner } else { None };
        let any = || self.world.choose_victim(self.rng.next_u64());
        if let Some(victim) = preferred.or(processes.first().copied()).or_else(any) {
            self.strike(kind, victim);
        }
    }

    /// Returns whether the fault has found a point before `end`.
    async fn strike_at_point(&mut self, kind: Kind, focus: Focus, end: Time) -> bool {
        if self.is_over() || self.world.now() >= end {
            return false;
        }
        let aim = self.chaos.lock().points.get_or_insert_default().aim(kind, focus, &mut self.rng);
        self.chaos.lock().aimed = Some((aim, kind.draw(&mut self.rng, self.round)));
        self.until(end, |chaos| !chaos.hits.is_empty()).await;
        self.chaos.lock().aimed = None;
        let Some((strike, point)) = self.chaos.lock().take_hits().pop() else { return false };
        self.world.inject(self.began, strike, &point);
        true
    }

    fn strike(&mut self, kind: Kind, victim: Actor) {
        if self.may_strike(victim) {
            let strike = kind.draw(&mut self.rng, self.round);
            self.inject(strike, victim);
        }
    }

    fn inject(&self, strike: Strike, victim: Actor) {
        if self.may_strike(victim) {
            self.world.inject(self.began, Strike { victim: Some(victim), ..strike }, "");
        }
    }

    fn may_strike(&self, victim: Actor) -> bool {
        !self.is_over() && self.chaos.lock().may_strike(victim)
    }

    async fn rest(&mut self) {
        self.world.sleep(REST / 4 + up_to(&mut self.rng, REST)).await;
    }

    async fn await_healing(&self) {
        self.until(self.deadline(), |chaos| chaos.victims.is_empty()).await;
    }

    /// Waits briefly until all servers are serving. A fault before that would only delay the program.
    async fn await_service(&self) {
        let end = self.world.now() + 2 * REST;
        while !self.world.is_serving() && self.world.now() < end && !self.is_over() {
            self.world.sleep(POLL / 10).await;
        }
    }

    /// Waits until the next session of a killed process expires. Returns `false` if none does.
    async fn await_orphan_expiry(&self) -> bool {
        let before = self.orphans();
        self.world.await_sessions(|| before == 0 || self.orphans() < before || self.is_over()).await;
        self.orphans() < before
    }

    async fn until(&self, end: Time, condition: fn(&ChaosState) -> bool) {
        let timeout = self.world.inner().executor().sleep_until(end.min(self.deadline()));
        select(poll_fn(|context| self.chaos.poll(context, condition)), timeout).await;
    }

    /// Returns the number of sessions whose client is gone.
    fn orphans(&self) -> usize {
        let timeline = self.world.inner().timeline.lock();
        let has_client = |id| timeline.clients.values().any(|client| client.session == Some(id));
        timeline.sessions.keys().filter(|id| !has_client(**id)).count()
    }

    /// Returns the running workers and hosts.
    fn processes(&self) -> Vec<Actor> {
        let all = self.world.workers_and_hosts().into_iter();
        all.filter(|actor| Victim::of(self.world, *actor).is_some()).collect()
    }

    fn shuffled(&mut self, mut actors: Vec<Actor>) -> Vec<Actor> {
        actors.sort_by_cached_key(|_| self.rng.next_u64());
        actors
    }

    /// Returns the time after which no step and no aimed fault begins.
    fn deadline(&self) -> Time {
        let timeout = self.world.longest_timeout();
        let overtime = match self.part {
            Part::Scenarios => 2 * timeout.max(Duration::from_secs(10)),
            Part::Io(began) => return began + 6 * timeout + IO_TIME,
            Part::Appendix => timeout + APPENDIX,
        };
        self.began + self.duration + overtime + self.io_time.unwrap_or_default()
    }

    fn is_over(&self) -> bool {
        self.caller.strong_count() == 0 || self.world.now() >= self.deadline()
    }
}
