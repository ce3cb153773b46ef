//! When a voter leaves the leadership to the others: after it has failed, or while its links are no quorum.

use crate::election::Pause;
use crate::types::{ServerId, Time};
use crate::zab::{StepDownReason, ZabRole};

use super::super::Protocol;
use super::contact::Contact;
use super::link::Grade;

/// If several voters sit out and are needed, the best should be elected first. So a voter with bad links multiplies its wait by this
/// factor. Any other multiplies it by the number of its failures, but by less than this.
const RELUCTANCE: u32 = 4;

impl Protocol {
    /// Returns the terms on which this server sits out the election that begins now, if it does.
    pub(in crate::consensus) fn pause(&self, now: Time) -> Option<Pause> {
        let is_outdone = self.is_outdone(now);
        let is_replaceable =
            self.zab.quorum().is_reached(|voter| voter != self.server && !self.election.is_gone(voter));
        if !is_replaceable || !(is_outdone || self.health.failures.sits_out(now)) {
            return None;
        }
        let wait = self.health.election_time.saturating_add(self.longest_round_trip(now).saturating_mul(4));
        let times =
            if is_outdone { RELUCTANCE } else { self.health.failures.as_leader().min(RELUCTANCE - 1) };
        Some(Pause {
            until: now + self.health.failures.pause(self.health.init_timeout),
            wait: wait.saturating_mul(times).min(self.health.init_timeout).max(wait),
            committed: self.zab.committed(),
        })
    }

    /// Ends a leadership or a bid that is [outdone](Self::is_outdone).
    pub(super) fn step_down_if_outdone(&mut self, now: Time) {
        if self.zab.role() != ZabRole::Leader || !self.is_outdone(now) {
            return;
        }
        // A voter that leads so soon after a failure was needed. Its lossy links are better than an election after each report.
        let avoids_losses = self.health.gives_way && !self.health.failures.has_just_failed(now);
        if avoids_losses || self.own_quorum(now) == Grade::Down {
            self.zab.give_up(now, StepDownReason::NoProgress);
        }
    }

    /// Returns the grade of the best quorum that this server could lead without `other`.
    pub(super) fn quorum_without(&self, now: Time, other: ServerId) -> Grade {
        if self.zab.quorum().weight(self.server) == 0 || self.zab.may_have_lost_data() {
            return Grade::Down;
        }
        self.best_quorum(|voter| match self.health.contacts.get(&voter) {
            _ if voter == other => Grade::Down,
            Some(contact) if contact.link.has_long_lost_nothing(now) => contact.grade(now),
            Some(contact) => contact.grade(now).min(Grade::Doubtful),
            None => Grade::Down,
        })
    }

    /// Returns whether each quorum of this voter needs a bad link, and another voter has a clearly better one without it.
    fn is_outdone(&self, now: Time) -> bool {
        let needed = match self.own_quorum(now) {
            _ if !self.zab.is_voter() => return false,
            Grade::Down => Grade::Lossy,
            Grade::Lossy => Grade::Clean,
            Grade::Doubtful | Grade::Clean => return false,
        };
        self.health.contacts.values().any(|other| other.answers(now) && self.reported_quorum(other) >= needed)
    }

    fn own_quorum(&self, now: Time) -> Grade {
        // After a partition, a leader can have its learners before their next reports. ZAB notices by itself if they are silent.
        let may_follow = |voter| {
            self.zab.role() == ZabRole::Leader && !self.zab.is_established()
                || self.zab.learners().any(|learner| learner.server == voter && learner.synced)
        };
        self.best_quorum(|voter| match self.health.contacts.get(&voter) {
            Some(contact) if contact.answers(now) || may_follow(voter) => contact.grade_of_probes(now),
            None if may_follow(voter) => Grade::Clean,
            _ => Grade::Down,
        })
    }

    /// Returns the grade of another voter's best quorum without this server. 0.1.4 does not know whether its links are clean.
    fn reported_quorum(&self, other: &Contact) -> Grade {
        match (other.report.measure, &other.report.links) {
            (Some(measure), _) => measure.quorum,
            (None, Some(links)) if self.could_replace(links) => Grade::Doubtful,
            (None, _) => Grade::Down,
        }
    }

    /// Returns the grade of the worst link in the best quorum.
    fn best_quorum(&self, link_to: impl Fn(ServerId) -> Grade) -> Grade {
        let grade = |voter| Some(if voter == self.server { Grade::Clean } else { link_to(voter) });
        self.zab.quorum().largest_reached(grade).unwrap_or(Grade::Down)
    }
}
