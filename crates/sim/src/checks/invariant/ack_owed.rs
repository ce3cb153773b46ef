use std::collections::{BTreeMap, BTreeSet};

use quorate::peer::{Message, Role};
use quorate::types::{ServerId, Zxid};
use quorate::zab::Body;

use super::{Cluster, Invariant, ServerEvent, ServerEventKind};

/// How many turns of its event loop a learner may take before it acknowledges a durable entry. The disk's confirmation
/// may take a few turns to reach the learner.
const STEPS: u32 = 8;

/// A learner that serves clients acknowledges everything that is durable on its disk within a few turns, because the
/// leader waits for the acknowledgement. If no acknowledgement arrives, only a timeout ends the wait. Such a delay
/// breaks neither safety nor liveness, so no other check finds it. (ZAB paper, phase 3, step f2.)
#[derive(Default)]
pub(super) struct AckOwed {
    /// For each pair of leader and learner: the zxid in the last NEWLEADER. `AckNewLeader` acknowledges it.
    epoch_starts: BTreeMap<(ServerId, ServerId), Zxid>,
    /// The last zxid that each learner has acknowledged.
    acked: BTreeMap<ServerId, Zxid>,
    /// The learners that have been asked to promise a new epoch and have not answered yet. They owe no separate
    /// acknowledgement, because the promise includes their last zxid. The promise may have to wait for the disk.
    promising: BTreeSet<ServerId>,
    /// For each learner: a zxid that is durable but not yet acknowledged, and the number of turns for which it was
    /// owed.
    owed: BTreeMap<ServerId, (Zxid, u32)>,
}

impl Invariant for AckOwed {
    fn name(&self) -> &'static str {
        "AckOwed"
    }

    fn needs_one_history(&self) -> bool {
        false
    }

    fn handles(&self, kind: ServerEventKind) -> bool {
        matches!(kind, ServerEventKind::Sends | ServerEventKind::Status | ServerEventKind::Down)
    }

    fn before(&mut self, server: ServerId, event: &ServerEvent<'_>, cluster: &Cluster) -> Result<(), String> {
        match event {
            ServerEvent::Sends { to, message: Message::Zab(message) } => match &message.body {
                Body::NewLeader { tip, .. } => drop(self.epoch_starts.insert((server, *to), *tip)),
                Body::AckNewLeader { .. } => {
                    let tip = self.epoch_starts.get(&(*to, server)).copied().unwrap_or_default();
                    self.acked.insert(server, tip);
                }
                Body::Ack { zxid } => drop(self.acked.insert(server, *zxid)),
                // The promise includes the learner's last zxid, so it also serves as an acknowledgement.
                Body::AckEpoch(ack) => {
                    self.promising.remove(&server);
                    self.acked.insert(server, ack.lineage.tip());
                }
                Body::LeaderInfo { .. } => drop(self.promising.insert(*to)),
                _ => {}
            },
            ServerEvent::Status(status) if status.serving && status.role != Role::Leading => {
                let Some(view) = cluster.servers.get(&server) else { return Ok(()) };
                let acked = self.acked.get(&server).copied().unwrap_or_default();
                let durable = view.durable.tip();
                if durable <= acked || self.promising.contains(&server) {
                    self.owed.remove(&server);
                    return Ok(());
                }
                let (owed, steps) = self.owed.entry(server).or_insert((durable, 0));
                if *owed <= acked {
                    *owed = durable;
                    *steps = 0;
                }
                *steps += 1;
                if *steps > STEPS {
                    return Err(format!("has {owed} on disk, but has acknowledged only up to {acked}"));
                }
            }
            // A learner may be asked for a promise just before it begins to serve.
            ServerEvent::Status(status) if matches!(status.role, Role::Following | Role::Observing) => {
                self.owed.remove(&server);
            }
            ServerEvent::Status(_) | ServerEvent::Down => {
                self.promising.remove(&server);
                self.owed.remove(&server);
            }
            _ => {}
        }
        Ok(())
    }
}
