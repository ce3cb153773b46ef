//! The leader's clocks: for how long each member has been absent or synced. With the roster, they give the input of the
//! [plan](super::plan).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::intent::Intent;
use super::io::View;
use super::plan::Situation;
use super::report::List;
use super::roster::{Heard, Roster, Row};
use super::rules::Rules;
use super::settings::Settings;
use crate::types::{ServerId, Time};

/// How long a voter may be absent before the leader promotes an observer in its place.
const VOTE_ABSENCE: Duration = Duration::from_secs(5);

/// How long the leader waits before it replaces a stopping voter. Replicas often receive their signals together, and it should promote
/// only an observer that stays.
const GRACE: Duration = Duration::from_millis(500);

/// How long an observer may need to find a new leader.
const RECONNECTION: Duration = Duration::from_millis(1_500);

/// How long the voters and their replacements must be synced before the leader makes the oldest members the voters again.
const STABLE: Duration = Duration::from_secs(60);

/// The longest time between two views that is added to an absence. While this process was paused, the others may have been present.
const MAX_GAP: Duration = Duration::from_secs(1);

/// For how long each absent member has been disconnected from this replica, while this replica was the leader.
pub(super) type Absences = BTreeMap<ServerId, Duration>;

pub(super) struct MemberClocks {
    absences: Absences,
    last_view: Time,
    members: List,
    /// Since when this leader has known that membership.
    members_since: Time,
    /// Since when each synced server has been synced.
    synced: BTreeMap<ServerId, Time>,
    voter_stops: Since,
}

/// Since when a condition has held.
#[derive(Default)]
pub(super) struct Since(Option<Time>);

impl MemberClocks {
    pub(super) fn new(now: Time, absences: Absences) -> Self {
        Self {
            absences,
            last_view: now,
            members: List::new(),
            members_since: now,
            synced: BTreeMap::new(),
            voter_stops: Since::default(),
        }
    }

    /// Returns the absences for this replica's next leadership, shortened so that each member has time to reconnect.
    pub(super) fn into_absences(self, settings: &Settings) -> Absences {
        let first_limit = settings.replace_after.unwrap_or(VOTE_ABSENCE).min(VOTE_ABSENCE);
        let longest = first_limit.saturating_sub(RECONNECTION);
        self.absences.into_iter().map(|(server, absence)| (server, absence.min(longest))).collect()
    }

    pub(super) fn handle_view(&mut self, now: Time, view: &View) {
        let elapsed = now.since(self.last_view).min(MAX_GAP);
        self.last_view = now;
        let absent = view.members.keys().filter(|server| !view.present.contains(server));
        let absence = |server| self.absences.get(server).map_or_default(|it| *it + elapsed);
        self.absences = absent.map(|server| (*server, absence(server))).collect();
        if self.members != view.members {
            self.members = view.members.clone();
            self.members_since = now;
        }
        self.synced =
            view.synced.iter().map(|it| (*it, self.synced.get(it).copied().unwrap_or(now))).collect();
    }

    /// Records whether any voter is stopping. Call this before each plan.
    pub(super) fn observe_stops(&mut self, roster: Roster<'_>) {
        self.voter_stops.update(roster.now(), roster.has_stopping_voter() && roster.replaces_voters());
    }

    /// Returns the members that lost their link a moment ago, as all do in a failover.
    pub(super) fn reconnecting(&self) -> impl Iterator<Item = ServerId> {
        self.absences.iter().filter(|(_, absence)| **absence < RECONNECTION).map(|(server, _)| *server)
    }

    /// Returns the input of the plan.
    pub(super) fn situation(&self, roster: Roster<'_>, rules: &Rules) -> Situation {
        let known = roster.by_server(Heard::AtAll);
        let running = roster.by_server(Heard::Recently);
        // The last report of a server that has left may be from before it asked to. A server that wants to join keeps calling.
        let wants_to_join = |row: &Row<'_>| {
            rules.may_join.contains_key(&row.server)
                && roster.was_heard(row, Heard::Since(self.members_since))
        };
        let staying = running
            .values()
            .filter(|row| row.intent.stays() && (roster.is_member(row.server) || wants_to_join(row)));
        let stopping = with_intent(&running, Intent::is_stopping);

        let mut yielding = BTreeSet::new();
        let mut overdue = BTreeSet::new();
        let mut stable = BTreeSet::new();
        if let Some(replace_after) = roster.settings().replace_after {
            yielding.extend(self.absent_for(VOTE_ABSENCE));
            if self.voter_stops.has_lasted(roster.now(), GRACE) {
                yielding.extend(&stopping);
            }
            overdue.extend(self.absent_for(replace_after));
            stable.extend(
                with_intent(&known, Intent::stays).into_iter().filter(|it| self.is_stable(roster.now(), *it)),
            );
        }
        Situation {
            members: roster.view().members.clone(),
            voters: rules.voters.max(1),
            leader: roster.own().server,
            synced: roster.view().synced.clone(),
            zones: known.values().filter_map(|row| Some((row.server, row.zone?.clone()))).collect(),
            staying: staying.map(|row| (row.server, row.address.clone())).collect(),
            stopping,
            leaving: with_intent(&running, Intent::is_leaving),
            failed: with_intent(&known, Intent::has_failed),
            yielding,
            exited: overdue.iter().copied().filter(|server| roster.has_exited(*server)).collect(),
            overdue,
            stable,
        }
    }

    fn absent_for(&self, limit: Duration) -> impl Iterator<Item = ServerId> {
        self.absences.iter().filter(move |(_, absence)| **absence >= limit).map(|(server, _)| *server)
    }

    fn is_stable(&self, now: Time, server: ServerId) -> bool {
        self.synced.get(&server).is_some_and(|since| now.since(*since) >= STABLE)
    }
}

impl Since {
    pub(super) fn update(&mut self, now: Time, holds: bool) {
        self.0 = holds.then(|| self.0.unwrap_or(now));
    }

    pub(super) fn has_lasted(&self, now: Time, duration: Duration) -> bool {
        self.0.is_some_and(|since| now.since(since) >= duration)
    }
}

fn with_intent(rows: &BTreeMap<ServerId, Row<'_>>, is: fn(Intent) -> bool) -> BTreeSet<ServerId> {
    rows.values().filter(|row| is(row.intent)).map(|row| row.server).collect()
}
