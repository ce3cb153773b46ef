//! Conflicts between histories: a learner has committed entries that this leader lacks. The side without a quorum has to stop.

use crate::types::{Epoch, Lineage, ServerId, Zxid};

use super::super::core::Core;
use super::super::message::{Body, Join, JoinRefusal, LinkId, UNNUMBERED, ZabMessage};
use super::super::output::{StepDownReason, ZabEvent};
use super::sync_state::SyncPhase;
use super::{Leader, LeaderStage};

impl Leader {
    /// Handles a learner that refuses to synchronise. `epoch` is the epoch of the learner's history, and `common` is
    /// the last entry that both histories share.
    pub(super) fn handle_conflict(
        &mut self,
        core: &mut Core,
        from: ServerId,
        epoch: Epoch,
        committed: &Lineage,
        common: Option<Zxid>,
    ) {
        let Some(learner) = self.learners.get_mut(&from) else { return };
        let committed_to = committed.tip();
        if core.history.lineage().common_with(committed) == Some(committed_to) {
            let what = format!("it wrongly reports that this server lacks {committed_to}");
            return self.expel(core, from, what);
        }
        let conflict = core.conflict(from, epoch, common);
        learner.sync.record_conflict(self.rounds.last(), conflict);
        core.event(ZabEvent::Conflict(conflict));
    }

    /// Resolves conflicts with learners. An established leader refuses such a learner once a quorum has answered a
    /// heartbeat that was sent after the learner reported the conflict. A leader that is not established stops
    /// permanently if a quorum reports conflicts. Until one of these happens, both sides wait.
    pub(super) fn resolve_conflicts(&mut self, core: &mut Core) -> Result<(), StepDownReason> {
        let conflicts = self.learners.iter().filter_map(|(server, learner)| match *learner.sync.phase() {
            SyncPhase::Conflicting { since, conflict } => Some((*server, (since, conflict))),
            _ => None,
        });
        let all: Vec<_> = conflicts.collect();
        let Some((_, (_, first))) = all.first() else { return Ok(()) };
        if let LeaderStage::Established { epoch } = self.stage {
            let confirmed_round = self.confirmed_round(core);
            for (server, (since, _)) in all {
                if confirmed_round > Some(since)
                    && let Some(learner) = self.learners.remove(&server)
                {
                    core.send(
                        server,
                        learner.link.unnumbered(Body::Refused(JoinRefusal::ConflictingHistory(epoch))),
                    );
                }
            }
            return Ok(());
        }
        if self.voters.quorum().is_reached(|server| all.iter().any(|(other, _)| *other == server)) {
            return Err(StepDownReason::Conflict(*first));
        }
        Ok(())
    }

    /// Refuses a server whose history has a newer epoch than this leader's. Returns whether the server was refused. This
    /// leader may itself be the outdated one, so it refuses only after a quorum has answered a heartbeat. That heartbeat
    /// must have been sent after the server first tried to join.
    pub(super) fn refuse_newer(
        &mut self,
        core: &mut Core,
        from: ServerId,
        link: LinkId,
        join: &Join,
    ) -> bool {
        let LeaderStage::Established { epoch } = self.stage else { return false };
        if join.history_epoch <= epoch {
            self.newer_servers.remove(&from);
            return false;
        }
        let since = *self.newer_servers.entry(from).or_insert(self.rounds.last());
        if self.confirmed_round(core) <= Some(since) {
            return false;
        }
        core.event(ZabEvent::Conflict(core.conflict(from, join.history_epoch, None)));
        core.send(
            from,
            ZabMessage {
                link,
                sequence: UNNUMBERED,
                body: Body::Refused(JoinRefusal::ConflictingHistory(epoch)),
            },
        );
        true
    }
}
