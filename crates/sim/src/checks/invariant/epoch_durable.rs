use quorate::types::{LogOp, ServerId};

use super::{Cluster, Invariant, ServerEvent, ServerEventKind};

/// The accepted epoch and the current epoch of a server never go back, not even across restarts, and the current one is
/// at most the accepted one. (ZAB paper, phase 1; ZOOKEEPER-335, ZOOKEEPER-1154.)
pub(super) struct EpochDurable;

impl Invariant for EpochDurable {
    fn name(&self) -> &'static str {
        "EpochDurable"
    }

    fn needs_one_history(&self) -> bool {
        false
    }

    fn handles(&self, kind: ServerEventKind) -> bool {
        kind == ServerEventKind::Writing
    }

    fn before(&mut self, server: ServerId, event: &ServerEvent<'_>, cluster: &Cluster) -> Result<(), String> {
        let (ServerEvent::Writing(batch), Some(view)) = (event, cluster.servers.get(&server)) else {
            return Ok(());
        };
        let mut accepted = view.requested.accepted;
        let mut current = view.requested.current;
        for op in &batch.ops {
            match op {
                LogOp::AcceptedEpoch(epoch) if *epoch < accepted => {
                    return Err(format!("the accepted epoch goes from {accepted} back to {epoch}"));
                }
                LogOp::AcceptedEpoch(epoch) => accepted = *epoch,
                LogOp::CurrentEpoch(epoch) if *epoch < current => {
                    return Err(format!("the current epoch goes from {current} back to {epoch}"));
                }
                LogOp::CurrentEpoch(epoch) => current = *epoch,
                _ => {}
            }
            if current > accepted {
                return Err(format!(
                    "the current epoch {current} is newer than the accepted epoch {accepted}"
                ));
            }
        }
        Ok(())
    }
}
