use std::time::Duration;

use crate::quorum::Quorum;
use crate::types::{ServerId, VoterList};

/// The configuration of an [`Election`](super::Election).
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct ElectionConfig {
    /// This server.
    pub server: ServerId,
    /// The voters and their quorums. A server that is not a voter is an observer.
    pub quorum: Quorum,
    /// All other members, including observers. Notifications from servers outside this list are dropped.
    pub peers: Vec<ServerId>,
    /// The finalise wait: how long a candidate with the votes of a quorum waits for a better candidate. It does not
    /// wait if all voters vote for it.
    pub finalize_wait: Duration,
    /// The first interval after which a looking server sends its notification again. The interval doubles up to
    /// `notification_max`, and random jitter extends each one by up to half. While the server votes for another one that
    /// reaches a quorum, the interval stays within four times the first.
    pub notification_min: Duration,
    /// The longest resend interval, before jitter is added.
    pub notification_max: Duration,
}

impl ElectionConfig {
    /// Returns a configuration in which a majority of `voters` decides, with timeouts for servers on one network: a
    /// `finalize_wait` of 50 ms, and resend intervals from 50 ms to 2 s.
    #[must_use]
    pub fn majority(server: ServerId, voters: impl IntoIterator<Item = ServerId>) -> Self {
        let voters = VoterList::equal(voters);
        Self {
            server,
            quorum: Quorum::from(&voters),
            peers: voters.iter().map(|voter| voter.server).filter(|voter| *voter != server).collect(),
            finalize_wait: Duration::from_millis(50),
            notification_min: Duration::from_millis(50),
            notification_max: Duration::from_secs(2),
        }
    }

    /// Returns the grace period: how long a candidate may take to show that it has links in both directions to a quorum.
    pub(crate) fn grace(&self) -> Duration {
        self.notification_min.saturating_mul(4)
    }

    pub(super) fn is_voter(&self) -> bool {
        self.quorum.is_voter(self.server)
    }
}
