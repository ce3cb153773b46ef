//! For model checking: normalises times, so that states which differ only by a shift in time become equal.

use crate::types::Time;

use super::{RoleState, Zab};

impl Zab {
    /// Shifts all stored times so that the current time becomes `to`. Deadlines and past events keep their distance from
    /// the current time, except that times before zero become zero. The measured durations of disk writes are forgotten.
    pub(crate) fn shift_clock(&mut self, to: Time) {
        let now = self.core.shift_clock(to);
        let shift = |time: &mut Time| {
            *time = if *time >= now {
                to + time.since(now)
            } else {
                Time::ZERO + to.since(Time::ZERO + now.since(*time))
            };
        };
        match &mut self.role {
            RoleState::Idle => {}
            RoleState::Leader(leader) => leader.each_time(shift),
            RoleState::Learner(learner) => learner.each_time(shift),
        }
    }
}
