//! The error of a service without a session. It is defined here, so that the recipes can recognise it.

use std::fmt;

use thiserror::Error;

/// The error that a [service](crate::service::ServiceHandle) returns while it has no usable session, because the replica is starting
/// up, is shutting down, or cannot reach a quorum. Retry later, or use a different replica.
///
/// With the feature `http`, `?` converts this error to HTTP status 503.
#[derive(Clone, Copy, Eq, Error)]
#[error(
    "service unavailable: this replica is starting up, is shutting down, or cannot reach a quorum; retry later or use another replica"
)]
#[non_exhaustive]
pub struct Unavailable {
    /// Whether the service has ended, so that waiting for its next session is useless. Callers do not see this.
    pub(crate) has_ended: bool,
}

impl PartialEq for Unavailable {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl fmt::Debug for Unavailable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Unavailable")
    }
}

#[cfg(feature = "http-no-provider")]
impl From<Unavailable> for http::StatusCode {
    fn from(_: Unavailable) -> Self {
        Self::SERVICE_UNAVAILABLE
    }
}
