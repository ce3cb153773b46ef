//! What a `Consensus` logs. A `Peer` leaves that to its driver, but a `Consensus` has none. No decision depends on this file.

use tracing::{debug, info, warn};

use crate::election::MissingVoters;
use crate::types::{DiskState, Epoch, Recovered, ServerId};
use crate::zab::ZabEvent;

use super::ConsensusConfig;
use super::protocol::Notice;

/// Logs why a voter without data takes no part in an election, if it does not.
pub(super) fn empty_start(config: &ConsensusConfig, recovered: &Recovered) {
    let is_empty = recovered.current_epoch == Epoch::ZERO && recovered.disk_state != DiskState::Intact;
    if is_empty && config.voters.contains(config.server) && !config.founds_when_all_are_new {
        warn!(
            server = %config.server,
            "this server has no data, and does not vote until a leader has synchronised it. If the ensemble is new, set \
             `ConsensusConfig::founds_when_all_are_new`"
        );
    }
}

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
