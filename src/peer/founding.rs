//! The rule for founding an ensemble. Every second ensemble is a second holder of each lock, so all entrances use it.
//!
//! 1. A server that has the data of an ensemble never leaves it because of its configuration.
//! 2. A server founds nothing while a server in its list has better data. The data of an ensemble is better than a
//!    restored copy, and a copy is better than none. Every vote shows which of these its sender has.
//! 3. A new ensemble serves only once a quorum of its voters belongs to it. That is the first epoch of ZAB.
//!
//! An empty server cannot tell whether it is new or has lost its disk. Either its host declares it new, or it counts as new
//! once all voters have reported that they are empty.
//!
//! A server that does not answer may have better data too: either the data of an ensemble, or writes that an older disk
//! image lacks. So until a server has served for the first time, it waits briefly for all answers before it leads.
//!
//! One case remains. Enough servers without the data of an ensemble, which reach no server that has it, found a second one.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::election::{Notification, Restraint, ServerState, Vote};
use crate::quorum::Quorum;
use crate::types::{EnsembleId, Epoch, Membership, ServerId, Time, WallTime, Zxid};

use super::{EnsembleProblem, Peer, PeerConfig, PeerError, Role};

/// How long a server that has not served yet waits for answers before it leads, unless the sync timeout is shorter.
const ANSWER_WAIT: Duration = Duration::from_millis(750);

/// How often a leader asks the absent servers of its list which ensemble they belong to.
const PROBE_INTERVAL: Duration = Duration::from_secs(10);

/// How long a server of another ensemble is reported after its last message.
const FOREIGN_MEMORY: Duration = Duration::from_secs(35);

/// The start of the year 2026, in seconds since 1970.
const YEAR_2026: i64 = 1_767_225_600;

/// A clock that shows this many seconds since [`YEAR_2026`] is taken to be wrong. The limit keeps epochs far below 2³¹,
/// where zxids become negative for ZooKeeper's clients.
const MAX_SECONDS: u32 = 1 << 30;

/// What a server knows about the data of the others.
#[derive(Debug, Default)]
pub(super) struct Founding {
    /// The last claim of each member. A claim does not expire: an ensemble still exists while its servers are down.
    claims: BTreeMap<ServerId, Claim>,
    has_served: bool,
    /// When a leader next asks the absent servers.
    next_probe: Time,
}

/// What a server has reported about its data.
#[derive(Clone, Copy, Debug)]
struct Claim {
    ensemble: Option<EnsembleId>,
    candidate: Option<Vote>,
    at: Time,
}

/// The kinds of data that a server can have, from worst to best.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Standing {
    /// No data.
    Empty,
    /// Restored data, from which no ensemble was founded as far as the server knows.
    Copy,
    /// The data of an ensemble.
    Member,
}

impl Standing {
    fn of(ensemble: Option<EnsembleId>) -> Self {
        ensemble.map_or(Self::Empty, |id| if id.is_copy() { Self::Copy } else { Self::Member })
    }
}

/// Whether a server may found an ensemble.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Verdict {
    /// Its ensemble exists, so there is nothing to found.
    Founded,
    /// It may found an ensemble from its own data, which is of this kind.
    Found(Standing),
    /// It must leave the lead to a server with this kind of data.
    Defer(Standing),
}

/// Decides whether a server may found an ensemble. `own` is the ensemble that it belongs to. `begun` is its stored id,
/// which differs while a founding is not complete. `others` are the ensembles that the servers in its list have reported.
fn decide(
    own: Option<EnsembleId>,
    begun: Option<EnsembleId>,
    others: impl Iterator<Item = EnsembleId>,
) -> Verdict {
    let own = Standing::of(own);
    let mut best = own;
    for other in others {
        if Some(other) == begun && !other.is_copy() {
            return Verdict::Founded;
        }
        best = best.max(Standing::of(Some(other)));
    }
    match own {
        Standing::Member => Verdict::Founded,
        _ if best > own => Verdict::Defer(best),
        _ => Verdict::Found(own),
    }
}

/// Refuses to run a server alone if its data has other voters.
pub(super) fn check_standalone(config: &PeerConfig, stored: &Membership) -> Result<(), PeerError> {
    let others: Vec<_> = Quorum::of(stored).voters().filter(|voter| *voter != config.server).collect();
    if config.standalone && !others.is_empty() { Err(PeerError::NotAlone(others)) } else { Ok(()) }
}

/// Returns the lowest epoch for an ensemble that is founded from a copy: the number of seconds since 2026 began.
///
/// Otherwise two restores of one backup would start in the same epoch, and the second would repeat the zxids of the first,
/// and so its fencing tokens.
fn epoch_by_clock(now: WallTime) -> Epoch {
    let seconds = u32::try_from(now.as_millis() / 1_000 - YEAR_2026).ok();
    Epoch::new(seconds.filter(|seconds| *seconds < MAX_SECONDS).unwrap_or(0))
}

impl Peer {
    /// Returns the ensemble that this server's votes claim. That includes one whose founding was interrupted here, if another
    /// server belongs to it. Otherwise an empty server, which defers to that one, would not follow this one.
    pub(super) fn own_claim(&self) -> Option<EnsembleId> {
        let zab = &self.core.zab;
        let is_founded = |id: &EnsembleId| {
            !id.is_copy() && self.listed_claims().any(|(_, claim)| claim.ensemble == Some(*id))
        };
        zab.ensemble()
            .or_else(|| zab.membership().ensemble.filter(is_founded))
            .or((zab.tip() > Zxid::ZERO).then_some(EnsembleId::UNNAMED))
    }

    /// Returns whether this server must not work with one that claims `other`.
    pub(super) fn is_foreign(&self, other: Option<EnsembleId>) -> bool {
        self.own_claim().zip(other).is_some_and(|(own, other)| own.is_foreign_to(other))
    }

    fn verdict(&self) -> Verdict {
        decide(
            self.own_claim(),
            self.core.zab.membership().ensemble,
            self.listed_claims().filter_map(|(_, claim)| claim.ensemble),
        )
    }

    fn listed_claims(&self) -> impl Iterator<Item = (ServerId, Claim)> + '_ {
        let claims = self.founding.claims.iter().map(|(server, claim)| (*server, *claim));
        claims.filter(|(server, _)| self.core.config.ensemble.member(*server).is_some())
    }

    /// Records what a member's vote shows about its data. Returns whether the election may get the vote.
    pub(super) fn record_claim(
        &mut self,
        from: ServerId,
        ensemble: Option<EnsembleId>,
        vote: &Notification,
    ) -> bool {
        let (before, voted) = (self.verdict(), self.candidate().is_some());
        let claim = Claim { ensemble, candidate: vote.candidate, at: self.core.now.time };
        self.founding.claims.insert(from, claim);
        let (verdict, is_new) = (self.verdict(), self.count_as_new_if_all_are());
        if (verdict != before || is_new) && self.role == Role::Looking {
            self.election.restrain(self.restraint());
            let outranked = self.founding.claims.iter().filter(|(_, claim)| claim.is_outranked(verdict));
            outranked.for_each(|(server, _)| self.election.forget(self.core.now.time, *server));
            if voted != self.candidate().is_some() && self.election.is_looking() {
                self.wants_election = true;
                self.begin_election();
            }
        }
        !claim.is_outranked(verdict)
    }

    /// Lets an empty voter vote if it is configured to found with all others, and none of them has data. Returns whether
    /// that has happened now.
    pub(super) fn count_as_new_if_all_are(&mut self) -> bool {
        let (config, zab) = (&self.core.config, &self.core.zab);
        let has_reported = |voter| voter == config.server || self.founding.claims.contains_key(&voter);
        let is_new = config.founds_when_all_are_new
            && !config.waits_for_sync
            && self.role == Role::Looking
            && zab.may_have_lost_data()
            && zab.is_voter()
            && zab.quorum().voters().all(has_reported)
            && self.verdict() == Verdict::Found(Standing::Empty);
        if is_new {
            self.core.zab.count_as_new();
        }
        is_new
    }

    /// Returns this server's history for an election, or `None` if it must not vote. A server that may have lost data
    /// votes only for a founder with a copy, because that copy is meant to replace what was lost. It then shows no history,
    /// so that no founder votes for it.
    pub(super) fn candidate(&self) -> Option<Vote> {
        let zab = &self.core.zab;
        let sid = self.core.config.server;
        if !zab.may_have_lost_data() {
            return Some(Vote { epoch: zab.current_epoch(), zxid: zab.tip(), sid });
        }
        matches!(self.verdict(), Verdict::Found(Standing::Copy) | Verdict::Defer(Standing::Copy))
            .then_some(Vote { epoch: Epoch::ZERO, zxid: Zxid::ZERO, sid })
    }

    /// Returns what keeps this server from leading.
    pub(super) fn restraint(&self) -> Restraint {
        let (config, verdict) = (&self.core.config, self.verdict());
        let mut awaited: Vec<_> = match verdict {
            Verdict::Founded if self.founding.has_served => Vec::new(),
            Verdict::Founded => self.core.zab.quorum().voters().collect(),
            Verdict::Found(_) | Verdict::Defer(_) => {
                config.ensemble.members().map(|(server, _)| server).collect()
            }
        };
        awaited.retain(|server| *server != config.server);
        Restraint {
            forbids: matches!(verdict, Verdict::Defer(_)) || self.core.zab.may_have_lost_data(),
            awaited,
            wait: ANSWER_WAIT.min(config.timing.sync_timeout()),
            wait_for_settled: config.timing.sync_timeout().saturating_mul(2),
        }
    }

    /// Bids for leadership, after this server was elected.
    pub(super) fn lead(&mut self) {
        let now = self.core.now;
        if self.verdict() == Verdict::Found(Standing::Copy) {
            self.core.zab.found_from_copy(now.time, epoch_by_clock(now.wall));
        } else {
            self.core.zab.lead(now.time);
        }
    }

    /// Records that this server has begun to serve.
    pub(super) fn finish_founding(&mut self) {
        self.founding.has_served = true;
    }

    /// Lets a leader ask the servers of its list that have not joined. If one belongs to another ensemble, both then know.
    pub(super) fn probe_absent_servers(&mut self) {
        let now = self.core.now.time;
        if self.leader.is_none() || now < self.founding.next_probe {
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
        let listed = self.core.config.ensemble.members().map(|(server, _)| server);
        let absent: Vec<_> = listed.filter(|server| !self.is_connected(*server)).collect();
        absent.into_iter().for_each(|server| self.send_notification(server, probe));
    }

    fn is_connected(&self, server: ServerId) -> bool {
        server == self.core.config.server || self.core.zab.learners().any(|learner| learner.server == server)
    }

    /// Returns what an operator has to know about the data of the other servers.
    pub(super) fn founding_problem(&self, now: Time) -> Option<EnsembleProblem> {
        let (zab, verdict) = (&self.core.zab, self.verdict());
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
                    let is_recent = claim.at >= self.looking_since && !self.is_serving();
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

impl Claim {
    /// Returns whether a server with this verdict must neither vote for the claim's server nor follow it. A server without
    /// data that has an epoch is exempt: it took part in a founding, and may be needed to complete it.
    fn is_outranked(&self, verdict: Verdict) -> bool {
        let has_begun =
            self.ensemble.is_none() && self.candidate.is_some_and(|vote| vote.epoch > Epoch::ZERO);
        matches!(verdict, Verdict::Defer(best) if Standing::of(self.ensemble) < best) && !has_begun
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn day(number: i64) -> WallTime {
        WallTime::from_millis((YEAR_2026 + number * 24 * 60 * 60) * 1_000)
    }

    #[test]
    fn later_founding_has_a_later_epoch_and_a_wrong_clock_has_none() {
        assert!(epoch_by_clock(day(401)) > epoch_by_clock(day(400)));
        for wrong in [day(-1), day(100 * 365)] {
            assert_eq!(epoch_by_clock(wrong), Epoch::ZERO);
        }
    }
}
