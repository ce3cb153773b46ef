//! The signal that asks the process of a host to shut down.

use futures::channel::oneshot;
use futures::future::BoxFuture;
use parking_lot::Mutex;

/// The futures that `shutdown_signal` has returned on one host.
#[derive(Default)]
pub(super) struct Sigterm(
    /// `None` until the process installs its handler, which it then keeps.
    Mutex<Option<Vec<oneshot::Sender<()>>>>,
);

impl Sigterm {
    /// Returns a future that completes at the next signal.
    pub(super) fn listen(&self) -> BoxFuture<'static, ()> {
        let (sender, receiver) = oneshot::channel();
        let mut handler = self.0.lock();
        let listeners = handler.get_or_insert_default();
        listeners.retain(|listener| !listener.is_canceled());
        listeners.push(sender);
        Box::pin(async { receiver.await.unwrap_or_default() })
    }

    pub(super) fn has_listener(&self) -> bool {
        self.0.lock().iter().flatten().any(|listener| !listener.is_canceled())
    }

    pub(super) fn has_handler(&self) -> bool {
        self.0.lock().is_some()
    }

    /// Handles the start of a new process.
    pub(super) fn reset(&self) {
        *self.0.lock() = None;
    }

    /// Sends the signal. A receiver completes when its sender is dropped.
    pub(super) fn send(&self) {
        if let Some(listeners) = &mut *self.0.lock() {
            listeners.clear();
        }
    }
}
