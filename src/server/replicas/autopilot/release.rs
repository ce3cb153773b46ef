//! The leader's part of a stop: which stopping replicas it has finished with. Its report lists them, and
//! [`shutdown`](super::shutdown) decides when each of them exits.

use std::collections::BTreeSet;

use super::plan::Situation;
use super::promotion::{self, Eligible};
use super::report::{List, voters, votes};
use super::roster::{Heard, Roster, Row};
use crate::types::ServerId;

/// Returns the runs of the stopping replicas that the leader releases, given the membership that it has `planned` in this `situation`.
///
/// If the voters are not changing and cannot be changed, it releases all, and a voter exits with its vote. Otherwise it releases a
/// replica only if that replica has no vote and is not going to be promoted.
pub(super) fn released(
    roster: Roster<'_>,
    reconnecting: impl Iterator<Item = ServerId>,
    situation: &Situation,
    planned: &List,
) -> BTreeSet<u64> {
    let view = roster.view();
    // While a voter stops that may never return, the observers whose service failed keep running, so that one can replace it.
    let may_never_return = |row: &Row<'_>| roster.is_voter(row.server) && !row.intent.stays_or_restarts();
    let needs_failed = roster.by_server(Heard::Recently).values().any(may_never_return);
    let eligible = if needs_failed { Eligible::StayingOrFailed } else { Eligible::Staying };

    let is_changing = view.next.is_some() || !voters(planned).eq(voters(&view.members));
    let can_change = roster.replaces_voters()
        && (promotion::is_expected(roster, reconnecting, eligible) || situation.is_tied(planned));
    let is_released = |row: &Row<'_>| {
        let mut lists = [&view.members, planned].into_iter().chain(&view.next);
        let is_involved = eligible.includes(row.intent) || lists.any(|list| votes(list, row.server));
        !(is_involved && (is_changing || can_change))
    };
    let stopping = roster.by_server(Heard::AtAll).into_values().filter(|row| row.intent.is_stopping());
    stopping.filter(is_released).map(|row| row.run).collect()
}
