use std::collections::BTreeSet;

use quorate::types::ServerId;

use super::{Cluster, Invariant, ServerEvent, ServerEventKind};

/// A server's log has one writer: a running process that has recovered the log, and asks for one write at a time. So when
/// the server changes its role, all writes of the old role come before the writes of the new role, and no write can
/// overtake a truncation. (ZOOKEEPER-4712, -4541, -4502; SCN-11. `AckConsistent` checks that the server does not
/// acknowledge entries that are left over from its old role.)
#[derive(Default)]
pub(super) struct NoGhostWriter {
    /// The servers whose process runs and has recovered the log.
    writers: BTreeSet<ServerId>,
}

impl Invariant for NoGhostWriter {
    fn name(&self) -> &'static str {
        "NoGhostWriter"
    }

    fn needs_one_history(&self) -> bool {
        false
    }

    fn handles(&self, kind: ServerEventKind) -> bool {
        matches!(
            kind,
            ServerEventKind::Recovered
                | ServerEventKind::Down
                | ServerEventKind::Writing
                | ServerEventKind::Written
        )
    }

    fn before(&mut self, server: ServerId, event: &ServerEvent<'_>, cluster: &Cluster) -> Result<(), String> {
        let is_busy = cluster.servers.get(&server).is_some_and(|view| view.pending.is_some());
        match event {
            ServerEvent::Recovered(_) => drop(self.writers.insert(server)),
            ServerEvent::Down => drop(self.writers.remove(&server)),
            ServerEvent::Writing(_) | ServerEvent::Written if !self.writers.contains(&server) => {
                return Err("writes, but is down or has not recovered the log".to_owned());
            }
            ServerEvent::Writing(_) if is_busy => {
                return Err("writes while another write is in progress".to_owned());
            }
            ServerEvent::Written if !is_busy => {
                return Err("completed a write that was not requested".to_owned());
            }
            _ => {}
        }
        Ok(())
    }
}
