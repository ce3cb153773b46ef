use std::future::{Future, poll_fn};
use std::io;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::runtime::{Builder, Runtime};

use quorate::types::Time;

use crate::Executor;

/// How often each open connection advances tokio's clock. A tokio timer may fire late by up to this duration.
const PERIOD: Duration = Duration::from_millis(100);

/// Tokio's timers, driven by virtual time. The code for remote clients uses them.
pub(crate) struct TokioTimers {
    /// `None` only while this is dropped.
    runtime: Option<Runtime>,
    executor: Executor,
    /// The virtual time to which the timers were last advanced.
    now: Mutex<Time>,
}

impl TokioTimers {
    pub(crate) fn new(executor: Executor) -> io::Result<Self> {
        let runtime = Builder::new_current_thread().enable_time().start_paused(true).build()?;
        Ok(Self { runtime: Some(runtime), now: Mutex::new(executor.now()), executor })
    }

    /// Wraps `future` so that the tokio timers that it creates run on virtual time.
    pub(crate) fn provide_to<F: Future>(
        self: &Arc<Self>,
        future: F,
    ) -> impl Future<Output = F::Output> + use<F> {
        let timers = Arc::clone(self);
        let mut future = Box::pin(future);
        poll_fn(move |context| {
            let _entered = timers.runtime.as_ref().map(Runtime::enter);
            future.as_mut().poll(context)
        })
    }

    /// Fires the timers as they become due. Never returns.
    pub(crate) async fn keep_advancing(&self) {
        loop {
            self.executor.sleep(PERIOD).await;
            self.advance();
        }
    }

    /// Moves the timers to the current virtual time, and fires those that are due.
    fn advance(&self) {
        let mut now = self.now.lock();
        let current = self.executor.now();
        let passed = current.since(*now);
        *now = current;
        drop(now);
        if let Some(runtime) = self.runtime.as_ref()
            && !passed.is_zero()
        {
            runtime.block_on(tokio::time::advance(passed));
        }
    }
}

impl Drop for TokioTimers {
    /// Code on a host may kill a server, and a runtime must not be dropped inside another.
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}
