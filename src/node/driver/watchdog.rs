//! Notices calls of the storage that are slow or hung.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::types::Time;

/// How many times the running storage calls are checked within one storage timeout. A call is considered hung when more than this
/// many checks have found it running. Counting checks is safer than measuring time: a jump of the clock, or a pause of
/// the whole machine, adds only one check, so the call still gets time to end.
const CHECKS: u32 = 4;

/// After this time a call is reported, long before it counts as hung.
const SLOW: Duration = Duration::from_secs(5);

/// The ages of the storage calls in progress, and the limit on how long each may take.
#[derive(Debug)]
pub(super) struct Watchdog {
    limit: Duration,
    running: BTreeMap<u64, StorageCall>,
    next_number: u64,
    next_check: Option<Time>,
}

#[derive(Debug)]
struct StorageCall {
    operation: &'static str,
    began: Time,
    /// How many checks have found this call running.
    checks: u32,
}

impl Watchdog {
    pub(super) fn new(limit: Duration) -> Self {
        Self { limit, running: BTreeMap::new(), next_number: 0, next_check: None }
    }

    /// Records the start of a call and returns its number, to pass to `end`. The numbers start at 1.
    pub(super) fn begin(&mut self, now: Time, operation: &'static str) -> u64 {
        self.next_number += 1;
        self.running.insert(self.next_number, StorageCall { operation, began: now, checks: 0 });
        if self.next_check.is_none() {
            self.next_check = Some(now + self.limit / CHECKS);
        }
        self.next_number
    }

    /// Records the end of a call.
    pub(super) fn end(&mut self, number: u64) {
        self.running.remove(&number);
    }

    /// Returns the operation of the oldest call, if that has taken too long for a healthy disk.
    pub(super) fn slow(&self, now: Time) -> Option<&'static str> {
        self.running.values().next().filter(|call| now.since(call.began) >= SLOW).map(|call| call.operation)
    }

    /// Returns when to call [`hung`](Self::hung) next.
    pub(super) fn next_check(&self) -> Option<Time> {
        self.next_check
    }

    /// Returns the operation of a call that has taken longer than the limit, if there is one.
    pub(super) fn hung(&mut self, now: Time) -> Option<&'static str> {
        if self.next_check.is_none_or(|check| check > now) {
            return None;
        }
        self.next_check = (!self.running.is_empty()).then(|| now + self.limit / CHECKS);
        let mut hung = None;
        for call in self.running.values_mut() {
            call.checks += 1;
            // Not `>=`: the first check may come right after the call has started.
            if call.checks > CHECKS {
                hung = hung.or(Some(call.operation));
            }
        }
        hung
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMIT: Duration = Duration::from_secs(4);

    /// Runs all checks that are due until `end`. Returns the time at which a hung call was detected, if any.
    fn check_until(calls: &mut Watchdog, end: Time) -> Option<Time> {
        while let Some(check) = calls.next_check().filter(|check| *check <= end) {
            if calls.hung(check).is_some() {
                return Some(check);
            }
        }
        None
    }

    #[test]
    fn call_counts_as_hung_after_the_limit_and_at_most_a_quarter_more() {
        for started in [0, 1, 500, 999] {
            let mut calls = Watchdog::new(LIMIT);
            let first = calls.begin(Time::ZERO, "first");
            let started = Time::from_millis(started);
            calls.begin(started, "second");
            calls.end(first);
            let found = check_until(&mut calls, Time::from_millis(60_000)).unwrap();
            assert!((LIMIT..=LIMIT + LIMIT / CHECKS).contains(&found.since(started)), "{started} {found}");
        }
    }

    #[test]
    fn calls_that_end_in_time_never_count_as_hung() {
        let mut calls = Watchdog::new(LIMIT);
        for second in 0..60 {
            let now = Time::from_millis(second * 1_000);
            let number = calls.begin(now, "a write");
            assert_eq!(check_until(&mut calls, now + LIMIT / 2), None);
            calls.end(number);
        }
        assert_eq!(check_until(&mut calls, Time::from_millis(100_000)), None);
        assert_eq!(calls.next_check(), None, "no check is scheduled while no call is running");
    }

    #[test]
    fn call_gets_time_to_end_after_a_jump_of_the_clock() {
        let mut calls = Watchdog::new(LIMIT);
        let number = calls.begin(Time::ZERO, "a write");
        let later = Time::from_millis(3_600_000);
        assert_eq!(calls.hung(later), None);
        calls.end(number);
        assert_eq!(check_until(&mut calls, later + LIMIT * 3), None);
    }
}
