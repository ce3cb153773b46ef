//! How a learner joins its leader and promises to follow no leader of an older epoch (ZAB paper, phase 1).

use crate::types::{DiskId, Epoch, LeadershipId, Membership};

use super::super::core::Core;
use super::super::link::LinkEnd;
use super::super::message::{Body, Join, JoinRefusal, Promise};
use super::super::output::StepDownReason;
use super::{Learner, LearnerPhase};

impl Learner {
    /// Opens a new link.
    pub(super) fn join(&mut self, core: &mut Core) {
        let mut link = LinkEnd::new(core.next_link(), core.config.heartbeat);
        let mut join = Join {
            disk: core.stable.disk_id(),
            levels: core.config.levels,
            membership: Membership { ensemble: core.ensemble(), ..core.stable.membership().clone() },
            observer: !core.is_voter(),
            may_have_lost_data: core.may_have_lost_data(),
            needs_snapshot: self.needs_snapshot,
            accepted: core.stable.accepted(),
            timeouts: core.timeouts(),
            history_epoch: core.history_epoch(),
        };
        if let Some(cluster) = core.cluster {
            join.set_cluster(cluster);
        }
        let message = link.numbered(core.now, Body::Join(Box::new(join)));
        core.send(self.leader, message);
        self.link = Some(link);
        self.deadlines.record_attempt(core);
    }

    /// Repeats an answer if a heartbeat is missing. The leader may have ended the link with a `Reset` that was lost, and a learner
    /// that waits to be synchronised, or for a missing message, sends nothing else that would show it.
    pub(in crate::zab) fn check_link(&self, core: &mut Core) {
        let waits = !self.is_synced() || self.link().is_some_and(LinkEnd::has_gap);
        let is_silent = waits && core.now.since(self.deadlines.heard()) > core.config.heartbeat;
        let was_answered = |link: &&LinkEnd| link.received() > 0 || !link.has_in_flight();
        if is_silent && let Some(link) = self.link.as_ref().filter(was_answered) {
            core.send(self.leader, link.unnumbered(Body::Pong { round: 0, received: link.received() }));
        }
    }

    pub(super) fn handle_leader_info(
        &mut self,
        core: &mut Core,
        epoch: Epoch,
        leadership: LeadershipId,
        disk: DiskId,
        history_epoch: Epoch,
    ) -> Result<(), StepDownReason> {
        if core.stable.is_replaced(self.leader, disk, history_epoch) {
            let what = "it leads with an outdated disk id: are two servers running with this id?";
            core.misbehaved(self.leader, what);
            return Err(StepDownReason::LeaderNotLeading);
        }
        // A leader starts its next epoch on the existing link.
        let is_next = self.state.phase == LearnerPhase::Entered && epoch > self.epoch;
        if self.state.phase != LearnerPhase::Joining && !is_next {
            core.misbehaved(self.leader, "it announces its epoch twice");
            self.reset(core, "the leader misbehaved");
            return Ok(());
        }
        let promise = if epoch > core.stable.accepted() {
            core.promise(epoch, Some((self.leader, leadership)));
            Promise::Given
        } else if epoch < core.stable.accepted() {
            if core.stable.current() > epoch || core.history.tip().epoch() > epoch {
                // A newer leader had a quorum. The sender does not know yet that it was replaced.
                return Err(StepDownReason::LeaderNotLeading);
            }
            Promise::Newer
        } else if core.stable.has_promised(self.leader, leadership) {
            Promise::Given
        } else {
            Promise::AlreadyGiven
        };
        self.deadlines.record_leading();
        self.epoch = epoch;
        if !is_next {
            self.leader_committed = core.history.committed();
        }
        // The promise must be durable, and so must all earlier writes: the learner reports the history that results from them.
        self.state.phase = LearnerPhase::Promising { promise, ticket: core.last_ticket() };
        self.handle_persisted(core);
        Ok(())
    }

    /// Adopts the leader's list of voters. If this server has no ensemble id yet, it also adopts the leader's ensemble id.
    pub(super) fn handle_membership(
        &mut self,
        core: &mut Core,
        membership: Membership,
    ) -> Result<(), StepDownReason> {
        if core.is_foreign(membership.ensemble) {
            return Err(StepDownReason::Refused(JoinRefusal::Ensemble));
        }
        let is_in_turn = !matches!(self.state.phase, LearnerPhase::Joining | LearnerPhase::Promising { .. });
        if !is_in_turn || membership.ensemble.is_none() || membership.voters.is_empty() {
            core.misbehaved(self.leader, "it sent invalid or unexpected members");
            self.reset(core, "the leader misbehaved");
            return Ok(());
        }
        // If this server gains or loses its vote, it continues on the same link.
        core.set_membership(membership);
        Ok(())
    }
}
