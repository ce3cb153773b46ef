//! The lease: how long a client relies on its session without a confirmation.

use std::time::Duration;

/// Returns the length of the lease, on the client's clock: four fifths of the session timeout.
///
/// The leader measures the timeout on its own clock, and the lease must end first. If the client's clock is 10 % slow
/// and the leader's is 10 % fast, the session expires when the client has measured 0.9 / 1.1 = 82 % of the timeout.
pub(super) fn lease(session_timeout: Duration) -> Duration {
    session_timeout - session_timeout / 5
}
