//! The last seconds of a replica. It announces that it stops or leaves, and waits until the leader has done its part.
//!
//! An observer that stops waits too. Otherwise the leader might be giving it a vote just then.
//!
//! A voter waits longer while the quorum needs it. It counts on another voter only if that one has reported, after the own
//! announcement, that it stays. So of two voters that stop at once, at least one knows of the other. It waits for an
//! observer that could take its vote, and for the replicas that still drain, because those may have to write.

use std::collections::BTreeSet;
use std::time::Duration;

use super::contacts::Contact;
use super::core::Core;
use super::intent::{Departure, Intent};
use super::io::{Output, View};
use super::report::{List, Membership, Report, voters, votes};
use crate::server::ReplicaError;
use crate::types::{ClusterId, ServerId, Time, Zxid};

/// How long a stop waits, unless a taker must save the quorum. The server needs a moment more, and orchestrators wait ten seconds or longer.
const STOP_LIMIT: Duration = Duration::from_millis(4_500);

/// How long voters stay after most votes have moved. If the takers stop too in this time, the votes return.
const RETURN_WINDOW: Duration = Duration::from_millis(2_500);

/// How long a stopping replica without a leader looks for an observer that stays.
const SEARCH_LIMIT: Duration = Duration::from_secs(1);

/// How long an election may take before only the voters count that still answer.
const ELECTION_TIME: Duration = Duration::from_secs(3);

/// How long the last member stays, so that those who leave at the same time learn that they have left.
const LINGER: Duration = Duration::from_secs(3);

pub(super) struct Ending {
    departure: Departure,
    /// When it was announced.
    began: Time,
    /// The voters at that time.
    voters: Vec<ServerId>,
    /// Since when the host no longer needs the server.
    departed_at: Option<Time>,
    /// When a stop ends in any case.
    deadline: Time,
    /// The observers that a leader has named as takers since the announcement.
    takers: BTreeSet<ServerId>,
    need: Need,
    /// Whether a round has carried the announcement to all replicas.
    has_called_all: bool,
    /// Since when this replica is the only member.
    alone_since: Option<Time>,
    /// The latest version of the members that includes this replica.
    listed_at: Option<Zxid>,
    /// Whether the server was observed since the announcement. An earlier view may lack a change of the members.
    has_fresh_view: bool,
    is_over: bool,
}

/// Whether the quorum needs this replica.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Need {
    /// Its end destroys no quorum.
    None,
    /// The quorum ends with it, and no observer can prevent that.
    WithoutTaker,
    /// The quorum would end with it, but an observer could still take its vote.
    UntilHandover,
}

impl Ending {
    pub(super) fn new(core: &mut Core, view: &View, departure: Departure) -> Self {
        report_draining(core, true);
        announce(core, departure.into());
        let voters = voters(&view.members).collect();
        Self {
            departure,
            began: core.now,
            voters,
            departed_at: None,
            deadline: core.now + core.settings.stop_timeout,
            takers: BTreeSet::new(),
            need: Need::None,
            has_called_all: false,
            alone_since: None,
            listed_at: None,
            has_fresh_view: false,
            is_over: false,
        }
    }

    pub(super) fn depart(&mut self, core: &mut Core) {
        self.departed_at.get_or_insert(core.now);
        report_draining(core, false);
    }

    pub(super) const fn handle_round(&mut self) {
        self.has_called_all = true;
    }

    pub(super) const fn handle_view(&mut self) {
        self.has_fresh_view = true;
    }

    pub(super) fn advance(&mut self, core: &mut Core, view: &View, serving_changed_at: Time) {
        let Some(own) = core.own.membership().filter(|_| !self.is_over) else { return };
        let report = self.leader(core, own, view).and_then(|(_, leader)| leader.leading.as_ref());
        self.takers.extend(report.into_iter().flat_map(|report| &report.takers));
        self.need = if !self.holds_quorum(core, own, view, serving_changed_at) {
            Need::None
        } else if self.has_taker(core, own, view) {
            Need::UntilHandover
        } else {
            Need::WithoutTaker
        };
        if self.departed_at.is_none() {
            return;
        }
        let has_left = own.intent().is_leaving() && self.has_left(core, own);
        let is_late = self.poll_timeout().is_some_and(|deadline| deadline <= core.now);
        let result = match self.departure {
            Departure::Leave if has_left => Ok(()),
            Departure::Leave if is_late => Err(ReplicaError::LastMember),
            Departure::Leave => return,
            _ if has_left => Ok(()),
            _ if is_late && self.need == Need::UntilHandover => {
                core.emit(Output::LogLostQuorum);
                Ok(())
            }
            _ if is_late => Ok(()),
            _ if self.need == Need::WithoutTaker && hears_draining_replica(core, own.cluster) => return,
            _ if self.need != Need::UntilHandover && self.may_stop(core, own, view, serving_changed_at) => {
                Ok(())
            }
            Departure::Stop | Departure::Fail => {
                // An older leader moves a vote only for a replica that leaves. That replica may return all the same.
                if !own.intent().is_leaving()
                    && self.leader(core, own, view).is_some_and(|(report, _)| report.is_older())
                {
                    let has_failed = own.intent().has_failed();
                    announce(core, if has_failed { Intent::FailByLeaving } else { Intent::StopByLeaving });
                }
                return;
            }
        };
        self.is_over = true;
        core.emit(Output::Departed(result));
    }

    pub(super) fn poll_timeout(&self) -> Option<Time> {
        let departed_at = self.departed_at.filter(|_| !self.is_over)?;
        match self.departure {
            Departure::Leave => self.alone_since.map(|since| since + LINGER),
            _ if self.need == Need::UntilHandover => Some(self.deadline),
            Departure::Stop | Departure::Fail => Some(self.deadline.min(departed_at + STOP_LIMIT)),
        }
    }

    pub(super) const fn is_waiting(&self) -> bool {
        !self.is_over
    }

    /// Returns whether the next round must reach all replicas, and not only the leader.
    pub(super) fn calls_all(&self) -> bool {
        self.departure == Departure::Leave || self.need != Need::None || !self.has_called_all
    }

    /// Returns whether this replica votes in a quorum that the voters who stay do not have.
    fn holds_quorum(&self, core: &Core, own: &Membership, view: &View, serving_changed_at: Time) -> bool {
        let is_leaderless = !view.is_serving && core.now.since(serving_changed_at) >= ELECTION_TIME;
        let since =
            if is_leaderless { self.began.max(serving_changed_at + SEARCH_LIMIT) } else { self.began };
        let is_fresh = |contact: &Contact| contact.heard_at >= since && contact.is_recent(core.now);
        let others: Vec<_> =
            core.members(own.cluster).filter(|(it, _)| is_fresh(it)).map(|(_, member)| member).collect();
        [&view.members].into_iter().chain(&view.next).filter(|list| votes(list, own.server)).any(|list| {
            let running = others.iter().filter(|member| votes(list, member.server));
            let is_majority = |count| 2 * count > voters(list).count();
            (view.is_serving || is_majority(running.clone().count() + 1))
                && !is_majority(running.filter(|member| member.intent().stays()).count())
        })
    }

    /// Returns whether an observer was heard lately that would get this replica's vote. It may be too busy to answer now.
    fn has_taker(&self, core: &Core, own: &Membership, view: &View) -> bool {
        let takes = |member: &Membership| {
            member.intent().stays() || member.intent().stays_or_restarts() && !own.intent().has_failed()
        };
        let mut takers = self.takers.clone();
        // An announcement still holds when another process has taken the address of its sender.
        for member in core.contacts.all().filter_map(|contact| contact.report.member_of(own.cluster)) {
            if !takes(member) {
                takers.remove(&member.server);
            }
        }
        for (contact, member) in core.members(own.cluster) {
            // One that has left may have announced that only to an earlier leader.
            let may_exist = view.members.contains_key(&member.server)
                || contact.heard_at >= self.began
                || !member.intent().stays();
            if may_exist && takes(member) {
                takers.insert(member.server);
            }
        }
        core.settings.replace_after.is_some()
            && takers.iter().any(|server| *server != own.server && !votes(&view.members, *server))
    }

    fn may_stop(&self, core: &Core, own: &Membership, view: &View, serving_changed_at: Time) -> bool {
        let is_released = self.leader(core, own, view).is_some_and(|(report, leader)| {
            let is_named = leader.leading.as_ref().is_some_and(|it| it.released.contains(&core.own.run));
            let is_done =
                is_named && !leader.stored_list().is_some_and(|list| self.awaits_return(core, own, list));
            is_done || report.is_older() && !votes(&view.members, own.server)
        });
        // An election can be slow. It is worth waiting for as long as an observer could take a vote afterwards.
        let since = self.began.max(serving_changed_at);
        let mut others = core.members(own.cluster).filter(|(contact, _)| contact.heard_at >= since);
        let is_hopeless = !view.is_serving
            && core.now.since(since) >= SEARCH_LIMIT
            && !others.any(|(_, member)| member.intent().stays() && !votes(&view.members, member.server));
        is_released || is_hopeless || self.has_fresh_view && !may_move_votes(core, own, view)
    }

    /// Returns whether this replica was a voter, and most votes have moved but may still return.
    fn awaits_return(&self, core: &Core, own: &Membership, members: &List) -> bool {
        let moved = self.voters.iter().filter(|server| !votes(members, **server)).count();
        self.voters.contains(&own.server)
            && 2 * moved >= self.voters.len()
            && core.now.since(self.began) < RETURN_WINDOW
    }

    /// Returns the leader's report, if it was heard since the announcement.
    fn leader<'a>(
        &self,
        core: &'a Core,
        own: &Membership,
        view: &View,
    ) -> Option<(&'a Report, &'a Membership)> {
        self.reports(core, own.cluster).find(|(_, member)| Some(member.server) == view.leader)
    }

    /// Returns whether the members no longer include this replica.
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
                self.alone_since = self.alone_since.or(Some(core.now))
            }
            _ => self.alone_since = None,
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

fn announce(core: &mut Core, intent: Intent) {
    if let Some(own) = core.own.membership_mut() {
        own.set_intent(intent);
    }
    core.search.hurry();
}

fn report_draining(core: &mut Core, is_draining: bool) {
    if let Some(own) = core.own.membership_mut() {
        own.is_draining = is_draining;
    }
}

/// Returns whether another replica drains. The last one to finish may end without a further report, so it must keep answering.
fn hears_draining_replica(core: &Core, cluster: ClusterId) -> bool {
    core.members(cluster).any(|(contact, member)| {
        member.is_draining && contact.is_recent(core.now) && !core.search.has_missed(contact.report.run)
    })
}

/// Returns whether a vote could move to this replica or away from it. That needs a replica without a vote, or an even number of
/// voters.
fn may_move_votes(core: &Core, own: &Membership, view: &View) -> bool {
    let is_newcomer = |report: &Report| match report.member_of(own.cluster) {
        Some(member) => !votes(&view.members, member.server),
        None => report.awaits_id_of(own.cluster),
    };
    let mut recent = core.contacts.all().filter(|contact| contact.is_recent(core.now));
    core.settings.replace_after.is_some()
        && (view.members.values().chain(view.next.iter().flat_map(List::values)).any(|entry| !entry.votes)
            || voters(&view.members).count().is_multiple_of(2)
            || recent.any(|contact| is_newcomer(&contact.report)))
}

#[cfg(test)]
mod tests {
    use super::super::record::{Identity, Record, State};
    use super::super::report::Entry;
    use super::super::tests::settings;
    use super::*;

    #[test]
    fn voter_stops_without_a_handover_only_on_a_view_from_after_the_signal() {
        let (server, address) = (ServerId::new(1), "app-0:1".to_owned());
        let members = List::from([(server, Entry { address: address.clone(), votes: true })]);
        let (cluster, initial) = (ClusterId::new(1), members.clone());
        let state = State::Member(Identity { cluster, server, initial, founding: None, needs_format: false });
        let record = Record { state, ..Record::new(1, address.clone()) };
        let mut core = Core::new(Time::ZERO, settings(&address), &record, 1);
        let view = View { is_serving: true, members, ..View::default() };
        let mut ending = Ending::new(&mut core, &view, Departure::Stop);
        ending.depart(&mut core);
        ending.advance(&mut core, &view, Time::ZERO);
        assert!(ending.is_waiting());
        ending.handle_view();
        ending.advance(&mut core, &view, Time::ZERO);
        assert!(!ending.is_waiting());
    }
}
