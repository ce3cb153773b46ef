//! Counts the bytes that wait to be sent to clients, per client and in total, and applies backpressure: the server
//! pauses reading the requests of a client with too many unsent bytes.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::task::{Context, Poll};

use futures::task::AtomicWaker;

/// The total number of bytes that wait to be sent to a server's clients, and the limit for that total.
#[derive(Debug)]
pub(super) struct Budget {
    used: AtomicUsize,
    limit: usize,
}

/// The number of bytes that wait to be sent to one client. Both ends of its connection share this counter. When both
/// are dropped, the bytes are subtracted from the `Budget`.
#[derive(Debug)]
pub(super) struct Unsent {
    budget: Arc<Budget>,
    len: AtomicUsize,
    /// At this many unsent bytes, the server pauses reading the client's requests.
    pause_at: usize,
    /// Whether the server holds back the client's last request, so that the next ones must wait.
    is_held: AtomicBool,
    /// Wakes the server's end of the connection when requests are accepted again.
    resumed: AtomicWaker,
    is_cut_off: AtomicBool,
    /// Wakes the client's end when the client is cut off, that is, when its unsent deliveries are discarded.
    cut_off_waker: AtomicWaker,
}

impl Budget {
    pub(super) fn new(limit: usize) -> Arc<Self> {
        Arc::new(Self { used: AtomicUsize::new(0), limit })
    }

    /// Returns how many bytes must be freed: 0 if the total is within the limit. Otherwise returns the excess plus an
    /// eighth of the limit, so that the limit is not reached again at once.
    pub(super) fn bytes_to_free(&self) -> usize {
        let used = self.used.load(Ordering::Acquire);
        if used > self.limit { used - self.limit + self.limit / 8 } else { 0 }
    }

    /// Returns whether more than half of the limit is used.
    fn is_scarce(&self) -> bool {
        self.used.load(Ordering::Acquire) > self.limit / 2
    }
}

impl Unsent {
    pub(super) fn new(budget: Arc<Budget>, pause_at: usize) -> Arc<Self> {
        Arc::new(Self {
            budget,
            len: AtomicUsize::new(0),
            pause_at,
            is_held: AtomicBool::new(false),
            resumed: AtomicWaker::new(),
            is_cut_off: AtomicBool::new(false),
            cut_off_waker: AtomicWaker::new(),
        })
    }

    pub(super) fn len(&self) -> usize {
        self.len.load(Ordering::Acquire)
    }

    pub(super) fn add(&self, len: usize) {
        // The total is increased first, so that a concurrent `remove` cannot make it negative.
        self.budget.used.fetch_add(len, Ordering::AcqRel);
        self.len.fetch_add(len, Ordering::AcqRel);
    }

    /// Subtracts `len` bytes, but stops at zero: `cut_off` may already have reset the counter.
    pub(super) fn remove(&self, len: usize) {
        let mut before = self.len();
        while let Err(now) = self.len.compare_exchange_weak(
            before,
            before.saturating_sub(len),
            Ordering::AcqRel,
            Ordering::Acquire,
        ) {
            before = now;
        }
        self.budget.used.fetch_sub(len.min(before), Ordering::AcqRel);
        if before >= self.pause_at && before.saturating_sub(len) < self.pause_at {
            self.resumed.wake();
        }
    }

    /// Makes the client's next requests wait, or lets them continue.
    pub(super) fn set_held(&self, is_held: bool) {
        self.is_held.store(is_held, Ordering::Release);
        if !is_held {
            self.resumed.wake();
        }
    }

    /// Waits until requests of the client are accepted. Always returns `Ready` after a cut-off, so that the server
    /// notices that the client is gone.
    pub(super) fn poll_accepts_requests(&self, context: &mut Context<'_>) -> Poll<()> {
        if self.accepts_requests() {
            return Poll::Ready(());
        }
        self.resumed.register(context.waker());
        // Check again: the state may have changed before the waker was registered.
        if self.accepts_requests() { Poll::Ready(()) } else { Poll::Pending }
    }

    fn accepts_requests(&self) -> bool {
        let is_free = self.len() < self.pause_at && !self.is_held.load(Ordering::Acquire);
        is_free || self.is_cut_off()
    }

    /// Cuts the client off: subtracts its unsent bytes from the budget, and wakes the client's end, which then drops
    /// its deliveries.
    pub(super) fn cut_off(&self) {
        self.is_cut_off.store(true, Ordering::Release);
        self.remove(usize::MAX);
        self.resumed.wake();
        self.cut_off_waker.wake();
    }

    /// Cuts the client off if at least `pause_at` bytes wait for it and more than half of the limit for all clients is used.
    pub(super) fn cut_off_if_scarce(&self) {
        if self.len() >= self.pause_at && self.budget.is_scarce() {
            self.cut_off();
        }
    }

    /// Returns whether the client was cut off while its last request was held back. Its later requests are then
    /// dropped, because they must not overtake the held request.
    pub(super) fn is_cut_off_while_held(&self) -> bool {
        self.is_cut_off() && self.is_held.load(Ordering::Acquire)
    }

    pub(super) fn is_cut_off(&self) -> bool {
        self.is_cut_off.load(Ordering::Acquire)
    }

    pub(super) fn poll_cut_off(&self, context: &mut Context<'_>) -> Poll<()> {
        self.cut_off_waker.register(context.waker());
        if self.is_cut_off() { Poll::Ready(()) } else { Poll::Pending }
    }
}

impl Drop for Unsent {
    fn drop(&mut self) {
        self.budget.used.fetch_sub(*self.len.get_mut(), Ordering::AcqRel);
    }
}
