use std::collections::VecDeque;

use crate::load::limits::EXPENSIVE_READS;
use crate::peer::{Peer, Request};
use crate::types::{ClientId, Time};

/// Requests that wait while others overtake them: writes for which the peer has no capacity yet, and expensive reads. There is at most
/// one per client, and the client's next requests wait behind it.
#[derive(Debug, Default)]
pub(super) struct HeldRequests {
    /// Cheap writes. They overtake expensive writes while the peer has no capacity for another expensive one.
    cheap: VecDeque<HeldRequest>,
    expensive: VecDeque<HeldRequest>,
    /// Whether the last write was an expensive one. If so, a cheap write goes next, so that neither kind starves the other.
    was_expensive: bool,
    /// Expensive reads, and watch requests with long paths. At most one is processed per turn (one iteration of the
    /// driver's loop).
    reads: VecDeque<HeldRequest>,
    /// Whether a read was processed in this turn.
    has_read: bool,
    /// When the next read may be processed.
    read_at: Time,
}

/// A client, the tag of its request, and the request.
pub(super) type HeldRequest = (ClientId, u64, Request);

impl HeldRequests {
    /// Returns whether a request must wait. An expensive read always waits. A write waits if the peer has no capacity
    /// for it, or if other writes of its kind (cheap or expensive) are already waiting.
    pub(super) fn must_hold(&self, peer: &Peer, client: ClientId, request: &Request) -> bool {
        match request {
            Request::Write { .. } | Request::ConditionalWrite(_) if Peer::is_expensive(request) => {
                !self.expensive.is_empty() || !peer.accepts_expensive_write(client)
            }
            Request::Write { .. } | Request::ConditionalWrite(_) => {
                !self.cheap.is_empty() || !peer.accepts_writes()
            }
            _ => Peer::is_expensive(request),
        }
    }

    pub(super) fn push(&mut self, held: HeldRequest) {
        let queue = match &held.2 {
            Request::Write { .. } | Request::ConditionalWrite(_) if Peer::is_expensive(&held.2) => {
                &mut self.expensive
            }
            Request::Write { .. } | Request::ConditionalWrite(_) => &mut self.cheap,
            _ => &mut self.reads,
        };
        queue.push_back(held);
    }

    /// Removes and returns the next read, unless the pause after the previous read is still running. The driver calls
    /// this once per turn.
    pub(super) fn pop_read(&mut self, now: Time) -> Option<HeldRequest> {
        let read = if now < self.read_at { None } else { self.reads.pop_front() };
        self.has_read = read.is_some();
        read
    }

    /// Returns when to process the next read, if there is one.
    pub(super) fn next_read_at(&self) -> Option<Time> {
        (!self.reads.is_empty()).then_some(self.read_at)
    }

    /// Starts the pause before the next read, if this turn has processed a read.
    pub(super) fn end_turn(&mut self, began: Time, ended: Time) {
        if std::mem::take(&mut self.has_read) {
            self.read_at = ended + EXPENSIVE_READS.pause_after(ended.since(began));
        }
    }

    /// Removes and returns the next write for which the peer has capacity now.
    pub(super) fn pop_write(&mut self, peer: &Peer) -> Option<HeldRequest> {
        // Under overload, returning early avoids a search through hundreds of writes in each turn.
        if !peer.accepts_writes() {
            return None;
        }
        self.pop_write_if(|client| peer.accepts_expensive_write(client))
    }

    /// Removes and returns the next write. Skips the expensive writes of clients for which `accepts` returns `false`.
    fn pop_write_if(&mut self, accepts: impl Fn(ClientId) -> bool) -> Option<HeldRequest> {
        if std::mem::take(&mut self.was_expensive) && !self.cheap.is_empty() {
            return self.cheap.pop_front();
        }
        let index = self.expensive.iter().position(|(client, ..)| accepts(*client));
        self.was_expensive = index.is_some();
        index.and_then(|index| self.expensive.remove(index)).or_else(|| self.cheap.pop_front())
    }

    /// Removes the request of a client that has disconnected.
    pub(super) fn remove_client(&mut self, client: ClientId) {
        for queue in [&mut self.cheap, &mut self.expensive, &mut self.reads] {
            queue.retain(|(other, ..)| *other != client);
        }
    }

    /// Returns the clients whose requests are held.
    pub(super) fn clients(&self) -> impl Iterator<Item = ClientId> {
        self.cheap.iter().chain(&self.expensive).chain(&self.reads).map(|(client, ..)| *client)
    }
}

#[cfg(test)]
mod tests {
    use crate::types::Read;

    use super::*;

    #[test]
    fn cheap_and_expensive_writes_take_turns() {
        let mut held = HeldRequests::default();
        held.expensive.extend((0..3).map(|tag| (ClientId::new(tag), tag, Request::Ping)));
        held.cheap.extend((10..12).map(|tag| (ClientId::new(tag), tag, Request::Ping)));
        let order: Vec<_> =
            std::iter::from_fn(|| held.pop_write_if(|_| true)).map(|(_, tag, _)| tag).collect();
        assert_eq!(order, [0, 10, 1, 11, 2]);
    }

    #[test]
    fn expensive_reads_leave_time_for_other_work() {
        let mut held = HeldRequests::default();
        for tag in 0..3 {
            let read = Read::Multi(Vec::new());
            let request = Request::Read { read, level: crate::peer::ReadLevel::Session, watch: false };
            held.push((ClientId::new(1), tag, request));
        }
        let at = Time::from_millis;
        assert!(held.pop_read(at(100)).is_some());
        held.end_turn(at(100), at(110));
        assert_eq!(held.next_read_at(), Some(at(140)));
        assert!(held.pop_read(at(139)).is_none());
        held.end_turn(at(139), at(140));
        assert!(held.pop_read(at(140)).is_some());
        // The clock of a simulation may stand still.
        held.end_turn(at(140), at(140));
        assert!(held.pop_read(at(140)).is_some());
        assert_eq!(held.next_read_at(), None);
    }
}
