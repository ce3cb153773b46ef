use std::time::Duration;

use crate::types::Time;
use crate::zab::StepDownReason;

/// After a server has served for this long, its failures are forgotten.
const MEMORY: Duration = Duration::from_secs(60);

/// How long a server that has given up the leadership does not take it over again, the first time.
const COOL_DOWN: Duration = Duration::from_secs(30);

/// How often a pause or a cool-down doubles.
const MAX_DOUBLINGS: u32 = 5;

/// How this server's recent attempts to lead or to follow have ended.
#[derive(Debug, Default)]
pub(super) struct Failures {
    /// The attempts that have failed.
    count: u32,
    /// How many of them were its own bids or leaderships.
    as_leader: u32,
    serving_since: Option<Time>,
    /// The end and the length of the last cool-down.
    cool_down: (Time, Duration),
    /// The end of the last cool-down that a failure has begun.
    failed_until: Time,
    /// Why it last failed to lead, unless it has led since.
    cause: Option<StepDownReason>,
}

impl Failures {
    pub(super) const fn count(&self) -> u32 {
        self.count
    }

    pub(super) const fn as_leader(&self) -> u32 {
        self.as_leader
    }

    /// Records that the server serves at `now`.
    pub(super) fn record_service(&mut self, now: Time, is_leader: bool) {
        if is_leader {
            self.cause = None;
        }
        if now.since(*self.serving_since.get_or_insert(now)) >= MEMORY {
            self.count = 0;
            self.as_leader = 0;
            self.cause = None;
        }
    }

    /// Records the end of a role.
    pub(super) fn record_end(&mut self, now: Time, was_leader: bool, reason: StepDownReason) {
        use StepDownReason::{DiskHangs, LeaderNotLeading, LeaderSilent, NoProgress, NoQuorum, QuorumLost};
        let has_served = self.serving_since.take().is_some();
        match reason {
            LeaderSilent | LeaderNotLeading if !has_served => {}
            NoQuorum | QuorumLost | NoProgress | DiskHangs if was_leader => {
                self.as_leader = self.as_leader.saturating_add(1);
                self.cause = Some(reason);
                self.cool_down(now);
                self.failed_until = self.cool_down.0;
            }
            _ => return,
        }
        self.count = self.count.saturating_add(1);
    }

    /// Returns whether the server cools down from a failure, and not only from giving way.
    pub(super) fn sits_out(&self, now: Time) -> bool {
        self.cause.is_some() && self.is_cooling_down(now)
    }

    /// Returns how long the server sits out one election at most. The first pause lets two bids of others fail.
    pub(super) fn pause(&self, init_timeout: Duration) -> Duration {
        init_timeout.saturating_mul(1 << self.as_leader.clamp(1, MAX_DOUBLINGS))
    }

    /// Begins a cool-down. It is twice as long as the last one, if that has ended only recently.
    pub(super) fn cool_down(&mut self, now: Time) {
        let (end, last) = self.cool_down;
        let length = match now {
            _ if now < end => last,
            _ if now < end + last * 2 => (last * 2).min(COOL_DOWN * (1 << MAX_DOUBLINGS)),
            _ => COOL_DOWN,
        };
        self.cool_down = (now + length, length);
    }

    pub(super) fn is_cooling_down(&self, now: Time) -> bool {
        now < self.cool_down.0
    }

    /// Returns whether the cool-down of a failure lasts, even if the server has led since.
    pub(super) fn has_just_failed(&self, now: Time) -> bool {
        now < self.failed_until
    }

    /// Returns why this server could not lead, until it has led or has served for a minute.
    pub(super) const fn cause(&self) -> Option<StepDownReason> {
        match self.cause {
            // Any partition can cost a healthy leader its quorum once.
            Some(StepDownReason::NoQuorum | StepDownReason::QuorumLost) if self.as_leader == 1 => None,
            cause => cause,
        }
    }
}
