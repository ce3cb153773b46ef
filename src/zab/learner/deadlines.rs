//! How long a learner waits for its leader, and when it joins again.

use std::time::Duration;

use crate::types::Time;

use super::super::core::{Core, STEP_GAP};
use super::super::link::LinkEnd;
use super::super::message::Timeouts;
use super::{LearnerPhase, LinkState};

/// The first interval between two attempts to join, unless heartbeats are more frequent.
const FIRST_RETRY: Duration = Duration::from_millis(50);

/// All times of a learner. They outlast its links.
#[derive(Clone, Hash, Debug)]
pub(super) struct Deadlines {
    /// When the leader's last message arrived, not counting `NotLeading`.
    heard: Time,
    /// The timeouts that the leader reported.
    leader_timeouts: Timeouts,
    /// When the learner started to join.
    joining_since: Time,
    /// When to open the next link, while the learner joins.
    retry_at: Time,
    attempts: u32,
    /// How long the leader may be silent before the synchronisation begins.
    answer_time: Duration,
    /// Whether the leader is the successor that the previous leader named, and has not answered as a leader yet. It may not
    /// know yet that it leads.
    awaits_successor: bool,
}

impl Deadlines {
    pub(super) fn new(core: &Core, is_successor: bool) -> Self {
        Self {
            heard: core.now,
            leader_timeouts: Timeouts::default(),
            joining_since: core.now,
            retry_at: core.now,
            attempts: 0,
            answer_time: core.answer_time(),
            awaits_successor: is_successor,
        }
    }

    /// Records that the learner has sent a Join.
    pub(super) fn record_attempt(&mut self, core: &mut Core) {
        self.back_off(core);
        self.attempts = self.attempts.saturating_add(1);
    }

    /// Records that a link in this state is reset. The learner joins again: at once if the link has worked, or else after a pause.
    pub(super) fn record_reset(&mut self, core: &mut Core, state: &LinkState) {
        if state.serving.is_synced() {
            self.retry_at = (self.joining_since + first_retry(core)).max(core.now + STEP_GAP);
        } else {
            self.back_off(core);
        }
        self.answer_time = self.answer_time.max(self.timeouts(core).sync);
        if state.phase != LearnerPhase::Joining {
            self.joining_since = core.now;
        }
    }

    /// Schedules the next attempt to join. Uses exponential backoff with jitter, so that learners do not all
    /// join at the same time.
    fn back_off(&mut self, core: &mut Core) {
        let doubled = (first_retry(core) * (1 << self.attempts.min(16))).min(core.config.sync_timeout / 2);
        // A new link makes the answer to the last one worthless.
        let wait = doubled.max(core.patience.round_trip.min(core.config.sync_timeout) * 3 / 2);
        let jitter = core.rng.below(u64::try_from(wait.as_micros()).unwrap_or(u64::MAX) / 2 + 1);
        self.retry_at = core.now + wait + Duration::from_micros(jitter.max(1));
    }

    pub(super) const fn record_heard(&mut self, now: Time) {
        self.heard = now;
    }

    /// Records a heartbeat with the leader's `timeouts`.
    pub(super) fn record_heartbeat(&mut self, core: &Core, timeouts: Timeouts, phase: LearnerPhase) {
        self.leader_timeouts = timeouts;
        self.record_leading();
        if phase == LearnerPhase::Joining {
            // The heartbeat shows that the leader has received the Join. The leader continues once it has a
            // quorum, so postpone the retry.
            self.retry_at = core.now + self.timeouts(core).sync;
        }
    }

    /// Records that the leader has answered as a leader.
    pub(super) const fn record_leading(&mut self) {
        self.awaits_successor = false;
    }

    /// Gives the sync timeout to a successor that is alive, but has not answered as a leader yet.
    pub(super) fn wait_for_successor(&mut self, core: &Core) {
        self.answer_time = self.answer_time.max(core.config.sync_timeout);
    }

    /// Schedules the next Join soon, because the last one has its answer. The successor waits only a few round trips for it.
    pub(super) fn record_early_join(&mut self, core: &Core) {
        self.retry_at = self.retry_at.min(core.now + first_retry(core));
    }

    pub(super) const fn record_synced(&mut self) {
        self.attempts = 0;
    }

    /// Applies `change` to every stored time.
    pub(super) fn each_time(&mut self, mut change: impl FnMut(&mut Time)) {
        change(&mut self.heard);
        change(&mut self.joining_since);
        change(&mut self.retry_at);
    }

    pub(super) const fn heard(&self) -> Time {
        self.heard
    }

    pub(super) const fn retry_at(&self) -> Time {
        self.retry_at
    }

    /// Returns whether the leader is a successor that may still begin to lead. After the sync timeout, it has given up.
    pub(super) fn awaits_successor(&self, core: &Core) -> bool {
        self.awaits_successor && core.now < self.heard + core.config.sync_timeout
    }

    /// Returns the time at which this learner gives up on a silent leader.
    #[inline]
    pub(super) fn of_silence(&self, core: &Core, state: &LinkState) -> Time {
        // UPTODATE can take effect long after it has arrived. A deadline that became shorter only then could already have passed.
        if state.serving.has_begun() {
            return self.heard + core.config.sync_timeout.max(self.leader_timeouts.sync);
        }
        let Timeouts { sync, init } = self.timeouts(core);
        // A slow disk makes `init` longer. But heartbeats do not wait for the disk, so the silence timeout is not
        // extended.
        let silence = || core.config.init_timeout.max(sync).min(init);
        // A leader with longer timeouts also sends fewer heartbeats.
        let is_slower = self.leader_timeouts.sync > core.config.sync_timeout;
        let answer_time = if is_slower { silence() } else { silence().min(self.answer_time) };
        match state.phase {
            LearnerPhase::Joining => {
                (self.joining_since + init).min(self.joining_since.max(self.heard) + answer_time)
            }
            LearnerPhase::Promising { .. } | LearnerPhase::Promised => self.heard + answer_time.max(sync),
            _ => self.heard + silence(),
        }
    }

    /// Returns when to reset the link if the messages in flight still have not reached the leader. If the leader is
    /// silent too, `of_silence` expires first.
    #[inline]
    pub(super) fn of_link(&self, core: &Core, link: Option<&LinkEnd>) -> Option<Time> {
        let link = link.filter(|link| link.has_in_flight())?;
        let Timeouts { sync, init } = self.timeouts(core);
        link.deadline(sync + init)
    }

    /// Returns how long this server waits for its leader.
    fn timeouts(&self, core: &Core) -> Timeouts {
        core.timeouts().max(self.leader_timeouts)
    }
}

fn first_retry(core: &Core) -> Duration {
    FIRST_RETRY.min(core.config.heartbeat / 2)
}
