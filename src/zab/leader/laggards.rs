//! When a leader gives up a learner. The learner then joins again.

use crate::types::Zxid;

use super::super::core::Core;
use super::Leader;
use super::learner_link::LearnerLink;

/// How many init timeouts a live learner may go without an acknowledgement.
const STALLED_TIMEOUTS: u32 = 5;

impl Leader {
    /// Drops learners that are silent, unreachable or stuck.
    ///
    /// A live but slow learner costs little and gets a long timeout: its disk may be slow, and if the disk hangs, the
    /// learner leaves by itself. A timeout is still needed, because the leader cannot purge log entries that the learner still needs.
    pub(super) fn drop_laggards(&mut self, core: &mut Core) {
        let now = core.now;
        let own = core.timeouts();
        let late = |learner: &LearnerLink| {
            let init = own.max(learner.joined().timeouts).init;
            let longest = init.saturating_mul(STALLED_TIMEOUTS) + learner.link.transfer_time();
            if learner.heard() + own.sync <= now {
                Some("the learner is silent")
            } else if learner.arrival_deadline(own.sync + own.init).is_some_and(|deadline| deadline <= now) {
                Some("messages to the learner do not arrive")
            } else {
                let stuck = learner.owes_answer() && learner.progress() + longest <= now;
                stuck.then_some("the learner makes no progress")
            }
        };
        let late: Vec<_> =
            self.learners.iter().filter_map(|(server, learner)| Some((*server, late(learner)?))).collect();
        for (server, reason) in late {
            self.drop_learner(core, server, reason);
        }
    }

    /// Drops the learners that keep the log from being purged up to `purge`, and whose lag has doubled since they began to. They
    /// return with a snapshot. A learner that gains on the leader is not interrupted, nor is the transfer of a snapshot.
    pub(in crate::zab) fn drop_outrun(&mut self, core: &mut Core, purge: Zxid) {
        let mut outrun = Vec::new();
        for (server, learner) in &mut self.learners {
            if learner.sync.check_outrun(&core.history, purge) {
                outrun.push(*server);
            }
        }
        for server in outrun {
            self.drop_learner(core, server, "the learner falls further and further behind");
        }
    }
}
