//! Decides whether the loss of a worker's lock is excused.

use std::collections::VecDeque;
use std::time::Duration;

use quorate::types::Time;

/// The default session timeout, which all workers use.
pub(super) const SESSION_TIMEOUT: Duration = Duration::from_secs(10);

/// The lease for that timeout. Nothing earlier can cause the loss of a lock, because the worker renewed its lease since.
pub(super) const LEASE: Duration = Duration::from_secs(8);

/// The total outage within one lease that a worker must survive: a quarter of the session timeout.
const TOLERATED: Duration = Duration::from_millis(2_500);

/// How much of its lease is left when a worker notices that its server has gone silent.
const LEFT_AFTER_SILENCE: Duration = Duration::from_millis(2_700);

/// The round trips of a reconnect: TCP, an HTTP upgrade, TLS, the greeting and the session request.
const RECONNECT_TRIPS: u32 = 5;

/// The time between two observations of a worker.
pub(super) const SAMPLE_PERIOD: Duration = Duration::from_millis(25);

/// Why no client in the place of a worker could renew its session.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Obstacle {
    /// The worker itself is partitioned from all replicas, so it is not healthy.
    Isolated,
    NoQuorum,
    /// The quorum works, but no address that the worker can know leads to it.
    NoAddress,
}

/// The observations of the last lease at which a worker had an obstacle.
#[derive(Default)]
pub(super) struct Outages(VecDeque<(Time, Obstacle)>);

impl Outages {
    /// Records an observation. Call it once in each [`SAMPLE_PERIOD`].
    pub(super) fn record(&mut self, now: Time, obstacle: Option<Obstacle>) {
        self.0.extend(obstacle.map(|obstacle| (now, obstacle)));
        while self.0.front().is_some_and(|(at, _)| now.since(*at) >= LEASE) {
            self.0.pop_front();
        }
    }

    /// Returns how long the worker had an obstacle during the last lease.
    pub(super) fn total(&self) -> Duration {
        SAMPLE_PERIOD * self.0.len() as u32
    }

    /// Returns the obstacle that lasted longest, if all of them together excuse the loss of a lock `now`. A slightly shorter
    /// outage does so too if it follows a silent server, and leaves a distant worker no time to reconnect.
    pub(super) fn excuse(&self, now: Time, round_trip: Duration) -> Option<Obstacle> {
        let last_samples = self.0.iter().filter(|(at, _)| now.since(*at) <= LEFT_AFTER_SILENCE).count();
        let needed = SAMPLE_PERIOD * last_samples as u32 + round_trip * RECONNECT_TRIPS;
        if self.total() <= TOLERATED && needed <= LEFT_AFTER_SILENCE {
            return None;
        }
        let samples = |obstacle: &Obstacle| self.0.iter().filter(|(_, seen)| seen == obstacle).count();
        [Obstacle::Isolated, Obstacle::NoQuorum, Obstacle::NoAddress].into_iter().max_by_key(samples)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn excuse_after(phases: &[(u64, Option<Obstacle>)]) -> Option<Obstacle> {
        excuse_at_distance(100, phases)
    }

    /// Returns the excuse after these phases. Their lengths and the round trip are milliseconds.
    fn excuse_at_distance(round_trip: u64, phases: &[(u64, Option<Obstacle>)]) -> Option<Obstacle> {
        let mut outages = Outages::default();
        let mut now = Time::ZERO;
        for (millis, obstacle) in phases {
            let end = now + Duration::from_millis(*millis);
            while now < end {
                outages.record(now, *obstacle);
                now += SAMPLE_PERIOD;
            }
        }
        outages.excuse(now, Duration::from_millis(round_trip))
    }

    #[test]
    fn lost_lock_is_excused_only_by_outages_of_over_a_quarter_timeout_within_its_lease() {
        let quorum = Some(Obstacle::NoQuorum);
        let address = Some(Obstacle::NoAddress);
        assert_eq!(excuse_after(&[(8_000, None)]), None);
        assert_eq!(excuse_after(&[(2_500, quorum), (1_000, None)]), None);
        assert_eq!(excuse_after(&[(2_600, quorum), (1_000, None)]), quorum);
        assert_eq!(excuse_after(&[(2_000, address), (1_000, None), (1_000, quorum)]), address);
        assert_eq!(excuse_after(&[(20_000, quorum), (5_500, None)]), None);
    }

    #[test]
    fn shorter_outage_at_the_end_of_the_lease_excuses_only_a_distant_worker() {
        let quorum = Some(Obstacle::NoQuorum);
        assert_eq!(excuse_at_distance(100, &[(2_375, quorum), (200, None)]), quorum);
        assert_eq!(excuse_at_distance(20, &[(2_375, quorum), (200, None)]), None);
        assert_eq!(excuse_at_distance(100, &[(2_200, quorum), (200, None)]), None);
    }
}
