//! A [`ChangeVoters`](super::ConsensusInput::ChangeVoters) that the leader has not started yet.
//!
//! A membership change starts an epoch. Writes wait until a quorum of the new voters has taken part in it, and each learner that is
//! not synced loses its link, so its snapshot starts again. The leader therefore starts the change only once that quorum is synced.

use std::time::Duration;

use crate::quorum::Quorum;
use crate::types::{ServerId, Time, VoterList};

#[derive(Debug)]
pub(super) struct VoterRequest {
    voters: VoterList,
    /// How long the request waits without a connected quorum of the new voters, and when that time is over.
    patience: Duration,
    deadline: Time,
}

/// How far the leader has brought a server.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Presence {
    Absent,
    Connected,
    Synced,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Verdict {
    Start,
    Wait,
    Forget,
}

impl VoterRequest {
    /// Creates a request whose new voters have half the sync timeout to connect.
    pub(super) fn new(voters: VoterList, now: Time, sync_timeout: Duration) -> Self {
        let patience = sync_timeout / 2;
        Self { voters, patience, deadline: now + patience }
    }

    /// Decides what to do at `now`. A connected quorum renews the deadline, because a snapshot can take long, and its link may be reset.
    pub(super) fn verdict(&mut self, now: Time, presence: impl Fn(ServerId) -> Presence) -> Verdict {
        let quorum = Quorum::from(&self.voters);
        let has_quorum = |least| quorum.is_reached(|server| presence(server) >= least);
        if has_quorum(Presence::Synced) {
            Verdict::Start
        } else if has_quorum(Presence::Connected) {
            self.deadline = now + self.patience;
            Verdict::Wait
        } else if now < self.deadline {
            Verdict::Wait
        } else {
            Verdict::Forget
        }
    }

    pub(super) const fn voters(&self) -> &VoterList {
        &self.voters
    }
}

#[cfg(test)]
mod tests {
    use super::Presence::{Absent, Connected, Synced};
    use super::Verdict::{Forget, Start, Wait};
    use super::*;

    /// Returns the verdicts on a request from time 0, given the presence of its three voters at some later times.
    fn verdicts<const N: usize>(steps: [(u64, [Presence; 3]); N]) -> [Verdict; N] {
        let voters = VoterList::equal([0, 1, 2].map(ServerId::new));
        let mut request = VoterRequest::new(voters, Time::ZERO, Duration::from_secs(1));
        steps.map(|(millis, servers)| {
            request.verdict(Time::from_millis(millis), |server| servers[server.number() as usize])
        })
    }

    #[test]
    fn request_waits_until_its_deadline_or_while_a_quorum_is_connected() {
        for (servers, before_and_after) in [
            ([Synced, Synced, Absent], [Start, Start]),
            ([Synced, Connected, Absent], [Wait, Wait]),
            ([Synced, Absent, Absent], [Wait, Forget]),
        ] {
            assert_eq!(verdicts([(499, servers), (500, servers)]), before_and_after, "{servers:?}");
        }
    }

    #[test]
    fn request_survives_a_link_reset_during_a_long_snapshot() {
        let connected = [Synced, Connected, Absent];
        let reset = [Synced, Absent, Absent];
        assert_eq!(verdicts([(9_000, connected), (9_499, reset), (9_500, reset)]), [Wait, Wait, Forget]);
    }
}
