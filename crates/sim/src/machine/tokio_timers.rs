use std::future::{Future, poll_fn};
use std::io;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::runtime::{Builder, Runtime};

use quorate::types::Time;

use crate::Executor;

/// Tokio's timers, driven by virtual time. The code for remote clients uses them.
pub(crate) struct TokioTimers {
    runtime: Runtime,
    executor: Executor,
    /// The virtual time to which the timers were last advanced.
    now: Mutex<Time>,
}

impl TokioTimers {
    pub(crate) fn new(executor: Executor) -> io::Result<Self> {
        let runtime = Builder::new_current_thread().enable_time().start_paused(true).build()?;
        Ok(Self { runtime, now: Mutex::new(executor.now()), executor })
    }

    /// Wraps `future` so that the tokio timers that it creates run on virtual time.
    pub(super) fn provide_to<F: Future>(
        self: &Arc<Self>,
        future: F,
    ) -> impl Future<Output = F::Output> + use<F> {
        let (timers, mut future) = (Arc::clone(self), Box::pin(future));
        poll_fn(move |context| {
            let _entered = timers.runtime.enter();
            future.as_mut().poll(context)
        })
    }

    /// Moves the timers to the current virtual time, and fires those that are due.
    pub(super) fn advance(&self) {
        let (mut now, current) = (self.now.lock(), self.executor.now());
        let passed = current.since(*now);
        *now = current;
        drop(now);
        if !passed.is_zero() {
            self.runtime.block_on(tokio::time::advance(passed));
        }
    }
}
