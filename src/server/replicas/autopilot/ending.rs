//! The last seconds of a replica. It announces that it stops or leaves, and waits until the leader has done its part.
//!
//! An observer that stops waits too. Otherwise the leader might be giving it a vote just then.

use std::time::Duration;

use super::core::Core;
use super::io::{Departure, Output, View};
use super::report::{Membership, Report, votes};
use crate::server::ReplicaError;
use crate::types::{ClusterId, Time, Zxid};

/// How long a stop waits at most. The server needs a moment more, and orchestrators wait ten seconds or longer.
const STOP_LIMIT: Duration = Duration::from_secs(4);

/// How long a stop waits without a leader. An election takes less.
const LEADERLESS_LIMIT: Duration = Duration::from_secs(1);

/// How long the last member stays, so that those who leave at the same time learn that they have left.
const LINGER: Duration = Duration::from_secs(3);

pub(super) struct Ending {
    pub(super) departure: Departure,
    began: Time,
    /// When the wait ends in any case.
    deadline: Option<Time>,
    /// The latest version of the members that includes this replica.
    listed_at: Option<Zxid>,
    is_over: bool,
}

impl Ending {
    pub(super) fn new(core: &mut Core, departure: Departure) -> Self {
        if let Some(own) = core.own.membership_mut() {
            (own.is_stopping, own.is_leaving) = (departure == Departure::Stop, departure == Departure::Leave);
        }
        core.has_news = true;
        core.search.hurry();
        let deadline = (departure == Departure::Stop).then_some(core.now + STOP_LIMIT);
        Self { departure, began: core.now, deadline, listed_at: None, is_over: false }
    }

    pub(super) fn advance(&mut self, core: &mut Core, view: &View, serving_changed_at: Time) {
        let Some(own) = core.own.membership().filter(|_| !self.is_over) else { return };
        let is_late = self.deadline.is_some_and(|deadline| deadline <= core.now);
        let result = match self.departure {
            Departure::Stop => {
                let is_leaderless =
                    !view.is_serving && core.now.since(serving_changed_at) >= LEADERLESS_LIMIT;
                (is_late
                    || is_leaderless
                    || !may_move_votes(core, own, view)
                    || self.is_released(core, own, view))
                .then_some(Ok(()))
            }
            Departure::Leave if is_late => Some(Err(ReplicaError::LastMember)),
            Departure::Leave => self.has_left(core, own).then_some(Ok(())),
        };
        if let Some(result) = result {
            self.is_over = true;
            core.emit(Output::Departed(result));
        }
    }

    pub(super) fn poll_timeout(&self) -> Option<Time> {
        self.deadline.filter(|_| !self.is_over)
    }

    pub(super) const fn is_waiting(&self) -> bool {
        !self.is_over
    }

    /// Returns whether the leader lets this replica stop. An older leader moves no vote, so there is nothing to wait for.
    fn is_released(&self, core: &Core, own: &Membership, view: &View) -> bool {
        self.reports(core, own.cluster).any(|(report, member)| {
            let is_named = member.leading.as_ref().is_some_and(|it| it.released.contains(&core.own.run));
            Some(member.server) == view.leader && (is_named || report.is_older())
        })
    }

    /// Returns whether the members no longer include this replica. If they include no other, sets the deadline.
    fn has_left(&mut self, core: &Core, own: &Membership) -> bool {
        let members: Vec<_> = self.reports(core, own.cluster).map(|(_, member)| member).collect();
        let lists = || members.iter().filter_map(|member| member.list.as_ref());
        let listings = lists().map(|(version, list)| list.contains_key(&own.server).then_some(*version));
        self.listed_at = listings.fold(self.listed_at, Option::max);
        let is_dropped =
            lists().any(|(version, _)| self.listed_at.is_some_and(|listed_at| *version > listed_at));
        match members.iter().filter_map(|member| member.leading.as_ref()).max_by_key(|leader| leader.version)
        {
            Some(leader) if !leader.members.contains(&own.server) => return true,
            Some(leader) if leader.members.len() == 1 => {
                self.deadline = self.deadline.or(Some(core.now + LINGER))
            }
            _ => self.deadline = None,
        }
        is_dropped
    }

    /// Returns this replica's report, and those of the members that were heard since the announcement.
    fn reports<'a>(
        &self,
        core: &'a Core,
        cluster: ClusterId,
    ) -> impl Iterator<Item = (&'a Report, &'a Membership)> + use<'a> {
        let began = self.began;
        let others = core.members(cluster).filter(move |(contact, _)| contact.heard_at >= began);
        others
            .map(|(contact, member)| (&contact.report, member))
            .chain(core.own.membership().map(|own| (&core.own, own)))
    }
}

/// Returns whether a vote could move to this replica or away from it. That needs a replica without a vote.
fn may_move_votes(core: &Core, own: &Membership, view: &View) -> bool {
    let is_newcomer = |report: &Report| match report.member_of(own.cluster) {
        Some(member) => !votes(&view.members, member.server),
        None => report.awaits_id_of(own.cluster),
    };
    let mut recent = core.contacts.all().filter(|contact| contact.is_recent(core.now));
    core.settings.replace_after.is_some()
        && (view.members.values().any(|entry| !entry.votes)
            || recent.any(|contact| is_newcomer(&contact.report)))
}
