//! Counts the worlds in which remote workers had to keep their locks.

use quorate_sim::{CoveragePoint, SwarmReport};

/// The numbers of worlds, by what happened to their workers.
#[derive(Default)]
pub struct WorkerTotals {
    /// A worker acquired its lock.
    holding: u64,
    /// A worker kept its lock through a reconnect or a backlog. Only such a world is evidence for `WorkerKeepsLock`.
    tested: u64,
    /// A worker lost its lock, and an exemption applied.
    excused: u64,
}

impl WorkerTotals {
    /// Adds the report of one world.
    pub fn add(&mut self, report: &SwarmReport) {
        let reached_any = |points: &[CoveragePoint]| {
            let mut coverage = report.counters.coverage.iter();
            u64::from(coverage.any(|(point, hits)| *hits > 0 && points.contains(point)))
        };
        self.holding += reached_any(&[CoveragePoint::WorkerHoldsLock]);
        self.tested += reached_any(&[CoveragePoint::WorkerReconnects, CoveragePoint::WorkerOutlastsBacklog]);
        self.excused += reached_any(&[CoveragePoint::WorkerLacksQuorum, CoveragePoint::WorkerLacksAddress]);
    }

    /// Returns the lines for the table of a run with this many worlds.
    pub fn lines(&self, worlds: u64) -> [String; 5] {
        let line = |count: u64, what: &str| format!("  {count:>10}  {what}");
        [
            "remote workers, by worlds:".to_owned(),
            line(self.holding, "a worker held a lock"),
            line(self.tested, "a worker kept its lock through a reconnect or a backlog"),
            line(worlds - self.tested, "no worker did, so the world does not count as coverage"),
            line(self.excused, "the loss of at least one lock was excused"),
        ]
    }
}
