//! When a starting member becomes ready. A rollout stops the next replica at that moment, so the quorum must survive that.

use std::collections::BTreeSet;

use super::awaited::Addresses;
use super::report::voters;
use super::roster::{Heard, Roster, Row};

/// Whether a starting member is ready, or why not.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Readiness {
    Ready,
    /// Its server is not synced with a leader.
    NotServing,
    /// The leader has not added it to the membership yet.
    NotMember,
    /// It is an observer, and the leader has not reported that the ensemble has all its voters.
    TooFewVoters,
    /// It is an observer, and a voter has not confirmed that it is serving and stays.
    VoterUnconfirmed,
}

pub(super) fn readiness(roster: Roster<'_>) -> Readiness {
    let view = roster.view();
    let own = roster.own().server;
    if !view.is_serving {
        Readiness::NotServing
    } else if roster.is_voter(own) || !roster.replaces_voters() {
        Readiness::Ready
    } else if !roster.is_member(own) {
        Readiness::NotMember
    } else if roster.leader_report().is_none_or(|leader| voters(&view.members).count() < leader.voters) {
        Readiness::TooFewVoters
    } else if !unconfirmed_voters(roster).is_empty() {
        Readiness::VoterUnconfirmed
    } else {
        Readiness::Ready
    }
}

/// Returns the addresses of the other voters that have not confirmed that they are serving and stay.
pub(super) fn unconfirmed_voters(roster: Roster<'_>) -> Addresses {
    voters_except(roster, |row| row.is_serving && row.intent.stays())
}

/// Returns the addresses of the other voters that do not answer.
pub(super) fn unreachable_voters(roster: Roster<'_>) -> Addresses {
    voters_except(roster, |_| true)
}

/// Returns the addresses of the other voters, except those with a fresh report that `is_fine`.
fn voters_except(roster: Roster<'_>, is_fine: impl Fn(&Row<'_>) -> bool) -> Addresses {
    let fresh = roster.others(Heard::RecentlySince(roster.status().serving_changed_at()));
    let fine: BTreeSet<_> = fresh.filter(is_fine).chain([roster.own()]).map(|row| row.server).collect();
    let others = roster.view().members.iter().filter(|(server, entry)| entry.votes && !fine.contains(server));
    others.map(|(_, entry)| &entry.address).collect()
}
