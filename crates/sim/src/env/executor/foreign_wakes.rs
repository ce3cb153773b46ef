//! Detects the wakes from other threads that the executor cannot see: those of the test's own future, and of tasks in a host's runtime.

use std::cell::RefCell;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Wake, Waker};
use std::thread::{self, ThreadId};

thread_local! {
    /// The detector of the host whose runtime is running.
    static CURRENT: RefCell<Option<ForeignWakes>> = const { RefCell::new(None) };
}

/// A detector of wakes from other threads. A clone is another handle to the same detector.
#[derive(Clone, Debug, Default)]
pub(crate) struct ForeignWakes(Arc<AtomicBool>);

impl ForeignWakes {
    /// Returns a waker that wakes `waker`, and records it if the caller is not the current thread.
    pub(crate) fn watch(&self, waker: Waker) -> Waker {
        Arc::new(Watched { waker, thread: thread::current().id(), detector: self.clone() }).into()
    }

    pub(crate) fn has_any(&self) -> bool {
        self.0.load(Ordering::Acquire)
    }

    /// Sets the detector to which each [`WatchedWaker`] on this thread reports. Returns the previous one.
    #[cfg(feature = "tokio-no-provider")]
    pub(crate) fn set_current(detector: Option<Self>) -> Option<Self> {
        CURRENT.replace(detector)
    }
}

/// The waker of one future, as it was given and as it is watched.
#[derive(Debug, Default)]
pub(crate) struct WatchedWaker(Option<(Waker, Waker)>);

impl WatchedWaker {
    /// Returns the waker with which to poll the future. Outside a host's runtime, that is `waker` itself.
    pub(crate) fn wrap(&mut self, waker: &Waker) -> Waker {
        if self.0.as_ref().is_none_or(|(given, _)| !given.will_wake(waker)) {
            self.0 =
                CURRENT.with_borrow(|current| Some((waker.clone(), current.as_ref()?.watch(waker.clone()))));
        }
        self.0.as_ref().map_or(waker, |(_, watched)| watched).clone()
    }
}

struct Watched {
    waker: Waker,
    thread: ThreadId,
    detector: ForeignWakes,
}

impl Wake for Watched {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        if thread::current().id() != self.thread {
            self.detector.0.store(true, Ordering::Release);
        }
        self.waker.wake_by_ref();
    }
}
