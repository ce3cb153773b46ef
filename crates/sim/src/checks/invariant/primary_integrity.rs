use std::collections::BTreeMap;

use quorate::types::{Epoch, LogOp, ServerId, Zxid};

use super::{Cluster, Invariant, ServerEvent, ServerEventKind};

/// When a leader makes its first proposal, its history contains every transaction from earlier epochs that will ever be
/// committed. This holds even if the commit becomes known only after that proposal. (ZAB paper, section 3: primary
/// integrity.)
#[derive(Default)]
pub(super) struct PrimaryIntegrity {
    /// For each epoch with a proposal, the last entry before its first proposal.
    epoch_starts: BTreeMap<Epoch, Zxid>,
    checked: Zxid,
}

impl Invariant for PrimaryIntegrity {
    fn name(&self) -> &'static str {
        "PrimaryIntegrity"
    }

    fn handles(&self, kind: ServerEventKind) -> bool {
        matches!(kind, ServerEventKind::Writing | ServerEventKind::Status | ServerEventKind::Shown)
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
                        let epoch = entry.zxid.epoch();
                        if tip.epoch() < epoch && !self.epoch_starts.contains_key(&epoch) {
                            self.epoch_starts.insert(epoch, tip);
                            let earlier = cluster.ghost.last_up_to(Zxid::new(epoch, 0));
                            if let Some((zxid, _)) = earlier.filter(|(zxid, _)| *zxid > tip) {
                                return Err(format!(
                                    "{} is proposed right after {tip}, skipping {zxid}, which is committed",
                                    entry.zxid
                                ));
                            }
                        }
                        tip = entry.zxid;
                    }
                }
                LogOp::TruncateAfter(zxid) | LogOp::ResetTo(zxid) => tip = *zxid,
                _ => {}
            }
        }
        Ok(())
    }

    fn after(&mut self, _: ServerId, _: &ServerEvent<'_>, cluster: &mut Cluster) -> Result<(), String> {
        let last = cluster.ghost.last();
        if last <= self.checked {
            return Ok(());
        }
        self.checked = last;
        let later = self.epoch_starts.iter().rev().take_while(|(epoch, _)| **epoch > last.epoch());
        for (epoch, start) in later {
            if last > *start {
                return Err(format!(
                    "delivers {last}, but epoch {epoch} began with a history only up to {start}"
                ));
            }
        }
        Ok(())
    }
}
