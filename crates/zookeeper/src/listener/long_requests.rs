use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use quorate::hooks::ZOOKEEPER_DECODING;
use quorate::types::Time;

/// Limits the share of time that is spent on decoding long requests. A request of a megabyte can contain 200,000 paths, which
/// take more than 10 ms to decode. Without a limit, clients that send many such requests would delay all other clients.
#[derive(Debug, Default)]
pub(super) struct LongRequests {
    /// When the next long request may be decoded, in microseconds.
    next_at: AtomicU64,
}

/// A request with at least this many strings is costly to decode. Znode data does not count as a string.
pub(super) const MANY_STRINGS: usize = 2_000;

impl LongRequests {
    /// Returns how long to wait before the next long request is decoded, or `None` if there is no need to wait.
    pub(super) fn pause(&self, now: Time) -> Option<Duration> {
        let next_at = Time::from_micros(self.next_at.load(Ordering::Relaxed));
        (next_at > now).then(|| next_at.since(now))
    }

    /// Records the times at which the decoding of a costly request began and ended.
    pub(super) fn record(&self, began: Time, ended: Time) {
        let pause = ZOOKEEPER_DECODING.pause_after(ended.since(began));
        self.next_at.fetch_max((ended + pause).as_micros(), Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pause_is_proportional_to_the_decoding_time_and_limited() {
        let requests = LongRequests::default();
        let at = Time::from_millis;
        assert_eq!(requests.pause(at(10)), None);
        requests.record(at(10), at(20));
        assert_eq!(requests.pause(at(30)), Some(Duration::from_millis(20)));
        assert_eq!(requests.pause(at(50)), None);
        requests.record(at(50), at(60_000));
        assert_eq!(requests.pause(at(60_000)), Some(Duration::from_millis(200)));
    }
}
