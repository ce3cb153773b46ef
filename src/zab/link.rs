//! A link turns any transport into the channel that ZAB assumes: messages arrive once and in order, or the link is reset.
//!
//! 1. The sender numbers its messages. It keeps copies until a heartbeat reports their arrival.
//! 2. The receiver drops duplicates, and holds early messages. It asks for the missing ones when a gap opens. If no message
//!    follows a lost one, the [`Body::SentCount`] of the next heartbeat shows the gap.
//! 3. The sender repeats what it is asked for, and sends a *mark* behind that. It repeats a message again only if the mark has
//!    arrived without it.
//! 4. After a few repetitions, the link is broken.
//!
//! So only a request causes a repetition, and a link that is slow but keeps the order carries each message once. Time matters only
//! at the end: the last repetition waits for at least a heartbeat, and so does the break.

mod copies;
mod incoming;
mod repair;
#[cfg(test)]
mod tests;

use std::collections::VecDeque;
use std::time::Duration;

use crate::types::{ServerId, Time};

use super::message::{Body, LinkId, UNNUMBERED, ZabMessage};
use super::purpose::Purpose;

use self::copies::Copies;
use self::incoming::Incoming;
use self::repair::Repair;

/// How many messages an end keeps for each direction, and how many bytes of them. The largest entry fits, with a full window
/// of others behind it.
const MAX_MESSAGES: usize = 16_384;
const MAX_BYTES: usize = 16 << 20;

/// The lowest link bandwidth that timeouts allow for, in bytes per millisecond: about a quarter of a megabit per
/// second.
const MIN_BANDWIDTH: u64 = 32;

/// A stream joins small frames into packets of up to this size, in bytes.
const MAX_PACKET_LEN: usize = 16 << 10;

/// Returns how long `len` bytes take on the slowest link that timeouts allow for.
pub(crate) const fn transfer_time(len: usize) -> Duration {
    Duration::from_millis(len as u64 / MIN_BANDWIDTH)
}

/// Messages that have not arrived.
#[derive(Clone, Copy, Hash, Debug)]
pub(super) struct Undelivered {
    /// The size of the largest frame or packet among them, in bytes.
    pub(super) len: usize,
    /// When the first would have arrived on a slow link.
    pub(super) due: Time,
}

/// One end of a link.
#[derive(Clone, Hash, Debug)]
pub(super) struct LinkEnd {
    id: LinkId,
    heartbeat: Duration,
    incoming: Incoming,
    copies: Copies,
    sent: u64,
    /// The size of each numbered message in flight, oldest first. A message is in flight until the other end reports its arrival.
    in_flight: VecDeque<usize>,
    in_flight_bytes: usize,
    /// When the other end last reported progress, or when the first message in flight was sent.
    progress: Time,
}

/// The direction in which a link cannot be repaired. The link must be reset.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Broken {
    Incoming,
    Outgoing,
}

impl LinkEnd {
    /// Creates an end that lets frames overtake each other by up to a `heartbeat`.
    pub(super) fn new(id: LinkId, heartbeat: Duration) -> Self {
        Self {
            id,
            heartbeat,
            incoming: Incoming::default(),
            copies: Copies::default(),
            sent: 0,
            in_flight: VecDeque::new(),
            in_flight_bytes: 0,
            progress: Time::ZERO,
        }
    }

    /// Creates the end of a leader, which has received the Join. Unless the id `is_new`, the link repairs nothing.
    pub(super) fn joined(id: LinkId, heartbeat: Duration, is_new: bool) -> Self {
        Self { incoming: Incoming::joined(is_new), ..Self::new(id, heartbeat) }
    }

    pub(super) const fn id(&self) -> LinkId {
        self.id
    }

    /// Returns how many numbered messages have arrived without a gap.
    pub(super) const fn received(&self) -> u64 {
        self.incoming.received()
    }

    /// Creates the next numbered message.
    #[inline]
    pub(super) fn numbered(&mut self, now: Time, body: Body) -> ZabMessage {
        if self.in_flight.is_empty() {
            self.progress = now;
        }
        let size = body.size();
        self.in_flight.push_back(size);
        self.in_flight_bytes += size;
        self.copies.push(body.clone(), size);
        self.sent += 1;
        ZabMessage { link: self.id, sequence: self.sent, body }
    }

    /// Creates a message without a sequence number.
    pub(super) const fn unnumbered(&self, body: Body) -> ZabMessage {
        ZabMessage { link: self.id, sequence: UNNUMBERED, body }
    }

    /// Sends what reveals a lost message or repetition, unless all have arrived. Call this with each heartbeat.
    pub(super) fn reveal_losses(&self, mut send: impl FnMut(ZabMessage)) {
        if self.has_in_flight() {
            send(self.unnumbered(Body::SentCount { sent: self.sent }));
            self.send_mark(send);
        }
    }

    /// Handles a message of this link. Returns its body if it is the next in order, or has no number. Afterwards, pass in whatever
    /// [`take_held`](Self::take_held) returns.
    #[inline]
    pub(super) fn receive(
        &mut self,
        now: Time,
        sequence: u64,
        body: Body,
        send: impl FnMut(ZabMessage),
    ) -> Result<Option<Body>, Broken> {
        if sequence == self.received() + 1 {
            self.incoming.advance();
            return Ok(Some(body));
        }
        match Purpose::of_sequence(sequence) {
            Purpose::Unnumbered => {
                if let Body::SentCount { sent } = body {
                    self.incoming.record_sent(sent)?;
                    self.ask(send);
                }
                return Ok(Some(body));
            }
            Purpose::Repair => self.handle_repair(now, &body, send)?,
            _ if sequence > self.received() => self.handle_early(sequence, body, send)?,
            // A duplicate.
            _ => {}
        }
        Ok(None)
    }

    /// Returns a held message whose turn has come.
    #[inline]
    pub(super) fn take_held(&mut self) -> Option<ZabMessage> {
        let body = self.incoming.take_next()?;
        Some(ZabMessage { link: self.id, sequence: self.received() + 1, body })
    }

    #[cold]
    fn handle_early(
        &mut self,
        sequence: u64,
        body: Body,
        send: impl FnMut(ZabMessage),
    ) -> Result<(), Broken> {
        let opens_gap = sequence > self.incoming.last_known() + 1;
        self.incoming.hold(sequence, body)?;
        if opens_gap {
            self.ask(send);
        }
        Ok(())
    }

    #[cold]
    fn handle_repair(
        &mut self,
        now: Time,
        body: &Body,
        mut send: impl FnMut(ZabMessage),
    ) -> Result<(), Broken> {
        match Repair::inside(body).ok_or(Broken::Incoming)? {
            Repair::Request(_) if self.incoming.is_id_reused() => return Err(Broken::Outgoing),
            Repair::Request(missing) => {
                let repeated = self.copies.repeat(now, self.heartbeat, &missing)?;
                if !repeated.is_empty() {
                    for (sequence, body) in repeated {
                        send(ZabMessage { link: self.id, sequence, body });
                    }
                    self.send_mark(send);
                }
            }
            Repair::Mark(mark) => {
                self.incoming.record_mark(mark);
                self.ask(send);
            }
        }
        Ok(())
    }

    /// Asks for the missing messages, if there are any.
    fn ask(&self, mut send: impl FnMut(ZabMessage)) {
        if let Some(missing) = self.incoming.missing() {
            send(Repair::Request(missing).wrap(self.id));
        }
    }

    fn send_mark(&self, mut send: impl FnMut(ZabMessage)) {
        if let Some(mark) = self.copies.mark() {
            send(Repair::Mark(mark).wrap(self.id));
        }
    }

    /// Records how many numbered messages the other end has received. Returns whether the count has advanced.
    pub(super) fn acknowledge(&mut self, now: Time, received: u64) -> bool {
        let waiting = self.sent.saturating_sub(received);
        let before = self.in_flight.len();
        while self.in_flight.len() as u64 > waiting {
            self.in_flight_bytes -= self.in_flight.pop_front().unwrap_or(0);
        }
        let progress = self.in_flight.len() < before;
        if progress {
            self.copies.acknowledge(received.min(self.sent));
            self.progress = now;
        }
        progress
    }

    /// Returns how long the messages in flight may take to arrive.
    pub(super) fn transfer_time(&self) -> Duration {
        transfer_time(self.in_flight_bytes)
    }

    /// Returns when the next message in flight would have arrived on a slow link.
    pub(super) fn next_due(&self) -> Option<Time> {
        self.in_flight.front().map(|len| self.progress + transfer_time(*len))
    }

    pub(super) fn undelivered(&self) -> Option<Undelivered> {
        let len = self.largest_up_to(self.sent).max(self.in_flight_bytes.min(MAX_PACKET_LEN));
        Some(Undelivered { len, due: self.next_due()? })
    }

    /// Returns the size of the largest message in flight whose number is at most `sequence`.
    pub(super) fn largest_up_to(&self, sequence: u64) -> usize {
        let later = usize::try_from(self.sent.saturating_sub(sequence)).unwrap_or(usize::MAX);
        self.in_flight.iter().rev().skip(later).copied().max().unwrap_or(0)
    }

    /// Returns when to give up the link if none of the messages in flight arrives: after `timeout`, plus the time that
    /// the messages in flight need on a slow link.
    pub(super) fn deadline(&self, timeout: Duration) -> Option<Time> {
        self.has_in_flight().then(|| self.progress + timeout + self.transfer_time())
    }

    pub(super) const fn in_flight_bytes(&self) -> usize {
        self.in_flight_bytes
    }

    pub(super) fn has_in_flight(&self) -> bool {
        !self.in_flight.is_empty()
    }

    /// Returns whether this end waits for a missing message.
    pub(super) fn has_gap(&self) -> bool {
        self.incoming.last_known() > self.received()
    }

    /// Returns the successor in a `HandOver` that is held behind a missing message.
    pub(super) fn held_successor(&self) -> Option<ServerId> {
        match self.incoming.last_held()? {
            Body::HandOver { successor } => Some(*successor),
            _ => None,
        }
    }

    /// Returns whether a message in flight was asked for again.
    pub(super) fn is_repairing(&self) -> bool {
        self.copies.mark().is_some()
    }

    /// Returns whether the repetition of a message in flight was missing too. That message may be too large for the network.
    pub(super) fn has_lost_a_repetition(&self) -> bool {
        self.copies.has_lost_a_repetition()
    }

    /// Applies `change` to every stored time.
    pub(super) fn each_time(&mut self, mut change: impl FnMut(&mut Time)) {
        change(&mut self.progress);
        self.copies.each_time(change);
    }
}
