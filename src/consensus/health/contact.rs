use std::time::Duration;

use crate::types::Time;
use crate::zab::transfer_time;

use super::message::Report;

/// The longest time between two probes. On a stream, a probe that is lost holds up the lane until the connection is replaced.
const MAX_PROBE_INTERVAL: Duration = Duration::from_secs(30);

/// The longest timeout that is accepted from another server.
const MAX_TIMEOUT: Duration = Duration::from_secs(60);

/// How often reports are sent, and how long they hold.
#[derive(Clone, Copy, Debug)]
pub(super) struct Pace {
    /// The longest time between two reports.
    pub(super) interval: Duration,
    pub(super) timeout: Duration,
}

/// What a server knows about another member, from that member's reports.
#[derive(Debug)]
pub(super) struct Contact {
    pub(super) report: Report,
    pub(super) arrived: Time,
    /// The slower of the two servers' paces.
    pace: Pace,
    /// The last round trip.
    pub(super) round_trip: Duration,
    /// The smoothed round trip. A lost report adds the wait for the next one, so a link that flaps counts as slow.
    pub(super) delay: Duration,
    /// The member's wall clock minus this server's monotonic clock, in milliseconds. It is too small by up to a round trip.
    pub(super) clock: Option<i64>,
    trial: Option<Trial>,
}

/// The test whether large frames reach a member.
#[derive(Clone, Copy, Debug)]
enum Trial {
    Running { since: Time, next: Time, is_failing: bool },
    Passed,
}

impl Pace {
    pub(super) fn new(sync_timeout: Duration) -> Self {
        let interval = (sync_timeout / 20 * 9).min(Duration::from_secs(1));
        Self { interval, timeout: sync_timeout }
    }
}

impl Contact {
    /// Combines a report with what was known `before`.
    pub(super) fn new(before: Option<Self>, now: Time, pace: Pace, report: Report) -> Self {
        let pace = Pace::new(pace.timeout.max(report.timeout.min(MAX_TIMEOUT)));
        let mut contact = match before {
            Some(before) => Self { report, pace, ..before },
            None => {
                let (round_trip, delay) = (Duration::ZERO, Duration::ZERO);
                Self { report, arrived: now, pace, round_trip, delay, clock: None, trial: None }
            }
        };
        let gap = now.since(std::mem::replace(&mut contact.arrived, now));
        if let Some((sent, held)) = contact.report.echo {
            contact.round_trip = now.since(sent + held);
            let missed = gap.max(held).saturating_sub(pace.interval);
            let sample = contact.round_trip.saturating_add(missed).min(pace.timeout);
            contact.delay = smooth(contact.delay, sample);
            contact.clock =
                Some(contact.report.wall.as_millis().saturating_sub(millis(now.since(Time::ZERO))));
        }
        contact
    }

    pub(super) fn is_heard(&self, now: Time) -> bool {
        now < self.arrived + self.pace.timeout
    }

    /// Returns whether the member has stopped reporting, given when its last other message arrived. It then runs an earlier release.
    pub(super) fn has_fallen_mute(&self, last_heard: Time) -> bool {
        last_heard.since(self.arrived) / 3 > self.pace.timeout
    }

    /// Returns whether small messages pass in both directions.
    pub(super) fn answers(&self, now: Time) -> bool {
        self.is_heard(now) && self.report.echo.is_some()
    }

    /// Returns whether the link works, as far as either end knows.
    pub(super) fn is_reached(&self, now: Time) -> bool {
        self.answers(now) && !self.report.loses_frames && !self.loses_probes()
    }

    pub(super) const fn loses_probes(&self) -> bool {
        matches!(self.trial, Some(Trial::Running { is_failing: true, .. }))
    }

    /// Continues to try frames of `len` bytes, or ends the trial if there is no `len`. Returns whether to send a probe now.
    pub(super) fn try_frames(&mut self, now: Time, len: Option<usize>) -> bool {
        let Some(len) = len.filter(|_| self.answers(now)) else {
            self.trial = None;
            return false;
        };
        let first = Trial::Running { since: now, next: now, is_failing: false };
        let Trial::Running { since, next, is_failing } = self.trial.get_or_insert(first) else {
            return false;
        };
        // The frame itself has had the time of the slowest link.
        let transfer = transfer_time(len) / 8;
        *is_failing = *since + self.pace.timeout + transfer <= now;
        let is_due = *next <= now;
        if is_due {
            *next = now + (now.since(*since) / 2 + transfer).min(MAX_PROBE_INTERVAL);
        }
        is_due
    }

    pub(super) const fn pass_trial(&mut self) {
        self.trial = Some(Trial::Passed);
    }

    pub(super) const fn end_trial(&mut self) {
        self.trial = None;
    }

    pub(super) const fn has_passed_trial(&self) -> bool {
        matches!(self.trial, Some(Trial::Passed))
    }
}

/// Adds a sample to a moving average.
pub(super) fn smooth(average: Duration, sample: Duration) -> Duration {
    average - average / 8 + sample / 8
}

pub(super) fn millis(duration: Duration) -> i64 {
    i64::try_from(duration.as_millis()).unwrap_or(i64::MAX)
}
