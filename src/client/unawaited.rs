//! Wakes the driver for a task that then continues, instead of waiting for an answer.
//!
//! tokio puts a task that was just woken into a slot of the waker's thread, from which no other thread steals. If the waker then
//! blocks, the driver sends no heartbeats, and the session expires although other threads are idle.

use futures::channel::mpsc::{self, UnboundedReceiver, UnboundedSender};

/// A channel to the driver.
#[derive(Debug)]
pub(super) struct ToDriver<T>(UnboundedSender<T>);

pub(super) fn channel<T>() -> (ToDriver<T>, UnboundedReceiver<T>) {
    let (sender, receiver) = mpsc::unbounded();
    (ToDriver(sender), receiver)
}

impl<T> ToDriver<T> {
    /// Drops `message` if the driver has ended.
    pub(super) fn send(&self, message: T) {
        if self.0.unbounded_send(message).is_ok() {
            free_driver();
        }
    }
}

impl<T> Clone for ToDriver<T> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

/// Lets any thread run the driver that the caller has just woken. A newer task takes its place in the slot.
pub(crate) fn free_driver() {
    #[cfg(feature = "tokio-no-provider")]
    if let Ok(runtime) = tokio::runtime::Handle::try_current()
        && runtime.runtime_flavor() == tokio::runtime::RuntimeFlavor::MultiThread
    {
        runtime.spawn(async {});
    }
}
