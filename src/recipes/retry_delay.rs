//! The delays of items and runs that keep failing. They are stored in the tree, so that they outlast any process.

use std::time::Duration;

pub(super) const FIRST_DELAY: Duration = Duration::from_secs(1);
pub(super) const LONGEST_DELAY: Duration = Duration::from_secs(300);

/// After this many attempts in a row have ended with their sessions, the work may be what kills its process. One crash delays nothing.
pub(super) const SUSPICIOUS_ATTEMPTS: u32 = 2;

/// Returns the delay, if any, after this many attempts in a row have ended with their sessions.
pub(super) fn delay_after(crashes: u32) -> Option<Duration> {
    Some(
        FIRST_DELAY
            .saturating_mul(2_u32.saturating_pow(crashes.checked_sub(SUSPICIOUS_ATTEMPTS)?))
            .min(LONGEST_DELAY),
    )
}
