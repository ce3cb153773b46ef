//! A tokio runtime as one task of the simulator.
//!
//! Its clock is paused. Whenever the task is polled, it moves that clock to the virtual time, and runs the runtime until none of
//! its tasks is ready.

use std::cell::RefCell;
use std::future::{Future, poll_fn};
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Once};
use std::task::{Poll, Wake};
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::select;
use futures::task::AtomicWaker;
use tokio::runtime::{Builder, Runtime};
use tokio::time::Instant;

use quorate::hooks::{Platform, substitute_platform};
use quorate::types::Time;

use crate::{Executor, Failure, World};

/// A flag whose setting wakes a task.
#[derive(Default)]
pub(super) struct Signal {
    is_set: AtomicBool,
    waker: AtomicWaker,
}

impl Signal {
    pub(super) fn set(&self) {
        self.is_set.store(true, Ordering::Relaxed);
        self.waker.wake();
    }

    /// Waits until the flag is set, and clears it.
    async fn take(&self) {
        poll_fn(|context| {
            self.waker.register(context.waker());
            if self.is_set.swap(false, Ordering::Relaxed) { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
    }
}

impl Wake for Signal {
    fn wake(self: Arc<Self>) {
        self.set();
    }
}

pub(super) struct HostRuntime {
    runtime: Runtime,
    executor: Executor,
    platform: Arc<dyn Platform>,
    /// Set from outside when a task of the runtime has been woken.
    pump: Arc<Signal>,
    /// Set when the runtime has nothing to do. That keeps it from moving its clock to the next timer.
    idle: Arc<Signal>,
    has_started_thread: Arc<AtomicBool>,
    /// The same moment on both clocks.
    origin: (Time, Instant),
}

impl HostRuntime {
    pub(super) fn new(
        world: &World,
        platform: Arc<dyn Platform>,
        pump: Arc<Signal>,
    ) -> Result<Self, Failure> {
        let (idle, has_started_thread) = (Arc::<Signal>::default(), Arc::<AtomicBool>::default());
        let (parks, starts) = (Arc::clone(&idle), Arc::clone(&has_started_thread));
        let mut builder = Builder::new_current_thread();
        builder.enable_time().start_paused(true);
        builder
            .on_thread_park(move || parks.set())
            .on_thread_start(move || starts.store(true, Ordering::Relaxed));
        // Drawn in either case, so that the flag does not change the rest of a run.
        let _seed = world.fork_rng().next_u64();
        #[cfg(tokio_unstable)]
        builder.rng_seed(tokio::runtime::RngSeed::from_bytes(&_seed.to_be_bytes()));
        let runtime =
            builder.build().map_err(|error| Failure::Misused(format!("tokio does not start: {error}")))?;
        let origin = (world.now(), runtime.block_on(async { Instant::now() }));
        let executor = world.inner().executor().clone();
        Ok(Self { runtime, executor, platform, pump, idle, has_started_thread, origin })
    }

    /// Runs until `main` has returned. While the runtime is idle, polls it once in each `tick`.
    pub(super) async fn run<T: Send + 'static>(
        self,
        main: impl Future<Output = T> + Send + 'static,
        tick: Duration,
    ) -> Result<T, Failure> {
        let mut main = self.runtime.spawn(main);
        loop {
            self.run_until_idle()?;
            if let Some(Ok(result)) = (&mut main).now_or_never() {
                return Ok(result);
            }
            select(pin!(self.pump.take()), self.executor.sleep(tick)).await;
        }
    }

    fn run_until_idle(&self) -> Result<(), Failure> {
        let at = self.executor.now();
        let outer = substitute_platform(Some(Arc::clone(&self.platform)));
        self.executor.set_outer_waker(Some(Arc::clone(&self.pump).into()));
        let panic = catch_task_panics(|| {
            self.runtime.block_on(async {
                let now = self.origin.1 + at.since(self.origin.0);
                tokio::time::advance(now.saturating_duration_since(Instant::now())).await;
                self.idle.is_set.store(false, Ordering::Relaxed);
                self.idle.take().await;
            });
        });
        self.executor.set_outer_waker(None);
        substitute_platform(outer);
        match panic {
            Some(what) => Err(Failure::Panicked { at, what }),
            None if self.has_started_thread.load(Ordering::Relaxed) => Err(Failure::ForeignWake),
            None => Ok(()),
        }
    }
}

thread_local! {
    /// `Some` while a host runs on this thread. Then it holds the message of the first panic.
    static PANIC: RefCell<Option<Option<String>>> = const { RefCell::new(None) };
}

/// Calls `run`, and returns the message of the first panic in it. Tokio itself catches the panics of tasks, and reports them only
/// to a task that awaits the result.
fn catch_task_panics(run: impl FnOnce()) -> Option<String> {
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        let next = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |panic| {
            // This fails only while the thread ends.
            let _ended = PANIC.try_with(|first| {
                if let Some(first) = &mut *first.borrow_mut() {
                    first.get_or_insert_with(|| panic.to_string());
                }
            });
            next(panic);
        }));
    });
    PANIC.set(Some(None));
    run();
    PANIC.take().flatten()
}
