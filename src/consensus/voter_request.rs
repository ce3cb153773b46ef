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
    /// When a quorum of the new voters must be connected.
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
        Self { voters, deadline: now + sync_timeout / 2 }
    }

    /// Decides what to do at `now`. The request outlives its deadline while a quorum is connected, because a snapshot can take long.
    pub(super) fn verdict(&self, now: Time, presence: impl Fn(ServerId) -> Presence) -> Verdict {
        let quorum = Quorum::from(&self.voters);
        let has_quorum = |least| quorum.is_reached(|server| presence(server) >= least);
        if has_quorum(Presence::Synced) {
            Verdict::Start
        } else if now < self.deadline || has_quorum(Presence::Connected) {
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

    #[test]
    fn request_waits_until_its_deadline_or_while_a_quorum_is_connected() {
        let voters = VoterList::equal([0, 1, 2].map(ServerId::new));
        let request = VoterRequest::new(voters, Time::ZERO, Duration::from_secs(1));
        for (servers, before_and_after) in [
            ([Synced, Synced, Absent], [Start, Start]),
            ([Synced, Connected, Absent], [Wait, Wait]),
            ([Synced, Absent, Absent], [Wait, Forget]),
        ] {
            let presence = |server: ServerId| servers[server.number() as usize];
            let verdicts = [499, 500].map(|millis| request.verdict(Time::from_millis(millis), presence));
            assert_eq!(verdicts, before_and_after, "{servers:?}");
        }
    }
}
