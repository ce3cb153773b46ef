//! Applies the rule for [founding](super::founding) to what the other servers claim about their data.

use std::time::Duration;

use crate::election::{Notification, Restraint, ServerState, Vote};
use crate::types::{EnsembleId, Epoch, Now, ServerId, Time, Zxid};

use super::founding::{Claim, Standing, Verdict, decide, epoch_by_clock};
use super::protocol::Protocol;
use super::{EnsembleProblem, Role};

/// How long a server that has not served yet waits for answers before it leads, unless the sync timeout is shorter.
const ANSWER_WAIT: Duration = Duration::from_millis(750);

/// How often a leader asks the absent servers of its list which ensemble they belong to.
const PROBE_INTERVAL: Duration = Duration::from_secs(10);

/// How long a server of another ensemble is reported after its last message.
const FOREIGN_MEMORY: Duration = Duration::from_secs(35);

impl Protocol {
    /// Returns the ensemble that this server's votes claim. That includes one whose founding was interrupted here, if another
    /// server belongs to it. Otherwise an empty server, which defers to that one, would not follow this one.
    pub(super) fn own_claim(&self) -> Option<EnsembleId> {
        let zab = &self.zab;
        let is_founded = |id: &EnsembleId| {
            !id.is_copy() && self.listed_claims().any(|(_, claim)| claim.ensemble == Some(*id))
        };
        zab.ensemble()
            .or_else(|| zab.membership().ensemble.filter(is_founded))
            .or((zab.tip() > Zxid::ZERO).then_some(EnsembleId::UNNAMED))
    }

    /// Returns whether this server must not work with one that claims `other`.
    pub(crate) fn is_foreign(&self, other: Option<EnsembleId>) -> bool {
        self.own_claim().zip(other).is_some_and(|(own, other)| own.is_foreign_to(other))
    }

    fn verdict(&self) -> Verdict {
        decide(
            self.own_claim(),
            self.zab.membership().ensemble,
            self.listed_claims().filter_map(|(_, claim)| claim.ensemble),
        )
    }

    fn listed_claims(&self) -> impl Iterator<Item = (ServerId, Claim)> + '_ {
        let claims = self.founding.claims.iter().map(|(server, claim)| (*server, *claim));
        claims.filter(|(server, _)| self.founding.listed.contains(server))
    }

    /// Records what a member's vote shows about its data. Returns whether the election may get the vote.
    pub(super) fn record_claim(
        &mut self,
        now: Time,
        from: ServerId,
        ensemble: Option<EnsembleId>,
        vote: &Notification,
    ) -> bool {
        let part = |protocol: &Self| (protocol.candidate().is_some(), protocol.stands_without_vote());
        let (before, part_before) = (self.verdict(), part(self));
        let claim = Claim { ensemble, candidate: vote.candidate, at: now };
        self.founding.claims.insert(from, claim);
        let (verdict, is_new) = (self.verdict(), self.count_as_new_if_all_are());
        let has_new_part = part(self) != part_before;
        if (verdict != before || is_new || has_new_part) && self.role == Role::Looking {
            self.election.restrain(self.restraint());
            let outranked = self.founding.claims.iter().filter(|(_, claim)| claim.is_outranked(verdict));
            outranked.for_each(|(server, _)| self.election.forget(now, *server));
            if has_new_part && self.election.is_looking() {
                self.wants_election = true;
                self.begin_election(now);
            }
        }
        !claim.is_outranked(verdict)
    }

    /// Lets an empty voter vote if it is configured to found with all others, and none of them has data. Returns whether
    /// that has happened now.
    pub(super) fn count_as_new_if_all_are(&mut self) -> bool {
        let zab = &self.zab;
        let has_reported = |voter| voter == self.server || self.founding.claims.contains_key(&voter);
        let is_new = self.founding.policy.counts_as_new_with_all()
            && self.role == Role::Looking
            && zab.may_have_lost_data()
            && zab.is_voter()
            && zab.quorum().voters().all(has_reported)
            && self.verdict() == Verdict::Found(Standing::Empty);
        if is_new {
            self.zab.count_as_new();
        }
        is_new
    }

    /// Returns this server's history for an election, or `None` if it must not vote. A server that may have lost data
    /// votes only for a founder with a copy, because that copy is meant to replace what was lost. It then shows no history,
    /// so that no founder votes for it.
    pub(super) fn candidate(&self) -> Option<Vote> {
        let zab = &self.zab;
        let sid = self.server;
        if !zab.may_have_lost_data() {
            return Some(Vote { epoch: zab.current_epoch(), zxid: zab.tip(), sid });
        }
        matches!(self.verdict(), Verdict::Found(Standing::Copy) | Verdict::Defer(Standing::Copy))
            .then_some(Vote { epoch: Epoch::ZERO, zxid: Zxid::ZERO, sid })
    }

    /// Returns whether this server is an observer with a copy, and no voter that has answered has all of it.
    /// It then leads the founding, for which it needs a quorum of the voters like any founder. Afterwards it hands over.
    fn stands_without_vote(&self) -> bool {
        let quorum = self.zab.quorum();
        // After an interrupted founding, a voter may have a part of the copy.
        let lacks_copy = |claim: &Claim| {
            !self.is_foreign(claim.ensemble) && claim.candidate.is_none_or(|vote| vote.zxid < self.zab.tip())
        };
        let mut voters = self.listed_claims().filter(|(server, _)| quorum.weight(*server) > 0).peekable();
        quorum.weight(self.server) == 0
            && self.verdict() == Verdict::Found(Standing::Copy)
            && voters.peek().is_some()
            && voters.all(|(_, claim)| lacks_copy(&claim))
    }

    /// Returns what keeps this server from leading.
    pub(super) fn restraint(&self) -> Restraint {
        let verdict = self.verdict();
        let mut awaited: Vec<_> = match verdict {
            Verdict::Founded if self.founding.has_served => Vec::new(),
            Verdict::Founded => self.zab.quorum().voters().collect(),
            Verdict::Found(_) | Verdict::Defer(_) => self.founding.listed.iter().copied().collect(),
        };
        awaited.retain(|server| *server != self.server);
        Restraint {
            forbids: matches!(verdict, Verdict::Defer(_)) || self.zab.may_have_lost_data(),
            stands_without_vote: self.stands_without_vote(),
            awaited,
            wait: ANSWER_WAIT.min(self.founding.sync_timeout),
            wait_for_settled: self.founding.sync_timeout.saturating_mul(2),
        }
    }

    /// Bids for leadership, after this server was elected.
    pub(super) fn lead(&mut self, now: Now) {
        if self.verdict() == Verdict::Found(Standing::Copy) {
            self.zab.found_from_copy(now.time, epoch_by_clock(now.wall).max(self.founding.least_epoch));
        } else {
            self.zab.lead(now.time);
        }
    }

    /// Lets a leader ask the servers of its list that have not joined. If one belongs to another ensemble, both then know.
    pub(crate) fn probe_absent_servers(&mut self, now: Time) {
        if self.next_probe().is_none_or(|due| now < due) {
            return;
        }
        self.founding.next_probe = now + PROBE_INTERVAL;
        let probe = Notification {
            state: ServerState::Leading,
            round: self.election.round(),
            vote: self.election.vote(),
            candidate: None,
            hears_you: false,
            reaches_quorum: false,
            wants_answer: true,
        };
        let listed = self.founding.listed.iter().copied();
        let absent: Vec<_> = listed.filter(|server| !self.is_connected(*server)).collect();
        absent.into_iter().for_each(|server| self.send_notification(server, probe));
    }

    /// Returns when to call [`probe_absent_servers`](Self::probe_absent_servers), if this server leads.
    pub(super) fn next_probe(&self) -> Option<Time> {
        (self.is_serving && self.role == Role::Leading).then_some(self.founding.next_probe)
    }

    fn is_connected(&self, server: ServerId) -> bool {
        server == self.server || self.zab.learners().any(|learner| learner.server == server)
    }

    /// Returns what an operator has to know about the data of the other servers.
    pub(crate) fn founding_problem(&self, now: Time) -> Option<EnsembleProblem> {
        let (zab, verdict) = (&self.zab, self.verdict());
        let is_foreign = |claim: &Claim| self.is_foreign(claim.ensemble) && now < claim.at + FOREIGN_MEMORY;
        let with = |is: &dyn Fn(ServerId, &Claim) -> bool| {
            let claims = self.founding.claims.iter().filter(|(server, claim)| is(**server, claim));
            Some(claims.map(|(server, _)| *server).collect::<Vec<_>>()).filter(|servers| !servers.is_empty())
        };
        match verdict {
            Verdict::Founded => {
                let is_emptied = |server, claim: &Claim| {
                    let is_new = claim
                        .candidate
                        .is_some_and(|vote| (vote.epoch, vote.zxid) == (Epoch::ZERO, Zxid::ZERO));
                    let is_recent = claim.at >= self.looking_since && !self.is_serving;
                    is_new && is_recent && zab.membership().disks.contains_key(&server)
                };
                let other = with(&|_, claim| is_foreign(claim))
                    .map(|servers| EnsembleProblem::OtherEnsemble { servers });
                other.or_else(|| with(&is_emptied).map(|servers| EnsembleProblem::Emptied { servers }))
            }
            Verdict::Defer(Standing::Member) if self.role == Role::Looking && !zab.may_have_lost_data() => {
                let servers = with(&|_, claim| Standing::of(claim.ensemble) == Standing::Member)?;
                Some(EnsembleProblem::EnsembleExists { servers })
            }
            Verdict::Found(Standing::Copy) => {
                let servers = with(&|_, claim| is_foreign(claim))?;
                let others = servers.iter().filter_map(|server| self.founding.claims.get(server)?.candidate);
                Some(EnsembleProblem::CopiesDiffer {
                    newest: others.chain(self.candidate()).max()?.sid,
                    servers,
                })
            }
            Verdict::Found(_) | Verdict::Defer(_) => None,
        }
    }
}
