use quorate::peer::Message;
use quorate::types::{Epoch, ServerId, Zxid};
use quorate::zab::Body;

use super::{Cluster, Invariant, ServerEvent, ServerEventKind};

/// A server reports only the durable part of its history, both as a candidate and in its promise to a leader. So an
/// election never counts an entry that a power cut could remove. (ZOOKEEPER-3911, ZOOKEEPER-4646; SCN-01, SCN-27.)
pub(super) struct VoteHonesty;

impl Invariant for VoteHonesty {
    fn name(&self) -> &'static str {
        "VoteHonesty"
    }

    fn needs_one_history(&self) -> bool {
        false
    }

    fn handles(&self, kind: ServerEventKind) -> bool {
        kind == ServerEventKind::Sends
    }

    fn before(&mut self, server: ServerId, event: &ServerEvent<'_>, cluster: &Cluster) -> Result<(), String> {
        let (ServerEvent::Sends { message, .. }, Some(view)) = (event, cluster.servers.get(&server)) else {
            return Ok(());
        };
        let reported: Option<(Epoch, Zxid)> = match message {
            Message::Election { notification, .. } => {
                notification.candidate.map(|vote| (vote.epoch, vote.zxid))
            }
            Message::Zab(message) => match &message.body {
                Body::AckEpoch(promise) => Some((promise.current, promise.lineage.tip())),
                _ => None,
            },
            Message::Members { .. } => None,
        };
        let Some((epoch, tip)) = reported else { return Ok(()) };
        let durable = &view.durable;
        // The server must never report more than is durable. It may report less, because the storage's confirmation
        // may not have reached it yet.
        if epoch <= durable.current && tip <= durable.tip() && durable.covers(tip) {
            return Ok(());
        }
        Err(format!(
            "reports a history of epoch {epoch} up to {tip}, but its disk has only epoch {} and a history up to {}",
            durable.current,
            durable.tip()
        ))
    }
}
