//! How far a leader has brought one learner, from its Join to UPTODATE.

use std::collections::VecDeque;

use crate::types::{Lineage, SnapshotChunk, Time, Zxid};

use super::super::conflict::Conflict;
use super::super::history::History;
use super::super::message::SyncMode;
use super::super::sync::{Decision, decide};

/// The synchronisation of one learner. Entries keep flowing during the handshake, so that is no phase.
#[derive(Clone, Hash, Debug)]
pub(super) struct SyncState {
    phase: SyncPhase,
    handshake: Handshake,
    needs_snapshot: bool,
    serves: bool,
    behind_since: Option<Time>,
    /// While the log is kept only for this learner: how many unsent entries it may lack before the leader gives that up.
    max_lag: Option<u64>,
}

/// What the leader sends to a learner, or waits for.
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
        /// The last entry of each epoch in its history.
        lineage: Lineage,
        /// Whether a snapshot was requested for it.
        requested: bool,
    },
    /// The learner has committed entries that this leader lacks.
    Conflicting {
        /// The last heartbeat round before the learner reported the conflict.
        since: u64,
        conflict: Conflict,
    },
    /// The learner receives a snapshot.
    Snapshot(SnapshotTransfer),
    /// The learner's history is a prefix of the leader's. All entries up to this one were sent.
    Streaming(Zxid),
}

/// The exchange of NEWLEADER, its acknowledgement and UPTODATE, in this epoch. `tip` is the last entry sent before NEWLEADER.
#[derive(Clone, Copy, Hash, Debug)]
enum Handshake {
    NotStarted,
    /// NEWLEADER follows `target`, which was the newest entry when the synchronisation started. If the target moved with new
    /// proposals, a learner would never be synchronised under load.
    Pending {
        target: Zxid,
    },
    Sent {
        tip: Zxid,
    },
    Acknowledged {
        tip: Zxid,
    },
    UpToDate {
        tip: Zxid,
    },
}

impl SyncState {
    pub(super) const fn new(needs_snapshot: bool) -> Self {
        Self {
            phase: SyncPhase::Joined,
            handshake: Handshake::NotStarted,
            needs_snapshot,
            serves: false,
            behind_since: None,
            max_lag: None,
        }
    }

    /// Waits for the answer to a heartbeat after the round `since`, because the Join may be a copy.
    pub(super) fn doubt_join(&mut self, since: u64) {
        self.phase = SyncPhase::Unconfirmed { since };
    }

    pub(super) fn confirm_join(&mut self) {
        self.phase = SyncPhase::Joined;
    }

    pub(super) fn record_leader_info(&mut self) {
        debug_assert!(matches!(self.phase, SyncPhase::Joined));
        self.phase = SyncPhase::Informed;
    }

    pub(super) fn record_history(&mut self, lineage: Lineage) {
        debug_assert!(self.new_leader_tip().is_none());
        self.phase = SyncPhase::Waiting { lineage, requested: false };
    }

    /// Records that a snapshot is requested for a waiting learner. Returns `false` if one was requested before.
    pub(super) const fn request_snapshot(&mut self) -> bool {
        let SyncPhase::Waiting { requested, .. } = &mut self.phase else { return false };
        !std::mem::replace(requested, true)
    }

    /// Starts the synchronisation. NEWLEADER will follow the entry `target`.
    pub(super) fn start(&mut self, now: Time, mode: SyncMode, target: Zxid) {
        self.handshake = Handshake::Pending { target };
        self.behind_since = Some(now);
        self.phase = match mode {
            SyncMode::Snapshot(zxid) => SyncPhase::Snapshot(SnapshotTransfer::new(zxid)),
            SyncMode::Diff(from) | SyncMode::Truncate(from) => SyncPhase::Streaming(from),
        };
    }

    /// Waits again, this time for a snapshot. The learner has the history `lineage` by now.
    pub(super) fn restart_with_snapshot(&mut self, lineage: Lineage) {
        self.record_history(lineage);
        self.needs_snapshot = true;
    }

    pub(super) fn record_conflict(&mut self, since: u64, conflict: Conflict) {
        self.phase = SyncPhase::Conflicting { since, conflict };
    }

    pub(super) const fn transfer_mut(&mut self) -> Option<&mut SnapshotTransfer> {
        if let SyncPhase::Snapshot(transfer) = &mut self.phase { Some(transfer) } else { None }
    }

    /// Records that the learner was sent the history up to `zxid`.
    pub(super) fn record_sent(&mut self, zxid: Zxid) {
        debug_assert!(self.was_sent_voters());
        self.phase = SyncPhase::Streaming(zxid);
    }

    /// Records that no entry is left to send.
    pub(super) const fn record_caught_up(&mut self) {
        self.behind_since = None;
    }

    pub(super) const fn record_new_leader(&mut self, tip: Zxid) {
        self.handshake = Handshake::Sent { tip };
    }

    pub(super) const fn record_ack_new_leader(&mut self) {
        if let Handshake::Sent { tip } = self.handshake {
            self.handshake = Handshake::Acknowledged { tip };
        }
    }

    pub(super) const fn record_up_to_date(&mut self) {
        if let Handshake::Acknowledged { tip } = self.handshake {
            self.handshake = Handshake::UpToDate { tip };
            self.serves = true;
        }
    }

    /// Starts the next epoch on the same link.
    pub(super) fn start_next_epoch(&mut self) {
        *self = Self { serves: self.serves, max_lag: self.max_lag, ..Self::new(false) };
    }

    /// Returns whether the learner keeps the log from being purged up to `purge`, and its lag has doubled since it began to.
    pub(super) fn check_outrun(&mut self, history: &History, purge: Zxid) -> bool {
        if let SyncPhase::Streaming(sent) = self.phase
            && sent < purge.min(history.base())
        {
            let lag = history.count_after(sent);
            let max_lag = *self.max_lag.get_or_insert(2 * lag);
            return lag > max_lag;
        }
        self.max_lag = None;
        false
    }

    /// Applies `change` to every stored time.
    pub(super) fn each_time(&mut self, mut change: impl FnMut(&mut Time)) {
        if let Some(time) = &mut self.behind_since {
            change(time);
        }
    }

    pub(super) const fn phase(&self) -> &SyncPhase {
        &self.phase
    }

    /// Decides how to synchronise the learner, if it waits for that.
    pub(super) fn decide(&self, history: &History) -> Option<Decision> {
        let SyncPhase::Waiting { lineage, .. } = &self.phase else { return None };
        Some(decide(history, lineage, self.needs_snapshot))
    }

    /// Returns whether the learner has answered the announcement of the epoch, and reported its history.
    pub(super) const fn has_reported(&self) -> bool {
        !matches!(self.phase, SyncPhase::Unconfirmed { .. } | SyncPhase::Joined | SyncPhase::Informed)
    }

    /// Returns whether the learner was sent the list of voters. The leader sends the list before it changes the learner's history.
    pub(super) const fn was_sent_voters(&self) -> bool {
        matches!(self.phase, SyncPhase::Snapshot(_) | SyncPhase::Streaming(_))
    }

    /// Returns whether NEWLEADER follows, now that the entries up to `sent` were sent.
    pub(super) fn is_new_leader_due(&self, sent: Zxid) -> bool {
        matches!(self.handshake, Handshake::Pending { target } if sent >= target)
    }

    /// Returns the last entry sent before NEWLEADER, or `None` until NEWLEADER is sent.
    pub(super) const fn new_leader_tip(&self) -> Option<Zxid> {
        match self.handshake {
            Handshake::NotStarted | Handshake::Pending { .. } => None,
            Handshake::Sent { tip } | Handshake::Acknowledged { tip } | Handshake::UpToDate { tip } => {
                Some(tip)
            }
        }
    }

    pub(super) const fn has_acked_new_leader(&self) -> bool {
        matches!(self.handshake, Handshake::Acknowledged { .. } | Handshake::UpToDate { .. })
    }

    /// Returns whether UPTODATE was sent in this epoch.
    pub(super) const fn is_up_to_date(&self) -> bool {
        matches!(self.handshake, Handshake::UpToDate { .. })
    }

    /// Returns whether UPTODATE was ever sent on this link. If so, the learner may have clients.
    pub(super) const fn serves(&self) -> bool {
        self.serves
    }

    /// Returns when the synchronisation started, or `None` once all entries have been sent.
    pub(super) const fn behind_since(&self) -> Option<Time> {
        self.behind_since
    }
}

/// A snapshot that is being sent to a learner.
#[derive(Clone, Hash, Debug)]
pub(super) struct SnapshotTransfer {
    zxid: Zxid,
    /// How many bytes of it were read.
    read: u64,
    reader: Reader,
    /// The end offsets of the chunks in flight.
    chunks: VecDeque<u64>,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
enum Reader {
    Idle,
    Reading,
    Finished,
}

impl SnapshotTransfer {
    /// How many chunks may be in flight.
    const MAX_IN_FLIGHT: usize = 4;

    const fn new(zxid: Zxid) -> Self {
        Self { zxid, read: 0, reader: Reader::Idle, chunks: VecDeque::new() }
    }

    /// Starts to read the next chunk if it may be sent, and returns its offset.
    pub(super) fn begin_read(&mut self) -> Option<u64> {
        if self.reader != Reader::Idle || self.chunks.len() >= Self::MAX_IN_FLIGHT {
            return None;
        }
        self.reader = Reader::Reading;
        Some(self.read)
    }

    pub(super) fn record_sent(&mut self, chunk: &SnapshotChunk) {
        self.reader = if chunk.last { Reader::Finished } else { Reader::Idle };
        self.read = self.read.saturating_add(chunk.bytes.len() as u64);
        self.chunks.push_back(self.read);
    }

    /// Records that the learner has saved the oldest chunk in flight.
    pub(super) fn record_saved(&mut self) {
        self.chunks.pop_front();
    }

    pub(super) const fn zxid(&self) -> Zxid {
        self.zxid
    }

    /// Returns the offset of the read in progress.
    pub(super) fn reading_at(&self) -> Option<u64> {
        (self.reader == Reader::Reading).then_some(self.read)
    }

    /// Returns whether the oldest chunk in flight is of the snapshot `zxid`, and ends at `through`.
    pub(super) fn is_next(&self, zxid: Zxid, through: u64) -> bool {
        self.zxid == zxid && self.chunks.front() == Some(&through)
    }

    pub(super) fn is_complete(&self) -> bool {
        self.reader == Reader::Finished && self.chunks.is_empty()
    }
}
