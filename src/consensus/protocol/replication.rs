//! The calls that the owner of a [`Protocol`] may make to ZAB. [`Zab`](crate::zab::Zab) documents them.
//!
//! None of them assigns a role. Only `Protocol` does that, so the election and ZAB cannot be given different leaders.

use bytes::Bytes;

use crate::types::{Lineage, LogEntry, ServerId, SnapshotChunk, Time, VoterList, Zxid};
use crate::zab::{Confirmation, ForwardError, ProposeError, ZabMessage, ZabOutput};

use super::super::{StorageTask, acknowledged};
use super::Protocol;

/// Messages and outputs.
impl Protocol {
    #[inline]
    pub(crate) fn handle_zab_message(&mut self, now: Time, from: ServerId, message: ZabMessage) {
        self.zab.handle_message(now, from, message);
    }

    #[inline]
    pub(crate) fn poll_zab(&mut self, delivers: bool) -> Option<ZabOutput> {
        self.zab.poll(delivers)
    }

    #[inline]
    pub(crate) fn poll_delivery(&mut self) -> Option<ZabOutput> {
        self.zab.poll_delivery()
    }

    #[inline]
    pub(crate) fn hold_requests(&mut self, hold: bool) {
        self.zab.hold_requests(hold);
    }

    #[inline]
    pub(crate) fn hold_deliveries(&mut self, hold: bool) {
        self.zab.hold_deliveries(hold);
    }

    pub(crate) const fn deliver_before_durable(&mut self) {
        self.zab.deliver_before_durable();
    }
}

/// Requests and replies.
impl Protocol {
    #[inline]
    pub(crate) fn propose(&mut self, payload: Bytes) -> Result<Zxid, ProposeError> {
        self.zab.propose(payload)
    }

    #[inline]
    pub(crate) fn confirm(&mut self, now: Time) -> Confirmation {
        self.zab.confirm(now)
    }

    #[inline]
    pub(crate) fn forward(&mut self, payload: Bytes) -> Result<(), ForwardError> {
        self.zab.forward(payload)
    }

    #[inline]
    pub(crate) fn forward_urgent(&mut self, payload: Bytes) -> Result<(), ForwardError> {
        self.zab.forward_urgent(payload)
    }

    #[inline]
    pub(crate) fn reply(&mut self, to: ServerId, payload: Bytes) {
        self.zab.reply(to, payload);
    }

    #[inline]
    pub(crate) fn reply_urgent(&mut self, to: ServerId, payload: Bytes) {
        self.zab.reply_urgent(to, payload);
    }

    #[inline]
    pub(crate) fn reject(&mut self, now: Time, peer: ServerId, what: String) {
        self.zab.reject(now, peer, what);
    }
}

/// Members.
impl Protocol {
    pub(crate) fn change_voters(&mut self, now: Time, voters: VoterList) {
        self.zab.change_voters(now, voters);
    }

    pub(crate) fn reset_learner(&mut self, learner: ServerId, reason: &'static str) {
        self.zab.reset_learner(learner, reason);
    }

    pub(crate) fn skip_deliveries(&mut self, through: Zxid) {
        self.zab.skip_deliveries(through);
    }

    #[inline]
    pub(crate) fn set_feature_level(&mut self, level: u16) {
        self.zab.set_feature_level(level);
    }
}

/// The log and the snapshots.
impl Protocol {
    pub(crate) fn persist_committed(&mut self) {
        self.zab.persist_committed();
    }

    pub(crate) fn handle_log_read(&mut self, now: Time, after: Zxid, entries: Vec<LogEntry>) {
        self.zab.handle_log_read(now, after, entries);
    }

    pub(crate) fn handle_snapshot_read(
        &mut self,
        now: Time,
        learner: ServerId,
        chunk: Option<SnapshotChunk>,
    ) {
        self.zab.handle_snapshot_read(now, learner, chunk);
    }

    pub(crate) fn handle_own_snapshot(&mut self, zxid: Zxid) {
        self.zab.handle_own_snapshot(zxid);
    }

    pub(crate) fn accept_snapshot(&mut self, now: Time, lineage: Lineage) -> bool {
        self.zab.accept_snapshot(now, lineage)
    }

    pub(crate) fn handle_chunk_saved(&mut self, now: Time, zxid: Zxid, offset: u64) {
        self.zab.finish_chunk(now, zxid, offset);
    }

    pub(crate) fn handle_snapshot_refused(&mut self, now: Time) {
        self.zab.refuse_snapshot(now);
    }

    pub(crate) fn withhold_before_snapshot(&mut self) {
        self.zab.withhold_before_snapshot();
    }

    /// Restores a record of acknowledgements, unless it is invalid or belongs to another ensemble.
    pub(crate) fn restore_acknowledged(&mut self, record: &[u8]) {
        if let Some(voters) = acknowledged::decode(record, self.zab.ensemble()) {
            self.zab.restore_acknowledged(voters);
        }
    }

    /// Returns the task that saves how far each voter has acknowledged, if that is due.
    #[inline]
    pub(crate) fn poll_acknowledged(&mut self, now: Time) -> Option<StorageTask> {
        self.saved_record.poll(now, &self.zab).map(StorageTask::SaveAcknowledged)
    }

    /// Returns the current record of acknowledgements, or `None` if there is none.
    #[cfg(test)]
    pub(crate) fn acknowledged(&self) -> Option<Bytes> {
        acknowledged::encode(&self.zab)
    }
}
