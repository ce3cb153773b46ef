use std::collections::BTreeMap;

use quorate::types::{Epoch, LogOp, ServerId, WriteBatch, Zxid};

use super::{Cluster, Invariant, ServerEvent, ServerEventKind};
use crate::checks::cluster::History;

/// When a server writes its current epoch, the initial history of that epoch is already durable on its disk. If one batch
/// writes both, the history comes first. (ZOOKEEPER-4643; SCN-05.)
#[derive(Default)]
pub(super) struct HistoryBeforeEpoch {
    /// For each epoch, the last zxid of its initial history.
    epoch_starts: BTreeMap<Epoch, Zxid>,
}

impl Invariant for HistoryBeforeEpoch {
    fn name(&self) -> &'static str {
        "HistoryBeforeEpoch"
    }

    fn handles(&self, kind: ServerEventKind) -> bool {
        kind == ServerEventKind::Writing
    }

    fn before(&mut self, server: ServerId, event: &ServerEvent<'_>, cluster: &Cluster) -> Result<(), String> {
        let (ServerEvent::Writing(batch), Some(view)) = (event, cluster.servers.get(&server)) else {
            return Ok(());
        };
        for (index, op) in batch.ops.iter().enumerate() {
            let LogOp::CurrentEpoch(epoch) = op else { continue };
            let Some(own) = last_before(&view.requested, batch, index, *epoch) else { continue };
            let expected = *self.epoch_starts.entry(*epoch).or_insert(own);
            if expected != own {
                return Err(format!(
                    "makes {epoch} its current epoch with a history up to {own}, but the epoch began after {expected}"
                ));
            }
        }
        Ok(())
    }
}

/// Returns the last zxid before `epoch` that `history` would contain after the first `steps` operations of `batch`.
/// Returns `None` if that zxid is unknown, because the log starts at a later snapshot.
fn last_before(history: &History, batch: &WriteBatch, steps: usize, epoch: Epoch) -> Option<Zxid> {
    let first = Zxid::new(epoch, 0);
    // Search the batch backwards for the last appended entry of an earlier epoch. Skip entries that a later operation truncates.
    let mut upto = Zxid::MAX;
    for op in batch.ops.iter().take(steps).rev() {
        match op {
            LogOp::Append(entries) => {
                let earlier = entries.iter().rev().map(|entry| entry.zxid);
                if let Some(zxid) = earlier.into_iter().find(|zxid| *zxid < first && *zxid <= upto) {
                    return Some(zxid);
                }
            }
            LogOp::TruncateAfter(zxid) => upto = upto.min(*zxid),
            LogOp::ResetTo(zxid) => return (*zxid < first).then_some(*zxid),
            _ => {}
        }
    }
    let entry = history.entries.range(..first).rev().map(|(zxid, _)| *zxid).find(|zxid| *zxid <= upto);
    entry.or_else(|| (history.start < first).then_some(history.start))
}
