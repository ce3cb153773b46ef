use std::future::poll_fn;
use std::mem::take;
use std::task::Poll;
use std::time::Duration;

use super::SimDisk;

/// Simulates a disk that is slow, or that stops responding as when the connection to network storage is lost.
///
/// Only operations that a [`World`](crate::World) waits for can hang. A call of the
/// [`FileSystem`](quorate::storage::fs::FileSystem) cannot: it is synchronous, so it would block the simulator's only
/// thread.
impl SimDisk {
    /// Sets how much longer than usual it takes to make a batch or a snapshot durable.
    pub(crate) fn set_sync_delay(&self, delay: Duration) {
        self.state.lock().sync_delay = delay;
    }

    pub(crate) fn sync_delay(&self) -> Duration {
        self.state.lock().sync_delay
    }

    /// Makes the disk hang, or respond again.
    pub(crate) fn set_hung(&self, hung: bool) {
        let mut state = self.state.lock();
        // Keep `faulted` set after the hang ends. A server may give up on its disk just as the disk recovers, and the
        // simulator must still blame the disk for the server's exit.
        state.faulted |= state.hung || hung;
        state.hung = hung;
        let waiting = if hung { Vec::new() } else { take(&mut state.waiting) };
        drop(state);
        for waker in waiting {
            waker.wake();
        }
    }

    /// Returns whether the disk hangs.
    pub(crate) fn is_hung(&self) -> bool {
        self.state.lock().hung
    }

    /// Waits while the disk hangs.
    pub(crate) async fn wait_while_hung(&self) {
        poll_fn(|context| {
            let mut state = self.state.lock();
            if !state.hung {
                return Poll::Ready(());
            }
            if !state.waiting.iter().any(|waker| waker.will_wake(context.waker())) {
                state.waiting.push(context.waker().clone());
            }
            Poll::Pending
        })
        .await;
    }
}
