use std::time::Duration;

use crate::types::{DiskId, Epoch, LogEntry, Membership, ServerId, Time, VersionRange, Zxid};

use super::super::config::is_long_lag;
use super::super::core::Core;
use super::super::link::LinkEnd;
use super::super::message::{Body, Join, SyncMode, Timeouts};
use super::super::output::ZabOutput;
use super::forwarding::Forwarding;
use super::send_window::SendWindow;
use super::sync_state::{SyncPhase, SyncState};
use super::trust::{Tally, Trust};

/// A learner that has made no progress for this long does not count as behind.
const MAX_LAG_PAUSE: Duration = Duration::from_millis(500);

/// A leader's view of one learner. It lasts as long as their link.
#[derive(Clone, Hash, Debug)]
pub(super) struct LearnerLink {
    pub(super) link: LinkEnd,
    pub(super) trust: Trust,
    pub(super) sync: SyncState,
    pub(super) window: SendWindow,
    pub(super) forwarding: Forwarding,
    joined: Joined,
    knows: Knowledge,
    promise_time: Duration,
    heard: Time,
    progress: Time,
    round: u64,
}

/// What a learner has reported in its [`Join`]. It never changes.
#[derive(Clone, Hash, Debug)]
pub(super) struct Joined {
    pub(super) levels: VersionRange,
    pub(super) disk: DiskId,
    pub(super) timeouts: Timeouts,
    pub(super) accepted: Epoch,
}

/// What a learner has been sent or has reported, and so does not need again.
#[derive(Clone, Hash, Debug)]
struct Knowledge {
    membership: Membership,
    commit: Zxid,
    /// Whether it has the latest record of what the voters have acknowledged.
    acknowledged: bool,
}

impl LearnerLink {
    pub(super) fn new(link: LinkEnd, now: Time, join: Join, trust: Trust) -> Self {
        let Join { levels, disk, timeouts, accepted, membership, needs_snapshot, .. } = join;
        Self {
            link,
            trust,
            sync: SyncState::new(needs_snapshot),
            window: SendWindow::new(),
            forwarding: Forwarding::default(),
            joined: Joined { levels, disk, timeouts, accepted },
            knows: Knowledge { membership, commit: Zxid::ZERO, acknowledged: false },
            promise_time: Duration::ZERO,
            heard: now,
            progress: now,
            round: 0,
        }
    }

    /// Starts the next epoch on the same link.
    pub(super) fn start_next_epoch(&mut self, may_vote: bool) {
        self.trust.start_next_epoch(may_vote);
        self.sync.start_next_epoch();
        self.window.clear();
    }

    /// Sends a message with the link's next sequence number.
    pub(super) fn send(&mut self, core: &mut Core, to: ServerId, body: Body) {
        let message = self.link.numbered(core.now, body);
        core.send(to, message);
    }

    /// Sends the membership, unless the learner knows it.
    pub(super) fn send_membership(&mut self, core: &mut Core, to: ServerId) {
        if self.knows.membership != *core.stable.membership() {
            self.knows.membership.clone_from(core.stable.membership());
            self.send(core, to, Body::Membership(Box::new(self.knows.membership.clone())));
        }
    }

    /// Starts the synchronisation.
    pub(super) fn send_sync(&mut self, core: &mut Core, to: ServerId, mode: SyncMode) {
        self.send(core, to, Body::Sync(mode));
        self.sync.start(core.now, mode, self.limit(core));
        if let SyncMode::Diff(from) | SyncMode::Truncate(from) = mode {
            self.window.start_after(from);
            // Replies have waited while the learner joined the next epoch. Later commits must not overtake them.
            self.send_replies(core, to);
        }
    }

    pub(super) fn send_entries(
        &mut self,
        core: &mut Core,
        to: ServerId,
        entries: Vec<LogEntry>,
        bytes: usize,
    ) {
        let Some(last) = entries.last().map(|entry| entry.zxid) else { return };
        if self.window.is_empty() {
            self.progress = core.now;
        }
        self.window.record_sent(last, bytes);
        self.sync.record_sent(last);
        let committed = core.history.committed();
        let body = if self.trust.is_observer() {
            self.knows.commit = self.knows.commit.max(last);
            Body::Inform { entries }
        } else {
            self.knows.commit = self.knows.commit.max(committed);
            Body::Propose { entries, committed }
        };
        self.send(core, to, body);
    }

    pub(super) fn send_up_to_date(&mut self, core: &mut Core, to: ServerId, committed: Zxid) {
        self.sync.record_up_to_date();
        self.knows.commit = committed;
        self.send(core, to, Body::UpToDate { committed });
    }

    /// Notifies the learner that all entries up to `zxid` are committed, unless that commit point was already sent.
    pub(super) fn send_commit(&mut self, core: &mut Core, to: ServerId, zxid: Zxid) {
        if zxid > self.knows.commit {
            self.knows.commit = zxid;
            self.send(core, to, Body::Commit { zxid });
        }
    }

    /// Sends the waiting replies. Each reply is preceded by the commit point that was current when the reply was queued.
    pub(super) fn send_replies(&mut self, core: &mut Core, to: ServerId) {
        if !self.forwarding.has_replies() {
            return;
        }
        let mut replies = self.forwarding.take_replies().into_iter().peekable();
        while let Some(&(committed, _)) = replies.peek() {
            self.send_commit(core, to, committed);
            let group = std::iter::from_fn(|| replies.next_if(|(made_at, _)| *made_at == committed));
            for payloads in core.group_payloads(group.map(|(_, payload)| payload).collect()) {
                self.send(core, to, Body::Reply { payloads });
            }
        }
    }

    /// Sends the record of what the voters have acknowledged, unless the learner has it.
    pub(super) fn send_acknowledged(&mut self, core: &mut Core, to: ServerId) {
        if !self.knows.acknowledged {
            // The learner caps the reported zxids at its own commit point. So a learner that is behind needs the
            // message again later.
            self.knows.acknowledged = self.window.acked() >= core.history.committed();
            core.send(to, self.link.unnumbered(Body::Acknowledged(core.acknowledged.by_voter().clone())));
        }
    }

    /// Records that the learner's record of what the voters have acknowledged is outdated.
    pub(super) const fn outdate_acknowledged(&mut self) {
        self.knows.acknowledged = false;
    }

    /// Sends a heartbeat.
    pub(super) fn ping(&mut self, core: &mut Core, to: ServerId, round: u64) {
        let ping = Body::Ping {
            round,
            received: self.link.received(),
            processed: self.forwarding.report(),
            timeouts: core.timeouts(),
        };
        core.send(to, self.link.unnumbered(ping));
    }

    /// Processes requests of about `limit` bytes.
    pub(super) fn process_requests(&mut self, core: &mut Core, from: ServerId, round: u64, limit: usize) {
        self.forwarding
            .process(limit, |payload| core.outputs.push_back(ZabOutput::Forwarded { from, payload }));
        if self.forwarding.is_report_due() {
            self.ping(core, from, round);
        }
    }

    /// Records that the learner has all entries up to `zxid` durably.
    pub(super) fn record_acked(&mut self, now: Time, zxid: Zxid) {
        if zxid > self.window.acked() {
            self.progress = now;
        }
        self.window.record_acked(zxid);
    }

    /// Records that the learner has answered the epoch. A quick answer is recorded as immediate, because it extends no timeout.
    pub(super) fn record_epoch_answer(&mut self, core: &Core) {
        let took = core.now.since(self.progress);
        self.promise_time = if took > core.config.sync_timeout / 8 { took } else { Duration::ZERO };
        self.progress = core.now;
    }

    pub(super) fn record_membership(&mut self, membership: Membership) {
        self.knows.membership = membership;
    }

    pub(super) const fn record_heard(&mut self, now: Time) {
        self.heard = now;
    }

    pub(super) const fn record_progress(&mut self, now: Time) {
        self.progress = now;
    }

    pub(super) fn record_round(&mut self, round: u64) {
        self.round = self.round.max(round);
    }

    /// Applies `change` to every stored time.
    pub(super) fn each_time(&mut self, mut change: impl FnMut(&mut Time)) {
        change(&mut self.heard);
        change(&mut self.progress);
        self.sync.each_time(&mut change);
        self.link.each_time(change);
    }

    /// Returns whether the learner [counts](super::trust) in `tally`, provided that it has a vote.
    #[inline]
    pub(super) fn counts_in(&self, tally: Tally) -> bool {
        self.trust.counts_in(tally, &self.sync)
    }

    /// Returns whether the learner's promise arrived by the end of heartbeat round `round`, and the learner has
    /// answered a later round.
    pub(super) fn held_promise_after(&self, round: u64) -> bool {
        self.trust.promise_round().is_some_and(|promised| promised <= round) && round < self.round
    }

    pub(super) const fn joined(&self) -> &Joined {
        &self.joined
    }

    /// Returns how long a learner that serves took to answer the last epoch, which predicts its time for the next one on this
    /// link. The timeouts in its [`Join`] do not, because its disk may have been untried or faster then.
    pub(super) const fn promise_time(&self) -> Duration {
        if self.sync.serves() { self.promise_time } else { Duration::ZERO }
    }

    /// Returns the ensemble and the voters that the learner knows.
    pub(super) const fn membership(&self) -> &Membership {
        &self.knows.membership
    }

    /// Returns when the learner's last message arrived.
    pub(super) const fn heard(&self) -> Time {
        self.heard
    }

    /// Returns when the learner last acknowledged new data, or began to owe an answer.
    pub(super) const fn progress(&self) -> Time {
        self.progress
    }

    /// Returns the last heartbeat round that the learner has answered.
    pub(super) const fn round(&self) -> u64 {
        self.round
    }

    /// Returns the last entry that may be sent to the learner.
    pub(super) fn limit(&self, core: &Core) -> Zxid {
        if self.trust.is_observer() { core.history.committed() } else { core.history.tip() }
    }

    /// Returns when to give up the link if nothing arrives. For a learner that serves, only the next message gets the time of a slow
    /// link. Otherwise steady writes would put the deadline off, while its clients wait.
    pub(super) fn arrival_deadline(&self, timeout: Duration) -> Option<Time> {
        if self.sync.serves() {
            self.link.next_due().map(|due| due + timeout)
        } else {
            self.link.deadline(timeout)
        }
    }

    /// Returns whether the learner is synced, but its acknowledgements are far behind the commit point. Returns `false`
    /// for a learner that makes no progress.
    pub(super) fn lags(&self, core: &Core) -> bool {
        let committed = core.history.committed();
        let acked = self.window.acked();
        let acked = if acked.epoch() < committed.epoch() { 0 } else { acked.counter() };
        self.sync.is_up_to_date()
            && core.now < self.progress + MAX_LAG_PAUSE
            && is_long_lag(committed.counter().saturating_sub(acked) as usize, self.window.in_flight_bytes())
    }

    /// Returns whether the learner owes an answer: it has not acknowledged everything that was sent to it.
    pub(super) fn owes_answer(&self) -> bool {
        match self.sync.phase() {
            SyncPhase::Unconfirmed { .. }
            | SyncPhase::Joined
            | SyncPhase::Waiting { .. }
            | SyncPhase::Conflicting { .. } => false,
            SyncPhase::Informed | SyncPhase::Snapshot(_) => true,
            SyncPhase::Streaming(_) => !self.sync.has_acked_new_leader() || !self.window.is_empty(),
        }
    }
}
