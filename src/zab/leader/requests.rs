//! When a leader processes the requests that its learners forward.

use std::time::Duration;

use bytes::Bytes;

use crate::types::{ServerId, Time};

use super::super::core::{Core, STEP_GAP};
use super::super::message::{Body, MAX_WAITING_BYTES};
use super::Leader;

/// How many bytes of requests are processed for each learner per step.
const REQUESTS_PER_STEP: usize = 64 << 10;

/// How long the leader may postpone the requests of learners while it delivers committed entries.
const MAX_REQUEST_PAUSE: Duration = Duration::from_millis(10);

/// The pace at which the requests of all learners are processed.
#[derive(Clone, Hash, Debug, Default)]
pub(super) struct RequestPace {
    /// Whether the host has paused them, for backpressure.
    is_held: bool,
    processed_at: Option<Time>,
}

impl RequestPace {
    /// Applies `change` to every stored time.
    pub(super) fn each_time(&mut self, mut change: impl FnMut(&mut Time)) {
        if let Some(time) = &mut self.processed_at {
            change(time);
        }
    }
}

impl Leader {
    pub(super) fn handle_forward(&mut self, core: &mut Core, from: ServerId, payloads: Vec<Bytes>) {
        if self.learners.get(&from).is_none_or(|learner| !learner.sync.serves()) {
            self.expel(core, from, "it forwards requests before it is synced".to_owned());
            return;
        }
        let Some(learner) = self.learners.get_mut(&from) else { return };
        learner.forwarding.push_requests(payloads);
        if learner.forwarding.waiting_bytes() > MAX_WAITING_BYTES + core.config.max_in_flight() {
            self.expel(core, from, "it sends more requests than flow control allows".to_owned());
        }
    }

    /// Processes some requests of each learner, once per step, so that requests do not starve other work.
    pub(in crate::zab) fn process_requests(&mut self, core: &mut Core) {
        if self.requests.is_held || !self.is_established() || self.requests.processed_at >= Some(core.now) {
            return;
        }
        self.requests.processed_at = Some(core.now);
        for (server, learner) in &mut self.learners {
            learner.process_requests(core, *server, self.rounds.last(), REQUESTS_PER_STEP);
        }
    }

    /// Returns whether requests must come before further deliveries. A leader that is busy with its own clients always
    /// has entries to deliver, and would otherwise never process the requests of learners.
    pub(in crate::zab) fn has_overdue_requests(&self, core: &Core) -> bool {
        self.requests.processed_at.is_some_and(|last| last + MAX_REQUEST_PAUSE <= core.now)
            && self.requests_due(core).is_some()
    }

    /// Returns when to process the next requests, if any are queued.
    pub(super) fn requests_due(&self, core: &Core) -> Option<Time> {
        let processes = !self.requests.is_held && self.is_established();
        let wait = processes && self.learners.values().any(|learner| learner.forwarding.has_requests());
        wait.then(|| core.now + STEP_GAP)
    }

    pub(in crate::zab) const fn hold_requests(&mut self, hold: bool) {
        self.requests.is_held = hold;
    }

    pub(in crate::zab) fn gets_replies(&self, server: ServerId) -> bool {
        self.learners.get(&server).is_some_and(|learner| learner.sync.serves())
    }

    pub(in crate::zab) fn reply(&mut self, core: &Core, to: ServerId, payload: Bytes) {
        if let Some(learner) = self.learners.get_mut(&to).filter(|learner| learner.sync.serves()) {
            learner.forwarding.push_reply(core.history.committed(), payload);
        }
    }

    pub(in crate::zab) fn reply_urgent(&self, core: &mut Core, to: ServerId, payload: Bytes) {
        if let Some(learner) = self.learners.get(&to).filter(|learner| learner.sync.serves()) {
            core.send(to, learner.link.unnumbered(Body::ReplyUrgent { payload }));
        }
    }
}
