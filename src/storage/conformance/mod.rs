//! A conformance suite for implementations of [`Storage`]. One call runs all cases.
//!
//! ```
//! use quorate::storage::{MemoryStorage, Storage, conformance};
//!
//! // The outer closure creates a new store. The inner closure opens the store, initially and after each restart.
//! conformance::check(&|| {
//!     let store = MemoryStorage::with_lost_data();
//!     Box::new(move || Box::new(store.clone()) as Box<dyn Storage>)
//! });
//! ```
//!
//! That tests only restarts, so **a storage that never syncs passes.** To test power cuts and I/O errors too, implement [`Harness`].
//! The suite prints its progress, and the cases that it had to skip, to standard error.

/// Lists cases, each with the rule of `Storage` that it checks.
macro_rules! cases {
    ($($name:ident: $rule:literal),+ $(,)?) => {
        pub(super) const CASES: &[Case] =
            &[$(Case { name: stringify!($name), rule: $rule, run: |harness| $name(harness).boxed() }),+];
    };
}

mod fault_cases;
mod log_cases;
mod long_log_cases;
mod other_cases;
mod snapshot_cases;
mod steps;
#[cfg(test)]
mod tests;

use std::io::{self, Write as _};

use futures::executor::block_on;
use futures::future::BoxFuture;

use super::Storage;
use steps::{CaseResult, Finding};

/// One store under test. It is empty at first.
pub trait Harness: Send + Sync {
    /// Opens the store, like a server that starts. The storage that was opened before has been dropped.
    fn open(&self) -> Box<dyn Storage>;

    /// Discards the data that is not durable, after the storage was closed and dropped. Many engines sync at that moment, which hides
    /// a missing sync. So prefer [`cut_power_while_open`](Self::cut_power_while_open). The default implementation does nothing.
    fn power_cut(&self) {}

    /// Discards the data that is not durable, while the storage is still open. Nothing that it writes from now on may reach the next
    /// `open`. Returns `true`; the default implementation does nothing, and returns `false`.
    fn cut_power_while_open(&self) -> bool {
        false
    }

    /// Makes all writes to the disk fail, or work again. Returns `true`; the default implementation does nothing, and returns `false`.
    fn set_failing(&self, _is_failing: bool) -> bool {
        false
    }

    /// Returns whether the store ends with its process, so that it is always new when it is empty. Only such a store may report an empty
    /// state as [`Intact`](crate::types::DiskState::Intact). The default is `false`.
    fn is_volatile(&self) -> bool {
        false
    }
}

impl<F: Fn() -> Box<dyn Storage> + Send + Sync> Harness for F {
    fn open(&self) -> Box<dyn Storage> {
        self()
    }
}

/// The result of one case.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Outcome {
    /// The name of the case. It reads as a sentence.
    pub case: &'static str,
    /// `Ok`, or a description of what the storage did wrong, with the rule.
    pub result: Result<(), String>,
}

/// Runs every case, each on a new store. A case that it must skip has no outcome, and is printed to standard error.
#[allow(clippy::print_stderr, reason = "a test shows this output only if it fails, or is asked to")]
pub async fn run(fresh: &(dyn Fn() -> Box<dyn Harness> + Sync)) -> Vec<Outcome> {
    let mut outcomes = Vec::new();
    let all = [
        log_cases::CASES,
        long_log_cases::CASES,
        snapshot_cases::CASES,
        fault_cases::CASES,
        other_cases::CASES,
    ];
    let all = all.concat();
    for (number, &Case { name, rule, run }) in (1..).zip(&all) {
        eprintln!("storage suite, case {number} of {}: {}", all.len(), name.replace('_', " "));
        let harness = fresh();
        let result = match run(&*harness).await {
            Ok(()) => Ok(()),
            Err(Finding::Wrong(what)) => Err(format!("{what} (see {rule} of `Storage`)")),
            Err(Finding::Skipped(why)) => {
                // A test that passes would hide the output of `eprintln!`.
                drop(writeln!(io::stderr(), "the storage suite skips \"{}\": {why}", name.replace('_', " ")));
                continue;
            }
        };
        outcomes.push(Outcome { case: name, result });
    }
    outcomes
}

/// Runs every case on the current thread, without an async runtime.
///
/// # Panics
///
/// Panics if a case fails. The message lists all failed cases.
pub fn check(fresh: &(dyn Fn() -> Box<dyn Harness> + Sync)) {
    let failures: Vec<String> = block_on(run(fresh))
        .into_iter()
        .filter_map(|outcome| {
            outcome.result.err().map(|found| format!("  {}: {found}", outcome.case.replace('_', " ")))
        })
        .collect();
    assert!(failures.is_empty(), "the storage fails these cases:\n{}", failures.join("\n"));
}

#[derive(Clone, Copy)]
struct Case {
    name: &'static str,
    rule: &'static str,
    run: for<'a> fn(&'a dyn Harness) -> BoxFuture<'a, CaseResult>,
}
