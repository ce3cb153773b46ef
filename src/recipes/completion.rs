//! A handler may commit its own completion, together with its results. This tells its supervisor whether it did.

use std::sync::Arc;

use parking_lot::Mutex;

use super::RecipeError;

/// The completion of one piece of work. The handler's argument and the supervisor each have a clone.
#[derive(Clone, Debug, Default)]
pub(super) struct Completion(Arc<Mutex<Stage>>);

#[derive(Clone, Copy, Debug, Default)]
enum Stage {
    #[default]
    Open,
    /// The transaction is in flight, has failed, or was cancelled.
    Attempted,
    Committed,
}

impl Completion {
    /// Runs the transaction that completes the work.
    pub(super) async fn commit<T>(
        &self,
        transaction: impl Future<Output = Result<T, RecipeError>>,
    ) -> Result<(), RecipeError> {
        *self.0.lock() = Stage::Attempted;
        transaction.await?;
        *self.0.lock() = Stage::Committed;
        Ok(())
    }

    /// Returns whether the supervisor must complete the work, after the handler has returned `Ok`. Fails if doing so could lose the
    /// handler's results.
    pub(super) fn is_left_to_supervisor(&self) -> Result<bool, &'static str> {
        match *self.0.lock() {
            Stage::Committed => Ok(false),
            _ if Arc::strong_count(&self.0) > 1 => Err(
                "the handler returned `Ok` while a different task still had its argument; await that task",
            ),
            Stage::Attempted => Err(
                "the handler returned `Ok` although its final transaction failed or was cancelled; return that error",
            ),
            Stage::Open => Ok(true),
        }
    }
}
