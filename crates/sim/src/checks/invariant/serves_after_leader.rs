use quorate::peer::Role;
use quorate::types::ServerId;

use super::{Cluster, Invariant, ServerEvent, ServerEventKind};

/// A learner serves clients only in an epoch whose leader is established. An established leader is synced with a
/// quorum, so no state that the learner shows to a client can be rolled back. (ZAB paper, phase 2; ZooKeeper: a learner
/// serves from UPTODATE on.)
pub(super) struct ServesAfterLeader;

impl Invariant for ServesAfterLeader {
    fn name(&self) -> &'static str {
        "ServesAfterLeader"
    }

    fn needs_one_history(&self) -> bool {
        false
    }

    fn handles(&self, kind: ServerEventKind) -> bool {
        kind == ServerEventKind::Status
    }

    fn after(&mut self, _: ServerId, event: &ServerEvent<'_>, cluster: &mut Cluster) -> Result<(), String> {
        match event {
            ServerEvent::Status(status)
                if status.serving
                    && status.role != Role::Leading
                    && !cluster.established_epochs.contains(&status.epoch) =>
            {
                Err(format!("serves in epoch {}, whose leader is not established", status.epoch))
            }
            _ => Ok(()),
        }
    }
}
