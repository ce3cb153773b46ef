//! The stored schedule of a periodic job.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::retry_delay::{LONGEST_DELAY, delay_after};

/// How far the ensemble's time may step back, as it can in a failover, before a due time is considered wrong. In milliseconds.
const CLOCK_TOLERANCE: i64 = 60_000;

/// The JSON in the node [`NODE`](Self::NODE), below the path of a leadership.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Schedule {
    /// When the first run that has not completed is due, in milliseconds since 1970.
    pub due: i64,
    /// The period in milliseconds. It is stored only for monitoring.
    #[serde(default)]
    pub period: i64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    unfinished: Option<Unfinished>,
}

/// The attempts at the due run that are in progress, or have ended with their sessions.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct Unfinished {
    attempts: u32,
    /// When the next one may begin, in milliseconds since 1970. The term that finds the attempts sets it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    delayed_until: Option<i64>,
}

impl Schedule {
    /// The name of the node.
    pub const NODE: &str = "next-run";

    pub(super) const fn new(due: i64, period: i64) -> Self {
        Self { due, period, unfinished: None }
    }

    pub(super) const fn with_period(self, period: i64) -> Self {
        Self { period, ..self }
    }

    /// Returns the schedule during one more attempt.
    pub(super) fn during_run(self) -> Self {
        let attempts = self.unfinished.map_or_default(|unfinished| unfinished.attempts).saturating_add(1);
        Self { unfinished: Some(Unfinished { attempts, delayed_until: None }), ..self }
    }

    /// Returns the schedule with a delay that begins `now`, if the unfinished attempts need one and have none yet.
    pub(super) fn delayed(self, now: i64) -> Option<Self> {
        let Unfinished { attempts, delayed_until: None } = self.unfinished? else { return None };
        let delayed_until = Some(now.saturating_add(delay_after(attempts)?.as_millis() as i64));
        Some(Self { unfinished: Some(Unfinished { attempts, delayed_until }), ..self })
    }

    /// Returns the rest of the delay. One that is too long shows that the clocks were set back, and is over.
    pub(super) fn delay_left(self, now: i64) -> Option<Duration> {
        let left = self.unfinished?.delayed_until?.saturating_sub(now);
        let is_plausible = (1..=LONGEST_DELAY.as_millis() as i64 + CLOCK_TOLERANCE).contains(&left);
        is_plausible.then(|| Duration::from_millis(left.unsigned_abs()))
    }

    /// Returns the schedule after a run that began at `began`. That run stands for all due times until then.
    pub(super) fn after_run(self, began: i64) -> Self {
        let into_period = began.saturating_sub(self.due).checked_rem(self.period).unwrap_or(0);
        Self::new(began.saturating_sub(into_period).saturating_add(self.period), self.period)
    }

    /// Returns how many later due times have also passed by `now`.
    pub(super) fn missed_by(self, now: i64) -> i64 {
        now.saturating_sub(self.due).checked_div(self.period).unwrap_or(0)
    }

    /// Returns whether the due time has the ten digits of seconds since 1970, although `now` has the thirteen of milliseconds.
    pub(super) fn is_in_seconds(self, now: i64) -> bool {
        let digits = |time: i64| time.checked_ilog10().map(|log| log + 1);
        digits(self.due) == Some(10) && digits(now) == Some(13)
    }

    /// Returns whether no run that began by `now` can have left this due time.
    pub(super) fn is_too_far_ahead(self, now: i64) -> bool {
        self.due.saturating_sub(now) > self.period.saturating_add(CLOCK_TOLERANCE)
    }

    pub(super) fn encode(self) -> Vec<u8> {
        serde_json::to_vec(&self).unwrap_or_default()
    }
}
