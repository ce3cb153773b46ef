//! The rule by which a replica becomes a member. It is a function of the reports of one round.
//!
//! 1. A replica that reaches a member founds nothing. It becomes a member at once if it has promised itself to that member's
//!    founding, and otherwise waits for the leader.
//! 2. Once enough new replicas are present, the one with the lowest address proposes a founding. Each founder durably promises
//!    itself to at most one, and only after a round in which all of its seeds have answered.
//! 3. A founder is a member once a round shows the promises of all founders, and no promise to a rival. The other founders then
//!    become members by rule 1.
//! 4. Of two rivals, the one with the larger cluster id withdraws.
//! 5. A founder that withdraws announces that for one round. If all founders answer and none is a member, it takes its promise
//!    back. The others then take theirs back.
//!
//! # Why replicas that reach each other found one ensemble
//!
//! Let A and B have promised themselves to two rivals, A first. The round that makes B a member begins after B's promise. So it
//! finds A's promise, or finds that A is a member. Therefore B cannot complete its founding unless A has taken its promise back.
//!
//! A founder that has answered an announcement no longer counts that promise. So rule 5 never leaves a member behind.
//!
//! # Founders that vanish
//!
//! After some patience, a founder also withdraws if most founders answer and enough replicas are present for a new founding. A
//! promise that was taken back is never kept later. Once half of the founders or more have taken theirs back, the founding is
//! [abandoned](is_abandoned): the missing founders can never form a quorum, even if they are members. They stop when they learn that,
//! and the others ignore them. If fewer have given up, such as one of three, the rest can still serve, and rule 1 applies to those
//! that gave up.

use std::collections::{BTreeMap, BTreeSet};

use super::awaited::Awaited;
use super::report::{BootstrapProposal, List, MemberInfo, ReplicaInfo, Report, Standing};
use crate::server::ReplicaError;
use crate::types::{ClusterId, ServerId};

/// What a replica knows at the end of a round.
pub(super) struct Round<'a> {
    pub(super) own: &'a Report,
    /// The other replicas that have answered.
    pub(super) answers: Vec<&'a Report>,
    /// The same, and those that were heard shortly before. On a busy machine, a call can time out.
    pub(super) recent: Vec<&'a Report>,
    /// Why this replica must neither begin nor complete a founding.
    pub(super) obstacle: Option<Awaited>,
    /// Why it must not begin one.
    pub(super) hesitation: Option<Awaited>,
    /// Whether its promise is recent.
    pub(super) is_patient: bool,
}

/// What a replica does next.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Step {
    Wait(Awaited),
    /// Propose a founding with these founders, and promise itself to it.
    Propose(Vec<ReplicaInfo>),
    Promise(BootstrapProposal),
    /// Announce that it wants to take its promise back.
    Withdraw,
    /// Take its promise back.
    Release,
    /// Become a member, as this founder.
    Found(BootstrapProposal, ServerId),
    /// Become a member with this id, beside those of the list.
    Join(ClusterId, ServerId, List),
}

impl Round<'_> {
    /// Decides the next step of a replica that is no member.
    pub(super) fn decide(&self) -> Result<Step, ReplicaError> {
        if let Some(step) = self.beside_members()? {
            return Ok(step);
        }
        match (&self.obstacle, self.own.promise(), &self.hesitation) {
            (Some(awaited), ..) | (None, None, Some(awaited)) => Ok(Step::Wait(awaited.clone())),
            (None, Some(founding), _) => Ok(self.continue_founding(founding)),
            (None, None, None) => self.begin_founding(),
        }
    }

    /// Decides the step of a replica that has reached members. Returns `None` if it has reached none.
    fn beside_members(&self) -> Result<Option<Step>, ReplicaError> {
        let everyone = || self.recent.iter().copied().chain([self.own]);
        let mut members: Vec<_> = self
            .recent
            .iter()
            .filter_map(|other| Some((&other.replica.address, other.member_info()?)))
            .collect();
        members
            .retain(|(_, member)| !member.founding.as_ref().is_some_and(|it| is_abandoned(it, everyone())));
        // An ensemble that has never served may be one whose founders have started again.
        members.sort_by_key(|(_, member)| (member.stored_list().is_none(), member.cluster));
        let Some((address, first)) = members.first().copied() else { return Ok(None) };
        let is_second =
            |member: &MemberInfo| member.cluster != first.cluster && member.stored_list().is_some();
        if let Some((other, _)) = members.iter().find(|(_, member)| is_second(member)) {
            return Err(ReplicaError::TwoEnsembles { one: address.clone(), other: (*other).clone() });
        }
        if let Some(founding) = self.own.promise().filter(|founding| founding.cluster == first.cluster)
            && let Some(server) = founding.id_of(self.own.replica.disk)
        {
            return Ok(Some(Step::Found(founding.clone(), server)));
        }
        members.retain(|(_, member)| member.cluster == first.cluster);
        let admission = members.iter().find_map(|(_, member)| {
            let mut admitted = member.leading.as_ref()?.admitted.iter();
            let (_, server) = admitted.find(|(disk, _)| *disk == self.own.replica.disk)?;
            Some(Step::Join(member.cluster, *server, member.list.clone()?.1))
        });
        Ok(Some(admission.unwrap_or_else(|| {
            let lists = members.iter().filter_map(|(_, member)| member.list.as_ref());
            let voters = lists.max_by_key(|(version, _)| *version).map_or_else(
                || members.iter().map(|(address, _)| *address).collect(),
                |(_, list)| list.values().filter(|entry| entry.votes).map(|entry| &entry.address).collect(),
            );
            Step::Wait(Awaited::Admission(first.cluster, voters))
        })))
    }

    fn begin_founding(&self) -> Result<Step, ReplicaError> {
        let own = self.own;
        if let Some(other) = self.answers.iter().find(|other| other.may_found && other.voters != own.voters) {
            let address = other.replica.address.clone();
            return Err(ReplicaError::VotersDiffer { own: own.voters, other: other.voters, address });
        }
        let promises = self.recent.iter().filter_map(|other| other.promise());
        if let Some(founding) = promises.min_by_key(|founding| founding.cluster) {
            let is_own = |it: &ReplicaInfo| (it.disk, it.attempt) == (own.replica.disk, own.replica.attempt);
            return Ok(if founding.founders.iter().any(is_own) {
                Step::Promise(founding.clone())
            } else {
                Step::Wait(Awaited::Promises(founding.founders.iter().map(|it| &it.address).collect()))
            });
        }
        let mut willing: Vec<_> =
            self.present().filter(|it| it.may_found && it.member_info().is_none()).collect();
        willing.sort_by_key(|report| &report.replica.address);
        willing.dedup_by_key(|report| &report.replica.address);
        let lowest = willing.first().map_or(own, |report| *report);
        willing.retain(|report| report.is_checked);
        Ok(if willing.len() < own.voters {
            let unwilling = self.answers.iter().filter(|other| !other.may_found && other.is_checked);
            let present = willing.len() + unwilling.clone().count();
            let unwilling = unwilling.map(|other| &other.replica.address).collect();
            Step::Wait(Awaited::Founders { needed: own.voters, present, unwilling })
        } else if lowest.run == own.run {
            Step::Propose(choose_founders(own, willing))
        } else {
            Step::Wait(Awaited::Promises([&lowest.replica.address].into_iter().collect()))
        })
    }

    fn continue_founding(&self, founding: &BootstrapProposal) -> Step {
        // `confirmed` counts the founders that have answered and are not about to become members.
        let mut awaited = Vec::new();
        let mut confirmed = 0;
        let mut wiped = 0;
        let mut is_stuck = false;
        for founder in &founding.founders {
            let Some(report) = self.present().find(|report| report.replica.disk == founder.disk) else {
                // Another directory at its address shows that it was wiped.
                wiped += usize::from(self.present().any(|report| report.replica.address == founder.address));
                awaited.push(&founder.address);
                is_stuck = true;
                continue;
            };
            match &report.standing {
                Standing::Promised(same) if same == founding => {
                    let withdraws = report.is_withdrawing && report.run != self.own.run;
                    awaited.extend(withdraws.then_some(&report.replica.address));
                }
                Standing::New if report.replica.attempt == founder.attempt => {
                    awaited.push(&report.replica.address);
                    is_stuck |= !report.may_found;
                }
                _ => return Step::Release,
            }
            confirmed += usize::from(report.is_checked);
        }
        let rivals =
            self.recent.iter().filter_map(|other| Some((&other.replica.address, other.promise()?.cluster)));
        let rivals: Vec<_> = rivals.filter(|(_, rival)| *rival != founding.cluster).collect();
        let loses = rivals.iter().any(|(_, rival)| *rival < founding.cluster);
        awaited.extend(rivals.iter().map(|(address, _)| *address));

        let willing = self.present().filter(|report| report.may_found && report.is_checked).count();
        let gives_up = is_stuck
            && !self.is_patient
            && willing >= self.own.voters
            && 2 * (confirmed + wiped) > founding.founders.len();
        let is_all_confirmed = confirmed == founding.founders.len();
        match founding.id_of(self.own.replica.disk) {
            Some(server) if awaited.is_empty() => Step::Found(founding.clone(), server),
            _ if self.own.is_withdrawing && (gives_up || loses && is_all_confirmed) => Step::Release,
            _ if gives_up || loses => Step::Withdraw,
            _ => Step::Wait(Awaited::Promises(awaited.into_iter().collect())),
        }
    }

    fn present(&self) -> impl Iterator<Item = &Report> {
        [self.own].into_iter().chain(self.answers.iter().copied())
    }
}

/// Returns whether so many founders have turned away from an ensemble that it has never had a quorum, and never will.
pub(super) fn is_abandoned<'a>(
    founding: &BootstrapProposal,
    reports: impl Iterator<Item = &'a Report>,
) -> bool {
    let BootstrapProposal { cluster, founders } = founding;
    let has_turned_away = |report: &&Report| {
        let is_elsewhere = report.member_info().is_some_and(|other| other.cluster != *cluster);
        let mut same = founders.iter().filter(|founder| founder.disk == report.replica.disk);
        same.any(|founder| report.replica.attempt > founder.attempt || is_elsewhere)
    };
    let disks: BTreeSet<_> = reports.filter(has_turned_away).map(|report| report.replica.disk).collect();
    2 * disks.len() >= founders.len()
}

/// Returns the proposer, and as many others as are needed, spread over the zones. Within a zone, `app-2` goes before `app-10`.
fn choose_founders(proposer: &Report, mut willing: Vec<&Report>) -> Vec<ReplicaInfo> {
    willing.sort_by_key(|report| (report.run != proposer.run, report.replica.address.len()));
    let mut counts = BTreeMap::<_, usize>::new();
    let mut ranked: Vec<_> = willing
        .into_iter()
        .map(|report| (*counts.entry(&report.zone).and_modify(|count| *count += 1).or_default(), report))
        .collect();
    ranked.sort_by_key(|(place_in_zone, _)| *place_in_zone);
    ranked.into_iter().take(proposer.voters).map(|(_, report)| report.replica.clone()).collect()
}
