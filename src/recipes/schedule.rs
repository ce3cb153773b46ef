//! The stored schedule of a periodic job.

use serde::{Deserialize, Serialize};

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
}

impl Schedule {
    /// The name of the node.
    pub const NODE: &str = "next-run";

    /// Returns the schedule after a run that began at `began`. That run stands for all due times until then.
    pub(super) fn after_run(self, began: i64) -> Self {
        let into_period = began.saturating_sub(self.due).checked_rem(self.period).unwrap_or(0);
        Self { due: began.saturating_sub(into_period).saturating_add(self.period), ..self }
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
