//! Decides when a server that accepts no clients reports that as a problem.
//!
//! An attempt to lead or to join can take long with a large state, so it is no problem by itself. But if every attempt fails, the
//! server spends nearly all of its time in attempts, and only moments in elections. A problem that it reported only during the
//! elections would never last long enough for an alert. So the problem remains until an attempt makes progress.

use std::time::Duration;

use crate::load::Throttle;
use crate::types::Time;

use super::not_serving::{Progress, Reason};

/// A shorter outage is no problem, and is not logged: an election may take a moment.
const LASTING: Duration = Duration::from_secs(10);
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// No healthy disk keeps a server out of the election for this long.
const SLOW_DISK: Duration = Duration::from_secs(5);

/// A time in which the server accepts no clients.
#[derive(Debug)]
pub(in crate::peer) struct Outage {
    since: Time,
    warnings: Throttle,
    /// The last progress, with the last established leader that the server has tried to join.
    progress: Progress,
    /// Whether the server was in an election when the outage was already lasting, and has made no progress since.
    is_stalled: bool,
    awaits_disk_since: Option<Time>,
}

impl Outage {
    pub(in crate::peer) fn begin(now: Time, reason: &Reason) -> Self {
        // No event shows why a server that is far behind has sent its clients away.
        let first_warning = if *reason == Reason::FarBehind { now } else { now + LASTING };
        Self {
            since: now,
            warnings: Throttle::not_before(first_warning),
            progress: Progress::default(),
            is_stalled: false,
            awaits_disk_since: None,
        }
    }

    /// Records the state of the server after a step.
    pub(in crate::peer) fn observe(&mut self, now: Time, reason: &Reason, progress: Progress) {
        // Each leader counts as progress only once, because a server can also keep failing to join an established one.
        let established_leader = progress.established_leader.or(self.progress.established_leader);
        let has_progressed = progress.is_being_synchronised
            || progress.steps != self.progress.steps
            || established_leader != self.progress.established_leader;
        self.progress = Progress { established_leader, ..progress };
        self.awaits_disk_since =
            (*reason == Reason::AwaitsDisk).then(|| self.awaits_disk_since.unwrap_or(now));
        if reason.is_looking() {
            self.is_stalled = self.is_lasting(now);
        } else if has_progressed {
            self.is_stalled = false;
        }
    }

    /// Returns whether the outage should be logged now. If so, the next warning is due after an interval.
    pub(in crate::peer) fn take_warning(&mut self, now: Time) -> bool {
        self.warnings.allows(now, WARNING_INTERVAL)
    }

    pub(in crate::peer) fn is_lasting(&self, now: Time) -> bool {
        now >= self.since + LASTING
    }

    /// Returns whether the current attempt to lead or to join is likely to fail like the earlier ones.
    pub(in crate::peer) fn is_stalled(&self, now: Time) -> bool {
        self.is_stalled && self.awaits_disk_since.is_none_or(|since| now.since(since) < SLOW_DISK)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::election::MissingVoters;
    use crate::types::ServerId;

    #[test]
    fn outage_is_stalled_from_a_late_election_until_the_next_progress() {
        let looking = Reason::NoLeader(MissingVoters::default());
        let joining = Reason::Joining(ServerId::new(3));
        let mut outage = Outage::begin(Time::ZERO, &looking);
        for (case, second, reason, steps, leader, is_stalled) in [
            ("the first election", 0, &looking, 0, None, false),
            ("a long first attempt", 600, &joining, 0, None, false),
            ("it has failed", 601, &looking, 0, None, true),
            ("the server waits for its disk", 602, &Reason::AwaitsDisk, 0, None, true),
            ("it is elected", 603, &Reason::Elected, 0, None, true),
            ("it tries to join", 604, &joining, 0, None, true),
            ("it synchronises a learner", 605, &Reason::Elected, 1, None, false),
            ("that takes long", 900, &Reason::Elected, 1, None, false),
            ("that attempt has failed too", 901, &looking, 1, None, true),
            ("a leader is established", 902, &joining, 1, Some(3), false),
            ("the server fails to join it", 903, &looking, 1, None, true),
            ("it tries again", 904, &joining, 1, Some(3), true),
            ("a different leader is established", 905, &joining, 1, Some(2), false),
            ("the server fails to join that one too", 906, &looking, 1, None, true),
            ("it waits for its disk again", 907, &Reason::AwaitsDisk, 1, None, true),
            ("the disk hangs", 912, &Reason::AwaitsDisk, 1, None, false),
        ] {
            let progress = Progress {
                steps,
                is_being_synchronised: false,
                established_leader: leader.map(ServerId::new),
            };
            let now = Time::ZERO + Duration::from_secs(second);
            outage.observe(now, reason, progress);
            assert_eq!(outage.is_stalled(now), is_stalled, "{case}");
        }
    }
}
