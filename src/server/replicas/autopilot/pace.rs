//! How often a ready member without a leader calls the others.
//!
//! All members lose their leader at the same moment, and each call is a connection with a handshake. If each called all others, the
//! handshakes would starve the election. So an observer mostly calls the voters. It still needs *full* rounds, because all voters that it
//! knows may have been replaced. Those become rarer as the ensemble grows, so that the calls of all members grow only linearly.

use std::time::Duration;

use crate::types::Time;

/// The time before the first round, and between two rounds. Most elections take less, and need no call.
const INTERVAL: Duration = Duration::from_secs(1);

/// The time between two full rounds of an observer, for each member that answers.
const PER_MEMBER: Duration = Duration::from_millis(200);

#[derive(Default)]
pub(super) struct Pace {
    next_round: Time,
    /// The earliest time for a full round after the loss of the leader.
    first_full_round: Time,
    last_full_round: Time,
}

impl Pace {
    /// Starts the waits, after the server has `served` for this time. A short service only interrupts them: a server that keeps losing its
    /// leader, as to a copy of itself, would never call anybody.
    pub(super) fn handle_lost_leader(&mut self, now: Time, served: Duration, members: usize, random: u64) {
        let period = period(members);
        if served >= period {
            self.next_round = now + INTERVAL;
            // The observers must not all make their full rounds in the same second.
            self.first_full_round = now + period * (50 + (random % 100) as u32) / 100;
        } else {
            self.first_full_round += served;
        }
    }

    pub(super) fn handle_round(&mut self, now: Time) {
        self.next_round = now + INTERVAL;
    }

    pub(super) const fn handle_full_round(&mut self, now: Time) {
        self.last_full_round = now;
    }

    pub(super) const fn next_round(&self) -> Time {
        self.next_round
    }

    /// Returns whether an observer calls everybody, given how many members it has `heard` lately.
    pub(super) fn is_full_round_due(&self, now: Time, heard: usize) -> bool {
        now >= self.first_full_round && now.since(self.last_full_round) >= period(heard)
    }
}

fn period(members: usize) -> Duration {
    PER_MEMBER * members as u32
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(second: u64) -> Time {
        Time::from_millis(second * 1_000)
    }

    #[test]
    fn short_service_does_not_restart_the_waits() {
        let mut pace = Pace::default();
        pace.handle_lost_leader(at(60), Duration::from_secs(60), 50, 50);
        pace.handle_lost_leader(at(69), Duration::from_secs(8), 50, 50);
        assert_eq!(pace.next_round(), at(61));
        assert_eq!([77, 78].map(|second| pace.is_full_round_due(at(second), 50)), [false, true]);
    }

    #[test]
    fn full_rounds_are_frequent_only_while_few_answer() {
        let mut pace = Pace::default();
        pace.handle_full_round(at(60));
        assert_eq!([0, 5, 50].map(|heard| pace.is_full_round_due(at(61), heard)), [true, true, false]);
    }
}
