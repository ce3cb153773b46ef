//! How fast a handler takes retries. First attempts need no limit, because each item has only one.

use std::time::Duration;

use super::super::BackOff;
use crate::types::Time;

/// The longest backoff of a handler. It is short, because retries that would succeed may be waiting behind those that fail.
pub(super) const LONGEST_BACK_OFF: Duration = Duration::from_secs(1);

/// What a handler's failures since its last success mean for its next items.
#[derive(Clone, Debug, Default)]
pub(super) struct Pace {
    back_off: BackOff,
    /// Before this time, the handler takes no retry.
    paused_until: Time,
    /// Before this time, it takes a retry only if no first attempt is due.
    yields_until: Time,
}

#[cfg_attr(not(feature = "tokio-no-provider"), expect(dead_code, reason = "only a service retries items"))]
impl Pace {
    /// Records that a retry has failed. First attempts now have precedence for as long as it took, so that retries which fail
    /// slowly, such as calls that time out, cannot use more than half of a busy handler's time.
    pub(super) fn retry_failed(&mut self, began: Time, now: Time) {
        self.paused_until = now + self.next_back_off();
        self.yields_until = now + now.since(began);
    }

    /// Returns the pace after a success, which ends the backoff.
    pub(super) fn after_success(&self) -> Self {
        Self { yields_until: self.yields_until, ..Self::default() }
    }

    pub(super) fn next_back_off(&mut self) -> Duration {
        self.back_off.after(Duration::ZERO).min(LONGEST_BACK_OFF)
    }
}

impl Pace {
    pub(super) fn takes_retries(&self, now: Time, is_first_attempt_due: bool) -> bool {
        self.paused_until <= now && (self.yields_until <= now || !is_first_attempt_due)
    }

    /// Returns the end of the backoff, unless that has passed.
    pub(super) fn resumes_at(&self, now: Time) -> Option<Time> {
        (now < self.paused_until).then_some(self.paused_until)
    }
}
