//! A bounded queue from one task to another, for the requests and deliveries of a connection.
//!
//! The channels of `futures` allocate each item on one thread and free it on the other. With many reads in flight, those
//! allocations took a seventh of the running time.

use std::collections::VecDeque;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use parking_lot::{Mutex, MutexGuard};

/// Creates a channel. Like a `futures` channel, it holds up to `capacity + 1` items.
pub(super) fn channel<T>(capacity: usize) -> (Sender<T>, Receiver<T>) {
    let state = ChannelState { items: VecDeque::new(), capacity, is_closed: false, waiting: None };
    let state = Arc::new(Mutex::new(state));
    (Sender(Arc::clone(&state)), Receiver(state))
}

/// The sending end. After it is dropped, the receiver still gets the waiting items.
#[derive(Debug)]
pub(super) struct Sender<T>(Arc<Mutex<ChannelState<T>>>);

/// The receiving end. Dropping it drops the waiting items.
#[derive(Debug)]
pub(super) struct Receiver<T>(Arc<Mutex<ChannelState<T>>>);

/// Why an item was dropped instead of sent.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum SendError {
    Full,
    Closed,
}

#[derive(Debug)]
struct ChannelState<T> {
    items: VecDeque<T>,
    capacity: usize,
    /// Whether one of the ends was dropped.
    is_closed: bool,
    /// Wakes the receiver of an empty channel, or the sender of a full one.
    waiting: Option<Waker>,
}

impl<T> Sender<T> {
    /// Waits until there is space for an item.
    pub(super) fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), SendError>> {
        let state = self.0.lock();
        match state.check_space() {
            Err(SendError::Full) => wait(state, context),
            ready => Poll::Ready(ready),
        }
    }

    pub(super) fn try_send(&mut self, item: T) -> Result<(), SendError> {
        self.push(item).map(wake)
    }

    /// Like [`try_send`](Self::try_send), but does not wake the receiver. [`wake`](Self::wake) or the next `try_send`
    /// wakes it.
    pub(super) fn try_queue(&mut self, item: T) -> Result<(), SendError> {
        self.push(item).map(drop)
    }

    pub(super) fn wake(&self) {
        wake(self.0.lock());
    }

    fn push(&mut self, item: T) -> Result<MutexGuard<'_, ChannelState<T>>, SendError> {
        let mut state = self.0.lock();
        state.check_space()?;
        state.items.push_back(item);
        Ok(state)
    }

    pub(super) fn is_closed(&self) -> bool {
        self.0.lock().is_closed
    }
}

impl<T> Receiver<T> {
    /// Returns the next item, or `None` if there will be no more.
    pub(super) fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<Option<T>> {
        let mut state = self.0.lock();
        let item = state.items.pop_front();
        if item.is_none() && !state.is_closed {
            // An idle connection holds no buffer.
            state.items = VecDeque::new();
            return wait(state, context);
        }
        wake(state);
        Poll::Ready(item)
    }

    /// Removes the first waiting item that is wanted. The others keep their order.
    #[cfg(feature = "tokio-no-provider")]
    pub(super) fn take_first(&mut self, is_wanted: impl FnMut(&T) -> bool) -> Option<T> {
        let mut state = self.0.lock();
        let place = state.items.iter().position(is_wanted)?;
        let item = state.items.remove(place);
        wake(state);
        item
    }
}

impl<T> Drop for Sender<T> {
    fn drop(&mut self) {
        let mut state = self.0.lock();
        state.is_closed = true;
        wake(state);
    }
}

impl<T> Drop for Receiver<T> {
    fn drop(&mut self) {
        let mut state = self.0.lock();
        state.is_closed = true;
        let _items = std::mem::take(&mut state.items);
        wake(state);
    }
}

impl<T> ChannelState<T> {
    fn check_space(&self) -> Result<(), SendError> {
        if self.is_closed {
            return Err(SendError::Closed);
        }
        if self.items.len() > self.capacity { Err(SendError::Full) } else { Ok(()) }
    }
}

/// Registers the task's waker. Like [`wake`], this releases the lock before it drops a waker. That waker may own an end
/// of the channel, and dropping an end takes the lock.
fn wait<T, R>(mut state: MutexGuard<'_, ChannelState<T>>, context: &Context<'_>) -> Poll<R> {
    if !state.waiting.as_ref().is_some_and(|known| known.will_wake(context.waker())) {
        let _previous = state.waiting.replace(context.waker().clone());
        drop(state);
    }
    Poll::Pending
}

fn wake<T>(mut state: MutexGuard<'_, ChannelState<T>>) {
    let waiting = state.waiting.take();
    drop(state);
    if let Some(waiting) = waiting {
        waiting.wake();
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;
    use std::thread;

    use futures::executor::{block_on, block_on_stream};
    use futures::stream;

    use super::*;

    fn send(sender: &mut Sender<u32>, item: u32) -> Result<(), SendError> {
        block_on(poll_fn(|context| sender.poll_ready(context)))?;
        sender.try_send(item)
    }

    #[test]
    fn items_of_another_thread_arrive_in_order_before_the_end() {
        for capacity in [0, 3, usize::MAX] {
            let (mut sender, mut receiver) = channel(capacity);
            thread::spawn(move || (0..200).try_for_each(|item| send(&mut sender, item)));
            assert!(block_on_stream(stream::poll_fn(|context| receiver.poll_next(context))).eq(0..200));
        }
    }

    #[test]
    fn sender_of_a_full_channel_notices_that_the_receiver_is_gone() {
        let (mut sender, receiver) = channel(0);
        assert_eq!((sender.try_send(1), sender.try_send(2)), (Ok(()), Err(SendError::Full)));
        thread::spawn(move || drop(receiver));
        assert_eq!(send(&mut sender, 2), Err(SendError::Closed));
    }
}
