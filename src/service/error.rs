use std::error::Error;
use std::fmt;

use thiserror::Error;

use crate::server::{StartError, StopReason};

/// A boxed error of any type, as returned by your `set_up` function, tasks and jobs.
pub type BoxError = Box<dyn Error + Send + Sync>;

/// The reason why a [service](super::ServiceHandle) stopped without being asked to shut down.
#[derive(Error)]
#[non_exhaustive]
pub enum ServiceError {
    /// The embedded server failed to start.
    #[error(transparent)]
    Start(#[from] StartError),
    /// The embedded server stopped while the service was running.
    #[error(transparent)]
    Stopped(#[from] StopReason),
    /// `set_up` or one of the session's tasks returned an error or panicked.
    #[error(transparent)]
    Failed(BoxError),
}

/// Shows the message, because `main` prints its error with `Debug`.
impl fmt::Debug for ServiceError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}
