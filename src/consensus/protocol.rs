//! Wires four state machines together: the election, ZAB, [`Founding`] and [`Health`]. None of them calls another.
//!
//! | file | contents |
//! |---|---|
//! | this one | the roles: gives ZAB the leader that was elected, and starts an election when ZAB steps down |
//! | `bootstrap` | passes the claims of votes to `Founding`, and applies its decisions |
//! | `advice` | passes reports and probes to `Health`, and follows its advice |
//! | `replication` | the calls that the owner may make to ZAB |

mod advice;
mod bootstrap;
mod replication;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use crate::election::{
    Election, ElectionConfig, ElectionOutput, MissingVoters, Notification, ServerState, Vote,
};
use crate::types::{
    ClusterId, DiskState, EnsembleId, Epoch, Lineage, LogOp, Now, PersistId, Recovered, SeededRng, ServerId,
    Time, WriteBatch, Zxid,
};
use crate::zab::{Conflict, JoinRefusal, StepDownReason, Zab, ZabConfig, ZabMessage, ZabRole};

use super::acknowledged::SavedRecord;
use super::founding::{Founding, FoundingPolicy};
use super::health::{Health, Presence};
use super::persist_queue::PersistQueue;
use super::view::{Phase, View};
use super::{EnsembleProblem, Role};

/// The election and ZAB of one server, without any state that the log describes. [`Consensus`](super::Consensus) and `Peer`
/// each add their own state and snapshots.
///
/// The owner polls the election and ZAB separately, so that it can limit the work of a step. A call that can leave notices
/// takes the owner's [queue](Notices) for them.
#[derive(Debug)]
pub(crate) struct Protocol {
    election: Election,
    zab: Zab,
    founding: Founding,
    health: Health,
    own: OwnState,
    /// Whether to start an election as soon as no write or read of the log is in progress.
    wants_election: bool,
    /// The result of [`loss_to_report`] at the start.
    loss_at_start: Option<String>,
    highest_level: u16,
    writes: PersistQueue,
    saved_record: SavedRecord,
}

/// The facts about this server that belong to none of the four parts.
#[derive(Debug)]
struct OwnState {
    server: ServerId,
    role: Role,
    is_serving: bool,
    has_served: bool,
    /// When this server last lost or found its leader, or started.
    looking_since: Time,
    /// The servers that take part in elections or learn their results.
    members: BTreeSet<ServerId>,
    is_removed: bool,
}

/// The configuration of a [`Protocol`].
pub(crate) struct ProtocolConfig {
    pub(crate) election: ElectionConfig,
    pub(crate) zab: ZabConfig,
    pub(crate) cluster: Option<ClusterId>,
    pub(crate) founding: FoundingPolicy,
    /// Whether a leader hands over to a voter with clearly better links.
    pub(crate) gives_way: bool,
}

/// A message to send, or a report about the election or the role.
#[derive(Debug)]
pub(crate) enum Notice {
    Vote { to: ServerId, ensemble: Option<EnsembleId>, notification: Notification },
    Health { to: ServerId, message: ZabMessage },
    ElectionStarted { round: u64 },
    VoteChanged { vote: Vote, proposed_by: ServerId },
    Elected { leader: ServerId, round: u64 },
    RoleChanged { role: Role, leader: Option<ServerId>, reason: String },
    OtherEnsemble { peer: ServerId, own: EnsembleId, other: EnsembleId },
}

/// The notices that the owner of a [`Protocol`] has not handled yet, in order.
#[derive(Debug, Default)]
pub(crate) struct Notices(VecDeque<Notice>);

impl Notices {
    #[inline]
    pub(crate) fn pop(&mut self) -> Option<Notice> {
        self.0.pop_front()
    }

    fn push(&mut self, notice: Notice) {
        self.0.push_back(notice);
    }
}

/// Why another election cannot help a server that has stepped down.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Fatal {
    Conflict(Conflict),
    /// A single voter would win each election at once, and so never end its step.
    EpochsExhausted,
    /// The ensemble has this feature level, which is too high for this server and never decreases.
    FeatureLevel(u16),
}

/// Returns why a server may have lost a part of its data. A server without any trace of data is no such case: it may be new.
pub(crate) fn loss_to_report(recovered: &Recovered, policy: FoundingPolicy) -> Option<String> {
    let has_data = recovered.tip() > Zxid::ZERO || recovered.current_epoch > Epoch::ZERO;
    if has_data || policy.has_lost_writes { recovered.possible_loss() } else { None }
}

impl Protocol {
    /// Creates the protocol. Call [`set_members`](Self::set_members), and then [`start`](Self::start).
    pub(crate) fn new(
        config: ProtocolConfig,
        mut recovered: Recovered,
        lineage: Lineage,
        rng: &mut SeededRng,
    ) -> Self {
        let ProtocolConfig { election, zab, cluster, founding: policy, gives_way } = config;
        let loss_at_start = loss_to_report(&recovered, policy);
        if let Some(reason) = policy.reason_to_withhold_vote(&recovered) {
            recovered.disk_state = DiskState::MaybeLost(reason.to_owned());
        }
        Self {
            own: OwnState::new(zab.server),
            highest_level: zab.levels.highest,
            founding: Founding::new(&zab, policy),
            health: Health::new(&zab, election.grace(), gives_way),
            election: Election::new(election, rng.fork()),
            zab: Zab::without_replay(zab, recovered, lineage, rng.fork()).with_cluster(cluster),
            wants_election: true,
            loss_at_start,
            writes: PersistQueue::new(PersistId::from_random(rng.clone().next_u64())),
            saved_record: SavedRecord::default(),
        }
    }

    /// Returns why this server may have lost a part of its data, until a leader has synchronised it.
    pub(crate) fn cause_of_loss(&self) -> Option<&str> {
        if self.zab.may_have_lost_data() { self.loss_at_start.as_deref() } else { None }
    }

    /// Starts to look for a leader.
    pub(crate) fn start(&mut self, now: Time) {
        self.own.looking_since = now;
        self.health.start(now);
        self.count_as_new_if_allowed();
        self.begin_election(now);
    }

    /// Keeps a server that has only just started from voting, until a leader has synchronised it.
    pub(crate) fn withhold_vote(&mut self, now: Time) {
        self.zab.suspect_loss();
        self.wants_election = true;
        self.begin_election(now);
    }

    /// Replaces the members. A leader also synchronises `guests`, which take no part in elections.
    pub(crate) fn set_members(&mut self, members: BTreeSet<ServerId>, guests: &[ServerId]) {
        self.election.set_peers(members.iter().copied());
        self.zab.set_members(members.iter().chain(guests).copied().collect());
        self.own.members = members;
    }

    /// Sets the voters of a newer list that another server has sent. This server asks them for the leader.
    pub(crate) fn set_reported_voters(&mut self, voters: Vec<ServerId>) {
        self.election.set_reported_voters(voters);
    }

    /// Sets whether this server was removed from the ensemble. It then follows no successor of a leader.
    pub(crate) fn set_removed(&mut self, is_removed: bool) {
        self.own.is_removed = is_removed;
    }

    /// Handles the vote of a member whose history belongs to `ensemble`.
    pub(crate) fn handle_vote(
        &mut self,
        now: Time,
        from: ServerId,
        ensemble: Option<EnsembleId>,
        notification: Notification,
        notices: &mut Notices,
    ) {
        self.record_claim(now, from, ensemble, notification.candidate);
        let mut is_ignored = self.founding.is_outranked(&self.view(), from);
        if let Some((own, other)) = self.own_claim().zip(ensemble)
            && own.is_foreign_to(other)
        {
            self.election.forget(now, from);
            notices.push(Notice::OtherEnsemble { peer: from, own, other });
            is_ignored = true;
        }
        if is_ignored {
            if notification.wants_answer {
                self.election.send_vote(from);
            }
            return;
        }
        if let Some(candidate) = notification.candidate {
            self.zab.handle_candidate(now, from, candidate.epoch);
        }
        // A bidder cannot report its end to a learner whose request to join has not arrived.
        let has_moved_on =
            notification.state == ServerState::Looking && notification.round > self.election.round();
        if has_moved_on && self.zab.leader() == Some(from) && !self.zab.is_synced() {
            self.zab.give_up(now, StepDownReason::LeaderNotLeading);
        }
        self.election.handle_notification(now, from, notification);
    }

    /// Returns this server's ensemble and vote for a server that takes no part in its elections, so that it learns that the
    /// ensemble exists. Only an admitted one joins this leader.
    pub(crate) fn answer_for_outsider(&self, is_admitted: bool) -> (Option<EnsembleId>, Notification) {
        let state = self.election.state();
        let vote = self.election.vote();
        let history =
            if state == ServerState::Looking && vote.is_some() { self.zab.candidate() } else { None };
        let notification = Notification {
            state,
            round: self.election.round(),
            vote,
            candidate: history.map(|(epoch, zxid)| Vote { epoch, zxid, sid: self.own.server }),
            // A server votes for, and joins, only a server that hears it.
            hears_you: is_admitted && state == ServerState::Leading,
            reaches_quorum: false,
            wants_answer: false,
        };
        (self.own_claim(), notification)
    }

    /// Forgets the last vote of `peer`.
    pub(crate) fn forget_vote(&mut self, now: Time, peer: ServerId) {
        self.election.forget(now, peer);
    }

    /// Ends the role of a learner. ZAB then reports that it has stepped down.
    pub(crate) fn leave_leader(&mut self, now: Time) {
        self.zab.give_up(now, StepDownReason::LeaderNotLeading);
    }

    pub(crate) fn handle_peer_gone(&mut self, now: Time, peer: ServerId) {
        self.election.handle_peer_gone(now, peer);
        self.zab.handle_peer_gone(now, peer);
    }

    /// Stops waiting for a new leadership if the processes of too many voters have ended.
    pub(crate) fn give_up_without_quorum(&mut self, now: Time) {
        if self.election.is_quorum_gone() {
            self.zab.give_up_joining(now);
        }
    }

    pub(crate) fn handle_persisted(&mut self, now: Time, id: PersistId) {
        if let Some(ticket) = self.writes.persisted(id) {
            self.zab.handle_persisted(now, ticket);
        }
    }

    pub(crate) fn handle_timeout(&mut self, now: Time, notices: &mut Notices) {
        self.election.handle_timeout(now);
        self.zab.handle_timeout(now);
        if self.health.next_check().is_some_and(|due| due <= now) {
            self.check_health(now, notices);
        }
        // A prospective leader's deadline moves into the past if it has just dropped a learner, or has become less patient.
        if self.zab.poll_timeout().is_some_and(|due| due <= now) {
            self.zab.handle_timeout(now);
        }
    }

    pub(crate) fn poll_timeout(&self) -> Option<Time> {
        self.assert_consistent();
        Time::earliest([self.election.poll_timeout(), self.zab.poll_timeout(), self.health.next_check()])
    }

    /// Carries out the next output of the election, or else sends the reports of health that are due. Both leave notices.
    /// Returns whether there was anything to do.
    #[inline]
    pub(crate) fn advance_election(&mut self, now: Now, notices: &mut Notices) -> bool {
        if let Some(output) = self.election.poll_output() {
            self.handle_election_output(now, output, notices);
        } else if self.health.has_news() {
            self.send_reports(now, notices);
        } else {
            return false;
        }
        true
    }

    fn handle_election_output(&mut self, now: Now, output: ElectionOutput, notices: &mut Notices) {
        match output {
            ElectionOutput::Send { to, notification } => self.send_notification(to, notification, notices),
            ElectionOutput::Started { round } => notices.push(Notice::ElectionStarted { round }),
            ElectionOutput::VoteChanged { vote, proposed_by } => {
                notices.push(Notice::VoteChanged { vote, proposed_by });
            }
            ElectionOutput::Decided { leader, round } => {
                notices.push(Notice::Elected { leader, round });
                if leader == self.own.server {
                    self.lead(now);
                    self.set_role(now.time, Role::Leading, Some(leader), "elected", notices);
                } else {
                    self.zab.follow(now.time, leader);
                    self.set_role(now.time, self.learner_role(), Some(leader), "a leader was found", notices);
                }
            }
        }
    }

    /// Adds a `ZabOutput::Persist` to the next batch.
    pub(crate) fn write(&mut self, ticket: PersistId, op: LogOp) {
        self.writes.push(ticket, op);
    }

    /// Returns the next batch for the storage, unless one is in flight or there is nothing to write.
    pub(crate) fn next_batch(&mut self) -> Option<(PersistId, WriteBatch)> {
        self.writes.next_batch()
    }

    /// Handles `ZabOutput::Established` and `ZabOutput::Synced`.
    pub(crate) fn begin_serving(&mut self, now: Time, epoch: Epoch, notices: &mut Notices) {
        self.own.is_serving = true;
        self.own.has_served = true;
        self.own.looking_since = now;
        if let Some(leader) = self.zab.leader() {
            // All servers that follow this leader send the same vote, so that a server that joins later finds a quorum.
            self.election.set_quorum(self.zab.quorum().clone());
            self.election.update_vote(Vote { epoch, zxid: Zxid::new(epoch, 0), sid: leader });
        }
        self.update_role(now, notices);
        self.health.record_service(&self.own.view(&self.zab), now);
        self.update_patience(now);
    }

    /// Records that the server no longer serves. Returns whether it did.
    pub(crate) fn end_serving(&mut self) -> bool {
        std::mem::take(&mut self.own.is_serving)
    }

    /// Returns why the server must stop after this `ZabOutput::SteppedDown`, if it must.
    pub(crate) fn fatal(&self, reason: StepDownReason) -> Option<Fatal> {
        match reason {
            StepDownReason::Conflict(conflict) => Some(Fatal::Conflict(conflict)),
            StepDownReason::EpochsExhausted => Some(Fatal::EpochsExhausted),
            StepDownReason::Refused(JoinRefusal::FeatureLevel(level)) if level > self.highest_level => {
                Some(Fatal::FeatureLevel(level))
            }
            _ => None,
        }
    }

    /// Looks for the next leader, after a `ZabOutput::SteppedDown` that is not [fatal](Self::fatal). A successor that the
    /// previous leader has named needs no election, unless it is unknown or this server was removed.
    pub(crate) fn find_leader(&mut self, now: Time, reason: StepDownReason, notices: &mut Notices) {
        self.health.record_end_of_role(&self.own.view(&self.zab), now, reason);
        self.update_patience(now);
        let StepDownReason::HandedOver(leader) = reason else {
            // The next election starts once the disk is idle. That can take long if the disk hangs.
            self.election.stop();
            self.wants_election = true;
            return self.set_role(now, Role::Looking, None, &reason.to_string(), notices);
        };
        if !self.own.members.contains(&leader) || self.own.is_removed {
            self.wants_election = true;
            return self.set_role(now, Role::Looking, None, "the leader stepped down", notices);
        }
        let epoch = self.zab.current_epoch();
        self.election.set_quorum(self.zab.quorum().clone());
        self.election.appoint(Vote { epoch, zxid: Zxid::new(epoch, 0), sid: leader });
    }

    /// Ends the leadership of a server that has lost its vote in a change of the voters, or has found a clearly better voter. If it
    /// did, stop serving, and pass the result to [`find_leader`](Self::find_leader).
    pub(crate) fn hand_over_if_due(&mut self, now: Time) -> Option<StepDownReason> {
        let has_vote = self.zab.quorum().weight(self.own.server) > 0;
        // An observer that founds an ensemble completes that first.
        let is_founding = self.zab.membership().previous.is_some();
        let successor = match has_vote {
            _ if is_founding => None,
            true => self.give_way(now),
            false => self.hand_over(now),
        };
        successor.map(StepDownReason::HandedOver)
    }

    /// Gives up the role permanently, because the host stops the server. A leader names a successor if it can.
    pub(crate) fn stop(&mut self, now: Time, notices: &mut Notices) {
        self.saved_record.end_interval();
        if self.hand_over(now).is_none() {
            self.zab.step_down(now);
        }
        self.election.stop();
        self.wants_election = false;
        self.health.stop();
        if self.own.role != Role::Looking {
            self.set_role(now, Role::Looking, None, "the server is stopping", notices);
        }
    }

    /// Starts a pending election once the whole log is durable, because the server's vote contains its last zxid. Returns
    /// whether an election was started.
    ///
    /// The election also waits for reads of the log to finish. Otherwise a leader that stepped down because of a hung
    /// read would be elected again.
    pub(crate) fn begin_election(&mut self, now: Time) -> bool {
        if !self.wants_election || !self.zab.is_settled() || self.zab.is_reading_log() {
            return false;
        }
        self.start_election(now);
        true
    }

    #[cold]
    fn start_election(&mut self, now: Time) {
        let view = self.own.view(&self.zab);
        self.wants_election = false;
        self.election.set_quorum(view.quorum.clone());
        self.election.restrain(self.founding.restraint(&view));
        let pause = self.health.pause(&view, now, |voter| self.election.is_gone(voter));
        self.election.start_after(now, self.founding.candidate(&view), pause);
    }

    /// Returns whether this learner has gained or lost its vote, and its role does not show that yet.
    #[inline]
    pub(crate) fn is_role_outdated(&self) -> bool {
        matches!(self.own.role, Role::Following | Role::Observing) && self.own.role != self.learner_role()
    }

    /// Updates the role of a learner that has gained or lost its vote.
    pub(crate) fn update_role(&mut self, now: Time, notices: &mut Notices) {
        if self.is_role_outdated() {
            self.set_role(
                now,
                self.learner_role(),
                self.zab.leader(),
                "it was promoted to voter or demoted to observer",
                notices,
            );
        }
    }

    #[cfg(test)]
    pub(crate) fn vote(&self) -> Option<Vote> {
        self.election.vote()
    }

    #[inline]
    pub(crate) const fn zab(&self) -> &Zab {
        &self.zab
    }

    pub(crate) fn role(&self) -> Role {
        self.own.role
    }

    pub(crate) fn is_serving(&self) -> bool {
        self.own.is_serving
    }

    pub(crate) fn is_member(&self, server: ServerId) -> bool {
        self.own.members.contains(&server)
    }

    /// Returns the leader, unless the server looks for one.
    pub(crate) fn leader(&self) -> Option<ServerId> {
        if self.own.role == Role::Looking { None } else { self.zab.leader() }
    }

    /// Returns since when the server looks for a leader, if it does.
    pub(crate) fn looking_since(&self) -> Option<Time> {
        (self.own.role == Role::Looking).then_some(self.own.looking_since)
    }

    pub(crate) fn missing_voters(&self) -> Option<MissingVoters> {
        if self.own.is_serving {
            return None;
        }
        let mut missing = self.election.missing_voters()?;
        let view = self.view();
        if self.founding.awaits_answers(&view) {
            // The election takes an empty voter that already votes for one with data.
            missing.without_data =
                view.quorum.voters().filter(|voter| !missing.silent.contains(voter)).collect();
            missing.silent.extend(self.founding.awaited_observers(&view));
        }
        Some(missing)
    }

    /// Returns the conditions that an operator has to end.
    pub(crate) fn problems(&self, now: Time) -> Vec<EnsembleProblem> {
        let view = self.view();
        let mut problems = Vec::from_iter(self.founding.problem(&view, now));
        problems.extend(self.health.problems(&view, now));
        problems
    }

    pub(crate) fn presence(&self, now: Time) -> BTreeMap<ServerId, Presence> {
        self.health.presence(&self.view(), now)
    }

    fn view(&self) -> View<'_> {
        self.own.view(&self.zab)
    }

    fn send_notification(&self, to: ServerId, notification: Notification, notices: &mut Notices) {
        notices.push(Notice::Vote { to, ensemble: self.own_claim(), notification });
    }

    /// Checks what the flags imply, in builds with debug assertions.
    fn assert_consistent(&self) {
        debug_assert!(!self.own.is_serving || self.own.has_served);
        debug_assert!(self.zab.role() != ZabRole::Leader || self.own.role == Role::Leading);
        debug_assert!(!self.wants_to_give_way() || self.own.has_served);
    }

    fn learner_role(&self) -> Role {
        if self.zab.is_voter() { Role::Following } else { Role::Observing }
    }

    fn set_role(
        &mut self,
        now: Time,
        role: Role,
        leader: Option<ServerId>,
        reason: &str,
        notices: &mut Notices,
    ) {
        if role == Role::Looking {
            self.own.looking_since = now;
        }
        self.own.role = role;
        notices.push(Notice::RoleChanged { role, leader, reason: reason.to_owned() });
    }
}

impl OwnState {
    const fn new(server: ServerId) -> Self {
        Self {
            server,
            role: Role::Looking,
            is_serving: false,
            has_served: false,
            looking_since: Time::ZERO,
            members: BTreeSet::new(),
            is_removed: false,
        }
    }

    /// Returns a view that borrows only this state and ZAB, so that the other parts can change meanwhile.
    fn view<'a>(&'a self, zab: &'a Zab) -> View<'a> {
        View {
            server: self.server,
            role: self.role,
            is_serving: self.is_serving,
            has_served: self.has_served,
            looking_since: self.looking_since,
            members: &self.members,
            is_removed: self.is_removed,
            phase: Phase::of(zab),
            links: zab,
            leader: zab.leader(),
            quorum: zab.quorum(),
            membership: zab.membership(),
            ensemble: zab.ensemble(),
            accepted_epoch: zab.accepted_epoch(),
            current_epoch: zab.current_epoch(),
            tip: zab.tip(),
            committed: zab.committed(),
            may_have_lost_data: zab.may_have_lost_data(),
            is_busy: zab.is_busy(),
        }
    }
}
