//! How long a server waits for something that takes a healthy server a moment: an answer, or the arrival of a message.

use std::time::Duration;

use crate::types::{ServerId, Time};

use super::config::Patience;
use super::core::Core;
use super::link::Undelivered;
use super::{RoleState, Zab};

/// A leader with this many bytes of proposals in progress is busy.
const BUSY_LEN: usize = 512 << 10;

impl Core {
    /// Returns one tick, or four round trips and two writes if that is longer. Each failure doubles it, up to the init timeout.
    pub(super) fn answer_time(&self) -> Duration {
        let (Patience { round_trip, failures }, init) = (self.patience, self.timeouts().init);
        let measured = round_trip.saturating_mul(4).saturating_add(self.write_time() * 2);
        let first = self.config.heartbeat.saturating_mul(2).max(measured);
        failures.map_or(init, |failures| first.saturating_mul(1 << failures.min(16)).min(init))
    }
}

impl Zab {
    pub(crate) fn set_patience(&mut self, patience: Patience) {
        self.core.patience = patience;
    }

    /// Returns whether this server leads, and no quorum has made progress since its last heartbeat.
    pub(crate) fn misses_quorum(&self) -> bool {
        matches!(&self.role, RoleState::Leader(leader) if leader.misses_quorum())
    }

    /// Returns whether this server leads, and keeps losing the link on which it synchronises this learner.
    pub(crate) fn fails_to_sync(&self, learner: ServerId) -> bool {
        matches!(&self.role, RoleState::Leader(leader) if leader.fails_to_sync(learner))
    }

    /// Returns whether this server has so much to send that its links are slow for that reason alone.
    pub(crate) fn is_busy(&self) -> bool {
        self.core.history.undelivered_size() >= BUSY_LEN
    }

    /// Returns the size of a frame with requests that should have reached the leader by `now`. It is remembered across links and
    /// leaders, until a frame of that size has arrived.
    pub(crate) fn undelivered(&self, now: Time) -> Option<usize> {
        let in_flight = match &self.role {
            RoleState::Learner(learner) => learner.overdue(&self.core),
            RoleState::Leader(_) | RoleState::Idle => None,
        };
        self.core.lost.filter(|lost| lost.due <= now).or(in_flight).map(|Undelivered { len, .. }| len)
    }

    /// Records that a frame of the [undelivered](Self::undelivered) size has reached the leader.
    pub(crate) fn forget_lost_requests(&mut self) {
        self.core.lost = None;
    }

    /// Lets a learner that is not synced ask its silent leader whether their link still exists. Call this from time to time.
    pub(crate) fn check_link(&mut self) {
        if let RoleState::Learner(learner) = &self.role {
            learner.check_link(&mut self.core);
        }
    }

    /// Returns the leader, if this server keeps losing the link on which it is being synchronised.
    pub(crate) fn unfinished_sync(&self) -> Option<ServerId> {
        let RoleState::Learner(learner) = &self.role else { return None };
        learner.fails_to_sync().then(|| learner.leader())
    }
}
