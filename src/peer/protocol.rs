//! Connects the election and ZAB with the rest of the peer: passes on messages, carries out their outputs, and changes
//! the role.

use std::time::Duration;

use crate::codec;
use crate::election::{ElectionOutput, Notification, Vote};
use crate::types::{EnsembleId, Epoch, Now, ServerId, Time, Zxid};
use crate::zab::{JoinRefusal, StepDownReason, ZabEvent, ZabOutput};

use super::leader::Leader;
use super::leader_messages::{LeaderRequest, UrgentReply};
use super::{Halt, LearnerLag, Message, Output, Peer, PeerEvent, Role, UnsupportedLevel};

/// The minimum time between two warnings about the same server, if it is unknown or belongs to another ensemble.
const REPORT_INTERVAL: Duration = Duration::from_secs(60);

impl Peer {
    pub(super) fn handle_message(&mut self, from: ServerId, message: Message) {
        if !self.screen_message(from, &message) {
            return;
        }
        match message {
            Message::Election { ensemble, notification, .. } => {
                let is_heeded = self.record_claim(from, ensemble, &notification);
                let foreign = self.own_claim().zip(ensemble).filter(|_| self.is_foreign(ensemble));
                if let Some((own, other)) = foreign {
                    self.election.forget(self.core.now.time, from);
                    self.report_other_ensemble(from, own, other);
                }
                if foreign.is_some() || !is_heeded {
                    if notification.wants_answer {
                        self.election.send_vote(from);
                    }
                    return;
                }
                if let Some(candidate) = notification.candidate {
                    self.core.zab.handle_candidate(self.core.now.time, from, candidate.epoch);
                }
                self.election.handle_notification(self.core.now.time, from, notification);
            }
            Message::Members { version, members } => self.handle_members(version, members),
            Message::Zab(message) => {
                self.core.zab.set_feature_level(self.core.state.feature_level);
                self.core.zab.handle_message(self.core.now.time, from, message);
            }
        }
    }

    /// Runs all components until none has more to do, or until the step reaches its work limit. Then starts the next write
    /// to the log.
    pub(super) fn run_components(&mut self) {
        loop {
            self.request_read_index();
            if self.clients.heartbeats_due().is_some_and(|due| due <= self.core.now.time) {
                self.report_heartbeats();
            }
            let mut idle = !self.handle_next_expensive();
            if let Some(leader) = &mut self.leader {
                idle &= !leader.continue_member_change(&mut self.core);
                self.send_replies();
            }
            while let Some(output) = self.election.poll_output() {
                idle = false;
                self.handle_election_output(output);
            }
            while !self.replica.apply_queue.is_step_full(&self.core)
                && let Some(output) = self.poll_zab()
            {
                idle = false;
                self.handle_zab_output(output);
            }
            // Held transactions are applied last, because the other servers do not wait for them.
            idle &= !self.apply_some_held();
            idle &= !self.begin_election();
            if self.halted || idle && !self.hand_over_without_vote() {
                break;
            }
        }
        if !self.halted {
            let is_establishing = self.role == Role::Leading && !self.is_serving();
            let result = self.replica.save_snapshot(&mut self.core, is_establishing);
            self.halt_on_error(result);
        }
        if let Some((id, batch)) = self.replica.persist_queue.next_batch() {
            self.core.emit(Output::Persist { id, batch });
        }
    }

    /// Returns the next output of ZAB. A leader accepts requests of other servers only while it has capacity for them.
    fn poll_zab(&mut self) -> Option<ZabOutput> {
        let is_full = self.leader.as_ref().is_some_and(|leader| !leader.has_capacity(&self.core, false));
        self.core.zab.hold_requests(is_full);
        // Entries that cannot be applied now stay in ZAB, where flow control limits their number.
        self.core.zab.poll(!self.clients.has_pending_events())
    }

    /// Hands the leadership over if this leader no longer has voting weight after a membership change. Returns whether
    /// it did.
    fn hand_over_without_vote(&mut self) -> bool {
        let is_over = self.leader.is_some()
            && !self.clients.has_pending_events()
            && self.core.members.next.is_none()
            && self.core.zab.quorum().weight(self.core.config.server) == 0;
        let successor = if is_over { self.core.zab.hand_over(self.core.now.time) } else { None };
        if let Some(successor) = successor {
            self.stop_serving();
            self.appoint(successor);
        }
        successor.is_some()
    }

    /// Follows the successor that the previous leader has named, or leads if this server is the successor. Asks for an
    /// election instead if the successor is unknown, or if this server was removed.
    fn appoint(&mut self, leader: ServerId) {
        if self.core.members.known.member(leader).is_none()
            || self.core.members.is_removed(self.core.config.server)
        {
            self.wants_election = true;
            return self.set_role(Role::Looking, None, "the leader has ended its leadership");
        }
        let epoch = self.core.zab.current_epoch();
        self.election.set_quorum(self.core.zab.quorum().clone());
        self.election.appoint(Vote { epoch, zxid: Zxid::new(epoch, 0), sid: leader });
    }

    /// Gives up the role permanently, because the host stops the server.
    pub(super) fn step_down(&mut self) {
        if self.core.zab.hand_over(self.core.now.time).is_none() {
            self.core.zab.step_down(self.core.now.time);
        }
        self.stop_serving();
        self.election.stop();
        self.wants_election = false;
        if self.role != Role::Looking {
            self.set_role(Role::Looking, None, "the server is stopping");
        }
    }

    /// Starts a pending election once the whole log is durable, because the server's vote contains its last zxid. Returns
    /// whether an election was started.
    ///
    /// The election also waits for reads of the log to finish. Otherwise a leader that stepped down because of a hung
    /// read would be elected again.
    pub(super) fn begin_election(&mut self) -> bool {
        if !self.wants_election || !self.core.zab.is_settled() || self.core.zab.is_reading_log() {
            return false;
        }
        self.wants_election = false;
        self.election.set_quorum(self.core.zab.quorum().clone());
        self.election.restrain(self.restraint());
        self.election.start(self.core.now.time, self.candidate());
        true
    }

    pub(super) fn send_notification(&mut self, to: ServerId, notification: Notification) {
        let (ensemble, members) = (self.own_claim(), self.core.members.version);
        let message = Message::Election { ensemble, members, notification };
        self.core.emit(Output::Send { to, lane: message.lane(), message });
    }

    fn handle_election_output(&mut self, output: ElectionOutput) {
        match output {
            ElectionOutput::Send { to, notification } => self.send_notification(to, notification),
            ElectionOutput::Started { round } => self.core.event(PeerEvent::ElectionStarted { round }),
            ElectionOutput::VoteChanged { vote, proposed_by } => {
                let Vote { epoch, zxid, sid } = vote;
                self.core.event(PeerEvent::VoteChanged { candidate: sid, epoch, zxid, proposed_by });
            }
            ElectionOutput::Decided { leader, round } => {
                self.core.event(PeerEvent::Elected { leader, round });
                let now = self.core.now.time;
                self.replica.forget_transfer();
                if leader == self.core.config.server {
                    self.lead();
                    self.set_role(Role::Leading, Some(leader), "elected");
                } else {
                    self.core.zab.follow(now, leader);
                    self.set_role(self.learner_role(), Some(leader), "a leader was found");
                }
            }
        }
    }

    fn handle_zab_output(&mut self, output: ZabOutput) {
        match output {
            ZabOutput::Persist { ticket, op } => self.replica.persist_queue.push(ticket, op),
            ZabOutput::Send { to, lane, message } => {
                self.core.emit(Output::Send { to, lane, message: Message::Zab(message) });
            }
            ZabOutput::Deliver { zxid, payload } => self.deliver(zxid, payload),
            ZabOutput::ReadLog { after, limit } => self.core.emit(Output::ReadLog { after, limit }),
            ZabOutput::ReadSnapshot { learner, zxid, offset, limit } => {
                self.core.emit(Output::ReadSnapshot { learner, zxid, offset, limit });
            }
            ZabOutput::SnapshotNeeded { at_least } => {
                if self.replica.request_snapshot(at_least) {
                    self.compare_states();
                }
            }
            ZabOutput::SaveChunk(chunk) => self.replica.receive_snapshot(&mut self.core, chunk),
            ZabOutput::Forwarded { from, payload } => {
                match codec::decode_shared::<LeaderRequest>(payload) {
                    Ok(request) => self.handle_leader_request(from, request),
                    Err(error) => {
                        // Later requests on this link wait for the answer to this one. So the link has to be reset.
                        let what = format!("a request that cannot be decoded: {error}");
                        self.core.zab.reject(self.core.now.time, from, what);
                    }
                }
            }
            ZabOutput::RepliedUrgent { payload } => match codec::decode(&payload) {
                Ok(UrgentReply::Heartbeats(ack)) => self.answer_heartbeats(&ack),
                Err(error) => {
                    if let Some(leader) = self.core.zab.leader() {
                        self.report_misbehaviour(leader, format!("a reply that cannot be decoded: {error}"));
                    }
                }
            },
            ZabOutput::Replied { payload } => match codec::decode(&payload) {
                Ok(reply) => {
                    self.leader_replies.push_back(reply);
                    self.handle_leader_replies();
                }
                Err(error) => {
                    if let Some(leader) = self.core.zab.leader() {
                        let what = format!("a reply that cannot be decoded: {error}");
                        self.core.zab.reject(self.core.now.time, leader, what);
                    }
                }
            },
            ZabOutput::Established { epoch } => {
                self.replica.forget_transfer();
                self.update_vote(self.core.config.server, epoch);
                // If an established leader begins its next epoch, its state is kept.
                let leader = self.leader.get_or_insert_with(|| Leader::new(&self.core));
                let waiting = leader.take_awaiting_epoch();
                self.serve(epoch);
                for (from, request) in waiting {
                    self.handle_leader_request(from, request);
                }
            }
            ZabOutput::Synced { epoch } => {
                self.replica.forget_transfer();
                if let Some(leader) = self.core.zab.leader() {
                    self.update_vote(leader, epoch);
                }
                self.update_role();
                self.serve(epoch);
            }
            ZabOutput::LinkLost => self.stop_serving(),
            ZabOutput::Confirmed(confirmation) => self.handle_confirmation(confirmation),
            ZabOutput::SteppedDown { reason: StepDownReason::Conflict(conflict) } => {
                self.halt(Halt::Conflict(conflict));
            }
            // Another election cannot help. A single voter would win it at once, and so never end this step.
            ZabOutput::SteppedDown { reason: StepDownReason::EpochsExhausted } => {
                self.halt(Halt::EpochsExhausted);
            }
            // The ensemble's feature level never decreases, so this server cannot join any leader.
            ZabOutput::SteppedDown { reason: StepDownReason::Refused(JoinRefusal::FeatureLevel(level)) }
                if level > self.core.config.levels.highest =>
            {
                self.halt(Halt::FeatureLevel(UnsupportedLevel { level, supported: self.core.config.levels }));
            }
            ZabOutput::SteppedDown { reason: StepDownReason::HandedOver(successor) } => {
                self.finish_serving();
                self.appoint(successor);
            }
            ZabOutput::SteppedDown { reason } => {
                if reason == StepDownReason::DiskHangs {
                    self.core.event(PeerEvent::DiskHangs);
                }
                self.finish_serving();
                // The next election starts once the disk is idle. That can take long if the disk hangs.
                self.election.stop();
                self.wants_election = true;
                self.set_role(Role::Looking, None, &reason.to_string());
            }
            ZabOutput::Event(event) => self.handle_zab_event(event),
        }
    }

    /// Stops serving after the role has ended. Clients still get the answers to the committed writes that this step can
    /// apply within its work limit. Applying more than that would delay the election.
    fn finish_serving(&mut self) {
        while !self.replica.apply_queue.is_step_full(&self.core)
            && let Some(delivery) = self.core.zab.poll_delivery()
        {
            self.handle_zab_output(delivery);
        }
        self.apply_some_held();
        self.stop_serving();
    }

    fn handle_zab_event(&mut self, event: ZabEvent) {
        match event {
            ZabEvent::LearnerSync { learner, mode } => {
                if let Some(leader) = &mut self.leader {
                    // The learner reports again if its disk is still full.
                    leader.record_disk_full(learner, false);
                }
                self.core.event(PeerEvent::LearnerSync { learner, mode });
            }
            ZabEvent::RolledBack { from, to } => self.core.event(PeerEvent::RolledBack { to, from }),
            ZabEvent::Conflict(conflict) => self.core.event(PeerEvent::Conflict(conflict)),
            ZabEvent::NewVoters(voters) => self.core.event(PeerEvent::NewVoters { voters }),
            ZabEvent::BecameStandalone(previous) => self.core.event(PeerEvent::BecameStandalone { previous }),
            ZabEvent::PeerLostWrites { peer, tip, acknowledged } => {
                self.core.event(PeerEvent::PeerLostWrites { peer, tip, acknowledged });
            }
            ZabEvent::LinkReset { peer, reason } => self.core.event(PeerEvent::LinkReset { peer, reason }),
            ZabEvent::Misbehaved { peer, what } => self.report_misbehaviour(peer, what),
        }
    }

    /// Sets the vote for the leader of this epoch. All servers that follow this leader send the same vote (SCN-29).
    fn update_vote(&mut self, leader: ServerId, epoch: Epoch) {
        self.election.set_quorum(self.core.zab.quorum().clone());
        self.election.update_vote(Vote { epoch, zxid: Zxid::new(epoch, 0), sid: leader });
    }

    /// Updates the role of a learner that has gained or lost its vote.
    pub(super) fn update_role(&mut self) {
        let role = self.learner_role();
        if matches!(self.role, Role::Following | Role::Observing) && self.role != role {
            self.set_role(role, self.core.zab.leader(), "it gained or lost its right to vote");
        }
    }

    fn learner_role(&self) -> Role {
        if self.core.zab.is_voter() { Role::Following } else { Role::Observing }
    }

    fn set_role(&mut self, role: Role, leader: Option<ServerId>, reason: &str) {
        if role == Role::Looking {
            self.looking_since = self.core.now.time;
        } else {
            // Only clients with read-only sessions are left. Disconnect them, so that they can open regular sessions.
            self.clients.close_all(&mut self.core);
        }
        self.role = role;
        self.core.event(PeerEvent::RoleChanged { role, leader, reason: reason.to_owned() });
    }

    /// Reports that `peer` has the history of another ensemble. Repeated messages are reported only once per interval.
    fn report_other_ensemble(&mut self, peer: ServerId, own: EnsembleId, other: EnsembleId) {
        if self.is_report_due(peer) {
            self.core.event(PeerEvent::OtherEnsemble { peer, own, other });
        }
    }

    /// Returns whether `peer` may be reported again, and starts the next interval if so.
    pub(super) fn is_report_due(&mut self, peer: ServerId) -> bool {
        let now = self.core.now.time;
        let next = self.next_reports.entry(peer).or_insert(Time::ZERO);
        let is_due = *next <= now;
        if is_due {
            *next = now + REPORT_INTERVAL;
        }
        is_due
    }

    fn report_misbehaviour(&mut self, peer: ServerId, what: String) {
        self.core.event(PeerEvent::PeerMisbehaved { peer, what });
    }

    pub(super) fn learner_lags(&self, now: Now) -> Vec<LearnerLag> {
        self.core
            .zab
            .learners()
            .map(|learner| LearnerLag {
                server: learner.server,
                voting: learner.voting,
                synced: learner.synced,
                acknowledged: learner.acknowledged,
                silent_for: now.time.since(learner.last_heard),
            })
            .collect()
    }
}
