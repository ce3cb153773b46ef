//! Recognises a voter whose disk was restored from an older image.
//!
//! The image has the same disk id, and the voter cannot know that it has forgotten anything. But committed entries are
//! never removed. So a voter has lost data if it lacks a committed entry that it once acknowledged. With each heartbeat,
//! the leader records how far each voter has acknowledged, and sends that to its followers, which may lead next.
//!
//! The record is kept in memory only. A leader does not recognise an image that is newer than its own record.

use crate::types::{ServerId, Zxid};

use super::super::core::Core;
use super::super::message::Body;
use super::super::output::ZabEvent;
use super::Leader;
use super::learner_link::LearnerLink;

/// The lowest feature level whose servers understand [`Body::Acknowledged`].
const ACKNOWLEDGED_LEVEL: u16 = 2;

impl Leader {
    /// Records how far each voter has acknowledged, and sends that to the followers that do not know it yet.
    pub(super) fn share_acknowledged(&mut self, core: &mut Core) {
        if !self.is_established() || core.config.levels.highest < ACKNOWLEDGED_LEVEL {
            return;
        }
        let mut has_changed = core.record_acknowledged(core.config.server, core.history.durable());
        for (server, learner) in self.learners.iter().filter(|(_, learner)| learner.holds_epoch()) {
            has_changed |= core.record_acknowledged(*server, learner.acked);
        }
        for (server, learner) in &mut self.learners {
            learner.knows_acknowledged &= !has_changed;
            let understands = learner.levels.highest >= ACKNOWLEDGED_LEVEL;
            if understands && learner.up_to_date && !learner.observer && !learner.knows_acknowledged {
                // The learner records nothing beyond its own history. If it is behind, it needs the message again.
                learner.knows_acknowledged = learner.acked >= core.history.committed();
                core.send(*server, learner.link.unnumbered(Body::Acknowledged(core.acknowledged.clone())));
            }
        }
    }
}

impl LearnerLink {
    /// Treats a joining voter like one that has lost its disk, if its history ends before an entry that it acknowledged.
    /// `round` is the leader's last heartbeat round.
    pub(super) fn check_for_older_image(&mut self, core: &mut Core, peer: ServerId, tip: Zxid, round: u64) {
        if self.counts_for_quorum
            && let Some(&acknowledged) = core.acknowledged.get(&peer)
            && tip < acknowledged
        {
            self.counts_for_quorum = false;
            self.may_have_lost_data = true;
            self.has_older_image = true;
            self.quorum_needed_after = Some(round);
            core.event(ZabEvent::PeerLostWrites { peer, tip, acknowledged });
        }
    }

    /// Returns whether entries may be sent to the learner. An older image can be recognised only while it lacks them.
    /// So it gets none until a quorum has confirmed that this leader was not replaced.
    pub(super) fn may_synchronise(&self, confirmed_round: Option<u64>) -> bool {
        !self.has_older_image || confirmed_round > self.quorum_needed_after
    }
}
