//! Everything that a replica decides, as one pure state machine.
//!
//! | file | contents |
//! |---|---|
//! | `io` | the inputs and outputs |
//! | `report`, `record`, `rules` | what replicas send each other, keep in their directories, and keep in the tree |
//! | `search`, `contacts` | the calls to other replicas, and what is known from them |
//! | `joining`, `founding` | a replica without an id, and the rule by which it gets one |
//! | `member`, `pace`, `shutdown` | a replica whose server runs, its calls without a leader, and its last seconds |
//! | `leader`, `plan` | the leader's changes of the members |
//! | `awaited` | what a replica waits for, and the advice for its operator |
//!
//! None of this decides who is elected or what is committed. That is left to ZAB and to the change of members. So once an ensemble
//! exists, a wrong report or plan can cost time, but no write.

mod attendance;
mod awaited;
mod contacts;
mod core;
mod founding;
mod intent;
mod io;
mod joining;
mod leader;
mod member;
mod own;
mod pace;
mod plan;
mod promotion;
mod readiness;
mod record;
mod release;
mod removal;
mod report;
mod roster;
mod rules;
mod search;
mod settings;
mod shutdown;
mod status;
#[cfg(test)]
mod tests;

use self::core::Core;
use self::joining::Joining;
use self::member::Member;
use self::report::Standing;
use self::search::Step;
use crate::types::{SeededRng, Time};

pub(crate) use self::intent::Departure;
pub(super) use self::io::{Input, Output, Stored, View};
pub(super) use self::record::{Identity, Record};
pub(super) use self::report::{List, Report, to_ensemble, to_list};
pub(super) use self::rules::Rules;
pub(super) use self::search::{Failure, Target};
pub(crate) use self::settings::Settings;

/// Finds the other replicas, and keeps the members of the ensemble in step with the processes that run.
pub(super) struct Autopilot {
    core: Core,
    stage: Stage,
}

enum Stage {
    Joining(Box<Joining>),
    Member(Box<Member>),
}

impl Autopilot {
    /// Begins to look for the other replicas. `record` must be durable.
    pub(super) fn new(now: Time, settings: Settings, record: Record, mut rng: SeededRng) -> Self {
        let core = Core::new(now, settings, record, rng.next_u64());
        let stage = Stage::Joining(Box::new(Joining::new(&core, rng)));
        Self { core, stage }
    }

    pub(super) fn handle_input(&mut self, now: Time, input: Input) {
        let core = &mut self.core;
        core.set_time(now);
        let mut is_news = false;
        match (input, &mut self.stage) {
            (Input::Called(report), _) => is_news = core.handle_call(*report),
            (Input::Resolved(name, found), _) => core.search_mut().handle_resolved(&name, found),
            (Input::Answered(target, answer), _) => is_news = core.handle_answer(&target, answer),
            (Input::Persisted, Stage::Joining(joining)) => joining.handle_persisted(core),
            (Input::Observed(view), Stage::Member(member)) => member.handle_view(core, *view),
            (Input::Read(stored), Stage::Member(member)) => member.handle_stored(core, stored),
            (Input::Written(result), Stage::Member(member)) => member.handle_written(core, result),
            (Input::HostHangs, Stage::Member(member)) => member.handle_hung_host(core),
            (Input::Announce(departure), Stage::Member(member)) => member.handle_announce(core, departure),
            (Input::Depart(departure), Stage::Member(member)) => member.handle_depart(core, departure),
            // The other inputs answer outputs that this stage does not have.
            _ => {}
        }
        if is_news && let Stage::Member(member) = &mut self.stage {
            member.handle_news();
        }
        self.advance();
    }

    /// Does what is due. It is harmless to call this early.
    pub(super) fn handle_timeout(&mut self, now: Time) {
        self.core.set_time(now);
        self.advance();
    }

    /// Returns the next thing to do. Call it until it returns `None`.
    #[must_use]
    pub(super) fn poll_output(&mut self) -> Option<Output> {
        if let Some(output) = self.core.poll_output() {
            return Some(output);
        }
        Some(match self.core.search_mut().poll()? {
            Step::Resolve(name) => Output::Resolve(name),
            Step::Call(target) => {
                let question = Box::new(self.report(target.is_seed));
                Output::Call(target, question)
            }
        })
    }

    /// Returns when to call [`handle_timeout`](Self::handle_timeout).
    #[must_use]
    pub(super) fn poll_timeout(&self) -> Option<Time> {
        let of_stage = match &self.stage {
            Stage::Joining(joining) => joining.poll_timeout(&self.core),
            Stage::Member(member) => member.poll_timeout(&self.core),
        };
        Time::earliest([of_stage, self.core.search().poll_timeout()]).filter(|_| !self.core.is_halted())
    }

    /// Returns the answer to an [`Input::Called`].
    pub(super) fn answer(&mut self) -> Report {
        self.report(false)
    }

    /// Builds the report to send now.
    fn report(&mut self, is_led_by_seed: bool) -> Report {
        let mut report = self.core.next_report(is_led_by_seed);
        if let Stage::Member(member) = &self.stage {
            report.standing = Standing::Member(member.to_membership());
        }
        report
    }

    fn advance(&mut self) {
        let core = &mut self.core;
        if core.is_halted() {
            return;
        }
        let now = core.now();
        // This may complete the round.
        core.search_mut().handle_timeout(now);
        if let Stage::Joining(joining) = &mut self.stage
            && let Some(identity) = joining.advance(core)
        {
            self.stage = Stage::Member(Box::new(Member::start(core, identity)));
        }
        if let Stage::Member(member) = &mut self.stage {
            member.advance(core);
        }
        core.search_mut().handle_timeout(now);
    }
}
