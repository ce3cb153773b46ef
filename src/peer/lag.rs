//! Notices that the ensemble has left this learner behind. The leader does not wait for a minority, so the learner's clients
//! have to move to another server.

use crate::types::{Time, Zxid};

use super::core::Core;

/// Measures how long this server takes to apply what the leader has committed.
#[derive(Debug, Default)]
pub(super) struct Lag {
    /// A commit point of the leader that may not be applied yet, and since when it is known.
    awaited: Option<(Zxid, Time)>,
    is_far: bool,
}

impl Lag {
    /// Returns whether the server lags too far to serve clients.
    pub(super) const fn is_far(&self) -> bool {
        self.is_far
    }

    /// Continues the measurement. Returns whether [`is_far`](Self::is_far) has changed.
    ///
    /// A lag is far once it exceeds the sync timeout, and the quorum has left this server behind: at the commit point of back
    /// then, or so far that it was not even sent the latest commits. Without the second condition, all learners would disconnect
    /// their clients whenever all of them are slow.
    pub(super) fn measure(&mut self, core: &Core) -> bool {
        let (zab, timing, was_far) = (&core.protocol.zab, &core.config.timing, self.is_far);
        let (committed, now) = (zab.leader_committed(), core.now.time);
        let (awaited, since) = *self.awaited.get_or_insert((committed, now));
        if core.state.applied >= awaited {
            self.is_far &= zab.is_left_behind_at(committed) && now.since(since) > timing.tick;
            self.awaited = Some((committed, now));
        } else {
            let is_left_behind = committed > zab.tip() || zab.is_left_behind_at(awaited);
            self.is_far |= is_left_behind && now.since(since) >= timing.sync_timeout();
        }
        self.is_far != was_far
    }
}
