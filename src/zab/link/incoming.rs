//! The receiving half of a link: it holds early messages, and knows which are missing.

use std::collections::VecDeque;

use crate::codec;

use super::super::message::{Body, request_size};
use super::repair::{MAX_GAPS, Missing};
use super::{Broken, MAX_BYTES, MAX_MESSAGES};

#[derive(Clone, Hash, Debug, Default)]
pub(super) struct Incoming {
    /// How many messages were passed on.
    received: u64,
    /// A slot for each later message that is known to be sent. It has the message and its size, if that has arrived.
    slots: VecDeque<Option<(Body, usize)>>,
    held_bytes: usize,
    /// The last mark that has arrived.
    mark: u64,
    tolerance: Tolerance,
}

/// Which messages may be missing. A link id can return, with a repeated Join or with a fixed seed. An early message may then be
/// left from its earlier use, and must not take the place of the real one.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
enum Tolerance {
    /// The other end sends LEADERINFO or `AckEpoch`, and then waits for the answer. So only that message can be missing.
    #[default]
    Next,
    Any,
    /// The id is known to have been used before.
    Nothing,
}

impl Incoming {
    /// Creates the half of a leader, which has received the Join.
    pub(super) fn joined(is_new: bool) -> Self {
        Self {
            received: 1,
            tolerance: if is_new { Tolerance::Next } else { Tolerance::Nothing },
            ..Self::default()
        }
    }

    /// Records that the next message is passed on.
    #[inline]
    pub(super) fn advance(&mut self) {
        self.received += 1;
        if self.tolerance == Tolerance::Next {
            self.tolerance = Tolerance::Any;
        }
        if let Some(Some((_, size))) = self.slots.pop_front() {
            self.held_bytes -= size;
        }
    }

    /// Records that the other end has sent at least `sent` messages.
    pub(super) fn record_sent(&mut self, sent: u64) -> Result<(), Broken> {
        let ahead = usize::try_from(sent.saturating_sub(self.received)).unwrap_or(usize::MAX);
        let limit = match self.tolerance {
            Tolerance::Next => 1,
            Tolerance::Any => MAX_MESSAGES,
            Tolerance::Nothing => 0,
        };
        if ahead > limit {
            return Err(Broken::Incoming);
        }
        if ahead > self.slots.len() {
            self.slots.resize(ahead, None);
        }
        Ok(())
    }

    /// Holds a message until those before it have arrived.
    pub(super) fn hold(&mut self, sequence: u64, body: Body) -> Result<(), Broken> {
        self.record_sent(sequence)?;
        let index = usize::try_from(sequence - self.received - 1).unwrap_or(usize::MAX);
        if let Some(slot @ None) = self.slots.get_mut(index) {
            let size = held_size(&body);
            if size > MAX_BYTES - self.held_bytes {
                return Err(Broken::Incoming);
            }
            self.held_bytes += size;
            *slot = Some((body, size));
        }
        Ok(())
    }

    /// Takes the next message out of its slot, if it is held.
    #[inline]
    pub(super) fn take_next(&mut self) -> Option<Body> {
        let (body, size) = self.slots.front_mut()?.take()?;
        self.held_bytes -= size;
        Some(body)
    }

    /// Returns the last message that is known to be sent, if it is held.
    pub(super) fn last_held(&self) -> Option<&Body> {
        self.slots.back()?.as_ref().map(|(body, _)| body)
    }

    pub(super) fn record_mark(&mut self, mark: u64) {
        self.mark = self.mark.max(mark);
    }

    pub(super) fn is_id_reused(&self) -> bool {
        self.tolerance == Tolerance::Nothing
    }

    pub(super) const fn received(&self) -> u64 {
        self.received
    }

    /// Returns the number of the last message that is known to be sent.
    pub(super) fn last_known(&self) -> u64 {
        self.received + self.slots.len() as u64
    }

    /// Returns a request for the first gaps, or `None` if nothing is missing.
    pub(super) fn missing(&self) -> Option<Missing> {
        let mut gaps: Vec<(u64, u64)> = Vec::new();
        for (sequence, _) in (self.received + 1..).zip(&self.slots).filter(|(_, slot)| slot.is_none()) {
            if let Some((_, last)) = gaps.last_mut()
                && *last + 1 == sequence
            {
                *last = sequence;
            } else if gaps.len() < MAX_GAPS {
                gaps.push((sequence, sequence));
            } else {
                break;
            }
        }
        (!gaps.is_empty()).then_some(Missing { gaps, mark: self.mark })
    }
}

/// Returns about how much memory a message takes. [`Body::size`] counts only what is large in the messages of a correct server.
fn held_size(body: &Body) -> usize {
    match body {
        Body::Propose { .. } | Body::Inform { .. } | Body::Chunk(_) => body.size(),
        Body::Forward { payloads } | Body::Reply { payloads } => payloads.iter().map(request_size).sum(),
        _ => codec::encode(body).map_or(usize::MAX, |encoded| encoded.len()),
    }
}
