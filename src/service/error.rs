use std::error::Error;
use std::fmt;

use thiserror::Error;

use crate::server::{StartError, StopReason};

/// Any error of the host's code.
pub type BoxError = Box<dyn Error + Send + Sync>;

/// Why a [service](super::ServiceHandle) has ended before its shutdown.
#[derive(Error)]
#[non_exhaustive]
pub enum ServiceError {
    /// The server was not started.
    #[error(transparent)]
    Start(#[from] StartError),
    /// The server has stopped.
    #[error(transparent)]
    Stopped(#[from] StopReason),
    /// The set-up of a session has failed, or one of its tasks.
    #[error(transparent)]
    Failed(BoxError),
}

/// Shows the message, because `main` prints its error with `Debug`.
impl fmt::Debug for ServiceError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}
