//! Is there an observer that the leader could promote in place of a stopping voter?
//!
//! The [plan](super::plan) promotes only a member that is synced. The functions here look ahead, to decide whether a voter should
//! wait for such a promotion. The first four share one definition, [`is_candidate`]: a candidate has no vote, and its intent is
//! [`Eligible`]. They differ in the evidence that they accept, because a wrong answer has a different price in each place.
//!
//! | function | who asks | evidence of a candidate | a wrong "yes" costs | a wrong "no" costs |
//! |---|---|---|---|---|
//! | [`advertised`] | the leader, as evidence for `is_known` | a member with any report, or with a link | as for `is_known` | as for `is_known` |
//! | [`is_expected`] | the leader, before it lets a voter exit with its vote | a link, now or just lost; a recent report; a newcomer | a stop of 4.5 s | a voter is down although an observer is running |
//! | [`is_known`] | a voter that the quorum needs | any report of a member; a fresh report of a non-member; a leader's list | a stop that lasts until `stop_timeout` | the quorum |
//! | [`is_answering`] | a stopping member without a leader | a report since the leader was lost | a stop of 4.5 s | nothing, unless an election succeeds |
//!
//! [`is_possible`] answers a coarser question, whatever the intents: whether a stopping member has to ask the leader at all.

use std::collections::BTreeSet;

use super::intent::Intent;
use super::report::{List, voters};
use super::roster::{Heard, Roster, Row};
use crate::types::{ServerId, Time};

/// Which observers may replace a voter.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Eligible {
    /// Only those that keep running.
    Staying,
    /// Also those whose service failed. They will probably restart, so they are better voters than one that may never return.
    StayingOrFailed,
}

impl Eligible {
    const fn to_replace(voter: Intent) -> Self {
        if voter.has_failed() { Self::Staying } else { Self::StayingOrFailed }
    }

    pub(super) const fn includes(self, intent: Intent) -> bool {
        match self {
            Self::Staying => intent.stays(),
            Self::StayingOrFailed => intent.stays_or_restarts(),
        }
    }
}

/// Returns the observers that the leader lists in its report. Observers call only the leader, so a voter may know of no other.
pub(super) fn advertised(roster: Roster<'_>) -> BTreeSet<ServerId> {
    let rows = roster.by_server(Heard::AtAll);
    let is_promotable = |server: &ServerId| match rows.get(server) {
        Some(row) => is_candidate(roster, row, Eligible::Staying),
        None => !roster.is_voter(*server) && roster.is_present(*server),
    };
    roster.view().members.keys().copied().filter(is_promotable).collect()
}

/// Returns whether the leader can expect a synced candidate soon. The `reconnecting` members have only just lost their links.
pub(super) fn is_expected(
    roster: Roster<'_>,
    reconnecting: impl Iterator<Item = ServerId>,
    eligible: Eligible,
) -> bool {
    let rows = roster.by_server(Heard::AtAll);
    let is_promotable = |server| match rows.get(&server) {
        Some(row) => is_candidate(roster, row, eligible),
        None => !roster.is_voter(server),
    };
    let present = roster.view().present.iter().copied();
    let running = roster.by_server(Heard::Recently).into_keys();
    present.chain(running).chain(reconnecting).any(is_promotable)
        || roster.newcomers(Heard::Recently).next().is_some()
}

/// Returns whether this voter knows of any candidate, which may be too busy to answer now.
///
/// `advertised` holds the observers that a leader has listed since this voter announced its stop, at `announced_at`, and that
/// have not [declined](has_declined).
pub(super) fn is_known(roster: Roster<'_>, advertised: &BTreeSet<ServerId>, announced_at: Time) -> bool {
    let own = roster.own();
    let eligible = Eligible::to_replace(own.intent);
    let listed = advertised.iter().copied().filter(|server| !roster.is_voter(*server));

    // An old report of a non-member proves nothing: the replica may have left since, and announced that only to an earlier leader.
    // One that has announced a failure has no such later announcement to make.
    let may_exist = |row: &Row<'_>| {
        roster.is_member(row.server)
            || roster.was_heard(row, Heard::Since(announced_at))
            || !row.intent.stays()
    };
    let reported =
        roster.others(Heard::AtAll).filter(|row| is_candidate(roster, row, eligible) && may_exist(row));

    roster.replaces_voters()
        && listed.chain(reported.map(|row| row.server)).any(|server| server != own.server)
}

/// Returns whether `server` has announced an exit that rules it out as this voter's replacement. An announcement still holds after
/// another process has taken over the address of its sender.
pub(super) fn has_declined(roster: Roster<'_>, server: ServerId) -> bool {
    let eligible = Eligible::to_replace(roster.own().intent);
    roster.all_processes(Heard::AtAll).any(|row| row.server == server && !eligible.includes(row.intent))
}

/// Returns whether a candidate has answered since this time.
pub(super) fn is_answering(roster: Roster<'_>, since: Time) -> bool {
    roster.others(Heard::Since(since)).any(|row| is_candidate(roster, &row, Eligible::Staying))
}

/// Returns whether the leader could promote or demote any replica at all. That needs a replica without a vote, or an even number
/// of voters, where a demotion alone can save the quorum.
pub(super) fn is_possible(roster: Roster<'_>) -> bool {
    let view = roster.view();
    let mut entries = view.members.values().chain(view.next.iter().flat_map(List::values));
    roster.replaces_voters()
        && (entries.any(|entry| !entry.votes)
            || voters(&view.members).count().is_multiple_of(2)
            || roster.all_processes(Heard::Recently).any(|row| !roster.is_voter(row.server))
            || roster.all_newcomers(Heard::Recently).next().is_some())
}

fn is_candidate(roster: Roster<'_>, row: &Row<'_>, eligible: Eligible) -> bool {
    !roster.is_voter(row.server) && eligible.includes(row.intent)
}
