use std::collections::VecDeque;
use std::time::Duration;

use crate::types::Time;

use super::message::{Body, LinkId, ZabMessage};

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

/// One end of a link. It assigns sequence numbers to outgoing messages, checks those of incoming messages, and tracks
/// which messages the other end has received.
///
/// A slow transmission is not a loss, however long it takes. So losses are detected by sequence numbers, not by timers:
/// the next message shows the gap. If no message follows, a [`Body::SentCount`] shows it.
#[derive(Clone, Hash, Debug)]
pub(super) struct LinkEnd {
    id: LinkId,
    sent: u64,
    received: u64,
    /// The size of each numbered message in flight, oldest first. A message is in flight until the other end reports its arrival.
    in_flight: VecDeque<usize>,
    in_flight_bytes: usize,
    /// When the other end last reported progress, or when the first message in flight was sent.
    progress: Time,
}

/// What to do with a numbered message.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Admission {
    /// This is the next message.
    Accept,
    /// The message was already received: drop it.
    Duplicate,
    /// An earlier message is missing: reset the link.
    Gap,
}

impl LinkEnd {
    pub(super) const fn new(id: LinkId) -> Self {
        Self {
            id,
            sent: 0,
            received: 0,
            in_flight: VecDeque::new(),
            in_flight_bytes: 0,
            progress: Time::ZERO,
        }
    }

    pub(super) const fn id(&self) -> LinkId {
        self.id
    }

    /// Returns how many numbered messages have arrived.
    pub(super) const fn received(&self) -> u64 {
        self.received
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
        self.sent += 1;
        ZabMessage { link: self.id, sequence: self.sent, body }
    }

    /// Creates a message without a sequence number.
    pub(super) const fn unnumbered(&self, body: Body) -> ZabMessage {
        ZabMessage { link: self.id, sequence: 0, body }
    }

    /// Creates a message that reveals whether the last numbered one was lost. `None` if all have arrived.
    pub(super) fn sent_count_message(&self) -> Option<ZabMessage> {
        (!self.in_flight.is_empty()).then(|| self.unnumbered(Body::SentCount { sent: self.sent }))
    }

    pub(super) const fn admit(&mut self, sequence: u64) -> Admission {
        if sequence <= self.received {
            return Admission::Duplicate;
        }
        if sequence != self.received + 1 {
            return Admission::Gap;
        }
        self.received = sequence;
        Admission::Accept
    }

    /// Returns whether a message was lost, given that the other end has sent `sent` numbered messages. The count is sent
    /// after those messages, so they should all have arrived.
    pub(super) const fn is_missing(&self, sent: u64) -> bool {
        sent > self.received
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
}

impl LinkEnd {
    /// Applies `change` to every stored time.
    pub(super) fn each_time(&mut self, mut change: impl FnMut(&mut Time)) {
        change(&mut self.progress);
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    const TIMEOUT: Duration = Duration::from_millis(100);

    fn link() -> LinkEnd {
        LinkEnd::new(LinkId { incarnation: 1, number: 1 })
    }

    #[test]
    fn messages_are_accepted_once_and_in_order() {
        let (mut sender, mut receiver) = (link(), link());
        let numbers: Vec<_> = (0..3).map(|_| sender.numbered(Time::ZERO, Body::Reset).sequence).collect();
        assert_eq!(numbers, [1, 2, 3]);
        assert_eq!(receiver.admit(1), Admission::Accept);
        assert_eq!(receiver.admit(1), Admission::Duplicate);
        assert_eq!(receiver.admit(3), Admission::Gap);
        assert_eq!(receiver.admit(2), Admission::Accept);
        assert_eq!(receiver.admit(3), Admission::Accept);
        assert_eq!(receiver.admit(2), Admission::Duplicate);
    }

    #[test]
    fn sent_count_reveals_a_lost_last_message() {
        let (mut sender, mut receiver) = (link(), link());
        assert_eq!(sender.sent_count_message(), None, "nothing was sent");
        sender.numbered(Time::ZERO, Body::Reset);
        sender.numbered(Time::ZERO, Body::Reset);
        let Some(ZabMessage { sequence: 0, body: Body::SentCount { sent }, .. }) =
            sender.sent_count_message()
        else {
            panic!()
        };
        receiver.admit(1);
        assert!(receiver.is_missing(sent));
        receiver.admit(2);
        assert!(!receiver.is_missing(sent));
        sender.acknowledge(Time::ZERO, 2);
        assert_eq!(sender.sent_count_message(), None, "all messages have arrived");
    }

    #[test]
    fn link_deadline_grows_with_bytes_in_flight_and_restarts_on_progress() {
        let at = Time::from_millis;
        let mut link = link();
        assert_eq!(link.deadline(TIMEOUT), None);
        let send = |link: &mut LinkEnd, now, kilobytes: usize| {
            let payloads = vec![Bytes::from(vec![0; kilobytes * 1024])];
            link.numbered(at(now), Body::Forward { payloads });
        };
        send(&mut link, 10, 0);
        send(&mut link, 50, 32);
        let both = link.deadline(TIMEOUT).unwrap();
        assert!((at(1_110)..at(1_200)).contains(&both), "{both}: sending must not restart the timeout");
        assert!(link.acknowledge(at(1_000), 1));
        let second = link.deadline(TIMEOUT).unwrap();
        assert!((at(2_100)..at(2_200)).contains(&second), "{second}");
        assert!(!link.acknowledge(at(1_500), 1), "nothing new has arrived");
        assert_eq!(link.deadline(TIMEOUT), Some(second));
        assert!(link.acknowledge(at(1_600), 2));
        assert_eq!(link.deadline(TIMEOUT), None);
        assert!(!link.acknowledge(at(1_700), 99), "acknowledging unsent messages changes nothing");
    }
}
