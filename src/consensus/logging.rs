//! What a `Consensus` logs. A `Peer` leaves that to its driver, but a `Consensus` has none. No decision depends on this file.

use tracing::{debug, info, warn};

use crate::election::MissingVoters;
use crate::types::ServerId;
use crate::zab::ZabEvent;

use super::protocol::Notice;

#[derive(Debug)]
pub(super) struct Logger {
    server: ServerId,
    /// The voters that were last logged as missing.
    missing: Option<MissingVoters>,
}

impl Logger {
    pub(super) const fn new(server: ServerId) -> Self {
        Self { server, missing: None }
    }

    /// Logs which voters an election waits for, if that has changed.
    pub(super) fn missing_voters(&mut self, missing: Option<MissingVoters>) {
        if missing == self.missing {
            return;
        }
        if let Some(MissingVoters { silent, without_data, .. }) = &missing
            && silent.len() + without_data.len() > 0
        {
            info!(server = %self.server, ?silent, ?without_data, "the server looks for a leader, and some voters take no part because \
                                                                  they are unresponsive or may be missing data");
        }
        self.missing = missing;
    }

    pub(super) fn notice(&self, notice: &Notice) {
        let server = self.server;
        match notice {
            Notice::RoleChanged { role, leader, reason } => {
                info!(%server, ?role, ?leader, "the server changed its role: {reason}")
            }
            other => debug!(%server, event = ?other),
        }
    }

    pub(super) fn event(&self, event: &ZabEvent) {
        let server = self.server;
        match event {
            ZabEvent::LinkReset { peer, reason } => info!(%server, %peer, "a link was lost: {reason}"),
            ZabEvent::LearnerSync { learner, mode } => {
                info!(%server, %learner, %mode, "synchronising a learner")
            }
            ZabEvent::Misbehaved { peer, what } => {
                warn!(%server, %peer, %what, "a peer violated the protocol")
            }
            other => debug!(%server, event = ?other),
        }
    }
}
