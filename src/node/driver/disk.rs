//! Watches the disk: how much space it has, whether it hangs, and whether the files are still there.

use std::sync::Arc;
use std::time::Duration;

use super::{Completion, Driver};
use crate::peer::{EnsembleProblem, Input, PeerEvent};
use crate::storage::StorageError;
use crate::types::{Now, Time};

/// How often the storage is asked to free space while the disk is full.
const FREE_SPACE_INTERVAL: Duration = Duration::from_secs(10);

/// The shortest time between two looks at the free space.
const MEASURE_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Default)]
pub(super) struct DiskSpace {
    /// While the disk is full: when to ask the storage again to free space.
    free_at: Option<Time>,
    /// Whether the log has grown since the last look.
    pub(super) has_written: bool,
    next_look: Time,
}

impl DiskSpace {
    /// Lets a full disk drop its log as soon as a snapshot has replaced it.
    pub(super) fn handle_event(&mut self, event: &PeerEvent) {
        if matches!(event, PeerEvent::SnapshotSaved { .. }) {
            self.free_at = self.free_at.and(Some(Time::ZERO));
        }
    }
}

impl Driver {
    /// Informs the peer of the free space, when the disk becomes full, and when it has space again. In between, regularly asks the
    /// storage to free space. Returns whether anything happened.
    pub(super) fn check_disk_space(&mut self, now: Now) -> bool {
        let is_full = self.storage.is_full();
        let was_full = self.space.free_at.is_some();
        if is_full != was_full {
            self.feed(now, Input::DiskFull(is_full));
        }
        if was_full && !is_full {
            tracing::info!(server = %self.server, "the disk has space again");
            self.space.free_at = None;
        }
        let is_due = is_full && self.space.free_at.is_none_or(|next| next <= now.time);
        if is_due || self.space.has_written && self.space.next_look <= now.time {
            self.space.has_written = false;
            self.space.next_look = now.time + MEASURE_INTERVAL;
            self.peer.handle_free_space(now, self.storage.free_bytes());
        }
        if is_due {
            self.space.free_at = Some(now.time + FREE_SPACE_INTERVAL);
            let storage = Arc::clone(&self.storage);
            // This call has no time limit, because it may read a large snapshot first.
            self.calls
                .start_without_timeout(async move { storage.free_space().await.map(|()| Completion::Done) });
        }
        is_due || is_full != was_full
    }

    /// Fails if a storage call takes too long. A disk that hangs reports no error, and the server's clients would wait for ever.
    pub(super) fn check_hung_calls(&mut self, now: Now) -> Result<(), StorageError> {
        let Some(operation) = self.calls.hung(now.time) else { return Ok(()) };
        let operation = format!("{operation} in {}", self.storage.location());
        Err(StorageError::Hung { operation, after: self.shared.config.storage_timeout })
    }

    pub(super) fn disk_problems(&self, now: Now) -> impl Iterator<Item = EnsembleProblem> {
        let location = || self.storage.location();
        let hangs = |operation: &str| EnsembleProblem::DiskHangs {
            operation: operation.to_owned(),
            location: location(),
        };
        let full = self.space.free_at.map(|_| EnsembleProblem::DiskFull { location: location() });
        let deleted =
            self.storage.has_deleted_files().then(|| EnsembleProblem::FilesDeleted { location: location() });
        self.calls.slow(now.time).map(hangs).into_iter().chain(full).chain(deleted)
    }
}
