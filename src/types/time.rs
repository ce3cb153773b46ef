use std::fmt;
use std::ops::{Add, AddAssign};
use std::time::Duration;

use serde::{Deserialize, Serialize};

/// A monotonic instant, in microseconds since an origin chosen by the host. This clock decides heartbeats, timeouts and
/// all deadlines, except those of TTL nodes and empty containers.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
pub struct Time(u64);

impl Time {
    /// The origin of the host's monotonic clock.
    pub const ZERO: Self = Self(0);

    /// Returns the instant `micros` microseconds after zero.
    #[must_use]
    pub const fn from_micros(micros: u64) -> Self {
        Self(micros)
    }

    /// Returns the instant `millis` milliseconds after zero.
    #[must_use]
    pub const fn from_millis(millis: u64) -> Self {
        Self(millis.saturating_mul(1_000))
    }

    /// Returns the microseconds since zero.
    #[must_use]
    pub const fn as_micros(self) -> u64 {
        self.0
    }

    /// Returns the time from `earlier` to this instant, or zero if `earlier` is later.
    #[must_use]
    pub const fn since(self, earlier: Self) -> Duration {
        Duration::from_micros(self.0.saturating_sub(earlier.0))
    }

    /// Returns the earliest of the deadlines that are set. Hosts poll deadlines in every step, and this compiles to much
    /// less code than `flatten().min()`.
    #[inline]
    pub(crate) fn earliest<const N: usize>(deadlines: [Option<Self>; N]) -> Option<Self> {
        deadlines.iter().fold(None, |earliest, &deadline| match (earliest, deadline) {
            (Some(one), Some(other)) => Some(one.min(other)),
            _ => earliest.or(deadline),
        })
    }
}

impl Add<Duration> for Time {
    type Output = Self;

    /// Saturates at the largest instant, which no clock reaches.
    #[inline]
    fn add(self, duration: Duration) -> Self {
        // This is a hot path, so avoid the 128-bit arithmetic of `Duration::as_micros`.
        let micros = duration.as_secs().saturating_mul(1_000_000);
        Self(self.0.saturating_add(micros).saturating_add(duration.subsec_micros().into()))
    }
}

impl AddAssign<Duration> for Time {
    fn add_assign(&mut self, duration: Duration) {
        *self = *self + duration;
    }
}

impl fmt::Display for Time {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{:06}s", self.0 / 1_000_000, self.0 % 1_000_000)
    }
}

impl fmt::Debug for Time {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// Wall-clock time in milliseconds since the Unix epoch, as in `ctime` and `mtime`.
///
/// The leader puts it into each transaction. The only deadlines that use this clock are those of TTL nodes and empty
/// containers.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default, Serialize, Deserialize)]
pub struct WallTime(i64);

impl WallTime {
    /// Returns the time `millis` milliseconds after the Unix epoch.
    #[must_use]
    pub const fn from_millis(millis: i64) -> Self {
        Self(millis)
    }

    /// Returns the milliseconds since the Unix epoch.
    #[must_use]
    pub const fn as_millis(self) -> i64 {
        self.0
    }
}

/// Both clocks of the host, read at the same moment.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Now {
    /// The monotonic clock, for deadlines.
    pub time: Time,
    /// The wall clock, for the times in transactions.
    pub wall: WallTime,
}
