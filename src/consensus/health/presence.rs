//! What the reports show an operator about the other members.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::types::{ServerId, Time};

use super::super::Role;
use super::super::view::View;
use super::Health;
use super::message::State;

/// What a server has heard from a different member. Members report at least once a second, unless both are observers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Presence {
    /// The member's last report.
    Reported {
        /// How long ago it arrived.
        age: Duration,
        /// The member's role, if it was an established leader, or had synchronised with one.
        serving_as: Option<Role>,
        /// Whether the member was receiving this server's reports.
        hears_this_server: bool,
    },
    /// No report has arrived.
    NeverHeard,
    /// Both servers are observers.
    BetweenObservers,
    /// This server is not a member, or has not joined an ensemble yet, so the others may not report to it.
    Outside,
}

impl Health {
    /// Returns the presence of each other member.
    pub(in crate::consensus) fn presence(&self, view: &View<'_>, now: Time) -> BTreeMap<ServerId, Presence> {
        let others = view.members.iter().filter(|member| **member != view.server);
        others.map(|member| (*member, self.presence_of(view, now, *member))).collect()
    }

    fn presence_of(&self, view: &View<'_>, now: Time, member: ServerId) -> Presence {
        if view.is_removed || view.ensemble.is_none() || !view.members.contains(&view.server) {
            return Presence::Outside;
        }
        if !view.is_voter() && !view.quorum.is_voter(member) {
            return Presence::BetweenObservers;
        }
        let Some(contact) = self.contacts.get(&member) else { return Presence::NeverHeard };
        let serving_as = match contact.report.state {
            State::Looking | State::Joining => None,
            State::Leading => Some(Role::Leading),
            State::Following if view.quorum.is_voter(member) => Some(Role::Following),
            State::Following => Some(Role::Observing),
        };
        Presence::Reported {
            age: now.since(contact.arrived),
            serving_as,
            hears_this_server: contact.report.echo.is_some(),
        }
    }
}
