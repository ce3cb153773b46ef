//! Records the machines, and holds the next start to that [record](LastStop).
//!
//! If the replay differs, either this build or the one before is wrong. So the server does not vote until a leader has synchronised it,
//! and its state counts for nothing until a quorum of others has [confirmed](super::startup) it.

use std::time::Duration;

use bytes::Bytes;

use crate::consensus::StorageTask;
use crate::load::Throttle;
use crate::machine::{LastStop, MachineError};
use crate::types::{Time, Zxid};

use super::super::{Peer, logging};

/// The shortest and the longest time between two records of machines that keep changing. After a crash, the record lacks the commands
/// of about this long.
const RECORD_INTERVALS: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(10));

/// Within those bounds, the interval is this many times as long as the hashing took.
const RECORD_PAUSE: u32 = 100;

/// The shortest time between two warnings about records that were not saved.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// The last record of the machines that this peer has made.
#[derive(Debug, Default)]
pub(in crate::peer) struct MachineRecord {
    digest: Option<u64>,
    next_at: Time,
    warnings: Throttle,
    /// The record and its zxid, while the log on the disk ends earlier. A start would ignore it, so it must not replace the last one yet.
    unsaved: Option<(Zxid, Bytes)>,
}

impl Peer {
    /// Returns the work that hashes the machines at an orderly stop, if there are any. Run it on any thread, and pass its result to
    /// [`Storage::save_last_stop`](crate::storage::Storage::save_last_stop). A running peer has the same record saved about once a second, but only
    /// while its machines have at most 1 MiB.
    ///
    /// A state that no client has seen is not recorded, because it may be wrong. The earlier record then still holds.
    #[must_use]
    pub fn record_stop(&self) -> Option<impl FnOnce() -> Option<Bytes> + Send + use<>> {
        let state = &self.core.state;
        let has_served =
            !state.machines.is_empty() && !self.awaits_verdict() && !self.halted && !self.is_loading();
        if !has_served {
            return None;
        }
        Some(state.machines.record_stop(self.ensemble_id()?, state.applied))
    }

    /// Returns the same record for a running peer, if its machines are small enough to be hashed within a step.
    pub(crate) fn record_small_machines(&mut self) -> Option<Bytes> {
        let hash = self.record_stop()?;
        if self.core.state.machines.are_small() { hash() } else { None }
    }

    /// Records the machines if they have changed, so that the start after a crash can verify its replay. Returns the task that saves a record.
    #[inline]
    pub(in crate::peer) fn poll_machine_record(&mut self) -> Option<StorageTask> {
        if self.core.config.machines.is_empty() {
            return None;
        }
        if self.core.now.time >= self.machine_record.next_at && self.machine_record.unsaved.is_none() {
            self.hash_changed_machines();
        }
        let durable = self.core.protocol.zab().durable_tip();
        let (_, record) = self.machine_record.unsaved.take_if(|(zxid, _)| *zxid <= durable)?;
        Some(StorageTask::SaveLastStop(record))
    }

    /// Reports that a record was not saved, and makes another one even if the machines do not change.
    pub(in crate::peer) fn handle_unsaved_record(&mut self, cause: &str) {
        self.machine_record.digest = None;
        if self.machine_record.warnings.allows(self.core.now.time, WARNING_INTERVAL) {
            logging::record_not_saved(self.core.config.server, cause);
        }
    }

    fn hash_changed_machines(&mut self) {
        let digest = Some(self.core.state.machines.digest());
        let mut took = Duration::ZERO;
        if digest != self.machine_record.digest {
            let began = self.core.config.machines.stopwatch();
            let record = self.record_small_machines();
            took = self.core.config.machines.stopwatch().since(began);
            if let Some(record) = record {
                self.machine_record.digest = digest;
                self.machine_record.unsaved = Some((self.core.state.applied, record));
            }
        }
        let (shortest, longest) = RECORD_INTERVALS;
        self.machine_record.next_at = self.core.now.time + (took * RECORD_PAUSE).clamp(shortest, longest);
    }

    /// Extends the replay to the record, whose zxid the peer must know to be committed.
    pub(in crate::peer) fn replay_until(&mut self, stop: &LastStop) {
        self.core.protocol.skip_deliveries(stop.zxid);
        self.keeper.extend_replay(stop.zxid);
    }

    /// Handles the machines that differed from the record when the replay passed its `zxid`. Returns the error, if it counts.
    pub(in crate::peer) fn check_replay(
        &mut self,
        zxid: Zxid,
        names: Vec<String>,
        location: String,
    ) -> Option<MachineError> {
        let startup = &mut self.keeper.comparison.startup;
        // A server that has passed over a command needs its verdict anyway.
        if names.is_empty() || startup.unconfirmed_error().is_some() {
            return None;
        }
        let error = MachineError::ReplayDiffers { names, zxid, location };
        startup.doubt(error.clone(), zxid);
        if self.core.protocol.zab().quorum().is_reached(|voter| voter == self.core.config.server) {
            self.halt(error.clone().into());
        } else {
            self.core.protocol.withhold_vote(self.core.now.time);
        }
        Some(error)
    }
}
