//! Checks that enough has happened. A history without operations, or without effective faults, passes all other checks.

use std::fmt;
use std::time::Duration;

use crate::history::{Action, History, Protocol, WriteResult};

/// The totals of a run.
#[derive(Default)]
pub struct Activity {
    rounds: usize,
    /// The successful reads, writes and holds of each protocol.
    successes: [[usize; 3]; 2],
    unknown_writes: usize,
    /// The holders that could not finish their work.
    interrupted_holds: usize,
    /// The writes that were acknowledged while a server was cut off.
    pub writes_in_partitions: usize,
    /// The steps after which the ensemble had another epoch.
    pub new_epochs: usize,
    /// How often a server has given up its reserve.
    pub full_disks: usize,
    pub member_changes: usize,
}

impl Activity {
    /// Adds the round that began at `start`.
    pub fn add_round(&mut self, history: &History, start: Duration) {
        self.rounds += 1;
        for (totals, protocol) in self.successes.iter_mut().zip(Protocol::ALL) {
            let counts = history.successes_since(start, protocol);
            for (total, count) in totals.iter_mut().zip(counts) {
                *total += count;
            }
        }
        let actions = history.operations.iter().filter(|it| it.called >= start).map(|it| it.action);
        self.unknown_writes +=
            actions.filter(|it| matches!(it, Action::Write { result: WriteResult::Unknown, .. })).count();
        self.interrupted_holds +=
            history.holds.iter().filter(|it| it.acquired >= start && it.guarded_versions.len() < 2).count();
    }

    /// Returns what has happened too rarely.
    pub fn shortfall(&self) -> Option<String> {
        self.rows().into_iter().find_map(|(what, count, per_ten_rounds)| {
            let least = (self.rounds.max(1) * per_ten_rounds).div_ceil(10);
            (count < least)
                .then(|| format!("too little has happened: {count} {what}, and {least} are needed"))
        })
    }

    /// Returns each total, and how many are needed in ten rounds.
    fn rows(&self) -> Vec<(String, usize, usize)> {
        let mut rows = Vec::new();
        for (protocol, [reads, writes, holds]) in Protocol::ALL.into_iter().zip(self.successes) {
            rows.push((format!("reads ({protocol:?})"), reads, 1_000));
            rows.push((format!("writes ({protocol:?})"), writes, 200));
            rows.push((format!("holds of the lock ({protocol:?})"), holds, 70));
        }
        let faults = [
            ("writes while a server was cut off", self.writes_in_partitions, 100),
            ("writes with an unknown result", self.unknown_writes, 10),
            ("interrupted holders", self.interrupted_holds, 5),
            ("new epochs", self.new_epochs, 10),
            ("full disks that a server noticed", self.full_disks, 3),
            ("changes of the members", self.member_changes, 10),
        ];
        rows.extend(faults.map(|(what, count, least)| (what.to_owned(), count, least)));
        rows
    }
}

impl fmt::Display for Activity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{:8} rounds", self.rounds)?;
        self.rows().iter().try_for_each(|(what, count, _)| writeln!(f, "{count:8} {what}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn run_needs_operations_and_faults_in_proportion_to_its_rounds() {
        assert!(Activity::default().shortfall().is_some());
        let enough = || Activity {
            rounds: 1,
            successes: [[100, 20, 7]; 2],
            unknown_writes: 1,
            interrupted_holds: 1,
            writes_in_partitions: 10,
            new_epochs: 1,
            full_disks: 1,
            member_changes: 1,
        };
        assert_eq!(enough().shortfall(), None);
        assert!(Activity { rounds: 2, ..enough() }.shortfall().is_some());
        assert!(Activity { full_disks: 0, ..enough() }.shortfall().is_some());
    }
}
