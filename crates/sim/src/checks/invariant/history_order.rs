use quorate::types::{LogOp, ServerId};

use super::{Cluster, Invariant, ServerEvent, ServerEventKind};

/// In every history, the zxids of an epoch count 1, 2, 3 … without a gap, and epochs do not interleave. (ZAB paper:
/// local and global primary order.)
pub(super) struct HistoryOrder;

impl Invariant for HistoryOrder {
    fn name(&self) -> &'static str {
        "PrimaryOrder"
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
        let mut tip = view.requested.tip();
        for op in &batch.ops {
            match op {
                LogOp::Append(entries) => {
                    for entry in entries {
                        if !entry.zxid.follows(tip) {
                            return Err(format!("{} is appended after {tip}", entry.zxid));
                        }
                        tip = entry.zxid;
                    }
                }
                LogOp::TruncateAfter(zxid) => {
                    if !view.requested.covers(*zxid) {
                        return Err(format!(
                            "the history is truncated after {zxid}, which it does not contain"
                        ));
                    }
                    tip = *zxid;
                }
                LogOp::ResetTo(zxid) => {
                    if !view.requested.snapshots.contains(zxid) {
                        return Err(format!(
                            "the history is reset to {zxid}, but no snapshot was saved there"
                        ));
                    }
                    tip = *zxid;
                }
                _ => {}
            }
        }
        Ok(())
    }
}
