//! How long a server waits for something that takes a healthy server a moment: an answer, or the arrival of a message.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::types::ServerId;

use super::config::Patience;
use super::core::Core;
use super::link::LinkEnd;
use super::{RoleState, Zab};

/// A leader with this many bytes of proposals in progress is busy.
const BUSY_LEN: usize = 512 << 10;

impl Core {
    /// Returns one tick, or four round trips and two writes if that is longer. Each failure doubles it, up to the init timeout.
    pub(super) fn answer_time(&self) -> Duration {
        let Patience { round_trip, failures } = self.patience;
        let init = self.timeouts().init;
        let measured = round_trip.saturating_mul(4).saturating_add(self.write_time() * 2);
        let first = self.config.heartbeat.saturating_mul(2).max(measured);
        failures.map_or(init, |failures| first.saturating_mul(1 << failures.min(16)).min(init))
    }
}

impl Zab {
    pub(crate) fn set_patience(&mut self, patience: Patience) {
        self.core.patience = patience;
    }

    /// Returns whether this server leads, and no quorum has made progress since its last heartbeat.
    pub(crate) fn misses_quorum(&self) -> bool {
        matches!(&self.role, RoleState::Leader(leader) if leader.misses_quorum())
    }

    /// Returns whether this server has so much to send that its links are slow for that reason alone.
    pub(crate) fn is_busy(&self) -> bool {
        self.core.history.undelivered_size() >= BUSY_LEN
    }

    /// Returns how many bytes are on their way to `server`.
    pub(crate) fn backlog(&self, server: ServerId) -> usize {
        match &self.role {
            RoleState::Leader(leader) => leader.backlog(server),
            RoleState::Learner(learner) if learner.leader() == server => {
                learner.link().map_or_default(LinkEnd::in_flight_bytes)
            }
            RoleState::Learner(_) | RoleState::Idle => 0,
        }
    }

    /// Returns the sizes of frames that should have arrived, by the servers to try them with. Requests are tried with each voter,
    /// which shows whether the leader's end of the link is at fault.
    pub(crate) fn take_undelivered(&mut self) -> BTreeMap<ServerId, usize> {
        let in_flight = match &mut self.role {
            RoleState::Leader(leader) => return leader.take_undelivered(),
            RoleState::Learner(learner) => learner.overdue(&self.core),
            RoleState::Idle => None,
        };
        let requests = self.core.lost.take_if(|lost| lost.due <= self.core.now).or(in_flight);
        self.core.stable.quorum().voters().filter_map(|voter| Some((voter, requests?.len))).collect()
    }

    /// Lets a learner that waits for something ask its silent leader whether their link still exists. Call this from time to time.
    pub(crate) fn check_link(&mut self) {
        if let RoleState::Learner(learner) = &self.role {
            learner.check_link(&mut self.core);
        }
    }
}
