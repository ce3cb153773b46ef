use quorate::types::{DiskState, ServerId, WriteBatch};

use super::{Cluster, Invariant, ServerEvent, ServerEventKind};

/// A storage recovers everything that it confirmed, and possibly a prefix of the unconfirmed batch. It may recover
/// anything else only if its disk was damaged, and must then report that it may have lost data. (Contract of
/// `Storage`.)
pub(super) struct RecoveryHonest;

impl Invariant for RecoveryHonest {
    fn name(&self) -> &'static str {
        "RecoveryHonest"
    }

    fn needs_one_history(&self) -> bool {
        false
    }

    fn handles(&self, kind: ServerEventKind) -> bool {
        kind == ServerEventKind::Recovered
    }

    fn before(&mut self, server: ServerId, event: &ServerEvent<'_>, cluster: &Cluster) -> Result<(), String> {
        let (ServerEvent::Recovered(recovered), Some(view)) = (event, cluster.servers.get(&server)) else {
            return Ok(());
        };
        let empty = WriteBatch::default();
        let pending = view.pending.as_ref().unwrap_or(&empty);
        if view.is_unknown || view.durable.matches_within(pending, recovered) {
            return Ok(());
        }
        match &recovered.disk_state {
            DiskState::MaybeLost(_) if view.damaged => Ok(()),
            disk_state => Err(format!(
                "recovered as {disk_state:?} with accepted epoch {}, current epoch {}, snapshot {:?}, tip {}; \
                 confirmed: accepted epoch {}, current epoch {}, tip {}; unconfirmed log operations: {}{}",
                recovered.accepted_epoch,
                recovered.current_epoch,
                recovered.snapshot,
                recovered.tip(),
                view.durable.accepted,
                view.durable.current,
                view.durable.tip(),
                pending.ops.len(),
                if view.damaged { "; the disk was damaged" } else { "" },
            )),
        }
    }
}
