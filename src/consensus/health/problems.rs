//! What an operator has to know about the links and the failures of a server.

use crate::types::{ServerId, Time};

use super::super::view::View;
use super::super::{EnsembleProblem, Role};
use super::Health;
use super::message::State;

impl Health {
    /// Returns the conditions that an operator has to end, except for [wrong clocks](Self::clock_problem).
    pub(in crate::consensus) fn problems(&self, view: &View<'_>, now: Time) -> Vec<EnsembleProblem> {
        let lost_frames = self.leader_link_problem(view, now).or_else(|| self.other_link_problem(view, now));
        let mut problems = Vec::from_iter(lost_frames);
        if let Some(cause) = self.failures.cause()
            && (view.is_serving || self.contacts.keys().any(|other| self.reports_leading(*other, now)))
        {
            problems.push(EnsembleProblem::CannotLead { server: view.server, cause });
        }
        problems.extend(self.findings.problems(view.server));
        problems
    }

    /// Returns whether a recent report of `server` shows that it is an established leader.
    pub(in crate::consensus) fn reports_leading(&self, server: ServerId, now: Time) -> bool {
        self.contacts
            .get(&server)
            .is_some_and(|contact| contact.report.state == State::Leading && contact.is_heard(now))
    }

    /// Returns the problem of the link to the leader, if it loses large frames in either direction.
    pub(in crate::consensus) fn leader_link_problem(
        &self,
        view: &View<'_>,
        now: Time,
    ) -> Option<EnsembleProblem> {
        let leader = view.leader?;
        if self.loses_large_frames_to(leader) {
            return Some(EnsembleProblem::LargeFramesLost { from: view.server, to: leader });
        }
        let contact = self.contacts.get(&leader)?;
        let misses_entries = contact.is_heard(now) && contact.report.loses_frames;
        misses_entries.then_some(EnsembleProblem::LargeFramesLost { from: leader, to: view.server })
    }

    /// Returns the problem of the first link that loses this server's large frames.
    fn other_link_problem(&self, view: &View<'_>, now: Time) -> Option<EnsembleProblem> {
        // A learner reports the frames that it misses. Its leader may be healthy.
        if view.role == Role::Leading {
            return None;
        }
        let (to, _) =
            self.contacts.iter().find(|(_, other)| other.answers(now) && other.link.loses_large_frames())?;
        Some(EnsembleProblem::LargeFramesLost { from: view.server, to: *to })
    }
}
