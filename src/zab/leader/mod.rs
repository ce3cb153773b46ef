//! The leader role, from the bid for an epoch to the end of the leadership.

mod broadcast;
mod conflict;
mod discovery;
mod disks;
mod forwarding;
mod heartbeats;
mod laggards;
mod learner_link;
mod opened_links;
mod progress;
mod requests;
mod restored_disks;
mod send_window;
mod sync_state;
mod synchronise;
mod trust;
mod voters;

use std::collections::BTreeMap;

use crate::types::{Epoch, LeadershipId, PersistId, ServerId, Time, VoterList, Zxid};

use super::core::Core;
use super::link::Broken;
use super::message::{Body, JoinRefusal, LinkId, UNNUMBERED, ZabMessage};
use super::output::{LearnerProgress, ProposeError, StepDownReason, ZabEvent, ZabOutput};

use self::heartbeats::Rounds;
use self::learner_link::LearnerLink;
use self::opened_links::OpenedLinks;
use self::progress::Progress;
use self::requests::RequestPace;
use self::sync_state::SyncPhase;
use self::trust::Tally;
use self::voters::Voters;

/// A leader, or a server that bids for leadership.
#[derive(Clone, Hash, Debug)]
pub(super) struct Leader {
    stage: LeaderStage,
    /// Whether this leader was ever established. If so, it keeps serving while the next epoch starts.
    serves: bool,
    /// The id of this bid. A bid is one attempt to establish an epoch.
    leadership: LeadershipId,
    /// The lowest epoch that this bid may choose.
    least_epoch: Epoch,
    source: Source,
    voters: Voters,
    learners: BTreeMap<ServerId, LearnerLink>,
    opened_links: OpenedLinks,
    progress: Progress,
    next_tick: Time,
    rounds: Rounds,
    /// The learner for which the log was last read.
    last_read_for: Option<ServerId>,
    /// Servers whose history has a newer epoch than this leader's. The value is the last heartbeat round before the
    /// server first tried to join.
    newer_servers: BTreeMap<ServerId, u64>,
    /// Whether an acknowledgement arrived, or a write of this server became durable, since the commit point was last
    /// computed.
    recount: bool,
    requests: RequestPace,
    /// Whether the last flush found all learners up to date and no change of the voters, and only messages of the broadcast
    /// have arrived since. An established leader then has nothing to do but the broadcast.
    is_steady: bool,
}

/// The stage of a leader.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
enum LeaderStage {
    /// The leader waits for a quorum to join.
    Discovering,
    /// The leader has chosen the epoch, and makes its own promise durable.
    Promising { epoch: Epoch, ticket: PersistId },
    /// The leader waits for a quorum to promise the epoch.
    Gathering { epoch: Epoch },
    /// The leader synchronises learners and waits for a quorum of them. It counts itself towards that quorum once
    /// `ticket` is durable.
    Synchronising { epoch: Epoch, ticket: PersistId },
    /// The epoch is established. The leader may propose.
    Established { epoch: Epoch },
}

/// Where the history of a prospective leader comes from.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) enum Source {
    Ensemble,
    /// Restored data, from which the leader bootstraps an ensemble.
    Copy,
}

impl Leader {
    pub(super) fn new(core: &mut Core, least_epoch: Epoch, source: Source) -> Self {
        core.successor = None;
        core.lost = None;
        let leadership = LeadershipId::new(core.rng.next_u64());
        Self {
            stage: LeaderStage::Discovering,
            serves: false,
            leadership,
            least_epoch,
            source,
            voters: Voters::new(core),
            learners: BTreeMap::new(),
            opened_links: OpenedLinks::default(),
            progress: Progress::new(core.now),
            next_tick: core.now + core.config.heartbeat,
            rounds: Rounds::new(leadership),
            last_read_for: None,
            newer_servers: BTreeMap::new(),
            recount: false,
            requests: RequestPace::default(),
            is_steady: false,
        }
    }

    pub(super) fn handle_message(
        &mut self,
        core: &mut Core,
        from: ServerId,
        message: ZabMessage,
    ) -> Result<(), StepDownReason> {
        let ZabMessage { link: id, sequence, body } = message;
        self.is_steady &= matches!(body, Body::Ack { .. } | Body::Forward { .. });
        if let Body::Join(join) = body {
            return self.handle_join(core, from, id, sequence, *join);
        }
        let Some(learner) = self.learners.get_mut(&from).filter(|learner| learner.link.id() == id) else {
            self.answer_unknown_link(core, from, id, sequence, &body);
            return Ok(());
        };
        if let SyncPhase::Unconfirmed { since } = *learner.sync.phase() {
            self.confirm_link(core, from, since, &body);
            return Ok(());
        }
        let body = match learner.link.receive(core.now, sequence, body, |message| core.send(from, message)) {
            Ok(Some(body)) => body,
            Ok(None) => {
                if learner.link.is_repairing() {
                    learner.window.record_loss();
                }
                return Ok(());
            }
            Err(broken) => {
                let reason = match broken {
                    Broken::Incoming => "a message of the learner is missing",
                    Broken::Outgoing => "a message of the leader is missing",
                };
                self.drop_learner(core, from, reason);
                return Ok(());
            }
        };
        learner.record_heard(core.now);
        if learner.counts_in(Tally::Joined) {
            self.progress.record_alive(core, from, learner);
        }
        match (body, sequence > 0) {
            (Body::AckEpoch(ack), true) => self.handle_ack_epoch(core, from, ack),
            (Body::Conflict { epoch, committed, common }, true) => {
                self.handle_conflict(core, from, epoch, &committed, common);
                Ok(())
            }
            (Body::ChunkSaved { zxid, through }, true) => {
                self.handle_chunk_saved(core, from, zxid, through);
                Ok(())
            }
            (Body::Ack { zxid }, true) => {
                self.handle_ack(core, from, zxid);
                Ok(())
            }
            (Body::AckNewLeader { epoch }, true) => {
                self.handle_ack_new_leader(core, from, epoch);
                Ok(())
            }
            (Body::Membership(membership), true) => {
                self.handle_membership(from, *membership);
                Ok(())
            }
            (Body::Forward { payloads }, true) => {
                self.handle_forward(core, from, payloads);
                Ok(())
            }
            (Body::ForwardUrgent { payload }, false) => {
                if learner.sync.serves() {
                    core.outputs.push_back(ZabOutput::Forwarded { from, payload });
                }
                Ok(())
            }
            (Body::Pong { round, received }, false) => {
                self.handle_pong(core, from, round, received);
                Ok(())
            }
            (Body::SentCount { .. }, false) => Ok(()),
            (Body::Reset, false) => {
                self.remove_learner(from);
                Ok(())
            }
            (body, _) => {
                self.expel(core, from, format!("a leader does not expect {}", body.name()));
                Ok(())
            }
        }
    }

    /// Returns an early message of `learner` whose turn has come.
    pub(super) fn take_held(&mut self, learner: ServerId) -> Option<ZabMessage> {
        self.learners.get_mut(&learner)?.link.take_held()
    }

    pub(super) fn handle_gone(&mut self, core: &mut Core, server: ServerId) {
        self.drop_learner(core, server, "the learner's process no longer runs");
    }

    /// Resumes the work that was waiting for a durable write.
    pub(super) fn handle_persisted(&mut self, core: &mut Core) {
        self.recount = true;
        if let LeaderStage::Promising { epoch, ticket } = self.stage
            && core.is_durable(ticket)
        {
            self.announce_epoch(core, epoch);
        }
    }

    pub(super) fn handle_timeout(&mut self, core: &mut Core) -> Result<(), StepDownReason> {
        if self.disk_deadline(core).is_some_and(|deadline| deadline <= core.now) {
            return Err(StepDownReason::DiskHangs);
        }
        if self.answer_deadline(core).is_some_and(|deadline| deadline <= core.now) {
            return Err(StepDownReason::NoQuorum);
        }
        if core.now < self.next_tick {
            return Ok(());
        }
        // This comes first, so that the learners hear that the leadership has ended, and not only their links.
        self.check_quorum(core)?;
        self.next_tick = core.now + core.config.heartbeat;
        self.is_steady = false;
        self.drop_laggards(core);
        self.check_vote(core)?;
        self.send_heartbeats(core);
        self.send_sent_counts(core);
        self.share_acknowledged(core);
        self.admit_restored_voters(core);
        Ok(())
    }

    pub(super) fn poll_timeout(&self, core: &Core) -> Time {
        [self.requests_due(core), self.disk_deadline(core), self.answer_deadline(core)]
            .into_iter()
            .flatten()
            .fold(self.next_tick, Time::min)
    }

    /// Returns the time at which this leader steps down if its disk still hangs. There is such a deadline only if
    /// the leader serves, and a committed entry is not yet durable on its own disk.
    fn disk_deadline(&self, core: &Core) -> Option<Time> {
        if self.serves { core.disk_deadline() } else { None }
    }

    /// Processes all inputs since the last call, and produces the outputs that follow.
    pub(super) fn flush(&mut self, core: &mut Core) -> Result<(), StepDownReason> {
        self.assert_consistent();
        if self.is_steady && self.is_established() {
            core.persist_appended();
            self.count_commits(core);
            self.send(core);
            return Ok(());
        }
        self.choose_epoch(core)?;
        if let LeaderStage::Gathering { epoch } = self.stage {
            self.count_promises(core, epoch);
            self.check_promises(core)?;
        }
        core.persist_appended();
        self.establish(core);
        self.complete_voter_change(core);
        self.count_commits(core);
        self.resolve_conflicts(core)?;
        self.synchronise(core);
        self.send(core);
        self.record_first_disks(core);
        self.admit_disks(core);
        let streams = |learner: &LearnerLink| {
            learner.sync.is_up_to_date() && matches!(learner.sync.phase(), SyncPhase::Streaming(_))
        };
        self.is_steady = self.is_established()
            && self.voters.completion().is_none()
            && core.stable.membership().previous.is_none()
            && self.learners.values().all(streams);
        Ok(())
    }

    /// Checks how the parts fit together, in builds with debug assertions.
    fn assert_consistent(&self) {
        if cfg!(debug_assertions) {
            debug_assert!(self.serves || !self.is_established() && !self.rounds.has_pending());
            for learner in self.learners.values() {
                debug_assert!(!learner.counts_in(Tally::Joined) || learner.trust.is_disk_known());
                debug_assert!(!learner.counts_in(Tally::Promised) || learner.sync.has_reported());
                debug_assert!(
                    learner.sync.serves()
                        || !learner.forwarding.has_requests() && !learner.forwarding.has_replies()
                );
                debug_assert!(!learner.sync.serves() || self.serves);
                debug_assert!(!learner.sync.is_up_to_date() || self.is_established());
                debug_assert!(
                    learner.round().max(learner.trust.promise_round().unwrap_or(0)) <= self.rounds.last()
                );
            }
        }
    }

    /// Sends what the learners lack, and starts the next epoch if this one is exhausted.
    fn send(&mut self, core: &mut Core) {
        self.stream(core);
        self.read_log(core);
        self.send_confirmation_heartbeat(core);
        self.check_counter(core);
    }

    /// Starts the next epoch, with new voters if `change` names any. Synced learners keep their links, even if they
    /// gain or lose their votes, so their clients do not notice. All other learners are dropped. Entries that were
    /// already proposed become part of the history that the epoch starts with.
    fn start_next_epoch(&mut self, core: &mut Core, change: Option<VoterList>) {
        debug_assert!(
            self.is_established(),
            "the quorum of the last epoch must be that of an established one"
        );
        self.voters.begin_bid(change);
        self.leadership = LeadershipId::new(core.rng.next_u64());
        self.stage = LeaderStage::Discovering;
        self.progress.advance(core.now);
        let late = self.learners.iter().filter(|(_, learner)| !learner.sync.is_up_to_date());
        let late: Vec<_> = late.map(|(server, _)| *server).collect();
        for server in late {
            self.drop_learner(core, server, "the next epoch begins");
        }
        for (server, learner) in &mut self.learners {
            learner.start_next_epoch(self.voters.may_vote(*server));
        }
    }

    /// Refuses the learners that are no longer members.
    pub(super) fn refuse_removed(&mut self, core: &mut Core) {
        self.progress
            .retain(|server| core.config.members.contains(&server) || self.voters.quorum().is_voter(server));
        let servers = self.learners.keys().copied();
        let removed: Vec<_> = servers.filter(|server| !core.config.members.contains(server)).collect();
        for server in removed {
            if let Some(learner) = self.learners.remove(&server) {
                core.send(server, learner.link.unnumbered(Body::Refused(JoinRefusal::NotAMember)));
            }
        }
    }

    /// Ends the leadership in favour of the most up-to-date voter that still answers, and notifies all learners. Returns the successor.
    /// Returns `None`, and keeps leading, if no synced voter has been sent the whole history.
    pub(super) fn hand_over<R: Ord>(
        &mut self,
        core: &mut Core,
        rank: impl Fn(ServerId) -> Option<R>,
    ) -> Option<ServerId> {
        // Flush first, so that the latest proposals are sent.
        if !self.is_established() || self.flush(core).is_err() {
            return None;
        }
        let tip = core.history.tip();
        let can_lead = |(server, learner): &(&ServerId, &LearnerLink)| {
            let has_history = matches!(*learner.sync.phase(), SyncPhase::Streaming(sent) if sent == tip);
            has_history
                && learner.sync.is_up_to_date()
                && core.stable.quorum().weight(**server) > 0
                && rank(**server).is_some()
        };
        let last_heard = self.learners.values().map(|learner| learner.heard()).max()?;
        let answers = |learner: &LearnerLink| last_heard.since(learner.heard()) / 2 < core.config.heartbeat;
        let (successor, _) = self.learners.iter().filter(can_lead).max_by_key(|(server, learner)| {
            (answers(learner), rank(**server), learner.window.acked(), **server)
        })?;
        let successor = *successor;
        core.successor = Some(successor);
        for (server, mut learner) in std::mem::take(&mut self.learners) {
            learner.send(core, server, Body::HandOver { successor });
        }
        Some(successor)
    }

    /// Notifies the learners that this server no longer leads.
    pub(super) fn end(&mut self, core: &mut Core) {
        for (server, learner) in &self.learners {
            core.send(*server, learner.link.unnumbered(Body::NotLeading));
        }
    }

    pub(super) fn next_zxid(&self, core: &Core) -> Result<Zxid, ProposeError> {
        let LeaderStage::Established { epoch } = self.stage else { return Err(ProposeError::NotLeading) };
        let tip = core.history.tip();
        let counter = if tip.epoch() == epoch { tip.counter() } else { 0 };
        if counter >= core.config.last_counter {
            return Err(ProposeError::CounterExhausted);
        }
        Ok(Zxid::new(epoch, counter + 1))
    }

    pub(super) const fn leadership(&self) -> LeadershipId {
        self.leadership
    }

    /// Returns the oldest zxid that a learner still needs: either the snapshot at that zxid, or the log after it.
    pub(super) fn oldest_needed_zxid(&self) -> Option<Zxid> {
        let needs = self.learners.values().filter_map(|learner| match learner.sync.phase() {
            SyncPhase::Snapshot(transfer) => Some(transfer.zxid()),
            SyncPhase::Streaming(sent) => Some(*sent),
            // The learner is joining the next epoch, and will continue after its last acknowledged entry.
            _ if learner.sync.serves() => Some(learner.window.acked()),
            SyncPhase::Unconfirmed { .. }
            | SyncPhase::Joined
            | SyncPhase::Informed
            | SyncPhase::Waiting { .. }
            | SyncPhase::Conflicting { .. } => None,
        });
        needs.min()
    }

    pub(super) const fn epoch(&self) -> Option<Epoch> {
        match self.stage {
            LeaderStage::Discovering => None,
            LeaderStage::Promising { epoch, .. }
            | LeaderStage::Gathering { epoch }
            | LeaderStage::Synchronising { epoch, .. }
            | LeaderStage::Established { epoch } => Some(epoch),
        }
    }

    pub(super) const fn is_established(&self) -> bool {
        matches!(self.stage, LeaderStage::Established { .. })
    }

    pub(super) fn learners(&self) -> impl Iterator<Item = LearnerProgress> + '_ {
        self.learners.iter().map(|(server, learner)| LearnerProgress {
            server: *server,
            voting: learner.counts_in(Tally::Joined) && self.voters.quorum().is_voter(*server),
            synced: learner.sync.is_up_to_date(),
            acknowledged: learner.window.acked(),
            last_heard: learner.heard(),
        })
    }

    /// Answers a message on an unknown link with a reset, so that the learner opens a new link.
    fn answer_unknown_link(&self, core: &mut Core, from: ServerId, id: LinkId, sequence: u64, body: &Body) {
        let of_learner = sequence > 0
            || matches!(body, Body::Pong { .. } | Body::Ping { .. } | Body::ForwardUrgent { .. });
        if of_learner {
            core.send(from, ZabMessage { link: id, sequence: UNNUMBERED, body: Body::Reset });
        }
    }

    /// Drops a learner and resets its link.
    pub(super) fn drop_learner(&mut self, core: &mut Core, server: ServerId, reason: &'static str) {
        if let Some(learner) = self.remove_learner(server) {
            core.send(server, learner.link.unnumbered(Body::Reset));
            core.event(ZabEvent::LinkReset { peer: server, reason });
        }
    }

    /// Drops a learner that violates the protocol. The leader itself continues (ZOOKEEPER-4685).
    pub(super) fn expel(&mut self, core: &mut Core, server: ServerId, what: String) {
        core.misbehaved(server, what);
        self.drop_learner(core, server, "the learner misbehaved");
    }

    /// Returns whether this server and the learners that count in `tally` are a quorum.
    fn is_quorum(&self, core: &Core, tally: Tally) -> bool {
        self.voters
            .quorum()
            .is_reached(|server| self.satisfies(core, true, server, |learner| learner.counts_in(tally)))
    }

    /// Evaluates a condition for `server` in a quorum check. Returns `own` for this server, `is(learner)` for a connected
    /// learner, and `false` for any other server.
    fn satisfies(&self, core: &Core, own: bool, server: ServerId, is: impl Fn(&LearnerLink) -> bool) -> bool {
        if server == core.config.server { own } else { self.learners.get(&server).is_some_and(is) }
    }

    /// Applies `change` to every stored time.
    pub(super) fn each_time(&mut self, mut change: impl FnMut(&mut Time)) {
        change(&mut self.next_tick);
        self.progress.each_time(&mut change);
        self.requests.each_time(&mut change);
        for learner in self.learners.values_mut() {
            learner.each_time(&mut change);
        }
    }
}
