//! Keeps a server that half works from stopping a healthy majority. `docs/internals/health.md` has the rules.
//!
//! Each voter exchanges reports with each other member. They only decide who leads, who serves, and when. So a wrong or missing
//! report can cost time, but never safety.
//!
//! | file | contents |
//! |---|---|
//! | `message`, `contact` | the reports and probes; what they show about one member |
//! | `state` | what a server keeps |
//! | `failures` | whether this server sits out, or cools down |
//! | `giving_way` | whether another voter should lead |
//! | `clocks` | the time of transactions |

mod clocks;
mod contact;
mod failures;
mod giving_way;
mod message;
mod state;
#[cfg(test)]
pub(super) mod tests;

use std::time::Duration;

use crate::election::Pause;
use crate::types::{Now, ServerId, Time};
use crate::zab::{Patience, StepDownReason, ZabMessage};

use super::{EnsembleProblem, Notice, Protocol, Role};
use contact::{Contact, smooth};
use message::{HealthMessage, Links, Report, State};
use state::Findings;

pub(crate) use message::is_about_health;
pub(super) use state::Health;

impl Protocol {
    /// Returns whether messages pass to a member and back. A member of 0.1.3 sends no reports, so only ZAB shows that.
    pub(crate) fn has_answers_of(&self, member: ServerId, now: Time) -> bool {
        self.health.contacts.get(&member).is_some_and(|contact| contact.answers(now))
            || self.zab.learners().any(|learner| learner.server == member && learner.synced)
            || self.zab.leader() == Some(member) && self.zab.is_synced()
    }

    /// Handles a message that [is about health](is_about_health).
    pub(crate) fn handle_health(&mut self, now: Now, from: ServerId, message: &ZabMessage) {
        match HealthMessage::inside(message).filter(|_| self.is_member(from) && from != self.server) {
            Some(HealthMessage::Report(report)) => self.handle_report(now, from, report),
            Some(HealthMessage::Probe(bytes)) => {
                self.send_health(from, &HealthMessage::ProbeArrived(bytes.len()))
            }
            Some(HealthMessage::ProbeArrived(len)) => {
                let is_enough = self.zab.undelivered(now.time).is_some_and(|tried| tried <= len);
                self.health
                    .contacts
                    .get_mut(&from)
                    .filter(|_| is_enough)
                    .into_iter()
                    .for_each(Contact::pass_trial);
            }
            None => {}
        }
    }

    /// Returns whether this server's writes do not reach its leader. It must not keep the sessions of its clients alive then.
    pub(crate) fn loses_writes(&self) -> bool {
        self.zab
            .leader()
            .and_then(|leader| self.health.contacts.get(&leader))
            .is_some_and(Contact::loses_probes)
    }

    /// Returns the conditions that an operator has to end.
    pub(crate) fn problems(&self, now: Time) -> Vec<EnsembleProblem> {
        let server = self.server;
        let lost_to = self.health.contacts.iter().find(|(_, contact)| contact.loses_probes());
        let lost =
            lost_to.map(|(to, _)| (server, *to)).or(self.zab.unfinished_sync().map(|from| (from, server)));
        let leads = |contact: &Contact| contact.report.state == State::Leading && contact.is_heard(now);
        let cause = self
            .health
            .failures
            .cause()
            .filter(|_| self.is_serving || self.health.contacts.values().any(leads));
        let problems = [
            self.founding_problem(now),
            lost.map(|(from, to)| EnsembleProblem::LargeFramesLost { from, to }),
            cause.map(|cause| EnsembleProblem::CannotLead { server, cause }),
        ];
        problems.into_iter().flatten().chain(self.link_problems()).collect()
    }

    /// Does the work of an interval, if one has passed.
    pub(super) fn check_health(&mut self, now: Time) {
        let Some(due) = self.health.next_check.filter(|due| *due <= now) else { return };
        self.health.lateness = smooth(self.health.lateness, now.since(due).min(self.health.pace.timeout));
        self.health.schedule(now);
        self.health.has_news = true;
        let contacts = &mut self.health.contacts;
        contacts.retain(|server, _| self.members.contains(server));
        for learner in self.zab.learners() {
            if contacts
                .get(&learner.server)
                .is_some_and(|contact| contact.has_fallen_mute(learner.last_heard))
            {
                contacts.remove(&learner.server);
            }
        }
        if self.is_serving {
            self.health.failures.record_service(now, self.role == Role::Leading);
        }
        self.zab.check_link();
        self.send_probes(now);
        self.compare_links(now);
        self.adapt(now);
    }

    /// Sends the reports if they are due. Returns whether they were.
    pub(super) fn send_reports(&mut self, now: Now) -> bool {
        if !std::mem::take(&mut self.health.has_news) {
            return false;
        }
        let quorum = self.zab.quorum();
        let matters =
            |member: &ServerId| *member != self.server && (self.zab.is_voter() || quorum.is_voter(*member));
        let members: Vec<_> = self.members.iter().copied().filter(matters).collect();
        members.into_iter().for_each(|member| self.send_report(now, member));
        true
    }

    pub(super) fn record_service(&mut self, now: Time) {
        self.health.failures.record_service(now, self.role == Role::Leading);
        self.health.has_news |= self.role == Role::Leading || self.health.contacts.is_empty();
        self.adapt(now);
    }

    pub(super) fn record_end_of_role(&mut self, now: Time, reason: StepDownReason) {
        let was_leader = self.role == Role::Leading;
        self.health.failures.record_end(now, was_leader, reason);
        self.health.findings = Findings::default();
        self.health.has_news |= was_leader;
        self.adapt(now);
    }

    /// Returns the terms on which this server sits out the election that begins now, if it does.
    pub(super) fn take_pause(&mut self, now: Time) -> Option<Pause> {
        let length = self.health.failures.take_pause(self.health.init_timeout)?;
        let is_replaceable = self.zab.quorum().is_reached(|voter| voter != self.server);
        let wait = self.health.election_time.saturating_add(self.longest_round_trip(now).saturating_mul(4));
        is_replaceable.then(|| Pause { until: now + length, wait, committed: self.zab.committed() })
    }

    fn handle_report(&mut self, now: Now, from: ServerId, mut report: Report) {
        if self.is_foreign(Some(report.ensemble)) {
            return;
        }
        match report.state {
            State::Leading if self.election.is_looking() => self.election.send_vote(from),
            // Observers get no votes, so only this shows them that their leader has restarted.
            State::Looking => self.zab.handle_candidate(now.time, from, report.epoch),
            State::Following if report.epoch > self.zab.accepted_epoch() && self.zab.is_synced() => {
                self.zab.handle_candidate(now.time, from, report.epoch);
            }
            State::Joining | State::Following | State::Leading => {}
        }
        report.links.iter_mut().for_each(|links| links.retain(|server, _| self.members.contains(server)));
        let (pace, loses_frames) = (self.health.pace, report.loses_frames);
        let before = self.health.contacts.remove(&from);
        let is_new =
            before.as_ref().is_none_or(|before| before.report.echo.is_some() != report.echo.is_some());
        self.health.contacts.insert(from, Contact::new(before, now.time, pace, report));
        if is_new {
            self.send_report(now, from);
        }
        if self.role == Role::Leading && self.zab.quorum().is_voter(from) {
            self.bound_clock();
            if loses_frames {
                self.check_requests(now.time);
            }
        }
    }

    fn send_report(&mut self, now: Now, to: ServerId) {
        // An earlier release warns about any message of a server that is no member.
        let is_member = !self.is_removed && self.health.next_check.is_some();
        let Some(ensemble) = self.zab.ensemble().filter(|_| is_member) else { return };
        let Health { pace, contacts, failures, .. } = &self.health;
        let contact = contacts.get(&to).filter(|contact| contact.is_heard(now.time));
        let report = Report {
            ensemble,
            state: self.state(),
            epoch: self.zab.current_epoch(),
            timeout: pace.timeout,
            sent: now.time,
            wall: now.wall,
            echo: contact.map(|contact| (contact.report.sent, now.time.since(contact.arrived))),
            loses_frames: contact.is_some_and(Contact::loses_probes),
            may_lead: self.zab.quorum().weight(self.server) > 0 && !failures.is_cooling_down(now.time),
            links: (self.role == Role::Following && self.zab.leader() == Some(to))
                .then(|| self.links(now.time)),
        };
        self.send_health(to, &HealthMessage::Report(report));
    }

    /// While requests do not arrive, tries frames of their size with each voter. That shows which end of the link is at fault.
    fn send_probes(&mut self, now: Time) {
        let contacts = &mut self.health.contacts;
        if self.zab.leader().and_then(|leader| contacts.get(&leader)).is_some_and(Contact::has_passed_trial) {
            self.zab.forget_lost_requests();
            contacts.values_mut().for_each(Contact::end_trial);
        }
        let len = self.zab.undelivered(now);
        let mut due = Vec::new();
        for (server, contact) in contacts {
            if contact.try_frames(now, len.filter(|_| self.zab.quorum().is_voter(*server))) {
                due.extend(len.map(|len| (*server, len)));
            }
        }
        due.into_iter().for_each(|(voter, len)| self.send_health(voter, &HealthMessage::probe(len)));
    }

    fn send_health(&mut self, to: ServerId, message: &HealthMessage) {
        self.notices.extend(message.wrap().map(|message| Notice::Health { to, message }));
    }

    /// Updates what depends on the reports and on the failures.
    fn adapt(&mut self, now: Time) {
        let is_measured = |voter| voter == self.server || self.health.contacts.contains_key(&voter);
        let failures = (self.founding.has_served && self.zab.quorum().is_reached(is_measured))
            .then(|| self.health.failures.count());
        self.zab.set_patience(Patience { round_trip: self.longest_round_trip(now), failures });
        self.bound_clock();
    }

    /// Returns the longest round trip to the voters that answer, or the longest last one if none does.
    fn longest_round_trip(&self, now: Time) -> Duration {
        let voters = self.zab.quorum().voters().filter_map(|voter| self.health.contacts.get(&voter));
        let (_, longest) =
            voters.map(|voter| (voter.answers(now), voter.round_trip)).max().unwrap_or_default();
        longest.min(self.health.pace.timeout)
    }

    /// Returns the members that this server reaches, including itself.
    fn links(&self, now: Time) -> Links {
        let reached = self.health.contacts.iter().filter(|(_, contact)| contact.is_reached(now));
        reached
            .map(|(server, contact)| (*server, contact.delay))
            .chain([(self.server, Duration::ZERO)])
            .collect()
    }

    fn state(&self) -> State {
        match self.role {
            Role::Looking => State::Looking,
            _ if !self.is_serving => State::Joining,
            Role::Leading => State::Leading,
            Role::Following | Role::Observing => State::Following,
        }
    }
}
