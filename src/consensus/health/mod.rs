//! Keeps a server that half works from stopping a healthy majority. `docs/internals/health.md` has the rules.
//!
//! Each voter exchanges reports with each other member. They only decide who leads, who serves, and when. So a wrong or missing
//! report can cost time, but never safety.
//!
//! | file | contents |
//! |---|---|
//! | `message`, `contact` | the reports and probes; what they show about one member |
//! | `link` | the measure of a link |
//! | `state` | what a server keeps |
//! | `failures` | this server's recent failures, and its cool-down |
//! | `sitting_out` | whether this server steps down, and sits out |
//! | `giving_way` | whether another voter should lead |
//! | `clocks` | the time of transactions |

mod clocks;
mod contact;
mod failures;
mod giving_way;
mod link;
mod message;
mod sitting_out;
mod state;
#[cfg(test)]
pub(super) mod tests;

use std::time::Duration;

use crate::types::{Now, ServerId, Time};
use crate::zab::{Patience, StepDownReason, ZabMessage};

use super::{EnsembleProblem, Notice, Protocol, Role};
use contact::{Contact, smooth};
use link::Grade;
use message::{DOUBTFUL, HealthMessage, Links, Measure, Report, State};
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
        if !self.is_member(from) || from == self.server {
            return;
        }
        match (HealthMessage::inside(message), self.health.contacts.get_mut(&from)) {
            (Some(HealthMessage::Report(report)), _) => self.handle_report(now, from, report),
            (Some(HealthMessage::Probe { number: 0, filling }), _) => {
                self.send_health(from, &HealthMessage::ProbeArrived(filling.len()));
            }
            (Some(HealthMessage::Probe { number, .. }), Some(contact)) => {
                contact.link.record_probe(now.time, number)
            }
            (Some(HealthMessage::ProbeArrived(len)), Some(contact)) => contact.link.record_arrival(len),
            _ => {}
        }
    }

    /// Returns whether this server's writes do not reach its leader. It must not keep the sessions of its clients alive then.
    pub(crate) fn loses_writes(&self) -> bool {
        let leader = self.zab.leader().and_then(|leader| self.health.contacts.get(&leader));
        leader.is_some_and(|leader| leader.link.loses_large_frames())
    }

    /// Returns the problem of the link to the leader, if it loses large frames in either direction.
    pub(crate) fn leader_link_problem(&self, now: Time) -> Option<EnsembleProblem> {
        let leader = self.zab.leader()?;
        if self.loses_writes() {
            return Some(EnsembleProblem::LargeFramesLost { from: self.server, to: leader });
        }
        let contact = self.health.contacts.get(&leader)?;
        let misses_entries = contact.is_heard(now) && contact.report.loses_frames;
        misses_entries.then_some(EnsembleProblem::LargeFramesLost { from: leader, to: self.server })
    }

    /// Returns the conditions that an operator has to end.
    pub(crate) fn problems(&self, now: Time) -> Vec<EnsembleProblem> {
        let (server, contacts) = (self.server, &self.health.contacts);
        let mut problems = Vec::from_iter(self.founding_problem(now));
        problems.extend(self.leader_link_problem(now).or_else(|| {
            // A learner reports the frames that it misses. Its leader may be healthy.
            if self.role == Role::Leading {
                return None;
            }
            let (to, _) =
                contacts.iter().find(|(_, other)| other.answers(now) && other.link.loses_large_frames())?;
            Some(EnsembleProblem::LargeFramesLost { from: server, to: *to })
        }));
        let leads = |contact: &Contact| contact.report.state == State::Leading && contact.is_heard(now);
        if let Some(cause) = self.health.failures.cause()
            && (self.is_serving || contacts.values().any(leads))
        {
            problems.push(EnsembleProblem::CannotLead { server, cause });
        }
        problems.extend(self.link_problems());
        problems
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
        let before = self.health.contacts.remove(&from);
        // The other end hears at once that the link has begun or ceased to work.
        let news =
            |contact: &Contact| (contact.report.echo.is_some(), contact.link.grade(now.time) == Grade::Down);
        let known = before.as_ref().map(news);
        let contact = Contact::new(before, now.time, self.health.pace, report);
        let has_news = known != Some(news(&contact));
        self.health.contacts.insert(from, contact);
        if has_news {
            self.send_report(now, from);
        }
        if self.role == Role::Leading && self.zab.quorum().is_voter(from) {
            self.bound_clock();
            self.step_down_if_outdone(now.time);
        }
    }

    fn send_report(&mut self, now: Now, to: ServerId) {
        // An earlier release warns about any message of a server that is no member.
        let is_member = !self.is_removed && self.health.next_check.is_some();
        let Some(ensemble) = self.zab.ensemble().filter(|_| is_member) else { return };
        let Health { pace, contacts, failures, .. } = &self.health;
        let contact = contacts.get(&to).filter(|contact| contact.is_heard(now.time));
        let link = contacts.get(&to).map(|contact| &contact.link);
        let report = Report {
            ensemble,
            state: self.state(),
            epoch: self.zab.current_epoch(),
            timeout: pace.timeout,
            sent: now.time,
            wall: now.wall,
            echo: contact.map(|contact| (contact.report.sent, now.time.since(contact.arrived))),
            loses_frames: contact.is_some_and(|contact| contact.link.loses_large_frames()),
            may_lead: self.zab.quorum().weight(self.server) > 0 && !failures.is_cooling_down(now.time),
            links: (self.role == Role::Following && self.zab.leader() == Some(to))
                .then(|| self.reported_links(now.time)),
            measure: Some(Measure {
                received: link.map_or(0, |link| link.received()),
                link: link.map_or(Grade::Clean, |link| link.grade(now.time)),
                quorum: self.quorum_without(now.time, to),
            }),
        };
        self.send_health(to, &HealthMessage::Report(report));
    }

    fn send_probes(&mut self, now: Time) {
        let undelivered = self.zab.take_undelivered();
        let mut probes = Vec::new();
        for (member, contact) in &mut self.health.contacts {
            if let Some(len) = undelivered.get(member) {
                contact.link.suspect(*len);
            }
            let is_synced = || self.zab.learners().any(|learner| learner.server == *member && learner.synced);
            if contact.link.has_suspect() && is_synced() {
                // The frames themselves have arrived. Their size was only an estimate.
                contact.link.record_arrival(usize::MAX);
            }
            // A learner's backlog consists of the overdue requests, which have had their time.
            let is_overdue = contact.link.has_suspect() && self.role != Role::Leading;
            let backlog = if is_overdue { 0 } else { self.zab.backlog(*member) };
            probes.extend(contact.next_probe(now, backlog).map(|probe| (*member, probe)));
        }
        for (member, probe) in probes {
            self.send_health(member, &HealthMessage::probe(probe));
        }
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

    /// Returns the members whose links are not bad, and this server itself.
    fn links(&self, now: Time) -> Links {
        let reached = self.health.contacts.iter().filter(|(_, contact)| !contact.grade(now).is_bad());
        reached
            .map(|(server, contact)| (*server, contact.delay))
            .chain([(self.server, Duration::ZERO)])
            .collect()
    }

    /// Returns the [links](Self::links), with a mark on those that are not clean.
    fn reported_links(&self, now: Time) -> Links {
        let mut links = self.links(now);
        let doubtful =
            self.health.contacts.iter().filter(|(_, contact)| contact.grade(now) == Grade::Doubtful);
        links.extend(doubtful.map(|(member, _)| (*member, DOUBTFUL)));
        links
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
