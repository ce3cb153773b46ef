//! The summaries that the leader has collected for one zxid, and what follows from them.

use std::collections::{BTreeMap, BTreeSet};

use crate::quorum::Quorum;
use crate::types::{ServerId, Zxid};

use super::summary::{Scope, Summary};

#[derive(Debug)]
pub(super) struct Round {
    pub(super) zxid: Zxid,
    pub(super) scope: Scope,
    pub(super) asked: BTreeSet<ServerId>,
    pub(super) summaries: BTreeMap<ServerId, Summary>,
}

#[derive(PartialEq, Eq, Debug)]
pub(super) enum Outcome<'a> {
    /// Further summaries may still decide the round.
    Pending,
    /// A quorum has the state of this summary, which is the verdict.
    Agreed(&'a Summary),
    /// All have answered, and no quorum has the same state.
    Split,
}

impl Round {
    pub(super) const fn new(zxid: Zxid, scope: Scope, asked: BTreeSet<ServerId>) -> Self {
        Self { zxid, scope, asked, summaries: BTreeMap::new() }
    }

    /// Returns the outcome so far. `is_linked` tells whether a server can still send its summary.
    ///
    /// The servers adopt the verdict's replies, so the round prefers a quorum that also agrees on those, and waits while one is possible.
    pub(super) fn outcome(&self, quorum: &Quorum, is_linked: impl Fn(ServerId) -> bool) -> Outcome<'_> {
        let has_replies_of = |one: &Summary, other: &Summary| {
            one.has_state_of(other) && one.other_replies(other).next().is_none()
        };
        if let Some(verdict) = self.find_verdict(quorum, has_replies_of) {
            return Outcome::Agreed(verdict);
        }
        if !self.unanswered().any(is_linked)
            && let Some(verdict) = self.find_verdict(quorum, Summary::has_state_of)
        {
            return Outcome::Agreed(verdict);
        }
        if self.summaries.len() < self.asked.len() {
            return Outcome::Pending;
        }
        self.find_common_part(quorum).map_or(Outcome::Split, Outcome::Agreed)
    }

    pub(super) fn is_full(&self) -> bool {
        self.scope == Scope::Full
    }

    pub(super) fn unanswered(&self) -> impl Iterator<Item = ServerId> {
        self.asked.iter().copied().filter(|server| !self.summaries.contains_key(server))
    }

    /// Returns whether the servers whose summaries fulfil the condition form a quorum.
    pub(super) fn has_quorum(&self, quorum: &Quorum, condition: impl Fn(&Summary) -> bool) -> bool {
        quorum.is_reached(|voter| self.summaries.get(&voter).is_some_and(&condition))
    }

    pub(super) fn has_differences(&self) -> bool {
        self.summaries.values().any(|one| self.summaries.values().any(|other| one.differs_from(other)))
    }

    /// Returns the summary of the oldest build, if the states differ only in the fields of a pending version. Halfway through a rollout,
    /// neither build may be a quorum.
    fn find_common_part(&self, quorum: &Quorum) -> Option<&Summary> {
        let all = || self.summaries.values();
        let are_confirmed =
            all().all(|one| all().all(|other| one.is_confirmed_by(other) && !one.diverges_from(other)));
        let oldest = all().min_by_key(|summary| summary.sum_of_newest_versions());
        match oldest {
            Some(oldest) if are_confirmed && self.is_full() && self.has_quorum(quorum, |_| true) => {
                Some(oldest)
            }
            _ => None,
        }
    }

    /// Returns the most detailed summary with which a quorum agrees. Among equals, it has the most common order of the lists.
    fn find_verdict(&self, quorum: &Quorum, agree: impl Fn(&Summary, &Summary) -> bool) -> Option<&Summary> {
        let agreed = self.summaries.values().filter(|one| self.has_quorum(quorum, |other| agree(one, other)));
        let in_order = |one: &Summary| {
            self.summaries.values().filter(|it| one.other_orders(it).next().is_none()).count()
        };
        agreed.max_by_key(|one| (one.has_parts(), one.has_fields(), one.has_orders(), in_order(one)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::VoterList;

    /// Returns the summary of a state that a letter names. A capital has the same state, but different replies.
    fn summary(name: char) -> Option<Summary> {
        name.is_alphabetic().then(|| Summary::of_machine(name.to_ascii_lowercase().into(), name.into()))
    }

    #[test]
    fn outcome_follows_from_the_summaries_of_the_voters() {
        // The servers 1 to 3 vote, and the others observe. `?` has not answered, `!` has lost its link, and `-` was not asked.
        let table = [
            ("???", "pending"),
            ("a??", "pending"),
            ("aa?", "a"),
            ("ab?", "pending"),
            ("aba", "a"),
            ("abb", "b"),
            ("abc", "split"),
            ("ab-", "split"),
            ("a--", "split"),
            // An observer decides nothing, but the round is split only once it has answered.
            ("ab?aa", "pending"),
            ("ab-aa", "split"),
            ("abc?", "pending"),
            ("aa?bb", "a"),
            // A lost link leaves the round to its timeout.
            ("ab!", "pending"),
            // Different replies delay the verdict only while a further summary can arrive.
            ("aA?", "pending"),
            ("aAa", "a"),
            ("aAA", "A"),
            ("aA!", "A"),
            ("aAb", "A"),
        ];
        let quorum = Quorum::from(&VoterList::equal((1..=3).map(ServerId::new)));
        for (answers, expected) in table {
            let servers = || (1..).map(ServerId::new).zip(answers.chars());
            let asked = servers().filter(|(_, name)| *name != '-').map(|(server, _)| server);
            let mut round = Round::new(Zxid::ZERO, Scope::Full, asked.collect());
            round.summaries.extend(servers().filter_map(|(server, name)| Some((server, summary(name)?))));
            let verdict = expected.chars().next().and_then(summary).unwrap();
            let expected = match expected {
                "pending" => Outcome::Pending,
                "split" => Outcome::Split,
                _ => Outcome::Agreed(&verdict),
            };
            let is_linked = |server| !servers().any(|it| it == (server, '!'));
            assert_eq!(round.outcome(&quorum, is_linked), expected, "{answers}");
        }
    }
}
