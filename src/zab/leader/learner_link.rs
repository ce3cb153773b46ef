use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;

use crate::types::{DiskId, Epoch, Lineage, Membership, ServerId, Time, VersionRange, Zxid, pop_front_if};

use super::super::config::is_long_lag;
use super::super::conflict::Conflict;
use super::super::core::Core;
use super::super::link::LinkEnd;
use super::super::message::{Body, Join, REQUEST_WINDOW, Timeouts, request_size};
use super::super::output::ZabOutput;

/// A learner that has made no progress for this long does not count as behind.
const MAX_LAG_PAUSE: Duration = Duration::from_millis(500);

/// A leader's view of one learner: the link to it, its progress, and the data in flight to it.
#[derive(Clone, Hash, Debug)]
pub(super) struct LearnerLink {
    pub(super) link: LinkEnd,
    /// Whether the learner is an observer, which receives only committed entries.
    pub(super) observer: bool,
    /// Whether the learner's promise and acknowledgements count towards a quorum, provided that it has a vote. Always
    /// `false` for an observer.
    pub(super) counts_for_quorum: bool,
    /// The ensemble and the voters that the learner knows.
    pub(super) membership: Membership,
    /// The feature levels that the learner supports.
    pub(super) levels: VersionRange,
    /// The learner's disk id.
    pub(super) disk: DiskId,
    /// Whether the ensemble accepts `disk` as the learner's disk id. Until it does, the learner does not count for a
    /// quorum.
    pub(super) is_disk_known: bool,
    /// Whether the learner may have lost acknowledged data. If so, it counts towards a quorum only once it is synced with
    /// the established leader and `is_disk_known` is set.
    pub(super) may_have_lost_data: bool,
    /// The last heartbeat round before the learner joined. Set only if the learner may have lost its promise.
    /// NEWLEADER then waits until a quorum of other servers has answered a later heartbeat.
    pub(super) quorum_needed_after: Option<u64>,
    /// An entry that the learner acknowledged, but no longer has. The leader does not synchronise the learner while this is set.
    pub(super) lost_entry: Option<Zxid>,
    pub(super) needs_snapshot: bool,
    /// The learner's reported history: the last entry of each epoch.
    pub(super) lineage: Lineage,
    /// The timeouts that the learner reported.
    pub(super) timeouts: Timeouts,
    /// The largest epoch that the learner had promised when it joined.
    pub(super) accepted: Epoch,
    pub(super) phase: SyncPhase,
    /// Whether the learner promised the epoch to this leadership bid.
    pub(super) promised: bool,
    /// The last heartbeat round before the learner's promise arrived.
    pub(super) promise_round: u64,
    /// When its last message arrived.
    pub(super) heard: Time,
    /// When the learner last acknowledged new data. Also set when data is sent to an idle learner.
    pub(super) progress: Time,
    /// The last entry that the learner acknowledged as durable.
    pub(super) acked: Zxid,
    /// NEWLEADER is sent after this entry, which was the newest when the synchronisation started (for an observer, the
    /// newest committed one). The target is fixed: if it moved with new proposals, a learner would never be
    /// synchronised under load.
    pub(super) target: Zxid,
    /// The last entry sent before NEWLEADER, or `None` until NEWLEADER is sent.
    pub(super) new_leader: Option<Zxid>,
    pub(super) acked_new_leader: bool,
    /// Whether UPTODATE was sent to it in this epoch.
    pub(super) up_to_date: bool,
    /// When the learner's synchronisation started. `None` once all entries have been sent.
    pub(super) behind_since: Option<Time>,
    /// While the log is kept only for this learner: how many unsent entries it may lack before the leader gives that up.
    pub(super) max_lag: Option<u64>,
    /// Whether UPTODATE was ever sent on this link. If so, the learner may have clients.
    pub(super) serves: bool,
    /// Whether the learner was sent the latest `Core::acknowledged`: the last committed entry that each voter has acknowledged.
    pub(super) knows_acknowledged: bool,
    /// The last commit point that was sent to it.
    pub(super) sent_commit: Zxid,
    /// The last heartbeat round that the learner answered.
    pub(super) round: u64,
    /// How many bytes may be in flight, within the link's limit. It grows with each acknowledged byte, as in TCP's slow start.
    pub(super) window: usize,
    /// Batches in flight: the last entry and the size in bytes.
    in_flight: VecDeque<(Zxid, usize)>,
    in_flight_bytes: usize,
    /// The learner's unprocessed requests, and their size.
    pub(super) requests: VecDeque<Bytes>,
    pub(super) waiting_bytes: usize,
    /// How many bytes of the learner's requests were processed, and the count that the last heartbeat reported.
    pub(super) processed: u64,
    reported: u64,
    /// The unsent replies, each with the commit point that was current when the reply was queued.
    pub(super) replies: Vec<(Zxid, Bytes)>,
}

/// How far the synchronisation of a learner has come.
#[derive(Clone, Hash, Debug)]
pub(super) enum SyncPhase {
    /// A Join has arrived that may be [a copy](super::opened_links). The leader waits for the answer to a heartbeat.
    Unconfirmed {
        /// The last heartbeat round before the Join.
        since: u64,
    },
    /// The learner sent Join.
    Joined,
    /// The leader sent LEADERINFO.
    Informed,
    /// The learner reported its history. The synchronisation has not started.
    Waiting {
        /// Whether a snapshot was requested for it.
        requested: bool,
    },
    /// The learner has committed entries that this leader lacks.
    Conflicting {
        /// The last heartbeat round before the learner reported the conflict.
        since: u64,
        /// The conflict.
        conflict: Conflict,
    },
    /// The learner receives a snapshot.
    Snapshot(SnapshotTransfer),
    /// The learner's history is a prefix of the leader's. All entries up to this one were sent.
    Streaming(Zxid),
}

/// A snapshot that is being sent to a learner.
#[derive(Clone, Hash, Debug)]
pub(super) struct SnapshotTransfer {
    pub(super) zxid: Zxid,
    /// How many bytes of it were read.
    pub(super) read: u64,
    /// The end offsets of the chunks in flight.
    pub(super) chunks: VecDeque<u64>,
    /// Whether a read is in progress.
    pub(super) reading: bool,
    /// Whether the last chunk was read.
    pub(super) finished: bool,
}

impl SnapshotTransfer {
    /// How many chunks may be in flight.
    pub(super) const MAX_IN_FLIGHT: usize = 4;

    pub(super) const fn new(zxid: Zxid) -> Self {
        Self { zxid, read: 0, chunks: VecDeque::new(), reading: false, finished: false }
    }
}

impl LearnerLink {
    pub(super) fn new(link: LinkEnd, now: Time, join: Join, round: u64, is_disk_known: bool) -> Self {
        let may_have_lost_data = (join.may_have_lost_data || !is_disk_known) && !join.observer;
        Self {
            link,
            observer: join.observer,
            counts_for_quorum: !join.observer && !may_have_lost_data,
            disk: join.disk,
            is_disk_known,
            membership: join.membership,
            levels: join.levels,
            may_have_lost_data,
            quorum_needed_after: may_have_lost_data.then_some(round),
            lost_entry: None,
            needs_snapshot: join.needs_snapshot,
            lineage: Lineage::default(),
            timeouts: join.timeouts,
            accepted: join.accepted,
            phase: SyncPhase::Joined,
            promised: false,
            promise_round: 0,
            heard: now,
            progress: now,
            acked: Zxid::ZERO,
            target: Zxid::ZERO,
            new_leader: None,
            acked_new_leader: false,
            up_to_date: false,
            behind_since: None,
            max_lag: None,
            serves: false,
            knows_acknowledged: false,
            sent_commit: Zxid::ZERO,
            round: 0,
            window: usize::MAX,
            in_flight: VecDeque::new(),
            in_flight_bytes: 0,
            requests: VecDeque::new(),
            waiting_bytes: 0,
            processed: 0,
            reported: 0,
            replies: Vec::new(),
        }
    }

    /// Checks what the flags imply, in builds with debug assertions.
    pub(super) fn assert_consistent(&self) {
        debug_assert!(!self.observer || !self.counts_for_quorum && !self.may_have_lost_data);
        debug_assert!(!self.counts_for_quorum || self.is_disk_known && !self.may_have_lost_data);
        debug_assert!(!self.promised || self.has_reported());
        debug_assert!(self.new_leader.is_none() || self.has_reported());
        debug_assert!(!self.acked_new_leader || self.new_leader.is_some());
        debug_assert!(!self.up_to_date || self.acked_new_leader && self.serves);
        debug_assert!(self.serves || self.requests.is_empty() && self.replies.is_empty());
        debug_assert!(!self.requests.is_empty() || self.waiting_bytes == 0);
        debug_assert!(!self.in_flight.is_empty() || self.in_flight_bytes == 0);
        debug_assert!(self.reported <= self.processed);
    }

    /// Returns whether the learner has answered the announcement of the epoch, and reported its history.
    pub(super) const fn has_reported(&self) -> bool {
        !matches!(self.phase, SyncPhase::Unconfirmed { .. } | SyncPhase::Joined | SyncPhase::Informed)
    }

    /// Returns whether the learner's promise arrived by the end of heartbeat round `round`, and the learner has
    /// answered a later round.
    pub(super) const fn held_promise_after(&self, round: u64) -> bool {
        self.promised && self.promise_round <= round && round < self.round
    }

    /// Returns whether the learner counts towards a quorum, and has durably stored the epoch and the history that the
    /// epoch started with.
    pub(super) const fn holds_epoch(&self) -> bool {
        self.counts_for_quorum && self.acked_new_leader
    }

    /// Returns whether this learner's messages count as evidence that the leader still has a quorum.
    pub(super) const fn follows(&self) -> bool {
        self.counts_for_quorum && (self.acked_new_leader || self.serves)
    }

    /// Returns when to give up the link if nothing arrives. For a learner that serves, only the next message gets the time of a slow
    /// link. Otherwise steady writes would put the deadline off, while its clients wait.
    pub(super) fn arrival_deadline(&self, timeout: Duration) -> Option<Time> {
        if self.serves { self.link.next_due().map(|due| due + timeout) } else { self.link.deadline(timeout) }
    }

    /// Starts the next epoch on the same link.
    pub(super) fn start_next_epoch(&mut self) {
        self.phase = SyncPhase::Joined;
        // The next epoch will be newer than anything that the learner has promised, so the learner counts towards a
        // quorum again.
        self.counts_for_quorum = !self.observer && self.is_disk_known;
        self.may_have_lost_data = !self.observer && !self.is_disk_known;
        self.needs_snapshot = false;
        self.promised = false;
        self.new_leader = None;
        self.acked_new_leader = false;
        self.up_to_date = false;
        self.behind_since = None;
        self.quorum_needed_after = None;
        self.in_flight.clear();
        self.in_flight_bytes = 0;
    }

    /// Returns whether the learner was sent the list of voters. The leader sends the list before it changes the learner's history.
    pub(super) const fn was_sent_voters(&self) -> bool {
        matches!(self.phase, SyncPhase::Snapshot(_) | SyncPhase::Streaming(_))
    }

    /// Sends a message with the link's next sequence number.
    pub(super) fn send(&mut self, core: &mut Core, to: ServerId, body: Body) {
        let message = self.link.numbered(core.now, body);
        core.send(to, message);
    }

    /// Notifies the learner that all entries up to `zxid` are committed, unless that commit point was already sent.
    pub(super) fn send_commit(&mut self, core: &mut Core, to: ServerId, zxid: Zxid) {
        if zxid > self.sent_commit {
            self.sent_commit = zxid;
            self.send(core, to, Body::Commit { zxid });
        }
    }

    /// Sends the waiting replies. Each reply is preceded by the commit point that was current when the reply was queued.
    pub(super) fn send_replies(&mut self, core: &mut Core, to: ServerId) {
        if self.replies.is_empty() {
            return;
        }
        let mut replies = std::mem::take(&mut self.replies).into_iter().peekable();
        while let Some(&(committed, _)) = replies.peek() {
            self.send_commit(core, to, committed);
            let group = std::iter::from_fn(|| replies.next_if(|(made_at, _)| *made_at == committed));
            for payloads in core.group_payloads(group.map(|(_, payload)| payload).collect()) {
                self.send(core, to, Body::Reply { payloads });
            }
        }
    }

    /// Sends a heartbeat.
    pub(super) fn ping(&mut self, core: &mut Core, to: ServerId, round: u64) {
        self.reported = self.processed;
        let ping = Body::Ping {
            round,
            received: self.link.received(),
            processed: self.processed,
            timeouts: core.timeouts(),
        };
        core.send(to, self.link.unnumbered(ping));
    }

    /// Processes requests of about `limit` bytes.
    pub(super) fn process_requests(&mut self, core: &mut Core, from: ServerId, round: u64, limit: usize) {
        let mut processed = 0;
        while processed < limit
            && let Some(payload) = self.requests.pop_front()
        {
            processed += request_size(&payload);
            core.outputs.push_back(ZabOutput::Forwarded { from, payload });
        }
        self.waiting_bytes -= processed;
        self.processed += processed as u64;
        // Report the processed bytes before the next regular heartbeat, so that the learner does not stall.
        if self.processed - self.reported >= REQUEST_WINDOW / 4 {
            self.ping(core, from, round);
        }
    }

    /// Records that a batch was sent.
    pub(super) fn record_sent(&mut self, now: Time, last: Zxid, bytes: usize) {
        if self.in_flight.is_empty() {
            self.progress = now;
        }
        self.in_flight.push_back((last, bytes));
        self.in_flight_bytes += bytes;
    }

    /// Records that the learner has all entries up to `zxid` durably.
    pub(super) fn record_acked(&mut self, now: Time, zxid: Zxid) {
        if zxid > self.acked {
            self.acked = zxid;
            self.progress = now;
        }
        while let Some((_, bytes)) = pop_front_if(&mut self.in_flight, |(last, _)| *last <= zxid) {
            self.in_flight_bytes -= bytes;
            self.window = self.window.saturating_add(bytes);
        }
    }

    /// Returns whether more may be sent before an acknowledgement arrives.
    pub(super) const fn can_send(&self, limit: usize) -> bool {
        self.in_flight_bytes < limit && self.in_flight_bytes < self.window
    }

    /// Returns whether the learner is synced, but its acknowledgements are far behind the commit point. Returns `false`
    /// for a learner that makes no progress.
    pub(super) fn lags(&self, core: &Core) -> bool {
        let committed = core.history.committed();
        let acked = if self.acked.epoch() < committed.epoch() { 0 } else { self.acked.counter() };
        self.up_to_date
            && core.now < self.progress + MAX_LAG_PAUSE
            && is_long_lag(committed.counter().saturating_sub(acked) as usize, self.in_flight_bytes)
    }

    /// Returns whether the learner owes an answer: it has not acknowledged everything that was sent to it.
    pub(super) fn owes_answer(&self) -> bool {
        match self.phase {
            SyncPhase::Unconfirmed { .. }
            | SyncPhase::Joined
            | SyncPhase::Waiting { .. }
            | SyncPhase::Conflicting { .. } => false,
            SyncPhase::Informed | SyncPhase::Snapshot(_) => true,
            SyncPhase::Streaming(_) => !self.acked_new_leader || !self.in_flight.is_empty(),
        }
    }
}

impl LearnerLink {
    /// Applies `change` to every stored time.
    pub(super) fn each_time(&mut self, mut change: impl FnMut(&mut Time)) {
        change(&mut self.heard);
        change(&mut self.progress);
        self.behind_since.iter_mut().for_each(&mut change);
        self.link.each_time(change);
    }
}
