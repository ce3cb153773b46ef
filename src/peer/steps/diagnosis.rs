//! Finds out why a server accepts no clients, and reports that if it lasts.

use crate::consensus::Founders;
use crate::election::MissingVoters;
use crate::machine::MachineError;
use crate::types::{Now, ServerId, Time, Zxid};

use super::super::{EnsembleProblem, Peer, logging};
use super::not_serving::{NotServing, Progress, Reason};
use super::outage::Outage;

/// # Readiness
impl Peer {
    /// Returns why the server accepts no clients, or `None` if it does. Use this for a readiness check. If an outage lasts for ten
    /// seconds, the peer also logs its reason, and adds it to its [`problems`](Self::problems).
    #[must_use]
    pub fn why_not_serving(&self, now: Now) -> Option<NotServing> {
        self.reason(now.time).map(NotServing)
    }

    pub(in crate::peer) fn outage_problem(&self, now: Time) -> Option<EnsembleProblem> {
        if self.outage.as_ref()?.is_lasting(now) { self.reason(now)?.problem() } else { None }
    }

    /// Returns whether to [report](Self::report) at the end of this step. While the server serves, its next tick is early enough.
    #[inline]
    pub(in crate::peer) fn has_news_to_report(&self) -> bool {
        let is_same_tick = self.serving.next_tick.is_some() && self.serving.next_tick == self.reported_tick;
        self.outage.is_some() || !is_same_tick
    }

    /// Logs what an operator should know.
    pub(in crate::peer) fn report(&mut self) {
        let now = self.core.now.time;
        let server = self.core.config.server;
        self.reported_tick = self.serving.next_tick;
        if let Some(members) = self.core.poll_differing_members(now) {
            logging::members_differ(server, &members);
        }
        let Some(reason) = self.current_reason(now) else {
            self.outage = None;
            return;
        };
        let progress = self.progress(now);
        let outage = self.outage.get_or_insert_with(|| Outage::begin(now, &reason));
        outage.observe(now, &reason, progress);
        if !outage.take_warning(now) {
            return;
        }
        match self.reason(now) {
            // A replica with seeds logs what it waits for by itself, with addresses and with advice of its own.
            Some(Reason::NoLeader(_) | Reason::AttemptsFail | Reason::OtherData(..) | Reason::NotAMember)
                if self.core.config.has_seeds => {}
            Some(reason) => logging::not_serving(server, &reason),
            None => {}
        }
    }

    /// While the attempts to lead or to join keep failing, the reason is that failure, and not the stage of the current attempt.
    fn reason(&self, now: Time) -> Option<Reason> {
        let reason = self.current_reason(now)?;
        let is_stalled =
            reason.is_attempt() && self.outage.as_ref().is_some_and(|outage| outage.is_stalled(now));
        Some(if is_stalled { self.why_attempts_fail() } else { reason })
    }

    /// Returns why this server accepts no clients at this moment.
    fn current_reason(&self, now: Time) -> Option<Reason> {
        if self.accepts_clients() {
            return None;
        }
        let protocol = &self.core.protocol;
        Some(match (protocol.leader(), protocol.leader_link_problem(now)) {
            _ if self.is_loading() => Reason::AwaitsDisk,
            (None, _) => self.why_without_leader(now),
            (_, Some(problem)) => Reason::LargeFramesLost(problem),
            _ if self.serving.lag.is_far() => Reason::FarBehind,
            _ if self.keeper.comparison.startup.is_disputed() => Reason::StateDisputed,
            (Some(leader), _) if self.is_serving() && self.awaits_verdict() => {
                self.why_unverified(now, leader)
            }
            (Some(leader), _) if leader == self.core.config.server => Reason::Elected,
            (Some(leader), _) => Reason::Joining(leader),
        })
    }

    fn why_unverified(&self, now: Time, leader: ServerId) -> Reason {
        let comparison = &self.keeper.comparison;
        if !comparison.startup.is_overdue(now) {
            Reason::ComparesMachines
        } else if comparison.is_hashing() {
            Reason::HashingOverdue
        } else {
            Reason::VerdictOverdue(leader)
        }
    }

    fn why_without_leader(&self, now: Time) -> Reason {
        if let Some(reason) = self.recent_other_cluster(now) {
            return reason;
        }
        let protocol = &self.core.protocol;
        let is_member = self.core.members.in_effect().member(self.core.config.server).is_some();
        match (protocol.missing_voters(), protocol.founding_problem(now)) {
            (Some(missing), Some(problem)) => Reason::OtherData(missing, problem),
            // A server without data can still be a guest.
            _ if !is_member && protocol.zab().durable_tip() > Zxid::ZERO => Reason::NotAMember,
            (Some(missing), None) => match self.loss_of_data(&missing) {
                Some(loss) => loss,
                None if self.waits_for_data() => Reason::Empty(missing),
                None => Reason::NoLeader(missing),
            },
            (None, _) => Reason::AwaitsDisk,
        }
    }

    /// Returns whether this is a voter without data that no answer of the others would let bootstrap an ensemble.
    fn waits_for_data(&self) -> bool {
        let config = &self.core.config;
        let zab = self.core.protocol.zab();
        matches!(config.founding.founders, Founders::Nobody | Founders::Declared)
            && !config.has_seeds
            && zab.is_voter()
            && zab.may_have_lost_data()
            && zab.durable_tip() == Zxid::ZERO
    }

    /// Returns the likely reason why attempts to lead or to join a leader keep failing.
    fn why_attempts_fail(&self) -> Reason {
        // Between two elections, no voter is known to be missing.
        let missing = MissingVoters::default();
        self.loss_of_data(&missing).unwrap_or(Reason::AttemptsFail)
    }

    /// Returns the reason for having no leader if this server, or another voter, is known to have lost data or to have replayed it wrongly.
    fn loss_of_data(&self, missing: &MissingVoters) -> Option<Reason> {
        if let Some(error @ MachineError::ReplayDiffers { .. }) =
            self.keeper.comparison.startup.unconfirmed_error()
        {
            return Some(Reason::ReplayDiffers(error.clone()));
        }
        if let Some(cause) = self.core.protocol.cause_of_loss() {
            return Some(Reason::MayHaveLostData { missing: missing.clone(), cause: cause.to_owned() });
        }
        let servers = self.attempts.with_lost_writes();
        (!servers.is_empty())
            .then(|| Reason::VotersLostWrites { missing: missing.clone(), servers: servers.to_vec() })
    }

    fn progress(&self, now: Time) -> Progress {
        let protocol = &self.core.protocol;
        Progress {
            steps: self.attempts.steps(),
            is_being_synchronised: protocol.zab().has_begun_sync(),
            established_leader: protocol.established_leader(now),
        }
    }
}
