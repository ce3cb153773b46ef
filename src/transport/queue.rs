use std::collections::{BTreeMap, VecDeque};
use std::future::poll_fn;
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use parking_lot::Mutex;

use crate::types::{Lane, ServerId};

/// The default limits. Each has room for all fragments of one frame, also for the smallest.
pub(super) const URGENT: QueueLimit = QueueLimit { frames: 1024, bytes: 4 << 20 };
pub(super) const BULK: QueueLimit = QueueLimit { frames: 100_000, bytes: 64 << 20 };

/// The capacity of a queue for one peer and one lane. An empty queue accepts a frame of any length.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct QueueLimit {
    /// The largest number of frames.
    pub frames: usize,
    /// The largest total length of the frames, in bytes.
    pub bytes: usize,
}

impl QueueLimit {
    /// Returns whether one more frame of `len` bytes fits.
    pub(super) fn admits(self, waiting: QueueSize, len: usize) -> bool {
        waiting.frames == 0
            || (waiting.frames < self.frames && waiting.bytes.saturating_add(len) <= self.bytes)
    }
}

/// The number and the total length of the frames in a queue.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub(super) struct QueueSize {
    pub(super) frames: usize,
    pub(super) bytes: usize,
}

impl QueueSize {
    pub(super) fn add(&mut self, len: usize) {
        self.frames = self.frames.saturating_add(1);
        self.bytes = self.bytes.saturating_add(len);
    }

    pub(super) fn remove(&mut self, len: usize) {
        self.frames = self.frames.saturating_sub(1);
        self.bytes = self.bytes.saturating_sub(len);
    }
}

/// A bounded queue of frames that follows the rules of a [`Transport`](super::Transport), on any executor.
///
/// Urgent frames leave it first. Each server has its own share of each lane, so one that floods the queue cannot displace the
/// frames of others. By default, a share has 1,024 urgent frames of together 4 MiB, and 100,000 bulk frames of together 64 MiB.
/// An empty share accepts a frame of any length.
///
/// Use one queue for all frames that arrive, and one for each connection on which you send.
#[derive(Debug)]
pub struct FrameQueue {
    urgent: QueueLimit,
    bulk: QueueLimit,
    state: Mutex<QueueState>,
}

impl Default for FrameQueue {
    fn default() -> Self {
        Self::new(URGENT, BULK)
    }
}

impl FrameQueue {
    pub(super) fn new(urgent: QueueLimit, bulk: QueueLimit) -> Self {
        Self { urgent, bulk, state: Mutex::default() }
    }

    /// Adds a frame. Returns false if it was dropped, because the share of that server is full.
    pub fn offer(&self, from: ServerId, lane: Lane, frame: Bytes) -> bool {
        let mut state = self.state.lock();
        if state.closed || !state.admits(self.limit(lane), from, lane, frame.len()) {
            return false;
        }
        let wakers = state.put(from, lane, frame);
        drop(state);
        wake(wakers);
        true
    }

    /// Adds a frame as soon as the sender's share has space. Returns false if the queue is closed, which only quorate's own
    /// transports do.
    pub async fn put(&self, from: ServerId, lane: Lane, frame: Bytes) -> bool {
        let mut frame = Some(frame);
        poll_fn(|context| {
            let mut state = self.state.lock();
            let len = frame.as_ref().map_or_default(Bytes::len);
            if state.closed {
                return Poll::Ready(false);
            }
            if !state.admits(self.limit(lane), from, lane, len) {
                register(&mut state.senders, context);
                return Poll::Pending;
            }
            let wakers = frame.take().map(|frame| state.put(from, lane, frame)).unwrap_or_default();
            drop(state);
            wake(wakers);
            Poll::Ready(true)
        })
        .await
    }

    /// Returns the next frame, or `None` once the queue is closed. Dropping the future loses nothing.
    pub async fn recv(&self) -> Option<(ServerId, Bytes)> {
        poll_fn(|context| {
            let mut state = self.state.lock();
            if state.closed {
                return Poll::Ready(None);
            }
            let Some(next) = state.take() else {
                register(&mut state.receivers, context);
                return Poll::Pending;
            };
            let wakers = std::mem::take(&mut state.senders);
            drop(state);
            wake(wakers);
            Poll::Ready(Some(next))
        })
        .await
    }

    /// Drops the waiting frames and makes all pending and future calls of [`FrameQueue::recv`] return `None`.
    pub(super) fn close(&self) {
        let mut state = self.state.lock();
        let mut wakers = std::mem::take(&mut state.receivers);
        wakers.append(&mut state.senders);
        *state = QueueState { closed: true, ..QueueState::default() };
        drop(state);
        wake(wakers);
    }

    pub(super) fn is_closed(&self) -> bool {
        self.state.lock().closed
    }

    fn limit(&self, lane: Lane) -> QueueLimit {
        match lane {
            Lane::Urgent => self.urgent,
            Lane::Bulk => self.bulk,
        }
    }
}

#[derive(Default, Debug)]
struct QueueState {
    urgent: VecDeque<(ServerId, Bytes)>,
    bulk: VecDeque<(ServerId, Bytes)>,
    waiting: BTreeMap<(ServerId, Lane), QueueSize>,
    receivers: Vec<Waker>,
    senders: Vec<Waker>,
    closed: bool,
}

impl QueueState {
    fn admits(&self, limit: QueueLimit, from: ServerId, lane: Lane, len: usize) -> bool {
        limit.admits(self.waiting.get(&(from, lane)).copied().unwrap_or_default(), len)
    }

    /// Appends the frame and returns the receivers to wake.
    fn put(&mut self, from: ServerId, lane: Lane, frame: Bytes) -> Vec<Waker> {
        self.waiting.entry((from, lane)).or_default().add(frame.len());
        match lane {
            Lane::Urgent => self.urgent.push_back((from, frame)),
            Lane::Bulk => self.bulk.push_back((from, frame)),
        }
        // Wake all receivers. If only one were woken and its future then dropped, the others would keep waiting
        // although a frame is available.
        std::mem::take(&mut self.receivers)
    }

    fn take(&mut self) -> Option<(ServerId, Bytes)> {
        let (lane, (from, frame)) = match self.urgent.pop_front() {
            Some(next) => (Lane::Urgent, next),
            None => (Lane::Bulk, self.bulk.pop_front()?),
        };
        if let Some(waiting) = self.waiting.get_mut(&(from, lane)) {
            waiting.remove(frame.len());
            if waiting.frames == 0 {
                self.waiting.remove(&(from, lane));
            }
        }
        Some((from, frame))
    }
}

fn register(wakers: &mut Vec<Waker>, context: &Context<'_>) {
    if !wakers.iter().any(|waker| waker.will_wake(context.waker())) {
        wakers.push(context.waker().clone());
    }
}

fn wake(wakers: Vec<Waker>) {
    for waker in wakers {
        waker.wake();
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;
    use futures::task::noop_waker_ref;

    use super::*;

    const ONE: ServerId = ServerId::new(1);
    const TWO: ServerId = ServerId::new(2);
    const SMALL: QueueLimit = QueueLimit { frames: 2, bytes: 10 };

    fn frame(len: usize) -> Bytes {
        Bytes::from(vec![0; len])
    }

    #[test]
    fn full_queue_delays_only_its_own_sender_and_lane() {
        let queue = FrameQueue::new(SMALL, SMALL);
        assert_eq!(queue.put(ONE, Lane::Bulk, frame(1)).now_or_never(), Some(true));
        assert_eq!(queue.put(ONE, Lane::Bulk, frame(2)).now_or_never(), Some(true));
        let mut context = Context::from_waker(noop_waker_ref());
        let mut third = Box::pin(queue.put(ONE, Lane::Bulk, frame(3)));
        assert!(third.poll_unpin(&mut context).is_pending());
        assert_eq!(queue.put(TWO, Lane::Bulk, frame(4)).now_or_never(), Some(true));
        assert_eq!(queue.put(ONE, Lane::Urgent, frame(5)).now_or_never(), Some(true));
        assert_eq!(queue.recv().now_or_never(), Some(Some((ONE, frame(5)))));
        assert!(third.poll_unpin(&mut context).is_pending());
        assert_eq!(queue.recv().now_or_never(), Some(Some((ONE, frame(1)))));
        assert_eq!(third.poll_unpin(&mut context), Poll::Ready(true));
    }

    #[test]
    fn put_waits_when_the_byte_limit_is_reached() {
        let queue = FrameQueue::new(SMALL, SMALL);
        assert_eq!(queue.put(ONE, Lane::Bulk, frame(8)).now_or_never(), Some(true));
        assert_eq!(queue.put(ONE, Lane::Bulk, frame(3)).now_or_never(), None);
        assert_eq!(queue.put(ONE, Lane::Bulk, frame(2)).now_or_never(), Some(true));
    }

    #[test]
    fn closing_the_queue_ends_a_waiting_put() {
        let queue = FrameQueue::new(SMALL, SMALL);
        assert!(queue.offer(ONE, Lane::Bulk, frame(10)));
        let mut waiting = Box::pin(queue.put(ONE, Lane::Bulk, frame(1)));
        let mut context = Context::from_waker(noop_waker_ref());
        assert!(waiting.poll_unpin(&mut context).is_pending());
        queue.close();
        assert_eq!(waiting.poll_unpin(&mut context), Poll::Ready(false));
        assert!(!queue.offer(ONE, Lane::Bulk, frame(1)));
        assert_eq!(queue.recv().now_or_never(), Some(None));
    }
}
