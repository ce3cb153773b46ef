//! Notices that the ensemble has left this learner behind, or does not get its writes. The leader does not wait for a minority,
//! so the learner's clients have to move to another server.

use crate::types::{Time, Zxid};

use super::super::core::Core;

/// Measures how long this server takes to apply what the leader has committed.
#[derive(Debug, Default)]
pub(in crate::peer) struct Lag {
    /// A commit point of the leader that may not be applied yet, and since when it is known.
    awaited: Option<(Zxid, Time)>,
    is_far: bool,
    loses_writes: bool,
}

impl Lag {
    pub(in crate::peer) fn new(core: &Core) -> Self {
        Self { loses_writes: core.protocol.loses_writes(), ..Self::default() }
    }

    /// Returns whether the server must not serve clients, for either reason.
    pub(super) const fn is_unfit(&self) -> bool {
        self.is_far || self.loses_writes
    }

    /// Returns whether the server lags too far to serve clients.
    pub(super) const fn is_far(&self) -> bool {
        self.is_far
    }

    /// Continues the measurement. Returns whether [`is_unfit`](Self::is_unfit) has changed.
    ///
    /// A lag is far once it exceeds the sync timeout, and the quorum has left this server behind: at the commit point of back
    /// then, or so far that it was not even sent the latest commits. Without the second condition, all learners would disconnect
    /// their clients whenever all of them are slow.
    pub(super) fn measure(&mut self, core: &Core) -> bool {
        let zab = core.protocol.zab();
        let timing = &core.config.timing;
        let was_unfit = self.is_unfit();
        let committed = zab.leader_committed();
        let now = core.now.time;
        let (awaited, since) = *self.awaited.get_or_insert((committed, now));
        if core.state.applied >= awaited {
            self.is_far &= zab.is_left_behind_at(committed) && now.since(since) > timing.tick;
            self.awaited = Some((committed, now));
        } else {
            let is_left_behind = committed > zab.tip() || zab.is_left_behind_at(awaited);
            self.is_far |= is_left_behind && now.since(since) >= timing.sync_timeout();
        }
        self.loses_writes = core.protocol.loses_writes();
        self.is_unfit() != was_unfit
    }
}
