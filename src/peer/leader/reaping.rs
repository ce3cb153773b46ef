//! Deletes containers that lost their last child, and TTL nodes that have expired.

use std::time::Duration;

use crate::types::{Now, SessionId, Time, WallTime};

use super::super::core::Core;
use super::Leader;

/// The leader's last clock readings, used to detect when the wall clock jumps.
#[derive(Debug)]
pub(super) struct TrustedClock {
    /// The last trusted time of the wall clock.
    wall: WallTime,
    /// The monotonic time and the wall clock at the last call of [`advance`](Self::advance).
    clocks: Now,
    /// When the wall clock last jumped forward.
    jumped_at: Time,
}

impl TrustedClock {
    pub(super) fn new(now: Now) -> Self {
        Self { wall: now.wall, clocks: now, jumped_at: now.time }
    }

    /// Returns the trusted time of the wall clock, and how long ago the clock last jumped forward. The trusted time
    /// advances at most twice as fast as the monotonic clock. So a jump does not expire all TTL nodes at once, and each
    /// node lives for at least half of its TTL.
    ///
    /// A node that was created after the jump has a timestamp from the new wall clock, which is ahead of the trusted
    /// time. So a node may also expire by the new wall clock, but only once its full TTL has passed since the jump.
    fn advance(&mut self, now: Now) -> (WallTime, Duration) {
        let passed = i64::try_from(now.time.since(self.clocks.time).as_millis()).unwrap_or(i64::MAX);
        let most = |before: WallTime| {
            WallTime::from_millis(before.as_millis().saturating_add(passed.saturating_mul(2)))
        };
        if now.wall > most(self.clocks.wall) {
            self.jumped_at = now.time;
        }
        self.wall = now.wall.min(most(self.wall));
        self.clocks = now;
        (self.wall, now.time.since(self.jumped_at))
    }
}

impl Leader {
    /// Deletes containers and TTL nodes that are due by the clocks of a quorum.
    pub(in crate::peer) fn reap(&mut self, core: &mut Core) {
        let Some(wall) = core.protocol.agreed_wall_time(core.now) else { return };
        let now = Now { wall, ..core.now };
        let (trusted, stable_for) = self.clock.advance(now);
        let limit = core.config.limits.deletions_per_step;
        let mut due = core.state.tree.nodes_to_reap(trusted, limit);
        let rest = limit.saturating_sub(due.len());
        due.extend(core.state.tree.nodes_to_reap_since(trusted, now.wall, stable_for, rest));
        for path in due {
            let Some(zxid) = core.protocol.zab().next_zxid() else { return };
            let txn = core.state.tree.prepare_reap(&mut self.outstanding, zxid, now.wall, &path);
            if let Some(txn) = txn {
                self.propose(core, zxid, SessionId::NONE, None, None, txn);
            }
        }
    }
}
