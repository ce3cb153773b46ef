use crate::types::{ServerId, SessionId, Txn, Zxid};

use super::super::core::Core;
use super::super::leader_messages::LeaderReply;
use super::super::levels::{CONDITIONS_LEVEL, LOGS_RESUMPTIONS};
use super::Leader;

impl Leader {
    /// Sends the highest feature level that this server supports to a learner, if the learner understands that message.
    pub(in crate::peer) fn announce_level(&mut self, core: &Core, learner: ServerId) {
        let level = core.config.levels.highest | if core.config.keeps_clients { LOGS_RESUMPTIONS } else { 0 };
        if learner != core.config.server && core.level_shared_with(learner) >= CONDITIONS_LEVEL {
            self.reply(learner, Zxid::ZERO, LeaderReply::Supports { level });
        }
    }

    /// Raises the feature level, up to `highest_introduced`, if all voters and all connected observers support a higher
    /// one. The new level is at least the lowest level that this server supports. Every member that can join this
    /// leader supports that lowest level, so it needs no check.
    pub(in crate::peer) fn raise_feature_level(&mut self, core: &mut Core) {
        let known = self.level(core);
        if core.config.highest_introduced <= known {
            return;
        }
        let common = core.protocol.zab().common_feature_level().unwrap_or_default();
        let level = common.min(core.config.highest_introduced).max(core.config.levels.lowest);
        self.require_level(core, level);
    }

    /// Proposes this feature level, unless the ensemble will have it anyway, or nothing can be proposed now.
    pub(super) fn require_level(&mut self, core: &mut Core, level: u16) {
        if level > self.level(core)
            && let Some(zxid) = self.available_zxid(core)
        {
            self.proposed_level = level;
            self.propose(core, zxid, SessionId::NONE, None, None, Txn::FeatureLevel(level));
        }
    }

    /// Returns the feature level that the ensemble has once all proposals are applied.
    pub(super) fn level(&self, core: &Core) -> u16 {
        self.proposed_level.max(core.state.feature_level)
    }
}
