use std::time::Duration;

use quorate::types::{Time, Zxid};

use super::record::OpCode;

/// Counters of one connection, or of all connections, over a period.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Activity {
    /// Number of frames and four-letter words received.
    pub received: u64,
    /// Number of replies, watch events and responses to four-letter words sent.
    pub sent: u64,
    /// Number of failed attempts to authenticate.
    pub auth_failed: u64,
    /// Time from request to reply.
    pub latency: LatencyStats,
    /// The most recently answered request.
    pub last: Option<LastRequest>,
}

/// The most recently answered request of a connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LastRequest {
    /// The opcode.
    pub op: OpCode,
    /// The request's id, chosen by the client.
    pub xid: i32,
    /// The zxid in the server's answer.
    pub zxid: Zxid,
    /// When the reply was sent, on the clock that supplies `now` to the `ClientConnection`.
    pub answered: Time,
}

/// Statistics of the time that requests took.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct LatencyStats {
    /// Number of requests.
    pub count: u64,
    /// Sum of their durations.
    pub total: Duration,
    /// The shortest duration; zero if there were no requests.
    pub min: Duration,
    /// The longest duration.
    pub max: Duration,
    /// Duration of the last request.
    pub last: Duration,
}

impl Activity {
    /// Adds the counters of a later period.
    pub fn add(&mut self, later: &Self) {
        self.received += later.received;
        self.sent += later.sent;
        self.auth_failed += later.auth_failed;
        self.latency.add(&later.latency);
        self.last = later.last.or(self.last);
    }

    /// Returns whether nothing happened.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

impl LatencyStats {
    /// Adds one request that took `duration`.
    pub fn record(&mut self, duration: Duration) {
        self.add(&Self { count: 1, total: duration, min: duration, max: duration, last: duration });
    }

    /// Adds the statistics of later requests.
    pub fn add(&mut self, later: &Self) {
        if later.count == 0 {
            return;
        }
        self.min = if self.count == 0 { later.min } else { self.min.min(later.min) };
        self.max = self.max.max(later.max);
        self.count += later.count;
        self.total = self.total.saturating_add(later.total);
        self.last = later.last;
    }

    /// Returns the average duration in milliseconds, or 0 if there were no requests.
    #[must_use]
    pub fn average_millis(&self) -> f64 {
        if self.count == 0 { 0.0 } else { self.total.as_secs_f64() * 1_000.0 / self.count as f64 }
    }
}
