//! A `Consensus` whose storage is read: passes inputs to the protocol, and turns its results into outputs.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use bytes::Bytes;

use crate::load::{Load, Window, limits};
use crate::types::{Lane, Now, ServerId, Time, VoterList, Zxid};
use crate::zab::{ForwardError, MAX_PAYLOAD_LEN, ZabOutput};

use super::health::is_about_health;
use super::io::Content;
use super::logging::Logger;
use super::protocol::{Fatal, Notice, Notices, Protocol};
use super::snapshots::Snapshots;
use super::voter_request::{Presence, Verdict, VoterRequest};
use super::{
    ConsensusConfig, ConsensusError, ConsensusInput, ConsensusMessage, ConsensusOutput, ProposalError, Role,
    StorageDone, StorageTask,
};

type Outputs = VecDeque<ConsensusOutput>;

#[derive(Debug)]
pub(super) struct Running {
    pub(super) protocol: Protocol,
    notices: Notices,
    logger: Logger,
    server: ServerId,
    sync_timeout: Duration,
    now: Now,
    snapshots: Snapshots,
    /// The leader's proposals that are not delivered yet.
    proposed: Window<Zxid>,
    /// Proposals that have reached the leader while it begins its next epoch.
    awaiting_epoch: VecDeque<Bytes>,
    voter_request: Option<VoterRequest>,
}

impl Running {
    pub(super) fn new(config: &ConsensusConfig, mut protocol: Protocol, replayed: u64, now: Now) -> Self {
        protocol.set_members(with_voters(&protocol, config.members()), &[]);
        protocol.start(now.time);
        Self {
            protocol,
            notices: Notices::default(),
            logger: Logger::new(config.server),
            server: config.server,
            sync_timeout: config.sync_timeout,
            now,
            snapshots: Snapshots::new(config.snapshot_every, replayed),
            proposed: Window::default(),
            awaiting_epoch: VecDeque::new(),
            voter_request: None,
        }
    }

    pub(super) fn handle_input(&mut self, now: Now, input: ConsensusInput, outputs: &mut Outputs) {
        self.now = now;
        let protocol = &mut self.protocol;
        let now = now.time;
        match input {
            ConsensusInput::Message { from, message } => self.handle_message(from, message.0, outputs),
            ConsensusInput::Stored(StorageDone::Written(id)) => protocol.handle_persisted(now, id),
            ConsensusInput::Stored(StorageDone::LogRead { after, entries }) => {
                protocol.handle_log_read(now, after, entries);
            }
            ConsensusInput::Stored(StorageDone::SnapshotRead { learner, chunk }) => {
                protocol.handle_snapshot_read(now, learner, chunk);
            }
            ConsensusInput::Stored(StorageDone::SnapshotSaved { zxid, offset, is_saved }) => {
                self.snapshots.handle_saved(now, protocol, (zxid, offset), is_saved, outputs);
            }
            ConsensusInput::Stored(
                StorageDone::RecordsRead { .. }
                | StorageDone::AcknowledgedSaved
                | StorageDone::LastStopSaved(_),
            ) => {}
            ConsensusInput::Snapshot { zxid, state } => self.snapshots.handle_state(zxid, &state),
            ConsensusInput::PeerGone(peer) => protocol.handle_peer_gone(now, peer),
            ConsensusInput::SetMembers(members) => {
                let members = with_voters(protocol, members);
                protocol.set_removed(!members.contains(&self.server));
                protocol.set_members(members, &[]);
            }
            ConsensusInput::ChangeVoters(voters) => self.request_voters(voters),
            ConsensusInput::Stop => {
                protocol.stop(now, &mut self.notices);
                self.stop_serving(outputs);
            }
        }
    }

    fn handle_message(&mut self, from: ServerId, message: Content, outputs: &mut Outputs) {
        let protocol = &mut self.protocol;
        let now = self.now.time;
        match message {
            _ if from == self.server => {}
            Content::Vote { notification, .. } if notification.wants_answer && !protocol.is_member(from) => {
                let (ensemble, notification) = protocol.answer_for_outsider(false);
                self.handle_notice(Notice::Vote { to: from, ensemble, notification }, outputs);
            }
            _ if !protocol.is_member(from) => {}
            Content::Vote { ensemble, notification } => {
                protocol.handle_vote(now, from, ensemble, notification, &mut self.notices)
            }
            Content::Zab(message) if is_about_health(&message) => {
                protocol.handle_health(self.now, from, &message, &mut self.notices)
            }
            Content::Zab(message) => protocol.handle_zab_message(now, from, message),
        }
    }

    pub(super) fn handle_timeout(&mut self, now: Now) {
        self.now = now;
        self.protocol.handle_timeout(now.time, &mut self.notices);
        self.protocol.probe_absent_servers(now.time, &mut self.notices);
        self.logger.missing_voters(self.protocol.missing_voters());
    }

    pub(super) fn poll_timeout(&self) -> Option<Time> {
        Time::earliest([self.protocol.poll_timeout(), self.protocol.next_probe()])
    }

    pub(super) fn propose(&mut self, payload: Bytes) -> Result<(), ProposalError> {
        match self.protocol.role() {
            _ if !self.protocol.is_serving() => Err(ProposalError::NotServing),
            Role::Leading if self.is_full() => Err(ProposalError::Busy),
            Role::Leading => {
                self.append(payload);
                Ok(())
            }
            _ => self.protocol.forward(payload).map_err(|error| match error {
                ForwardError::NotSynced => ProposalError::NotServing,
                ForwardError::Full => ProposalError::Busy,
            }),
        }
    }

    /// Works until there is an output, or nothing more to do.
    pub(super) fn advance(&mut self, outputs: &mut Outputs) -> Result<(), ConsensusError> {
        let now = self.now.time;
        while outputs.is_empty() {
            self.protocol.hold_requests(self.is_full());
            if let Some(notice) = self.notices.pop() {
                self.handle_notice(notice, outputs);
            } else if self.protocol.advance_election(self.now, &mut self.notices) {
            } else if let Some(output) = self.protocol.poll_zab(true) {
                self.handle_zab_output(output, outputs)?;
            } else if let Some((id, batch)) = self.protocol.next_batch() {
                outputs.push_back(ConsensusOutput::Store(StorageTask::Write { id, batch }));
            } else if let Some(output) = self.snapshots.poll(now, &mut self.protocol) {
                outputs.push_back(output);
            } else if let Some(task) = self.protocol.poll_acknowledged(now) {
                outputs.push_back(ConsensusOutput::Store(task));
            } else if !self.protocol.begin_election(now)
                && !self.follow_voters(outputs)
                && !self.start_voter_change()
            {
                break;
            }
        }
        Ok(())
    }

    fn handle_notice(&mut self, notice: Notice, outputs: &mut Outputs) {
        match notice {
            Notice::Vote { to, ensemble, notification } => {
                let message = ConsensusMessage(Content::Vote { ensemble, notification });
                outputs.push_back(ConsensusOutput::Send { to, lane: Lane::Urgent, message });
            }
            Notice::Health { to, message } => {
                let lane = message.lane();
                let message = ConsensusMessage(Content::Zab(message));
                outputs.push_back(ConsensusOutput::Send { to, lane, message });
            }
            Notice::Elected { .. } => self.snapshots.forget_transfer(),
            other => self.logger.notice(&other),
        }
    }

    fn handle_zab_output(&mut self, output: ZabOutput, outputs: &mut Outputs) -> Result<(), ConsensusError> {
        let now = self.now.time;
        match output {
            ZabOutput::Persist { id: ticket, op } => self.protocol.write(ticket, op),
            ZabOutput::Send { to, lane, message } => {
                let message = ConsensusMessage(Content::Zab(message));
                outputs.push_back(ConsensusOutput::Send { to, lane, message });
            }
            ZabOutput::Deliver { zxid, payload } => {
                self.proposed.pop_if(|proposed| *proposed == zxid);
                self.snapshots.count_delivery();
                outputs.push_back(ConsensusOutput::Deliver { zxid, payload });
            }
            ZabOutput::ReadLog { after, limit } => {
                outputs.push_back(ConsensusOutput::Store(StorageTask::ReadLog { after, limit }));
            }
            ZabOutput::ReadSnapshot { learner, zxid, offset, limit } => {
                let read = StorageTask::ReadSnapshot { learner, zxid, offset, limit };
                outputs.push_back(ConsensusOutput::Store(read));
            }
            ZabOutput::SnapshotNeeded { at_least } => self.snapshots.need(at_least),
            ZabOutput::SaveChunk(chunk) => self.snapshots.receive(chunk),
            ZabOutput::Forwarded { from, payload } if payload.len() > MAX_PAYLOAD_LEN => {
                self.protocol.reject(now, from, "a proposal that is too large".to_owned());
            }
            ZabOutput::Forwarded { payload, .. } => self.append(payload),
            ZabOutput::Established { epoch } | ZabOutput::Synced { epoch } => {
                self.snapshots.forget_transfer();
                self.protocol.begin_serving(now, epoch, &mut self.notices);
                for payload in std::mem::take(&mut self.awaiting_epoch) {
                    self.append(payload);
                }
                outputs.push_back(ConsensusOutput::Serving { epoch });
            }
            ZabOutput::LinkLost => self.stop_serving(outputs),
            ZabOutput::SteppedDown { reason } => {
                self.stop_serving(outputs);
                match self.protocol.fatal(reason) {
                    Some(Fatal::Conflict(conflict)) => return Err(ConsensusError::Conflict(conflict)),
                    Some(Fatal::EpochsExhausted) => return Err(ConsensusError::EpochsExhausted),
                    Some(Fatal::FeatureLevel(level)) => return Err(ConsensusError::FeatureLevel(level)),
                    None => self.protocol.find_leader(now, reason, &mut self.notices),
                }
            }
            ZabOutput::Replied { .. } | ZabOutput::RepliedUrgent { .. } | ZabOutput::Confirmed(_) => {}
            ZabOutput::Event(event) => self.logger.event(&event),
        }
        Ok(())
    }

    /// Accepts a valid request for new voters, if this server leads and no change is in progress.
    fn request_voters(&mut self, voters: VoterList) {
        let has_weight = voters.iter().any(|voter| voter.weight > 0);
        let zab = self.protocol.zab();
        // A waiting request can also be replaced while the leader is between two epochs.
        let may_change =
            self.voter_request.is_some() || (zab.is_established() && zab.membership().previous.is_none());
        if may_change && has_weight && self.are_members(&voters) {
            self.voter_request = Some(VoterRequest::new(voters, self.now.time, self.sync_timeout));
            self.start_voter_change();
        }
    }

    /// Passes the requested voters to ZAB once a quorum of them is synced. Returns whether it did.
    fn start_voter_change(&mut self) -> bool {
        let Some(mut request) = self.voter_request.take_if(|_| self.protocol.zab().is_established()) else {
            return false;
        };
        if !self.are_members(request.voters()) {
            return false;
        }
        match request.verdict(self.now.time, |server| self.presence(server)) {
            Verdict::Start => {
                self.protocol.change_voters(self.now.time, request.voters().clone());
                return true;
            }
            Verdict::Wait => self.voter_request = Some(request),
            Verdict::Forget => {}
        }
        false
    }

    fn are_members(&self, voters: &VoterList) -> bool {
        voters.iter().all(|voter| self.protocol.is_member(voter.server))
    }

    fn presence(&self, server: ServerId) -> Presence {
        if server == self.server {
            return Presence::Synced;
        }
        match self.protocol.zab().learners().find(|learner| learner.server == server) {
            Some(learner) if learner.synced => Presence::Synced,
            Some(_) => Presence::Connected,
            None => Presence::Absent,
        }
    }

    /// Adapts the role to a change of the voters. Returns whether this server has handed its leadership over.
    fn follow_voters(&mut self, outputs: &mut Outputs) -> bool {
        let protocol = &mut self.protocol;
        let now = self.now.time;
        protocol.update_role(now, &mut self.notices);
        let is_settled = protocol.zab().membership().previous.is_none() && self.proposed.is_empty();
        let Some(reason) = is_settled.then(|| protocol.hand_over_if_due(now)).flatten() else {
            return false;
        };
        self.stop_serving(outputs);
        self.protocol.find_leader(now, reason, &mut self.notices);
        true
    }

    /// Adds a proposal to the leader's log, or keeps it for the next epoch.
    fn append(&mut self, payload: Bytes) {
        if !self.awaiting_epoch.is_empty() || self.protocol.zab().next_zxid().is_none() {
            return self.awaiting_epoch.push_back(payload);
        }
        let load = Load::one(payload.len());
        if let Ok(zxid) = self.protocol.propose(payload) {
            self.proposed.push(zxid, load);
        }
    }

    /// Returns whether a leader takes no further proposals for now.
    fn is_full(&self) -> bool {
        let zab = self.protocol.zab();
        let is_leaving = !self.proposed.is_empty()
            && (zab.quorum().weight(self.server) == 0 || self.protocol.wants_to_give_way());
        is_leaving || !self.awaiting_epoch.is_empty() || self.proposed.load().reaches(limits::PROPOSALS)
    }

    fn stop_serving(&mut self, outputs: &mut Outputs) {
        (self.proposed, self.awaiting_epoch) = Default::default();
        self.voter_request = None;
        if self.protocol.end_serving() {
            outputs.push_back(ConsensusOutput::NotServing);
        }
    }
}

/// Adds the voters in effect, without which there might be no quorum.
fn with_voters(protocol: &Protocol, mut members: BTreeSet<ServerId>) -> BTreeSet<ServerId> {
    members.extend(protocol.zab().quorum().voters());
    members
}
