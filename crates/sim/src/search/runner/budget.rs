//! Limits how long a failure is shrunk, and shows the progress of that on a terminal.

use std::io::{self, IsTerminal as _, Write as _};

/// How many polls of tasks the shrinking may take. That is about a minute, and several minutes without optimisation.
const MAX_POLLS: u64 = 10_000_000;

/// How many polls pass between two lines of progress. A failure that is shrunk sooner prints none.
const POLLS_PER_LINE: u64 = MAX_POLLS / 50;

/// The work that was spent on shrinking the faults of one seed.
pub(super) struct Budget {
    seed: u64,
    runs: u64,
    polls: u64,
}

impl Budget {
    pub(super) const fn new(seed: u64) -> Self {
        Self { seed, runs: 0, polls: 0 }
    }

    pub(super) const fn is_spent(&self) -> bool {
        self.polls >= MAX_POLLS
    }

    /// Records a run, after which the shortest failing run has this many `faults`.
    pub(super) fn spend(&mut self, polls: u64, faults: usize) {
        if let Some(line) = self.count(polls, faults)
            && io::stderr().is_terminal()
        {
            // Unlike `eprintln!`, this is not captured until the test has ended.
            let test = std::thread::current();
            _ = io::stderr().write_all(format!("{}: {line}\n", test.name().unwrap_or("test")).as_bytes());
        }
    }

    /// Counts a run, and returns a line of progress if one is due.
    fn count(&mut self, polls: u64, faults: usize) -> Option<String> {
        let lines = self.polls / POLLS_PER_LINE;
        self.runs += 1;
        self.polls += polls;
        let Self { seed, runs, .. } = &*self;
        let percent = (100 * self.polls / MAX_POLLS).min(100);
        (self.polls / POLLS_PER_LINE > lines).then(|| {
            format!("seed {seed} failed; shrinking its faults: {faults} left after run {runs}, {percent}% of the limit used")
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_long_shrinking_has_lines_of_progress() {
        let mut budget = Budget::new(7);
        assert_eq!(budget.count(POLLS_PER_LINE - 1, 9), None);
        let line = budget.count(1, 4).unwrap();
        assert_eq!(line, "seed 7 failed; shrinking its faults: 4 left after run 2, 2% of the limit used");
        assert_eq!(budget.count(1, 3), None);
        assert!(!budget.is_spent());
        assert!(budget.count(MAX_POLLS, 3).unwrap().contains(" 100% "));
        assert!(budget.is_spent());
    }
}
