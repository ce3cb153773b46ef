//! Records the machines, and holds the next start to that [record](LastStop).
//!
//! If the replay differs, either this build or the one before is wrong. So the server does not vote until a leader has synchronised it,
//! and its state counts for nothing until a quorum of others has [confirmed](super::startup) it.

use bytes::Bytes;

use crate::machine::{LastStop, MachineError};
use crate::types::Zxid;

use super::super::Peer;

impl Peer {
    /// Returns the work that hashes the machines at an orderly stop, if there are any. Run it on any thread, and save its result for the
    /// [`Records`](crate::peer::Records) of the next start.
    ///
    /// A state that no client has seen is not recorded, because it may be wrong. The earlier record then still holds.
    #[must_use]
    pub fn record_stop(&self) -> Option<impl FnOnce() -> Option<Bytes> + Send + use<>> {
        let state = &self.core.state;
        let has_served =
            !state.machines.is_empty() && !self.awaits_verdict() && !self.halted && !self.is_loading();
        Some(state.machines.record_stop(self.ensemble_id().filter(|_| has_served)?, state.applied))
    }

    /// Returns the same record for a running peer, if its machines are small enough to be hashed within a step.
    pub(crate) fn record_small_machines(&mut self) -> Option<Bytes> {
        let hash = self.record_stop()?;
        if self.core.state.machines.are_small() { hash() } else { None }
    }

    /// Returns whether the log on the disk has reached this committed zxid.
    pub(crate) fn is_durable(&self, zxid: Zxid) -> bool {
        zxid <= self.core.protocol.zab().durable_tip()
    }

    /// Returns a number that changes with each call that may change a machine.
    pub(crate) fn machines_digest(&self) -> u64 {
        self.core.state.machines.digest()
    }

    /// Extends the [replay](Self::replay) to the record, whose zxid the peer must know to be committed.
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
