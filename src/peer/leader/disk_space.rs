//! Handles full disks. While no quorum has free disk space, the ensemble refuses writes that add data.
//!
//! All servers store the same data, so their disks fill up at about the same time. If they went on writing, all would
//! stop, and none could start again to delete anything. So each server reports a full disk to its leader, and continues
//! on the disk space that its storage has reserved.

use crate::types::{ErrorCode, ServerId, Write};

use super::super::core::Core;
use super::Leader;

impl Leader {
    /// Records whether the disk of a server is full.
    pub(in crate::peer) fn record_disk_full(&mut self, server: ServerId, full: bool) {
        if full {
            self.full_disks.insert(server);
            self.rounds.end_pause_of_requests();
        } else {
            self.full_disks.remove(&server);
        }
    }

    /// Refuses a write that adds data if no quorum has disk space for it.
    pub(super) fn check_disk_space(&self, core: &Core, write: &Write) -> Result<(), ErrorCode> {
        if self.full_disks.is_empty() || frees_space(write) {
            return Ok(());
        }
        let has_space = |server| !self.full_disks.contains(&server) && core.is_synced(server);
        core.protocol.zab().quorum().is_reached(has_space).ok_or(ErrorCode::DiskFull)
    }
}

/// Returns whether the write only deletes or checks nodes.
fn frees_space(write: &Write) -> bool {
    match write {
        Write::Delete { .. } | Write::DeleteTree { .. } | Write::Check { .. } => true,
        Write::Multi(writes) => writes.iter().all(frees_space),
        Write::Create { .. } | Write::SetData { .. } | Write::SetAcl { .. } => false,
    }
}
