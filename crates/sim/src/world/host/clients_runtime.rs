//! A second runtime in a process, for its clients. It can hang while the server continues, as beside a server with its own thread.
//!
//! The server does not know of this runtime, so it does not notice the hang.

use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;

use futures::task::AtomicWaker;
use parking_lot::Mutex;
use tokio::runtime::Handle;

use quorate::types::Time;

use crate::Executor;

/// The second runtime of a host's current process.
pub(crate) struct ClientsRuntime {
    executor: Executor,
    /// `None` if the process has only one runtime.
    handle: Mutex<Option<Handle>>,
    hangs_until: Mutex<Time>,
    /// The task whose work waits for the end of the hang.
    waiting: AtomicWaker,
}

impl ClientsRuntime {
    pub(super) fn new(executor: Executor) -> Self {
        Self {
            executor,
            handle: Mutex::default(),
            hangs_until: Mutex::default(),
            waiting: AtomicWaker::new(),
        }
    }

    /// Handles the start of a process.
    pub(super) fn begin(&self, handle: Handle) {
        *self.handle.lock() = Some(handle);
        self.hang_until(Time::ZERO);
    }

    /// Runs `work` as a part of this runtime: it spawns its tasks there, and hangs with them. Only one task may call this.
    pub(crate) async fn run<T>(&self, work: impl Future<Output = T>) -> T {
        let mut work = pin!(work);
        let handle = self.handle.lock().clone();
        poll_fn(|context| {
            if self.hangs() {
                self.waiting.register(context.waker());
                return Poll::Pending;
            }
            let _entered = handle.as_ref().map(Handle::enter);
            work.as_mut().poll(context)
        })
        .await
    }

    /// Begins a hang, or moves its end.
    pub(crate) fn hang_until(&self, end: Time) {
        *self.hangs_until.lock() = end;
    }

    pub(crate) fn hangs(&self) -> bool {
        self.executor.now() < *self.hangs_until.lock()
    }

    /// Wakes the work that a hang has held up.
    pub(super) fn resume(&self) {
        self.waiting.wake();
    }
}
