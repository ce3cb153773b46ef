//! The error of a service without a session. It is defined below the recipes, so that they can recognise it.

use std::fmt;

use thiserror::Error;

/// A [service](crate::service::ServiceHandle) has no session at the moment. Another replica may have one.
///
/// With the feature `http`, `?` turns this into the status 503.
#[derive(Clone, Copy, Eq, Error)]
#[error("the service starts, stops or has no quorum; try again, or try another replica")]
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
