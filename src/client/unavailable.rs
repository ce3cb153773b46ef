//! The error of a service without a session. It is defined below the recipes, so that they can recognise it.

use thiserror::Error;

/// A [service](crate::service::ServiceHandle) has no session at the moment. Another replica may have one.
///
/// With the feature `http`, `?` turns this into the status 503.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Error)]
#[error("the service starts, stops or has no quorum; try again, or try another replica")]
#[non_exhaustive]
pub struct Unavailable;

#[cfg(feature = "http-no-provider")]
impl From<Unavailable> for http::StatusCode {
    fn from(Unavailable: Unavailable) -> Self {
        Self::SERVICE_UNAVAILABLE
    }
}
