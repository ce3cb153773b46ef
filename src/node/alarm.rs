use std::task::Context;

use futures::FutureExt as _;

use super::{Clock, Sleep};

use crate::types::Time;

/// Wakes a task at a deadline that changes often.
#[derive(Default)]
pub(crate) struct Alarm(Option<(Time, Sleep)>);

impl Alarm {
    /// Sets the alarm to this deadline, if there is one. Returns whether the deadline has already passed.
    pub(crate) fn set(
        &mut self,
        context: &mut Context<'_>,
        clock: &dyn Clock,
        deadline: Option<Time>,
    ) -> bool {
        let Some(deadline) = deadline else {
            self.0 = None;
            return false;
        };
        loop {
            match &mut self.0 {
                // Heartbeats postpone the deadline constantly. To avoid a new timer each time, keep the earlier timer,
                // and replace it only when it fires.
                Some((at, sleep)) if *at <= deadline => {
                    if sleep.poll_unpin(context).is_pending() {
                        return false;
                    }
                    let due = *at == deadline;
                    self.0 = None;
                    if due {
                        return true;
                    }
                }
                _ => self.0 = Some((deadline, clock.sleep_until(deadline))),
            }
        }
    }
}
