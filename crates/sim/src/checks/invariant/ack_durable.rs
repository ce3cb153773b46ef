use quorate::peer::Message;
use quorate::types::ServerId;
use quorate::zab::Body;

use super::{Cluster, Invariant, ServerEvent, ServerEventKind};

/// No server sends an acknowledgement, a promise or a new epoch before the data on which that message depends is
/// durable. (ZAB paper, phases 1 to 3; SCN-04 to SCN-07, SCN-18.)
pub(super) struct AckDurable;

impl Invariant for AckDurable {
    fn name(&self) -> &'static str {
        "AckDurable"
    }

    fn needs_one_history(&self) -> bool {
        false
    }

    fn handles(&self, kind: ServerEventKind) -> bool {
        kind == ServerEventKind::Sends
    }

    fn before(&mut self, server: ServerId, event: &ServerEvent<'_>, cluster: &Cluster) -> Result<(), String> {
        let (ServerEvent::Sends { message: Message::Zab(message), .. }, Some(view)) =
            (event, cluster.servers.get(&server))
        else {
            return Ok(());
        };
        let durable = &view.durable;
        let is_durable = match &message.body {
            Body::Ack { zxid } => durable.tip() >= *zxid && durable.covers(*zxid),
            Body::AckNewLeader { epoch } => durable.current >= *epoch,
            Body::AckEpoch(promise) => durable.accepted >= promise.epoch,
            Body::LeaderInfo { epoch, .. } => durable.accepted >= *epoch,
            _ => return Ok(()),
        };
        if is_durable {
            return Ok(());
        }
        Err(format!(
            "sends {:?}, but its disk is only at accepted epoch {}, current epoch {} and a history up to {}",
            message.body,
            durable.accepted,
            durable.current,
            durable.tip()
        ))
    }
}
