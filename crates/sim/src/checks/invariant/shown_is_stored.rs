use quorate::types::ServerId;

use super::{Cluster, Invariant, ServerEvent, ServerEventKind};

/// A server shows its clients only what its own disk has, unless it is configured to answer before that disk has synced. In either
/// case, a backup contains everything that the server has shown before, and so does its disk after a clean stop.
/// (Contract of `PeerConfig::set_answers_before_local_sync`.)
pub(super) struct ShownIsStored;

impl Invariant for ShownIsStored {
    fn name(&self) -> &'static str {
        "ShownIsStored"
    }

    fn handles(&self, kind: ServerEventKind) -> bool {
        matches!(kind, ServerEventKind::Shown | ServerEventKind::BackedUp | ServerEventKind::StoppedCleanly)
    }

    fn after(
        &mut self,
        server: ServerId,
        event: &ServerEvent<'_>,
        cluster: &mut Cluster,
    ) -> Result<(), String> {
        let Some(view) = cluster.servers.get(&server) else { return Ok(()) };
        let durable = view.durable.tip();
        match *event {
            // The oracle reports a state that was never committed, and knows which request has seen it.
            ServerEvent::Shown(shown) if shown > cluster.ghost.last() => Ok(()),
            ServerEvent::Shown(shown) if shown > durable && !view.settings.answers_before_local_sync => {
                Err(format!("shows the state at {shown}, but its disk ends at {durable}"))
            }
            ServerEvent::BackedUp { shown, last } if shown > last => {
                Err(format!("had shown the state at {shown}, but its backup ends at {last}"))
            }
            ServerEvent::StoppedCleanly if view.shown > durable => Err(format!(
                "has shown the state at {}, but stops cleanly with a disk that ends at {durable}",
                view.shown
            )),
            _ => Ok(()),
        }
    }
}
