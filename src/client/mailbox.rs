use std::collections::VecDeque;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use parking_lot::{Mutex, MutexGuard};

use crate::node::SpinGuard;

/// A bounded queue from the driver to one reader. The writer never waits. While the queue is full, new items go to a
/// single overflow slot, which keeps only the latest. The reader gets that item after all others.
#[derive(Debug)]
pub(super) struct Mailbox<T> {
    state: Arc<Mutex<MailboxState<T>>>,
    spin_guard: SpinGuard,
}

#[derive(Debug)]
struct MailboxState<T> {
    queue: VecDeque<T>,
    capacity: usize,
    last: Option<T>,
    closed: bool,
    /// Whether the writer has items that it cannot push yet.
    is_delayed: bool,
    reader: Option<Waker>,
}

impl<T> Mailbox<T> {
    pub(super) fn new(capacity: usize) -> Self {
        let inner = MailboxState {
            queue: VecDeque::new(),
            capacity,
            last: None,
            closed: false,
            is_delayed: false,
            reader: None,
        };
        Self { state: Arc::new(Mutex::new(inner)), spin_guard: SpinGuard::default() }
    }

    /// Adds an item. If the queue is full, stores `fold(item)` in the overflow slot instead.
    pub(super) fn push(&self, item: T, fold: impl FnOnce(T) -> T) {
        let mut inner = self.state.lock();
        if inner.last.is_some() || inner.queue.len() >= inner.capacity {
            inner.last = Some(fold(item));
        } else {
            inner.queue.push_back(item);
        }
        Self::wake(inner);
    }

    /// Closes the queue. The reader still gets the items that are in it.
    pub(super) fn close(&self) {
        let mut inner = self.state.lock();
        inner.closed = true;
        Self::wake(inner);
    }

    pub(super) fn poll_next(&self, context: &mut Context<'_>) -> Poll<Option<T>> {
        let mut inner = self.state.lock();
        let next = inner.queue.pop_front();
        match next.or_else(|| inner.last.take()) {
            Some(item) => Poll::Ready(Some(item)),
            None if inner.closed => {
                drop(inner);
                self.spin_guard.poll_item(context, None)
            }
            None => {
                inner.reader = Some(context.waker().clone());
                Poll::Pending
            }
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        let inner = self.state.lock();
        inner.queue.is_empty() && inner.last.is_none()
    }

    pub(super) fn set_delayed(&self, is_delayed: bool) {
        self.state.lock().is_delayed = is_delayed;
    }

    pub(super) fn is_delayed(&self) -> bool {
        self.state.lock().is_delayed
    }

    /// Returns whether all other clones of this mailbox were dropped.
    pub(super) fn is_orphaned(&self) -> bool {
        Arc::strong_count(&self.state) == 1
    }

    fn wake(mut inner: MutexGuard<'_, MailboxState<T>>) {
        let reader = inner.reader.take();
        drop(inner);
        if let Some(reader) = reader {
            reader.wake();
        }
    }
}

impl<T> Clone for Mailbox<T> {
    fn clone(&self) -> Self {
        Self { state: Arc::clone(&self.state), spin_guard: SpinGuard::default() }
    }
}
