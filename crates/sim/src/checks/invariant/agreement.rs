use quorate::types::{LogOp, ServerId, Zxid};

use super::{Cluster, Invariant, ServerEvent, ServerEventKind};

/// For any two servers, one server's committed history is a prefix of the other's. No server ever drops a committed entry.
/// (ZAB paper: agreement and total order; PrefixConsistency.)
pub(super) struct Agreement;

impl Invariant for Agreement {
    fn name(&self) -> &'static str {
        "Agreement"
    }

    fn handles(&self, kind: ServerEventKind) -> bool {
        matches!(kind, ServerEventKind::Writing | ServerEventKind::Status | ServerEventKind::Shown)
    }

    fn before(&mut self, server: ServerId, event: &ServerEvent<'_>, cluster: &Cluster) -> Result<(), String> {
        let (ServerEvent::Writing(batch), Some(view)) = (event, cluster.servers.get(&server)) else {
            return Ok(());
        };
        for op in &batch.ops {
            let (LogOp::TruncateAfter(to) | LogOp::ResetTo(to)) = op else { continue };
            let dropped = cluster.ghost.last_up_to(view.requested.tip());
            let Some((committed, payload)) = dropped.filter(|(zxid, _)| zxid > to) else { continue };
            // Dropping is allowed if the server's entry at this zxid is not the committed one.
            if view.requested.entries.get(committed) == Some(payload) {
                return Err(format!("{op:?} drops {committed}, which is committed"));
            }
        }
        Ok(())
    }

    fn after(
        &mut self,
        server: ServerId,
        event: &ServerEvent<'_>,
        cluster: &mut Cluster,
    ) -> Result<(), String> {
        let Some(view) = cluster.servers.get_mut(&server) else { return Ok(()) };
        let committed = match (event, &view.status) {
            // The server has installed a snapshot. The reset of its log still waits for an earlier write.
            (ServerEvent::Status(status), _) if status.applied > view.requested.tip() => view.compared,
            // Entries after `logged` are still being written, or were dropped and will be truncated.
            (ServerEvent::Status(status), _) => status.committed.min(status.logged),
            (ServerEvent::Writing(_), Some(status)) => status.committed,
            (ServerEvent::Shown(zxid), _) => *zxid,
            _ => return Ok(()),
        };
        if committed > view.compared {
            view.compared = cluster.ghost.merge(&view.requested, view.compared, committed)?;
        }
        let ServerEvent::Status(status) = event else { return Ok(()) };
        if status.applied > status.committed {
            return Err(format!(
                "it applied {}, but knows only that {} is committed",
                status.applied, status.committed
            ));
        }
        if status.applied > cluster.ghost.last() && status.applied != Zxid::ZERO {
            return Err(format!("it applied {}, which no server has logged", status.applied));
        }
        Ok(())
    }
}
