//! Applies the [rule for bootstrapping](super) to what the other servers claim about their data.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::election::{Restraint, Vote};
use crate::types::{EnsembleId, Epoch, ServerId, Time, WallTime, Zxid};
use crate::zab::ZabConfig;

use super::super::view::View;
use super::super::{EnsembleProblem, Role};
use super::{Claim, Founders, FoundingPolicy, Standing, Verdict, decide, epoch_by_clock};

/// How long a server that has not served yet waits for answers before it leads, unless the sync timeout is shorter.
const ANSWER_WAIT: Duration = Duration::from_millis(750);

/// How often a leader asks the absent servers of its list which ensemble they belong to.
const PROBE_INTERVAL: Duration = Duration::from_secs(10);

/// How long a server of another ensemble is reported after its last message.
const FOREIGN_MEMORY: Duration = Duration::from_secs(35);

/// What a server knows about the data of the others, as a pure state machine. It sees its own server through a read-only [`View`].
#[derive(Debug)]
pub(in crate::consensus) struct Founding {
    /// The servers in this server's own configuration.
    listed: BTreeSet<ServerId>,
    policy: FoundingPolicy,
    sync_timeout: Duration,
    /// The last claim of each member. A claim does not expire: an ensemble still exists while its servers are down.
    claims: BTreeMap<ServerId, Claim>,
    /// When a leader next asks the absent servers.
    next_probe: Time,
    /// The lowest epoch for an ensemble that is founded from this server's copy, whatever the clock shows.
    least_epoch: Epoch,
}

/// A server's position in the bootstrap at one moment. A claim can change it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(in crate::consensus) struct Position {
    verdict: Verdict,
    awaits_answers: bool,
    part: Part,
}

/// The part that a server takes in an election. It is fixed when the election starts.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Part {
    votes: bool,
    stands_without_vote: bool,
}

/// How the election must change after a claim.
#[derive(Debug)]
pub(in crate::consensus) struct Revision {
    pub(in crate::consensus) restraint: Restraint,
    /// The servers whose votes the election must forget.
    pub(in crate::consensus) outranked: Vec<ServerId>,
    /// Whether an election in progress must start again, because this server has another part in it.
    pub(in crate::consensus) restarts: bool,
}

/// How an elected server bids for the leadership.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(in crate::consensus) enum Bid {
    Ordinary,
    /// The ensemble continues from older images of its disks.
    FromImage {
        least_epoch: Epoch,
    },
    FromCopy {
        least_epoch: Epoch,
    },
}

impl Founding {
    pub(in crate::consensus) fn new(zab: &ZabConfig, policy: FoundingPolicy) -> Self {
        Self {
            listed: zab.members.clone(),
            policy,
            sync_timeout: zab.sync_timeout,
            claims: BTreeMap::new(),
            next_probe: Time::ZERO,
            least_epoch: Epoch::ZERO,
        }
    }

    pub(in crate::consensus) const fn set_least_epoch(&mut self, epoch: Epoch) {
        self.least_epoch = epoch;
    }

    /// Records what a member's vote shows about its data.
    pub(in crate::consensus) fn record_claim(
        &mut self,
        now: Time,
        from: ServerId,
        ensemble: Option<EnsembleId>,
        candidate: Option<Vote>,
    ) {
        self.claims.insert(from, Claim { ensemble, candidate, at: now });
    }

    /// Returns the servers of its list that a leader should ask, because they have not joined. Call it once the
    /// [next probe](Self::next_probe) is due.
    #[must_use]
    pub(in crate::consensus) fn probe(&mut self, view: &View<'_>, now: Time) -> Vec<ServerId> {
        self.next_probe = now + PROBE_INTERVAL;
        let is_absent = |server: &ServerId| *server != view.server && !view.has_learner(*server);
        self.listed.iter().copied().filter(is_absent).collect()
    }

    pub(in crate::consensus) const fn next_probe(&self) -> Time {
        self.next_probe
    }

    /// Returns the ensemble that this server's votes claim. That includes one whose founding was interrupted here, if another
    /// server belongs to it. Otherwise an empty server, which defers to that one, would not follow this one.
    pub(in crate::consensus) fn own_claim(&self, view: &View<'_>) -> Option<EnsembleId> {
        let is_founded = |id: &EnsembleId| {
            !id.is_copy() && self.listed_claims().any(|(_, claim)| claim.ensemble == Some(*id))
        };
        view.ensemble
            .or_else(|| view.membership.ensemble.filter(is_founded))
            .or((view.tip > Zxid::ZERO).then_some(EnsembleId::UNNAMED))
    }

    /// Returns whether this server must not work with one that claims `other`.
    pub(in crate::consensus) fn is_foreign(&self, view: &View<'_>, other: Option<EnsembleId>) -> bool {
        self.own_claim(view).zip(other).is_some_and(|(own, other)| own.is_foreign_to(other))
    }

    /// Returns whether the election must not get the votes of `server`, because another server has better data.
    pub(in crate::consensus) fn is_outranked(&self, view: &View<'_>, server: ServerId) -> bool {
        self.claims.get(&server).is_some_and(|claim| claim.is_outranked(self.verdict(view)))
    }

    /// Returns whether this empty voter should now count as new, and so vote.
    pub(in crate::consensus) fn counts_as_new(&self, view: &View<'_>) -> bool {
        let is_allowed = match self.policy.founders_in_effect() {
            Founders::Nobody | Founders::Declared => false,
            Founders::AllVoters | Founders::LowestVoters => !self.awaits_answers(view),
        };
        is_allowed
            && view.role == Role::Looking
            && view.may_have_lost_data
            && view.is_voter()
            && self.verdict(view) == Verdict::Found(Standing::Empty)
    }

    /// Returns whether this server knows of no data, but must not bootstrap an ensemble because a silent server may have some.
    pub(in crate::consensus) fn awaits_answers(&self, view: &View<'_>) -> bool {
        let lowest_silent = view.quorum.voters().filter(|voter| self.is_silent(view, *voter)).min();
        let is_needed = match self.policy.founders_in_effect() {
            Founders::Nobody | Founders::Declared => false,
            Founders::AllVoters => {
                view.may_have_lost_data
                    && (lowest_silent.is_some() || !self.awaited_observers(view).is_empty())
            }
            Founders::LowestVoters => {
                lowest_silent.is_some_and(|lowest| !view.quorum.is_reached(|voter| voter < lowest))
            }
        };
        is_needed && self.verdict(view) == Verdict::Found(Standing::Empty)
    }

    /// Returns the listed observers that a bootstrap needs an answer from, and that have not given one.
    pub(in crate::consensus) fn awaited_observers(&self, view: &View<'_>) -> Vec<ServerId> {
        if self.policy.founders_in_effect() != Founders::AllVoters {
            return Vec::new();
        }
        let is_awaited = |server: &ServerId| !view.quorum.is_voter(*server) && self.is_silent(view, *server);
        self.listed.iter().copied().filter(is_awaited).collect()
    }

    fn is_silent(&self, view: &View<'_>, server: ServerId) -> bool {
        server != view.server && !self.claims.contains_key(&server)
    }

    pub(in crate::consensus) fn position(&self, view: &View<'_>) -> Position {
        let part = Part {
            votes: self.candidate(view).is_some(),
            stands_without_vote: self.stands_without_vote(view),
        };
        Position { verdict: self.verdict(view), awaits_answers: self.awaits_answers(view), part }
    }

    /// Returns how the election must change, if this server looks for a leader and no longer has the position `before`.
    pub(in crate::consensus) fn revision(&self, view: &View<'_>, before: Position) -> Option<Revision> {
        let position = self.position(view);
        if position == before || view.role != Role::Looking {
            return None;
        }
        Some(Revision {
            restraint: self.restraint(view),
            outranked: self.servers_with(|_, claim| claim.is_outranked(position.verdict)).unwrap_or_default(),
            restarts: position.part != before.part,
        })
    }

    /// Returns this server's history for an election, or `None` if it must not vote.
    ///
    /// A server that may have lost data votes for a founder with a copy, because that copy is meant to replace what was lost. It then
    /// shows no history, so that no founder votes for it. With `LowestVoters` it also votes while it knows only of empty servers, as
    /// in ZooKeeper's first election. That vote never helps a server with data to lead.
    pub(in crate::consensus) fn candidate(&self, view: &View<'_>) -> Option<Vote> {
        let sid = view.server;
        if !view.may_have_lost_data {
            return Some(Vote { epoch: view.current_epoch, zxid: view.tip, sid });
        }
        let votes = match self.verdict(view) {
            Verdict::Found(Standing::Copy) | Verdict::Defer(Standing::Copy) => true,
            Verdict::Found(Standing::Empty) => {
                view.is_voter() && self.policy.founders_in_effect() == Founders::LowestVoters
            }
            Verdict::Founded | Verdict::Found(_) | Verdict::Defer(_) => false,
        };
        votes.then_some(Vote { epoch: Epoch::ZERO, zxid: Zxid::ZERO, sid })
    }

    /// Returns what keeps this server from leading.
    pub(in crate::consensus) fn restraint(&self, view: &View<'_>) -> Restraint {
        let verdict = self.verdict(view);
        let mut awaited: Vec<_> = match verdict {
            Verdict::Founded if view.has_served => Vec::new(),
            Verdict::Founded => view.quorum.voters().collect(),
            Verdict::Found(_) | Verdict::Defer(_) => self.listed.iter().copied().collect(),
        };
        awaited.retain(|server| *server != view.server);
        Restraint {
            forbids: matches!(verdict, Verdict::Defer(_))
                || view.may_have_lost_data
                || self.awaits_answers(view),
            stands_without_vote: self.stands_without_vote(view),
            awaited,
            wait: ANSWER_WAIT.min(self.sync_timeout),
            wait_for_settled: self.sync_timeout.saturating_mul(2),
        }
    }

    /// Returns how this server bids, after it was elected.
    pub(in crate::consensus) fn bid(&self, view: &View<'_>, now: WallTime) -> Bid {
        if self.verdict(view) == Verdict::Found(Standing::Copy) {
            Bid::FromCopy { least_epoch: epoch_by_clock(now).max(self.least_epoch) }
        } else if self.policy.lacks_record && !view.has_served {
            Bid::FromImage { least_epoch: epoch_by_clock(now) }
        } else {
            Bid::Ordinary
        }
    }

    /// Returns what an operator has to know about the data of the other servers.
    pub(in crate::consensus) fn problem(&self, view: &View<'_>, now: Time) -> Option<EnsembleProblem> {
        let is_foreign =
            |_, claim: &Claim| self.is_foreign(view, claim.ensemble) && now < claim.at + FOREIGN_MEMORY;
        match self.verdict(view) {
            Verdict::Founded => {
                if let Some(servers) = self.servers_with(is_foreign) {
                    return Some(EnsembleProblem::OtherEnsemble { servers });
                }
                let is_emptied = |server, claim: &Claim| {
                    let is_new = claim
                        .candidate
                        .is_some_and(|vote| (vote.epoch, vote.zxid) == (Epoch::ZERO, Zxid::ZERO));
                    let is_recent = claim.at >= view.looking_since && !view.is_serving;
                    is_new && is_recent && view.membership.disks.contains_key(&server)
                };
                Some(EnsembleProblem::Emptied { servers: self.servers_with(is_emptied)? })
            }
            Verdict::Defer(Standing::Member) if view.role == Role::Looking && !view.may_have_lost_data => {
                let servers =
                    self.servers_with(|_, claim| Standing::of(claim.ensemble) == Standing::Member)?;
                Some(EnsembleProblem::EnsembleExists { servers })
            }
            Verdict::Found(Standing::Copy) => {
                let servers = self.servers_with(is_foreign)?;
                let others = servers.iter().filter_map(|server| self.claims.get(server)?.candidate);
                Some(EnsembleProblem::CopiesDiffer {
                    newest: others.chain(self.candidate(view)).max()?.sid,
                    servers,
                })
            }
            Verdict::Found(_) | Verdict::Defer(_) => None,
        }
    }

    fn verdict(&self, view: &View<'_>) -> Verdict {
        decide(
            self.own_claim(view),
            view.membership.ensemble,
            self.listed_claims().filter_map(|(_, claim)| claim.ensemble),
        )
    }

    /// Returns whether this server is an observer with a copy, and no voter that has answered has all of it.
    /// It then leads the founding, for which it needs a quorum of the voters like any founder. Afterwards it hands over.
    fn stands_without_vote(&self, view: &View<'_>) -> bool {
        let quorum = view.quorum;
        // After an interrupted founding, a voter may have a part of the copy. An empty voter lacks even a copy without transactions.
        let lacks_copy = |claim: &Claim| {
            let is_behind = claim.candidate.is_none_or(|vote| vote.zxid < view.tip);
            claim.ensemble.is_none() || is_behind && !self.is_foreign(view, claim.ensemble)
        };
        let mut voters = self.listed_claims().filter(|(server, _)| quorum.weight(*server) > 0).peekable();
        quorum.weight(view.server) == 0
            && self.verdict(view) == Verdict::Found(Standing::Copy)
            && voters.peek().is_some()
            && voters.all(|(_, claim)| lacks_copy(&claim))
    }

    fn listed_claims(&self) -> impl Iterator<Item = (ServerId, Claim)> + '_ {
        let claims = self.claims.iter().map(|(server, claim)| (*server, *claim));
        claims.filter(|(server, _)| self.listed.contains(server))
    }

    /// Returns the servers whose claims match, or `None` if there are none.
    fn servers_with(&self, matches: impl Fn(ServerId, &Claim) -> bool) -> Option<Vec<ServerId>> {
        let claims = self.claims.iter().filter(|(server, claim)| matches(**server, claim));
        let servers: Vec<_> = claims.map(|(server, _)| *server).collect();
        if servers.is_empty() { None } else { Some(servers) }
    }
}
