//! A private runtime, so that the quorum does not wait behind the tasks of its host.

use std::future::{pending, poll_fn};
use std::panic::resume_unwind;
use std::pin::pin;
use std::sync::{Arc, OnceLock, Weak};
use std::task::Poll;
use std::time::Duration;
use std::{io, thread};

use futures::FutureExt as _;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::runtime::{Builder, Handle, Runtime};
use tokio_util::task::AbortOnDropHandle;
use tracing::{Dispatch, dispatcher};

/// The size of the stack, in bytes. The host's machines run on it, and may rely on the large stacks of the host's own threads. Only
/// the pages that are used take memory.
const STACK_LEN: usize = if usize::BITS < 64 { 16 << 20 } else { 128 << 20 };

/// The size of the stack if a limit on memory rules out even half of `STACK_LEN`. A main thread has this size.
const SMALL_STACK_LEN: usize = 8 << 20;

/// How long the end of the host's runtime waits for this one.
const END_LIMIT: Duration = Duration::from_secs(1);

/// A runtime with one thread. It ends with its last clone.
#[derive(Clone, Debug)]
pub struct QuorumThread(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    handle: Handle,
    runtime: Mutex<Option<Runtime>>,
    /// The task that has the [`Tie`].
    tie: OnceLock<AbortOnDropHandle<()>>,
}

/// Lives in a task of the host's runtime, and ends the private runtime when it is dropped.
struct Tie(Weak<Shared>);

/// Work that a task polls, and that ends as soon as this is dropped. An abort would drop it only later.
struct Lent<T>(Arc<Mutex<Option<BoxFuture<'static, T>>>>);

impl QuorumThread {
    /// Starts the thread. It logs to the caller's subscriber.
    ///
    /// # Errors
    ///
    /// Returns an error if the operating system provides no thread.
    pub fn start() -> io::Result<Self> {
        let smaller = |len: usize, error: io::Error| {
            tracing::info!(%error, "the operating system refused the stack size for the server's thread; retrying with {} MiB", len >> 20);
            Self::with_stack(len)
        };
        Self::with_stack(STACK_LEN)
            .or_else(|error| smaller(STACK_LEN / 2, error))
            .or_else(|error| smaller(SMALL_STACK_LEN, error))
    }

    fn with_stack(len: usize) -> io::Result<Self> {
        // Tokio panics if it gets no thread, and the host may abort at a panic. So this tries first, with room for two: the stack
        // must leave memory for the host, and a blocking task of its transport or storage needs another one.
        let current = || dispatcher::get_default(Dispatch::clone);
        let global = thread::Builder::new().stack_size(2 * len).spawn(current)?.join().ok();
        let subscriber = unless_global(current(), global.as_ref());
        // A runtime of the other kind would panic at `block_in_place` in a machine.
        let runtime = Builder::new_multi_thread()
            .worker_threads(1)
            .thread_name("quorate-quorum")
            .thread_stack_size(len)
            // A task can take milliseconds, and the others get no I/O events until the next poll.
            .event_interval(1)
            .on_thread_start(move || std::mem::forget(subscriber.as_ref().map(dispatcher::set_default)))
            .enable_all()
            .build()?;
        let handle = runtime.handle().clone();
        Ok(Self(Arc::new(Shared { handle, runtime: Mutex::new(Some(runtime)), tie: OnceLock::new() })))
    }

    /// Lets it end with `host` at the latest.
    pub(crate) fn end_with(&self, host: &Handle) {
        let tie = Tie(Arc::downgrade(&self.0));
        self.0.tie.get_or_init(|| AbortOnDropHandle::new(host.spawn(pending().map(move |()| drop(tie)))));
    }

    /// Returns the handle of its runtime.
    #[must_use]
    pub fn handle(&self) -> &Handle {
        &self.0.handle
    }
}

/// Returns the subscriber that a new thread must set to log like its creator, whose subscriber is `own`.
///
/// Any scoped subscriber changes how the whole process logs, so none is set without need.
pub(super) fn unless_global(own: Dispatch, global: Option<&Dispatch>) -> Option<Dispatch> {
    // `Debug` shows the address.
    (format!("{:?}", Some(&own)) != format!("{global:?}")).then_some(own)
}

/// Runs `work` on `thread`, or here if there is none. Dropping the future drops the work. Returns `None` if the thread has ended.
pub(crate) async fn run_on<T: Send + 'static>(
    thread: Option<&QuorumThread>,
    work: BoxFuture<'static, T>,
) -> Option<T> {
    let Some(thread) = thread else { return Some(work.await) };
    let lent = Lent(Arc::new(Mutex::new(Some(work))));
    let work = Arc::clone(&lent.0);
    let task =
        poll_fn(move |context| work.lock().as_mut().map_or(Poll::Pending, |work| work.poll_unpin(context)));
    match AbortOnDropHandle::new(thread.handle().spawn(task)).await {
        Err(error) if error.is_panic() => resume_unwind(error.into_panic()),
        ended => ended.ok(),
    }
}

/// Runs `work` here, but the tasks that it spawns go to `runtime`.
///
/// At `block_in_place`, tokio takes the thread that replaces this one from `runtime` too. It has the stack that the host has chosen.
pub(crate) async fn in_context<T>(runtime: Option<Handle>, work: impl Future<Output = T>) -> T {
    let mut work = pin!(work);
    poll_fn(|context| {
        let _entered = runtime.as_ref().map(Handle::enter);
        work.as_mut().poll(context)
    })
    .await
}

impl Drop for Shared {
    /// Does not wait for the thread, because async code must not block.
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.get_mut().take() {
            runtime.shutdown_background();
        }
    }
}

impl Drop for Tie {
    /// Waits for the thread, so that the server's ports are free once the host's runtime has been dropped.
    fn drop(&mut self) {
        let Some(shared) = self.0.upgrade() else { return };
        let mut runtime = shared.runtime.lock().take();
        // Tokio refuses to wait within a runtime.
        thread::scope(|scope| {
            let end = || runtime.take().map(|runtime| runtime.shutdown_timeout(END_LIMIT));
            drop(thread::Builder::new().spawn_scoped(scope, end));
        });
        if let Some(runtime) = runtime {
            runtime.shutdown_background();
        }
    }
}

impl<T> Drop for Lent<T> {
    fn drop(&mut self) {
        let work = self.0.lock().take();
        drop(work);
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use std::process::Command;

    use super::*;

    #[test]
    fn thread_runs_blocking_tasks() {
        let thread = QuorumThread::start().unwrap();
        let (done, result) = std::sync::mpsc::channel();
        thread.handle().spawn_blocking(move || done.send(()));
        result.recv_timeout(Duration::from_secs(60)).unwrap();
    }

    #[test]
    fn limit_on_data_that_fits_no_large_stack_or_only_one_is_enough() {
        for mib in [100, 200] {
            let script = format!("ulimit -d {} && exec \"$0\" thread_runs_blocking_tasks", mib << 10);
            let child =
                Command::new("sh").args(["-c", &script]).arg(std::env::current_exe().unwrap()).output();
            let report = String::from_utf8(child.unwrap().stdout).unwrap();
            assert!(report.contains("ok. 1 passed"), "{mib} MiB: {report}");
        }
    }
}
