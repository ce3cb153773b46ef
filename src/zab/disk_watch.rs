use std::time::Duration;

use crate::types::Time;

/// A detector that distinguishes a slow disk from a hung one.
///
/// A disk that always takes a second is slow, and the server waits for it. A disk counts as hung if its writes used to
/// take milliseconds and the current write takes longer than a timeout that the caller chooses.
#[derive(Clone, Hash, Debug, Default)]
pub(super) struct DiskWatch {
    /// When the write in progress started.
    writing_since: Option<Time>,
    /// The duration of the longest recent write. It decays with every write.
    recent: Duration,
}

impl DiskWatch {
    /// The cap on the measured duration of a write.
    const LONGEST: Duration = Duration::from_secs(30);

    /// Records the start of a write, unless one is already in progress.
    pub(super) fn begin(&mut self, now: Time) {
        self.writing_since.get_or_insert(now);
    }

    /// Records that a write is durable. `busy` is whether another one is in progress.
    pub(super) fn finish(&mut self, now: Time, busy: bool) {
        if let Some(since) = self.writing_since.take() {
            let took = now.since(since).min(Self::LONGEST);
            self.recent = took.max(self.recent - self.recent / 8);
        }
        self.writing_since = busy.then_some(now);
    }

    /// Returns how long recent writes took.
    pub(super) const fn recent(&self) -> Duration {
        self.recent
    }

    /// Returns the deadline of the write in progress, after which the disk counts as hung. The write may take `least`, or
    /// twice the duration of recent writes, whichever is longer.
    pub(super) fn deadline(&self, least: Duration) -> Option<Time> {
        self.writing_since.map(|since| since + least.max(self.recent * 2))
    }
}

impl DiskWatch {
    /// Forgets how long writes took. The model checker lets a timeout fire at any time, so write times must not be part
    /// of the state that it compares.
    pub(super) fn forget_times(&mut self, now: Time) {
        self.recent = Duration::ZERO;
        self.writing_since = self.writing_since.map(|_| now);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn slow_disk_gets_more_time() {
        let at = Time::from_millis;
        let mut disk = DiskWatch::default();
        assert_eq!(disk.deadline(SECOND), None);
        disk.begin(at(100));
        disk.begin(at(200));
        assert_eq!(disk.deadline(SECOND), Some(at(1_100)), "the first write is still in progress");
        disk.finish(at(1_600), true);
        assert_eq!(disk.deadline(SECOND), Some(at(4_600)));
        disk.finish(at(1_700), false);
        assert_eq!(disk.deadline(SECOND), None);
        for round in 0..20 {
            disk.begin(at(2_000 + round));
            disk.finish(at(2_000 + round), false);
        }
        disk.begin(at(3_000));
        assert_eq!(disk.deadline(SECOND), Some(at(4_000)), "fast writes restore the usual deadline");
    }
}
