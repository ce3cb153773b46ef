//! Keeps a loop that ignores errors from monopolising its thread.
//!
//! A call on an ended session fails without waiting, and an ended stream returns `None` without waiting. A loop that only logs
//! that and continues would never return to its executor, so no timeout, abort or new session could end it.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::task::{Context, Poll};

/// One in this many failures yields. The others are ready at their first poll, which `now_or_never` relies on.
const FAILURES_PER_YIELD: u32 = 64;

/// The number of immediate failures since a caller last yielded.
#[derive(Debug, Default)]
pub(crate) struct SpinGuard(AtomicU32);

/// A future that yields once if the [`SpinGuard`] demands it.
///
/// All further failures yield too until this is dropped. Otherwise `try_join!` would return the error of its second call while
/// the first is yielding.
#[derive(Debug)]
pub(crate) struct Yield {
    /// `None` if no yield is due.
    guard: Option<Arc<SpinGuard>>,
    has_yielded: bool,
}

impl SpinGuard {
    /// Counts a failed call. Await the result before returning the error.
    pub(crate) fn after_failure(self: &Arc<Self>) -> Yield {
        Yield { guard: self.count().then(|| Arc::clone(self)), has_yielded: false }
    }

    /// Returns the item of a stream. The end of the stream counts as a failure.
    pub(crate) fn poll_item<T>(&self, context: &Context<'_>, item: Option<T>) -> Poll<Option<T>> {
        if item.is_none() && self.count() {
            self.reset();
            context.waker().wake_by_ref();
            return Poll::Pending;
        }
        Poll::Ready(item)
    }

    /// Counts a failure, and returns whether a yield is due.
    fn count(&self) -> bool {
        self.0.fetch_add(1, Ordering::Relaxed) >= FAILURES_PER_YIELD - 1
    }

    fn reset(&self) {
        self.0.store(0, Ordering::Relaxed);
    }
}

impl Future for Yield {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        if self.guard.is_none() || self.has_yielded {
            return Poll::Ready(());
        }
        self.has_yielded = true;
        context.waker().wake_by_ref();
        Poll::Pending
    }
}

impl Drop for Yield {
    fn drop(&mut self) {
        if let Some(guard) = &self.guard {
            guard.reset();
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    #[test]
    fn only_every_64th_failure_yields() {
        let guard = Arc::<SpinGuard>::default();
        let yielded: Vec<_> = (1..200).filter(|_| guard.after_failure().now_or_never().is_none()).collect();
        assert_eq!(yielded, [64, 128, 192]);
    }
}
