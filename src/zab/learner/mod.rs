//! The learner role: a follower or an observer of one leader.

mod entries;
mod joining;
mod snapshot;

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;

use crate::types::{Epoch, ServerId, SnapshotChunk, Time, Zxid, pop_front_if};

use super::config::is_long_lag;
use super::core::Core;
use super::link::{Admission, LinkEnd, Undelivered, transfer_time};
use super::message::{
    AckEpoch, Body, JoinRefusal, MAX_WAITING_BYTES, Promise, REQUEST_WINDOW, Timeouts, ZabMessage,
    request_size,
};
use super::output::{ForwardError, StepDownReason, Ticket, ZabEvent, ZabOutput};

/// How many of its most recent epochs a learner reports. If the leader's history diverged before these epochs, the
/// learner gets a snapshot.
const REPORTED_EPOCHS: usize = 64;

/// A server that follows or observes a leader, or tries to.
#[derive(Clone, Hash, Debug)]
pub(super) struct Learner {
    leader: ServerId,
    /// The current link. `None` while the learner waits to open the next one.
    link: Option<LinkEnd>,
    phase: LearnerPhase,
    /// When the leader's last message arrived, not counting `NotLeading`.
    heard: Time,
    /// The timeouts that the leader reported.
    leader_timeouts: Timeouts,
    /// When the learner started to join.
    joining_since: Time,
    /// When to open the next link, while the learner joins.
    retry_at: Time,
    attempts: u32,
    /// How long the leader may be silent before the synchronisation begins.
    answer_time: Duration,
    /// Whether `leader` is the successor that the previous leader named, and has not answered as a leader yet. It may not
    /// know yet that it leads.
    awaits_successor: bool,
    pub(super) needs_snapshot: bool,
    /// After a conflict: the last entry that this server shares with the leader, if known.
    common: Option<Zxid>,
    /// The leader's epoch.
    epoch: Epoch,
    /// The last known commit point of the leader.
    leader_committed: Zxid,
    /// The last entry that was acknowledged on this link.
    acked: Zxid,
    /// The epoch in which UPTODATE arrived, and the entry that must be delivered before this server serves.
    up_to_date: Option<(Epoch, Zxid)>,
    /// The write that completes a change of the voters. Once it is durable, the leader is notified.
    completion: Option<Ticket>,
    synced: bool,
    /// Replies, each with the entry that must be delivered before it.
    replies: VecDeque<(Zxid, Bytes)>,
    /// Requests that were not sent yet, and their size.
    requests: VecDeque<Bytes>,
    requests_size: usize,
    /// How many bytes of requests were sent on this link, and how many of them the leader has processed.
    sent_bytes: u64,
    processed_bytes: u64,
    /// Snapshot chunks that wait to be saved.
    chunks: VecDeque<SnapshotChunk>,
}

/// The phase of a learner on its link.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
enum LearnerPhase {
    /// The learner joins: it has no link, or the leader has not announced its epoch yet.
    Joining,
    /// The learner makes its promise durable.
    Promising { promise: Promise, ticket: Ticket },
    /// The learner waits for the leader to start the synchronisation.
    Promised,
    /// The learner receives the snapshot at `zxid`. The next chunk starts at the offset `next`.
    Receiving { zxid: Zxid, next: u64 },
    /// The learner has committed entries that the leader lacks, and waits until the conflict is resolved.
    Conflicting,
    /// The learner's history is a prefix of the leader's and grows.
    CatchingUp,
    /// The learner makes the epoch durable. The epoch starts after `tip`.
    Entering { ticket: Ticket, tip: Zxid },
    /// The learner has acknowledged the epoch.
    Entered,
}

impl Learner {
    pub(super) fn new(core: &mut Core, leader: ServerId) -> Self {
        let mut learner = Self {
            leader,
            link: None,
            phase: LearnerPhase::Joining,
            heard: core.now,
            leader_timeouts: Timeouts::default(),
            joining_since: core.now,
            retry_at: core.now,
            attempts: 0,
            answer_time: core.answer_time(),
            awaits_successor: core.successor.take() == Some(leader),
            needs_snapshot: false,
            common: None,
            epoch: Epoch::ZERO,
            leader_committed: Zxid::ZERO,
            acked: Zxid::ZERO,
            up_to_date: None,
            completion: None,
            synced: false,
            replies: VecDeque::new(),
            requests: VecDeque::new(),
            requests_size: 0,
            sent_bytes: 0,
            processed_bytes: 0,
            chunks: VecDeque::new(),
        };
        learner.join(core);
        learner
    }

    pub(super) fn handle_message(
        &mut self,
        core: &mut Core,
        from: ServerId,
        message: ZabMessage,
    ) -> Result<(), StepDownReason> {
        let ZabMessage { link: id, sequence, body } = message;
        let link = self.link.as_mut().filter(|link| from == self.leader && link.id() == id);
        let Some(link) = link else {
            answer_unknown_link(core, from, &ZabMessage { link: id, sequence, body });
            return Ok(());
        };
        if sequence > 0 {
            match link.admit(sequence) {
                Admission::Accept => {}
                Admission::Duplicate => return Ok(()),
                Admission::Gap => {
                    self.handle_gap(core);
                    return Ok(());
                }
            }
        }
        if !matches!(body, Body::NotLeading) {
            self.heard = core.now;
        }
        if self.phase == LearnerPhase::Conflicting && sequence > 0 {
            // The leader sent this message before it knew of the conflict.
            return Ok(());
        }
        let result = match (body, sequence > 0) {
            (Body::LeaderInfo { epoch, leadership, disk, history_epoch }, true) => {
                return self.handle_leader_info(core, epoch, leadership, disk, history_epoch);
            }
            (Body::Membership(membership), true) => return self.handle_membership(core, *membership),
            (Body::Sync(mode), true) => self.handle_sync(core, mode),
            (Body::Chunk(chunk), true) => self.handle_chunk(core, chunk),
            // A server that has lost its vote still receives proposals.
            (Body::Propose { entries, committed }, true) => {
                self.handle_entries(core, entries, Some(committed))
            }
            (Body::Inform { entries }, true) if !self.synced || !core.is_voter() => {
                self.handle_entries(core, entries, None)
            }
            (Body::Commit { zxid }, true) => self.handle_commit(core, zxid),
            (Body::NewLeader { epoch, tip }, true) => self.handle_new_leader(core, epoch, tip),
            (Body::UpToDate { committed }, true) => self.handle_up_to_date(core, committed),
            (Body::HandOver { successor }, true) => {
                core.successor = Some(successor);
                return Err(StepDownReason::HandedOver(successor));
            }
            (Body::Reply { payloads }, true) => {
                self.replies.extend(payloads.into_iter().map(|payload| (self.leader_committed, payload)));
                Ok(())
            }
            (Body::Ping { round, received, processed, timeouts }, false) => {
                core.lost.take_if(|lost| lost.len <= link.largest_up_to(received));
                link.acknowledge(core.now, received);
                self.processed_bytes = self.processed_bytes.max(processed.min(self.sent_bytes));
                core.send(from, link.unnumbered(Body::Pong { round, received: link.received() }));
                if let Some(message) = link.sent_count_message() {
                    core.send(from, message);
                }
                (self.leader_timeouts, self.awaits_successor) = (timeouts, false);
                if self.phase == LearnerPhase::Joining {
                    // The heartbeat shows that the leader has received the Join. The leader continues once it has a
                    // quorum, so postpone the retry.
                    self.retry_at = core.now + self.timeouts(core).sync;
                }
                Ok(())
            }
            (Body::SentCount { sent }, false) => {
                if link.is_missing(sent) {
                    self.handle_gap(core);
                }
                Ok(())
            }
            (Body::Acknowledged(voters), false) => {
                if self.phase == LearnerPhase::Entered {
                    for (server, zxid) in voters {
                        core.record_acknowledged(server, zxid);
                    }
                }
                Ok(())
            }
            (Body::ReplyUrgent { payload }, false) => {
                if self.synced {
                    core.outputs.push_back(ZabOutput::RepliedUrgent { payload });
                }
                Ok(())
            }
            (Body::Reset, false) => {
                self.reset(core, "the leader reset the link");
                Ok(())
            }
            // A successor that still does not lead after the sync timeout has given up.
            (Body::NotLeading, false)
                if !self.awaits_successor || self.heard + core.config.sync_timeout <= core.now =>
            {
                return Err(StepDownReason::LeaderNotLeading);
            }
            (Body::NotLeading, false) => {
                self.link = None;
                self.answer_time = self.answer_time.max(core.config.sync_timeout);
                Ok(())
            }
            (Body::Refused(JoinRefusal::ConflictingHistory(epoch)), false) => {
                let conflict = core.conflict(from, epoch, self.common);
                return Err(StepDownReason::Conflict(conflict));
            }
            (Body::Refused(refusal), false) => return Err(StepDownReason::Refused(refusal)),
            (body, _) => Err(ProtocolError(format!("a learner does not expect {} now", body.name()))),
        };
        if let Err(ProtocolError(what)) = result {
            core.misbehaved(from, what);
            self.reset(core, "the leader misbehaved");
        }
        Ok(())
    }

    /// Resumes the work that was waiting for a durable write.
    pub(super) fn handle_persisted(&mut self, core: &mut Core) {
        let Some(link) = &mut self.link else { return };
        if self.completion.take_if(|ticket| core.is_durable(*ticket)).is_some() {
            let message =
                link.numbered(core.now, Body::Membership(Box::new(core.stable.membership().clone())));
            core.send(self.leader, message);
        }
        match self.phase {
            LearnerPhase::Promising { promise, ticket }
                if core.is_durable(ticket) && !core.incoming.is_saving() =>
            {
                let lineage = core.history.lineage().recent(REPORTED_EPOCHS);
                let ack = AckEpoch { epoch: self.epoch, promise, current: core.stable.current(), lineage };
                let message = link.numbered(core.now, Body::AckEpoch(ack));
                core.send(self.leader, message);
                self.phase = LearnerPhase::Promised;
            }
            LearnerPhase::Entering { ticket, tip } if core.is_durable(ticket) => {
                let message = link.numbered(core.now, Body::AckNewLeader { epoch: self.epoch });
                core.send(self.leader, message);
                self.phase = LearnerPhase::Entered;
                // `AckNewLeader` also acknowledges the entries up to `tip`. Later entries need an acknowledgement of
                // their own, even if they became durable together with the epoch.
                self.acked = self.acked.max(tip);
            }
            _ => {}
        }
    }

    pub(super) fn handle_timeout(&mut self, core: &mut Core) -> Result<(), StepDownReason> {
        if self.silence_deadline(core) <= core.now {
            return Err(StepDownReason::LeaderSilent);
        }
        if self.phase == LearnerPhase::Joining {
            if self.retry_at <= core.now {
                self.join(core);
            }
        } else if core.disk_deadline().is_some_and(|deadline| deadline <= core.now) {
            return Err(StepDownReason::DiskHangs);
        } else if self.link_deadline(core).is_some_and(|deadline| deadline <= core.now) {
            self.reset(core, "messages to the leader do not arrive");
        }
        Ok(())
    }

    pub(super) fn poll_timeout(&self, core: &Core) -> Time {
        let silence_deadline = self.silence_deadline(core);
        if self.phase == LearnerPhase::Joining {
            return silence_deadline.min(self.retry_at);
        }
        [core.disk_deadline(), self.link_deadline(core)]
            .into_iter()
            .flatten()
            .fold(silence_deadline, Time::min)
    }

    /// Processes all inputs since the last call, and produces the outputs that follow.
    pub(super) fn flush(&mut self, core: &mut Core) {
        self.assert_consistent();
        self.save_next_chunk(core);
        let may_acknowledge = self.may_acknowledge(core);
        let Some(link) = &mut self.link else { return };
        let streaming = matches!(
            self.phase,
            LearnerPhase::CatchingUp | LearnerPhase::Entering { .. } | LearnerPhase::Entered
        );
        if streaming && may_acknowledge {
            self.acked = core.history.durable();
            let message = link.numbered(core.now, Body::Ack { zxid: self.acked });
            core.send(self.leader, message);
        }
        if let Some((_, committed)) = self.up_to_date {
            // If the leader has started its next epoch on this link, replies from before UPTODATE may still be queued.
            // Deliver them first.
            deliver_replies_before(&mut self.replies, core, committed);
        }
        if let Some((epoch, _)) =
            self.up_to_date.take_if(|(_, committed)| *committed <= core.history.delivered())
        {
            self.synced = true;
            self.attempts = 0;
            core.outputs.push_back(ZabOutput::Synced { epoch });
        }
        deliver_replies_before(&mut self.replies, core, Zxid::MAX);
        if self.requests.is_empty() {
            return;
        }
        let mut requests = Vec::new();
        while self.sent_bytes - self.processed_bytes < REQUEST_WINDOW
            && let Some(payload) = self.requests.pop_front()
        {
            self.requests_size -= request_size(&payload);
            self.sent_bytes += request_size(&payload) as u64;
            requests.push(payload);
        }
        for payloads in core.group_payloads(requests) {
            let message = link.numbered(core.now, Body::Forward { payloads });
            core.send(self.leader, message);
        }
    }

    /// Checks what the flags imply, in builds with debug assertions.
    fn assert_consistent(&self) {
        debug_assert!(self.phase != LearnerPhase::Joining || !self.synced && self.up_to_date.is_none());
        debug_assert!(self.phase == LearnerPhase::Joining || self.link.is_some() && !self.awaits_successor);
        debug_assert!(self.synced || self.requests.is_empty() && self.sent_bytes == 0);
        debug_assert!(!self.requests.is_empty() || self.requests_size == 0);
        debug_assert!(self.processed_bytes <= self.sent_bytes);
    }

    /// Returns whether some work was waiting for the entry that was just delivered: passing on a reply, handling
    /// UPTODATE, or sending an acknowledgement. That work must be done before the next entry is delivered.
    pub(super) fn was_waiting_for_delivery(&self, core: &Core) -> bool {
        let reply = self.replies.front().map(|(barrier, _)| *barrier);
        let up_to_date = self.up_to_date.map(|(_, committed)| committed);
        [reply, up_to_date].into_iter().flatten().any(|zxid| zxid <= core.history.delivered())
            || self.may_acknowledge(core)
    }

    /// Returns whether there are entries to acknowledge now. If entries arrive faster than the learner applies them, it
    /// delays its acknowledgements, so that the entries do not fill its memory. The leader then stops sending when
    /// the learner's window is full.
    fn may_acknowledge(&self, core: &Core) -> bool {
        let (entries, bytes) = (core.history.deliverable_count(), core.history.undelivered_size());
        let is_full = entries > 0 && bytes > core.config.max_backlog();
        core.history.durable() > self.acked && !is_full && !(self.synced && is_long_lag(entries, bytes))
    }

    /// Notifies the leader that this server leaves.
    pub(super) fn end(&mut self, core: &mut Core) {
        if let Some(link) = self.link.take() {
            core.send(self.leader, link.unnumbered(Body::Reset));
        }
    }

    /// Queues a request for the leader.
    pub(super) fn forward(&mut self, payload: Bytes) -> Result<(), ForwardError> {
        if !self.synced {
            return Err(ForwardError::NotSynced);
        }
        if self.requests_size >= MAX_WAITING_BYTES {
            return Err(ForwardError::Full);
        }
        self.requests_size += request_size(&payload);
        self.requests.push_back(payload);
        Ok(())
    }

    /// Returns whether another request would be sent at once.
    pub(super) fn can_forward(&self) -> bool {
        self.sent_bytes - self.processed_bytes + (self.requests_size as u64) < REQUEST_WINDOW
    }

    /// Sends a request ahead of all others. Returns `false` if this server is not synced with a leader.
    pub(super) fn forward_urgent(&self, core: &mut Core, payload: Bytes) -> bool {
        let Some(link) = self.link.as_ref().filter(|_| self.synced) else { return false };
        core.send(self.leader, link.unnumbered(Body::ForwardUrgent { payload }));
        true
    }

    pub(super) const fn leader(&self) -> ServerId {
        self.leader
    }

    pub(super) const fn leader_committed(&self) -> Zxid {
        self.leader_committed
    }

    pub(super) const fn acked(&self) -> Zxid {
        self.acked
    }

    pub(super) const fn is_synced(&self) -> bool {
        self.synced
    }

    pub(super) fn epoch(&self) -> Option<Epoch> {
        (self.phase != LearnerPhase::Joining).then_some(self.epoch)
    }

    /// Returns whether `server` is the leader, and has announced `epoch` or an earlier one.
    pub(super) fn was_led_by(&self, server: ServerId, epoch: Epoch) -> bool {
        server == self.leader && Epoch::ZERO < self.epoch && self.epoch <= epoch
    }

    pub(super) const fn link(&self) -> Option<&LinkEnd> {
        self.link.as_ref()
    }

    /// Returns the requests in flight, if a heartbeat should have reported their arrival.
    pub(super) fn overdue(&self, core: &Core) -> Option<Undelivered> {
        self.requests_in_flight().filter(|requests| requests.due + core.answer_time() < self.heard)
    }

    fn requests_in_flight(&self) -> Option<Undelivered> {
        self.link.as_ref().filter(|_| self.sent_bytes > self.processed_bytes)?.undelivered()
    }

    fn handle_gap(&mut self, core: &mut Core) {
        self.reset(core, "a message of the leader is missing");
    }

    /// Resets the link, and joins again: at once if the link has worked, otherwise after a short delay.
    pub(super) fn reset(&mut self, core: &mut Core, reason: &'static str) {
        if let Some(Undelivered { len, due }) = self.requests_in_flight() {
            // The clients send their requests again. After one loss, those get the time that a slow link needs.
            let again = |lost: Undelivered| Undelivered { len: lost.len.max(len), due: core.now };
            let first = Undelivered { len, due: due + transfer_time(len) };
            core.lost = Some(core.lost.map_or(first, again));
        }
        self.schedule_retry(core);
        self.answer_time = self.answer_time.max(self.timeouts(core).sync);
        if let Some(link) = self.link.take() {
            core.send(self.leader, link.unnumbered(Body::Reset));
        }
        core.event(ZabEvent::LinkReset { peer: self.leader, reason });
        if self.synced {
            core.outputs.push_back(ZabOutput::LinkLost);
        }
        if self.phase != LearnerPhase::Joining {
            self.joining_since = core.now;
        }
        self.phase = LearnerPhase::Joining;
        self.synced = false;
        self.up_to_date = None;
        self.completion = None;
        self.replies.clear();
        self.requests.clear();
        (self.requests_size, self.sent_bytes, self.processed_bytes) = (0, 0, 0);
        self.chunks.clear();
    }

    /// Returns how long this server waits for its leader.
    fn timeouts(&self, core: &Core) -> Timeouts {
        core.timeouts().max(self.leader_timeouts)
    }

    /// Returns the time at which this learner gives up on a silent leader.
    #[inline]
    fn silence_deadline(&self, core: &Core) -> Time {
        if self.synced {
            return self.heard + core.config.sync_timeout.max(self.leader_timeouts.sync);
        }
        let Timeouts { sync, init } = self.timeouts(core);
        // A slow disk makes `init` longer. But heartbeats do not wait for the disk, so the silence timeout is not
        // extended.
        let silence = || core.config.init_timeout.max(sync).min(init);
        // A leader with longer timeouts also sends fewer heartbeats.
        let is_slower = self.leader_timeouts.sync > core.config.sync_timeout;
        let answer_time = if is_slower { silence() } else { silence().min(self.answer_time) };
        match self.phase {
            LearnerPhase::Joining => {
                (self.joining_since + init).min(self.joining_since.max(self.heard) + answer_time)
            }
            LearnerPhase::Promising { .. } | LearnerPhase::Promised => self.heard + answer_time.max(sync),
            _ => self.heard + silence(),
        }
    }

    /// Returns when to reset the link if the messages in flight still have not reached the leader. If the leader is
    /// silent too, `silence_deadline` expires first.
    #[inline]
    fn link_deadline(&self, core: &Core) -> Option<Time> {
        let link = self.link.as_ref().filter(|link| link.has_in_flight())?;
        let Timeouts { sync, init } = self.timeouts(core);
        link.deadline(sync + init)
    }
}

impl Learner {
    /// Applies `change` to every stored time.
    pub(super) fn each_time(&mut self, mut change: impl FnMut(&mut Time)) {
        [&mut self.heard, &mut self.joining_since, &mut self.retry_at].into_iter().for_each(&mut change);
        if let Some(link) = &mut self.link {
            link.each_time(change);
        }
    }
}

/// A violation of the protocol by the leader.
struct ProtocolError(String);

/// Delivers the replies that the leader queued before it committed `end`. Replies and committed entries are delivered in
/// the order in which they occurred on the leader.
fn deliver_replies_before(replies: &mut VecDeque<(Zxid, Bytes)>, core: &mut Core, end: Zxid) {
    while let Some((_, payload)) =
        pop_front_if(replies, |(barrier, _)| *barrier < end && *barrier <= core.history.delivered())
    {
        core.outputs.push_back(ZabOutput::Replied { payload });
    }
}

/// Answers a `Join` or a `Ping` on an unknown link, so that its sender learns that this server does not have that link.
/// Other messages are ignored, and only members get an answer.
pub(super) fn answer_unknown_link(core: &mut Core, from: ServerId, message: &ZabMessage) {
    let body = match message.body {
        Body::Join(_) => Body::NotLeading,
        Body::Ping { .. } => Body::Reset,
        _ => return,
    };
    if core.config.members.contains(&from) {
        core.send(from, ZabMessage { link: message.link, sequence: 0, body });
    } else {
        core.misbehaved(from, format!("it is not a member, but sent {}", message.body.name()));
    }
}
