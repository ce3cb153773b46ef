//! Decides when a server that accepts no clients reports that as a problem.
//!
//! An attempt to lead or to join can take long with a large state, so it is no problem by itself. But if every attempt fails, the
//! server spends nearly all of its time in attempts, and only moments in elections. A problem that it reported only during the
//! elections would never last long enough for an alert. So the problem remains until an attempt makes progress.

use std::time::Duration;

use crate::peer::{NotServing, Progress};
use crate::types::Time;

/// A shorter outage is no problem, and is not logged: an election may take a moment.
const LASTING: Duration = Duration::from_secs(10);
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// A time in which the server accepts no clients.
pub(super) struct Outage {
    since: Time,
    next_warning: Time,
    /// The last progress, with the last established leader that the server has tried to join.
    progress: Progress,
    /// Whether the server was in an election when the outage was already lasting, and has made no progress since.
    is_stalled: bool,
}

impl Outage {
    pub(super) fn begin(now: Time, reason: &NotServing) -> Self {
        // No event shows why a server that is far behind has sent its clients away.
        let next_warning = if *reason == NotServing::FarBehind { now } else { now + LASTING };
        Self { since: now, next_warning, progress: Progress::default(), is_stalled: false }
    }

    /// Records the state of the server after a turn.
    pub(super) fn observe(&mut self, now: Time, reason: &NotServing, progress: Progress) {
        // Each leader counts as progress only once, because a server can also keep failing to join an established one.
        let established_leader = progress.established_leader.or(self.progress.established_leader);
        let has_progressed = progress.is_being_synchronised
            || progress.steps != self.progress.steps
            || established_leader != self.progress.established_leader;
        self.progress = Progress { established_leader, ..progress };
        if reason.is_looking() {
            self.is_stalled = self.is_lasting(now);
        } else if has_progressed {
            self.is_stalled = false;
        }
    }

    /// Returns whether the outage should be logged now. If so, the next warning is due after an interval.
    pub(super) fn take_warning(&mut self, now: Time) -> bool {
        let is_due = now >= self.next_warning;
        if is_due {
            self.next_warning = now + WARNING_INTERVAL;
        }
        is_due
    }

    pub(super) fn is_lasting(&self, now: Time) -> bool {
        now >= self.since + LASTING
    }

    /// Returns whether the current attempt to lead or to join is likely to fail like the earlier ones.
    pub(super) const fn is_stalled(&self) -> bool {
        self.is_stalled
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::election::MissingVoters;
    use crate::types::ServerId;

    #[test]
    fn outage_is_stalled_from_a_late_election_until_the_next_progress() {
        let (looking, joining) =
            (NotServing::NoLeader(MissingVoters::default()), NotServing::Joining(ServerId::new(3)));
        let mut outage = Outage::begin(Time::ZERO, &looking);
        for (case, second, reason, steps, leader, is_stalled) in [
            ("the first election", 0, &looking, 0, None, false),
            ("a long first attempt", 600, &joining, 0, None, false),
            ("it has failed", 601, &looking, 0, None, true),
            ("the server waits for its disk", 602, &NotServing::AwaitsDisk, 0, None, true),
            ("it is elected", 603, &NotServing::Elected, 0, None, true),
            ("it tries to join", 604, &joining, 0, None, true),
            ("it synchronises a learner", 605, &NotServing::Elected, 1, None, false),
            ("that takes long", 900, &NotServing::Elected, 1, None, false),
            ("that attempt has failed too", 901, &looking, 1, None, true),
            ("a leader is established", 902, &joining, 1, Some(3), false),
            ("the server fails to join it", 903, &looking, 1, None, true),
            ("it tries again", 904, &joining, 1, Some(3), true),
            ("a different leader is established", 905, &joining, 1, Some(2), false),
        ] {
            let progress = Progress {
                steps,
                is_being_synchronised: false,
                established_leader: leader.map(ServerId::new),
            };
            outage.observe(Time::ZERO + Duration::from_secs(second), reason, progress);
            assert_eq!(outage.is_stalled(), is_stalled, "{case}");
        }
    }
}
