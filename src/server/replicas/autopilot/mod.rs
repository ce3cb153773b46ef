//! Everything that a replica with seed discovery decides, as one pure state machine.
//!
//! Replicas call each other in *rounds*, and each call exchanges two *reports*. From those, a replica decides whether to bootstrap
//! or join an ensemble, when it is ready, and when it may exit. The leader also decides which membership changes to request.
//!
//! None of this decides who is elected or what is committed, which is left to ZAB. Once an ensemble exists, a wrong report or plan can
//! therefore cost availability, but no write.
//!
//! # A replica's life
//!
//! ```text
//!              ┌─────┐  enough new replicas   ┌──────────┐
//! JOINING      │ New │ ─────────────────────▶ │ Promised │     The state is durable, and a restart resumes it.
//! no server    └─────┘ ◀───────────────────── └──────────┘
//!                 │      a rival wins, or           │
//!       a leader  │      founders vanish            │ all founders have promised
//!  assigns an id  ▼                                 ▼
//!              ┌─────────────────────────────────────────┐
//!              │ Member: has a server id, permanently    │
//!              └─────────────────────────────────────────┘
//!                 │ a round has shown no reason to halt
//!                 ▼
//! MEMBER       starting ──────▶ ready           Meanwhile the leader adds it as an observer, and may promote or demote it.
//! server runs     │               │             While its own server leads, it also has a `Leader`.
//!                 └───────┬───────┘
//!                         │ Announce: the signal
//!                         ▼
//!                     Draining ── Depart ──▶ Waiting ── Exit, GiveUp or LastMember ──▶ Done
//!
//! In any state, a report can halt the replica: it was removed, its bootstrap was abandoned, or its copy wins.
//! ```
//!
//! # Who owns which state
//!
//! | file | state |
//! |---|---|
//! | `own` | this replica in every stage: its record, its part in a bootstrap, its rank among copies |
//! | `status` | a member's view of its own server, and the report that it has published as the leader |
//! | `shutdown`, `removal` | a member's [intent](intent::Intent) to exit, and what it has learned since announcing it |
//! | `contacts` | the latest report of each other replica |
//! | `search`, `pace` | the current round of calls, and when the next one is due |
//! | `leader`, `attendance` | the leader's request in flight, and how long each member has been absent or synced |
//!
//! `core` holds the parts that every stage has. `joining` and `member` drive the two stages, and turn verdicts into the outputs in `io`.
//! `report`, `record` and `rules` are formats: what replicas send, keep in their data directories, and keep in the tree. `awaited` has
//! the log messages.
//!
//! # The rules
//!
//! A member's rules are functions of the [`Roster`](roster::Roster), a read-only view of its status and its contacts.
//!
//! | rule | function | tests |
//! |---|---|---|
//! | Replicas that reach each other bootstrap one ensemble. | [`founding::Round::decide`] | `founding` |
//! | A new replica joins only an ensemble that seeds connect it with, and never one with a different name. | [`contacts::Contacts::related_to`] | `newcomers` |
//! | Of two processes with the same data directory, exactly one stops. | [`own::Own::meet_copy`] | `newcomers` |
//! | A replica becomes ready once a rollout may stop the next one. | [`readiness::readiness`] | `readiness` |
//! | A synced observer replaces a voter that is stopping or absent. | [`attendance::MemberClocks::situation`], [`plan::plan`] | `leader`, `plan.rs` |
//! | In a stable ensemble, the oldest members of each zone are the voters. | the same | the same |
//! | The number of voters follows the settings, once all connected members agree. | [`Rules::follow`] | `leader`, `rules.rs` |
//! | The leader requests one change at a time, and cancels one that is stuck. | `next_change` in `leader` | `leader` |
//! | The leader releases a stopping replica unless a current or expected membership change involves it. | [`release::released`] | `leader` |
//! | A stopping replica waits a few seconds for its release, and longer only if a promotion could save the quorum. | `Shutdown::verdict` | `exits` |
//!
//! The last two must predict whether an observer can be promoted. [`promotion`] compares the evidence that each accepts.
//!
//! # The timers
//!
//! | file | timer | value | reason |
//! |---|---|---|---|
//! | `contacts` | `RECENT` | 5 s | A replica that needs something calls more often, so an older report does not show that it is running. |
//! | | `MEMORY` | 30 s | Reports must be forgotten eventually. The leader calls everyone three times in this period. |
//! | `search` | `PAUSES` | 20 ms to 1 s | The backoff between rounds. News resets it, so replicas react quickly and idle cheaply. |
//! | | `PAUSE_PER_ANSWER` | 2 ms | Many replicas must not flood each other. |
//! | | `HEAD_START` | 100 ms | Most remembered addresses are also seeds, and need only one call, but slow DNS must not block them. |
//! | `pace` | `INTERVAL` | 1 s | Most elections take less, and calls would compete with them. |
//! | | `PER_MEMBER` | 200 ms | Without a leader, the calls of all observers must grow only linearly. |
//! | `joining` | `PATIENCE` | 5 s, 3 rounds | A slow founder must not abort a bootstrap, and a lost one must not block it. |
//! | | `RENAMED_PATIENCE` | 15 s | The leader calls its seeds in this time, which tells a renamed member from a copy. |
//! | | `FOUNDERS_OVERDUE` | 60 s | Advice about lost founders would mislead during a normal startup. |
//! | | `FIRST_LOG` | 2 s | Most startups take less, and need no warning. |
//! | `core` | `LOG_INTERVAL` | 10 s | A wait stays visible in the log without flooding it. |
//! | `member` | `IDLE_INTERVAL` | 200 ms | The autopilot learns its server's status by polling. |
//! | | `BUSY_INTERVAL` | 20 ms | Each step of a startup, a stop or a membership change waits for a poll. |
//! | | `LEADER_ROUNDS` | 10 s | Settled members call nobody, so only the leader detects a second ensemble or changed settings. |
//! | `attendance` | `VOTE_ABSENCE` | 5 s | A quick restart should cause no membership change. |
//! | | `replace_after` | a setting | After this absence, the leader removes a member. |
//! | | `GRACE` | 500 ms | Signals arrive a little apart, and the leader must not promote an observer that is about to stop. |
//! | | `RECONNECTION` | 1.5 s | After a failover, observers that are running are absent for a moment. |
//! | | `STABLE` | 60 s | The preferred voters are restored after a rollout, not during it. |
//! | | `MAX_GAP` | 1 s | A pause of the leader's process is not an absence of the others. |
//! | `leader` | `LASTING` | 30 s | Rollouts briefly cause the conditions that are reported as health problems. |
//! | `shutdown` | `STOP_LIMIT` | 4.5 s | Orchestrators kill a process ten seconds after the signal, or later. It counts from the end of draining. |
//! | | `stop_timeout` | a setting | Nothing but its own draining delays a stop beyond this. It counts from the signal. |
//! | | `RETURN_WINDOW` | 2.5 s | If the whole service stops, the original voters must vote again, because they restart first. |
//! | | `SEARCH_LIMIT` | 1 s | Without a leader, the others need time to answer before their silence means anything. |
//! | | `ELECTION_TIME` | 3 s | After that, voters that answered earlier may be gone, and there may be no quorum to save. |
//! | `removal` | `LINGER` | 3 s | Replicas that leave together learn of their removal from the last member. |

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
use self::member::MemberStage;
use self::report::Standing;
use self::search::Step;
use crate::types::{SeededRng, Time};

pub(crate) use self::intent::Departure;
pub(super) use self::io::{Input, Output, Stored, View};
pub(super) use self::record::{AssignedId, Record};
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
    Member(Box<MemberStage>),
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
        if self.core.is_halted() {
            return None;
        }
        Time::earliest([of_stage, self.core.search().poll_timeout()])
    }

    /// Returns the answer to an [`Input::Called`].
    pub(super) fn answer(&mut self) -> Report {
        self.report(false)
    }

    /// Builds the report to send now.
    fn report(&mut self, is_led_by_seed: bool) -> Report {
        let mut report = self.core.next_report(is_led_by_seed);
        if let Stage::Member(member) = &self.stage {
            report.standing = Standing::Member(member.to_member_info());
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
            self.stage = Stage::Member(Box::new(MemberStage::start(core, identity)));
        }
        if let Stage::Member(member) = &mut self.stage {
            member.advance(core);
        }
        core.search_mut().handle_timeout(now);
    }
}
