//! Flow control for the requests that a learner forwards to its leader.

use std::collections::VecDeque;

use bytes::Bytes;

use super::super::message::{MAX_WAITING_BYTES, REQUEST_WINDOW, request_size};
use super::super::output::ForwardError;

/// The learner's end of its requests on one link.
#[derive(Clone, Hash, Debug, Default)]
pub(super) struct Requests {
    /// Requests that were not sent yet, and their size.
    waiting: VecDeque<Bytes>,
    waiting_bytes: usize,
    /// How many bytes of requests were sent, and how many of them the leader has processed.
    sent_bytes: u64,
    processed_bytes: u64,
}

impl Requests {
    pub(super) fn push(&mut self, payload: Bytes) -> Result<(), ForwardError> {
        if self.waiting_bytes >= MAX_WAITING_BYTES {
            return Err(ForwardError::Full);
        }
        self.waiting_bytes += request_size(&payload);
        self.waiting.push_back(payload);
        Ok(())
    }

    /// Removes the requests that fit into the window, and counts them as sent.
    pub(super) fn take_sendable(&mut self) -> Vec<Bytes> {
        let mut requests = Vec::new();
        while self.unprocessed_bytes() < REQUEST_WINDOW
            && let Some(payload) = self.waiting.pop_front()
        {
            self.waiting_bytes -= request_size(&payload);
            self.sent_bytes += request_size(&payload) as u64;
            requests.push(payload);
        }
        requests
    }

    /// Records the leader's count of the bytes that it has processed.
    pub(super) fn record_processed(&mut self, bytes: u64) {
        self.processed_bytes = self.processed_bytes.max(bytes.min(self.sent_bytes));
    }

    pub(super) fn has_waiting(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// Returns whether another request would be sent at once.
    pub(super) const fn has_room(&self) -> bool {
        self.unprocessed_bytes() + (self.waiting_bytes as u64) < REQUEST_WINDOW
    }

    /// Returns how many bytes were sent, and are not known to be processed.
    pub(super) const fn unprocessed_bytes(&self) -> u64 {
        self.sent_bytes - self.processed_bytes
    }
}
