//! Recognises the frames by which links repair themselves. The invariants judge a message only when it is first sent.

use std::collections::BTreeMap;

use quorate::types::ServerId;
use quorate::zab::{Body, ZabMessage};

/// For each sender and receiver: the first message of their link, and the number of the last.
#[derive(Default)]
pub(super) struct Repetitions(BTreeMap<(ServerId, ServerId), (ZabMessage, u64)>);

impl Repetitions {
    /// Records a message. Returns whether it belongs to a repair.
    pub(super) fn record(&mut self, from: ServerId, to: ServerId, message: &ZabMessage) -> bool {
        if quorate::hooks::is_repair(message) {
            return true;
        }
        // The link 0 carries the messages about health.
        if message.sequence == 0 || message.link.number == 0 {
            return false;
        }
        // A server with a fixed seed uses its link ids again after a restart.
        if matches!(message.body, Body::Join(_)) {
            self.0.remove(&(from, to));
            self.0.retain(|ends, (first, _)| *ends != (to, from) || first.link != message.link);
        }
        // A repeated Join can open a link again, at a later bid.
        if let Some((first, last)) = self.0.get_mut(&(from, to))
            && first.link == message.link
            && (message.sequence > 1 || first == message)
        {
            let is_repeated = message.sequence <= *last;
            *last = message.sequence.max(*last);
            return is_repeated;
        }
        self.0.insert((from, to), (message.clone(), message.sequence));
        false
    }
}
