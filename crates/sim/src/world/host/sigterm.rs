//! The signal that asks the process of a host to shut down.

use futures::channel::oneshot;
use futures::future::BoxFuture;
use parking_lot::Mutex;

/// The futures that `shutdown_signal` has returned on one host.
#[derive(Default)]
pub(super) struct Sigterm(Mutex<Vec<oneshot::Sender<()>>>);

impl Sigterm {
    /// Returns a future that completes at the next signal.
    pub(super) fn listen(&self) -> BoxFuture<'static, ()> {
        let (sender, receiver) = oneshot::channel();
        let mut listeners = self.0.lock();
        listeners.retain(|listener| !listener.is_canceled());
        listeners.push(sender);
        Box::pin(async { receiver.await.unwrap_or_default() })
    }

    pub(super) fn has_listener(&self) -> bool {
        self.0.lock().iter().any(|listener| !listener.is_canceled())
    }

    /// Sends the signal. A receiver completes when its sender is dropped.
    pub(super) fn send(&self) {
        self.0.lock().clear();
    }
}
