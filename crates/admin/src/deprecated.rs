//! The names that 0.1.0 had for today's items, which were then in `quorate-server`.

use std::time::Duration;

use quorate::Now;
use quorate::peer::Status;

use crate::observe::{History, Summary, Totals};

#[doc(hidden)]
impl History {
    #[deprecated(since = "0.1.2", note = "use `record`")]
    pub fn look(&self, now: Now, totals: Totals, status: &Status) {
        self.record(now, totals, status);
    }
}

#[doc(hidden)]
impl Summary {
    #[deprecated(since = "0.1.2", note = "use `add_duration`")]
    pub fn add_span(&mut self, duration: Duration) {
        self.add_duration(duration);
    }
}
