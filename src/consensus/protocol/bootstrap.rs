//! Connects [`Founding`](super::Founding) with the election and ZAB.

use crate::election::{Notification, ServerState, Vote};
use crate::types::{EnsembleId, Epoch, Now, ServerId, Time};

use super::super::founding::{Bid, Revision, epoch_by_clock};
use super::super::{EnsembleProblem, Role};
use super::{Notices, Protocol};

impl Protocol {
    /// Sets the lowest epoch for an ensemble that this server bootstraps from a copy.
    pub(crate) fn set_least_epoch(&mut self, epoch: Epoch) {
        self.founding.set_least_epoch(epoch);
    }

    /// Lets a leader ask the servers of its list that have not joined. If one belongs to another ensemble, both then know.
    pub(crate) fn probe_absent_servers(&mut self, now: Time, notices: &mut Notices) {
        if self.next_probe().is_none_or(|due| now < due) {
            return;
        }
        let probe = Notification {
            state: ServerState::Leading,
            round: self.election.round(),
            vote: self.election.vote(),
            candidate: None,
            hears_you: false,
            reaches_quorum: false,
            wants_answer: true,
        };
        for server in self.founding.probe(&self.own.view(&self.zab), now) {
            self.send_notification(server, probe, notices);
        }
    }

    /// Returns when to call [`probe_absent_servers`](Self::probe_absent_servers), if this server leads.
    pub(crate) fn next_probe(&self) -> Option<Time> {
        (self.own.is_serving && self.own.role == Role::Leading).then_some(self.founding.next_probe())
    }

    /// Returns whether this server must not work with one that claims `other`.
    pub(crate) fn is_foreign(&self, other: Option<EnsembleId>) -> bool {
        self.founding.is_foreign(&self.view(), other)
    }

    /// Returns what an operator has to know about the data of the other servers.
    pub(crate) fn founding_problem(&self, now: Time) -> Option<EnsembleProblem> {
        self.founding.problem(&self.view(), now)
    }

    /// Records what a member's vote shows about its data, and adapts the election to that.
    pub(super) fn record_claim(
        &mut self,
        now: Time,
        from: ServerId,
        ensemble: Option<EnsembleId>,
        candidate: Option<Vote>,
    ) {
        let before = self.founding.position(&self.view());
        self.founding.record_claim(now, from, ensemble, candidate);
        self.count_as_new_if_allowed();
        if let Some(revision) = self.founding.revision(&self.view(), before) {
            self.revise_election(now, revision);
        }
    }

    pub(super) fn count_as_new_if_allowed(&mut self) {
        if self.founding.counts_as_new(&self.view()) {
            self.zab.count_as_new();
        }
    }

    /// Bids for leadership, after this server was elected.
    pub(super) fn lead(&mut self, now: Now) {
        // A voter without its record may have promised such an epoch to a bid of its own.
        self.zab.accept_promises_near(epoch_by_clock(now.wall));
        match self.founding.bid(&self.view(), now.wall) {
            Bid::Ordinary => self.zab.lead(now.time),
            Bid::FromImage { least_epoch } => self.zab.lead_from(now.time, least_epoch),
            Bid::FromCopy { least_epoch } => self.zab.found_from_copy(now.time, least_epoch),
        }
    }

    pub(super) fn own_claim(&self) -> Option<EnsembleId> {
        self.founding.own_claim(&self.view())
    }

    fn revise_election(&mut self, now: Time, revision: Revision) {
        self.election.restrain(revision.restraint);
        for server in revision.outranked {
            self.election.forget(now, server);
        }
        if revision.restarts && self.election.is_looking() {
            self.wants_election = true;
            self.begin_election(now);
        }
    }
}
