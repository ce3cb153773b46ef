//! The requests that one learner has forwarded, and the replies to them.

use std::collections::VecDeque;

use bytes::Bytes;

use crate::types::Zxid;

use super::super::message::{REQUEST_WINDOW, request_size};

/// The leader's end of a learner's requests.
#[derive(Clone, Hash, Debug, Default)]
pub(super) struct Forwarding {
    /// The unprocessed requests, and their size.
    requests: VecDeque<Bytes>,
    waiting_bytes: usize,
    /// How many bytes of requests were processed, and the count that the last heartbeat reported.
    processed: u64,
    reported: u64,
    /// The unsent replies, each with the commit point that was current when the reply was queued.
    replies: Vec<(Zxid, Bytes)>,
}

impl Forwarding {
    pub(super) fn push_requests(&mut self, payloads: Vec<Bytes>) {
        self.waiting_bytes += payloads.iter().map(request_size).sum::<usize>();
        self.requests.extend(payloads);
    }

    /// Passes the oldest requests of about `limit` bytes to `process`.
    pub(super) fn process(&mut self, limit: usize, mut process: impl FnMut(Bytes)) {
        let mut processed = 0;
        while processed < limit
            && let Some(payload) = self.requests.pop_front()
        {
            processed += request_size(&payload);
            process(payload);
        }
        self.waiting_bytes -= processed;
        self.processed += processed as u64;
    }

    /// Returns how many bytes were processed, for a heartbeat.
    pub(super) const fn report(&mut self) -> u64 {
        self.reported = self.processed;
        self.reported
    }

    pub(super) fn push_reply(&mut self, committed: Zxid, payload: Bytes) {
        self.replies.push((committed, payload));
    }

    pub(super) fn take_replies(&mut self) -> Vec<(Zxid, Bytes)> {
        std::mem::take(&mut self.replies)
    }

    /// Returns whether the learner could stall if the next report waited for a regular heartbeat.
    pub(super) const fn is_report_due(&self) -> bool {
        self.processed - self.reported >= REQUEST_WINDOW / 4
    }

    pub(super) const fn waiting_bytes(&self) -> usize {
        self.waiting_bytes
    }

    pub(super) fn has_requests(&self) -> bool {
        !self.requests.is_empty()
    }

    pub(super) const fn has_replies(&self) -> bool {
        !self.replies.is_empty()
    }
}
