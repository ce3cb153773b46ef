use std::fmt;
use std::future::Future;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use parking_lot::Mutex;

/// A place for work that outlives the future which began it.
///
/// A `select!` in a loop drops its futures in each turn. Work that needs several requests would start over each time, and
/// never end while the loop is busy.
pub(super) struct Resumable<T>(
    /// Never locked. It only makes the type `Sync`.
    Mutex<Option<BoxFuture<'static, T>>>,
);

impl<T> Resumable<T> {
    /// Continues the unfinished work. If there is none, begins the work that `begin` returns.
    pub(super) async fn run<F>(&mut self, begin: impl FnOnce() -> F) -> T
    where
        F: Future<Output = T> + Send + 'static,
    {
        let work = self.0.get_mut();
        let output = work.get_or_insert_with(|| begin().boxed()).await;
        *work = None;
        output
    }

    /// Continues the unfinished work, if there is any.
    pub(super) async fn finish(&mut self) -> Option<T> {
        Some(self.0.get_mut().take()?.await)
    }
}

impl<T> Default for Resumable<T> {
    fn default() -> Self {
        Self(Mutex::new(None))
    }
}

impl<T> fmt::Debug for Resumable<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Resumable").finish_non_exhaustive()
    }
}
