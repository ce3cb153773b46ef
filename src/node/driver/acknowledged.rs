//! Saves the peer's record of acknowledgements from time to time.

use std::time::Duration;

use bytes::Bytes;

use super::{Completion, Driver};
use crate::load::Throttle;
use crate::types::Now;

/// The shortest time between two saves. After a power cut, the record lacks the acknowledgements of about this long.
const INTERVAL: Duration = Duration::from_secs(1);

/// The last record that was passed to the storage.
#[derive(Default)]
pub(super) struct SavedRecord {
    record: Option<Bytes>,
    saves: Throttle,
}

impl Driver {
    /// Saves the record if it has changed, and either the interval is over or the server is stopping. Returns whether it did.
    pub(super) fn save_acknowledged(&mut self, now: Now) -> bool {
        if !self.acknowledged.saves.allows(now.time, INTERVAL) && !self.shutdown.has_begun() {
            return false;
        }
        let changed =
            self.peer.acknowledged().filter(|record| self.acknowledged.record.as_ref() != Some(record));
        let Some(record) = changed else { return false };
        self.acknowledged.record = Some(record.clone());
        self.call_storage(now, "saving the record of acknowledgements", |storage| async move {
            if let Err(error) = storage.save_acknowledged(record).await {
                // If the disk has failed or is full, the next write to the log reports it.
                tracing::debug!(%error, "the record of acknowledgements could not be saved");
            }
            Ok(Completion::Done)
        });
        true
    }
}
