use std::collections::BTreeMap;

use quorate::types::{ServerId, Zxid};

use super::{Cluster, Invariant, ServerEvent, ServerEventKind};

/// While a server runs, its applied zxid and its epoch never go back. After a restart, the applied zxid is at least the
/// zxid of the server's newest snapshot. (ZooKeeper: `lastProcessedZxid`; ZOOKEEPER-3127.)
#[derive(Default)]
pub(super) struct AppliedMonotonic {
    /// The zxid of the snapshot that each server recovered, kept until the server reports its first status.
    snapshots: BTreeMap<ServerId, Zxid>,
}

impl Invariant for AppliedMonotonic {
    fn name(&self) -> &'static str {
        "AppliedMonotonic"
    }

    fn needs_one_history(&self) -> bool {
        false
    }

    fn handles(&self, kind: ServerEventKind) -> bool {
        matches!(kind, ServerEventKind::Recovered | ServerEventKind::Status)
    }

    fn before(&mut self, server: ServerId, event: &ServerEvent<'_>, cluster: &Cluster) -> Result<(), String> {
        let status = match event {
            ServerEvent::Recovered(recovered) => {
                self.snapshots.insert(server, recovered.snapshot.unwrap_or(Zxid::ZERO));
                return Ok(());
            }
            ServerEvent::Status(status) => status,
            _ => return Ok(()),
        };
        if let Some(snapshot) = self.snapshots.remove(&server).filter(|snapshot| status.applied < *snapshot) {
            return Err(format!(
                "starts at {} after a restart, but its snapshot is at {snapshot}",
                status.applied
            ));
        }
        let Some(before) = cluster.servers.get(&server).and_then(|view| view.status.as_ref()) else {
            return Ok(());
        };
        if status.applied < before.applied {
            return Err(format!("the applied zxid goes from {} back to {}", before.applied, status.applied));
        }
        if status.epoch < before.epoch {
            return Err(format!("the epoch goes from {} back to {}", before.epoch, status.epoch));
        }
        Ok(())
    }
}
