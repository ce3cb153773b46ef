//! Records the machines at a clean stop, and holds the next start to that [record](LastStop).
//!
//! If the replay differs, either this build or the one before is wrong. So the server does not vote until a leader has synchronised it,
//! and its state counts for nothing until a quorum of others has [confirmed](super::startup) it.

use bytes::Bytes;

use crate::machine::{LastStop, MachineError};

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

    /// Extends the [replay](Self::replay) to the last stop, whose zxid the peer must know to be committed.
    pub(in crate::peer) fn replay_until(&mut self, stop: &LastStop) {
        self.core.protocol.skip_deliveries(stop.zxid);
        self.keeper.extend_replay(stop.zxid);
    }

    /// Compares the replayed machines with the last stop. Returns how they differ, if they do.
    pub(in crate::peer) fn check_replay(
        &mut self,
        stop: &LastStop,
        location: String,
    ) -> Option<MachineError> {
        let startup = &mut self.keeper.comparison.startup;
        // A server that has passed over a command needs its verdict anyway.
        if startup.unconfirmed_error().is_some() || self.core.state.applied != stop.zxid {
            return None;
        }
        let names = Some(stop.differing(&self.core.state.machines)).filter(|names| !names.is_empty())?;
        let error = MachineError::ReplayDiffers { names, zxid: stop.zxid, location };
        startup.doubt(error.clone(), stop.zxid);
        if self.core.protocol.zab().quorum().is_reached(|voter| voter == self.core.config.server) {
            self.halt(error.clone().into());
        } else {
            self.core.protocol.withhold_vote(self.core.now.time);
        }
        Some(error)
    }
}
