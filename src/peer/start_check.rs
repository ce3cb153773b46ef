//! Keeps a server that has started from serving clients until its machines were [compared](super::replica) with a quorum's.
//!
//! A server rebuilds its machines from its log, with the code that it runs now. Suppose that the result is wrong, and the server
//! halts as diverged. Its supervisor restarts it, and it gets the same wrong result. Nothing on its disk shows that. So each
//! process asks for one full comparison, and waits for it. Meanwhile it votes and acknowledges as usual. It can even lead, and then
//! its status shows that it serves, because its learners do. But it accepts no clients of its own, and is not ready.
//!
//! The server halts if that comparison proves its state wrong. Otherwise it serves. It also does if no quorum agrees, or after
//! [`MAX_WAIT`], but then it keeps asking until a comparison has a result.

use std::time::Duration;

use crate::machine::Program;

use super::leader_messages::LeaderRequest;
use super::levels::{FIELDS_LEVEL, PROGRAMS_LEVEL};
use super::{Peer, PeerEvent};

/// How long a server waits for the result under one leader.
pub(super) const MAX_WAIT: Duration = Duration::from_secs(60);

impl Peer {
    /// Ends the wait if the comparison is over, or there will be none.
    pub(super) fn continue_start_check(&mut self) {
        let (level, core) = (self.level_of_leader(), &self.core);
        let is_asked = self.replica.has_full_comparison();
        let Some(check) = self.replica.start_check.as_mut().filter(|_| core.protocol.is_serving()) else {
            return;
        };
        // After a disagreement, a server that joins a little later may still decide it. A leader below feature level 6 compares
        // nothing for a minute then.
        let may_not_be_asked = check.has_disagreed() || level == PROGRAMS_LEVEL;
        let limit = if may_not_be_asked && !is_asked { core.config.timing.sync_timeout() } else { MAX_WAIT };
        let is_needed = !core.state.machines.is_empty()
            && !(1..PROGRAMS_LEVEL).contains(&level)
            && !core.protocol.zab().quorum().is_reached(|voter| voter == core.config.server);
        if is_needed && check.is_waiting(core.now.time, limit) {
            return;
        }
        if let Some(error) = check.error().filter(|_| !core.state.machines.is_empty()).cloned() {
            return self.halt(error.into());
        }
        self.replica.end_start_check(is_needed);
        if self.leader.is_none() && self.serves_clients() {
            self.core.event(PeerEvent::Serving { epoch: self.core.protocol.zab().current_epoch() });
        }
    }

    /// Asks for the comparison, unless it is running or has ended.
    pub(super) fn request_start_check(&mut self) {
        let is_idle = !self.replica.has_full_comparison() && self.replica.can_answer_full(&self.core);
        if self.level_of_leader() >= FIELDS_LEVEL
            && self.replica.start_check.as_mut().is_some_and(|check| check.poll_request(is_idle))
        {
            // If the link is lost, the next leader is asked.
            let _lost_with_the_link = self.send_to_leader(LeaderRequest::VerifyState);
        } else if is_idle && self.serves_without_verdict() && self.level_of_leader() >= PROGRAMS_LEVEL {
            // The leader grants this at most once a minute.
            let _lost_with_the_link = self.send_to_leader(LeaderRequest::CompareMachines);
        }
    }

    /// Returns whether this server has given up waiting for its comparison, and has had none since.
    pub(crate) fn serves_without_verdict(&self) -> bool {
        self.replica.has_given_up() && !self.core.state.machines.is_empty()
    }

    /// Returns a statement that makes a leader with feature level 5 compare the machines, if this server waits for that. Such a
    /// leader compares them once for each program that it meets, so the identity is a new one. The true statement must follow.
    pub(super) fn statement_for_start_check(&mut self) -> Option<LeaderRequest> {
        (self.is_unverified() && self.core.leader_level == PROGRAMS_LEVEL).then(|| {
            let identity = Some(self.core.rng.next_u64());
            LeaderRequest::Program(Program { identity, ..self.core.config.machines.program.clone() })
        })
    }

    /// Returns whether the machines still have to be compared.
    pub(super) const fn is_unverified(&self) -> bool {
        self.replica.start_check.is_some()
    }

    pub(super) const fn is_unverified_learner(&self) -> bool {
        self.is_unverified() && self.leader.is_none()
    }
}
