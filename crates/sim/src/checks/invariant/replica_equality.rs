use std::collections::{BTreeMap, BTreeSet};

use quorate::types::{ServerId, Zxid};

use crate::env::MACHINES_ADVICE;

use super::{Cluster, Invariant, ServerEvent, ServerEventKind};

/// All servers have the same state at the same zxid. A server whose memory was corrupted is exempt until its next restart.
/// States are compared by their digests. (ZOOKEEPER-3512.)
#[derive(Default)]
pub(super) struct ReplicaEquality {
    digests: BTreeMap<Zxid, (u64, ServerId)>,
    flipped: BTreeSet<ServerId>,
}

impl Invariant for ReplicaEquality {
    fn name(&self) -> &'static str {
        "ReplicaEquality"
    }

    fn handles(&self, kind: ServerEventKind) -> bool {
        matches!(kind, ServerEventKind::Status | ServerEventKind::Flipped | ServerEventKind::Down)
    }

    fn after(&mut self, server: ServerId, event: &ServerEvent<'_>, _: &mut Cluster) -> Result<(), String> {
        let status = match event {
            ServerEvent::Status(status) if !self.flipped.contains(&server) => status,
            ServerEvent::Flipped => {
                self.flipped.insert(server);
                return Ok(());
            }
            ServerEvent::Down => {
                self.flipped.remove(&server);
                return Ok(());
            }
            _ => return Ok(()),
        };
        let (digest, first) = *self.digests.entry(status.applied).or_insert((status.digest, server));
        if digest == status.digest {
            return Ok(());
        }
        Err(format!(
            "at {} its state has the digest {:016x}, but that of S{first} had {digest:016x}{MACHINES_ADVICE}",
            status.applied, status.digest
        ))
    }
}
