use quorate::peer::Message;
use quorate::types::{ServerId, Zxid};
use quorate::zab::Body;

use super::{Cluster, Invariant, ServerEvent, ServerEventKind};

/// A leader reports a transaction as committed only when it is durable on a quorum. A server with a damaged disk counts
/// towards the quorum, because it may have had the transaction before the damage. (ZAB paper, phase 3, step l2; SCN-24.)
#[derive(Default)]
pub(super) struct CommitLegal {
    /// The last zxid that was found to be durable on a quorum.
    checked: Zxid,
}

impl Invariant for CommitLegal {
    fn name(&self) -> &'static str {
        "CommitLegal"
    }

    fn handles(&self, kind: ServerEventKind) -> bool {
        kind == ServerEventKind::Sends
    }

    fn before(&mut self, leader: ServerId, event: &ServerEvent<'_>, cluster: &Cluster) -> Result<(), String> {
        let ServerEvent::Sends { message: Message::Zab(message), .. } = event else { return Ok(()) };
        let committed = match &message.body {
            Body::Propose { committed, .. } | Body::UpToDate { committed } => *committed,
            Body::Commit { zxid } => *zxid,
            Body::Inform { entries } => entries.last().map_or(Zxid::ZERO, |entry| entry.zxid),
            _ => return Ok(()),
        };
        if committed <= self.checked.max(cluster.ghost.last()) {
            return Ok(());
        }
        let held = cluster.check_durable_for(leader, committed);
        held.map_err(|held| format!("reports that {committed} is committed, but it is {held}"))?;
        self.checked = committed;
        Ok(())
    }
}
