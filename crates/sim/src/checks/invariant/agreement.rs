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
        let may_be_ahead = view.settings.answers_before_local_sync;
        let committed = match (event, &view.status) {
            // The server has installed a snapshot, or is ahead of its disk. The rest of its log still waits for an earlier write.
            (ServerEvent::Status(status), _) if status.applied > view.requested.tip() => view.compared,
            // Entries after `logged` are still being written, or were dropped and will be truncated.
            (ServerEvent::Status(status), _) => status.committed.min(status.logged),
            (ServerEvent::Writing(_), Some(status)) => status.committed,
            (ServerEvent::Shown(zxid), _) if may_be_ahead => view.requested.tip().min(*zxid),
            (ServerEvent::Shown(zxid), _) => *zxid,
            _ => return Ok(()),
        };
        if committed > view.compared {
            view.compared = cluster.ghost.merge(&view.requested, view.compared, committed)?;
        }
        match event {
            ServerEvent::Status(status) if may_be_ahead => merge_from_other_disk(cluster, status.applied)?,
            ServerEvent::Shown(zxid) if may_be_ahead => merge_from_other_disk(cluster, *zxid)?,
            _ => {}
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

/// Extends the ghost sequence to `applied`, which a server has applied ahead of its own disk. That server may be the first to
/// know of the commit, so the entries come from a server that has them durably.
fn merge_from_other_disk(cluster: &mut Cluster, applied: Zxid) -> Result<(), String> {
    let Cluster { servers, ghost, .. } = cluster;
    if applied <= ghost.last() {
        return Ok(());
    }
    let holder = servers.values().find(|view| view.durable.entries.contains_key(&applied));
    let holder = holder.ok_or_else(|| format!("it applied {applied}, which no server has on its disk"))?;
    ghost.merge(&holder.durable, ghost.last(), applied).map(drop)
}
