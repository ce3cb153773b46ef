//! A conformance suite for implementations of [`Storage`]. One call runs all cases.
//!
//! ```
//! use quorate::storage::{MemoryStorage, Storage, conformance};
//!
//! // The outer closure creates a new store. The inner closure opens the store, initially and after each restart.
//! conformance::check(&|| {
//!     let store = MemoryStorage::new();
//!     Box::new(move || Box::new(store.clone()) as Box<dyn Storage>)
//! });
//! ```
//!
//! To test power cuts as well, implement [`Harness`] yourself: [`power_cut`](Harness::power_cut) discards everything
//! that is not durable.

macro_rules! cases {
    ($($name:ident),+ $(,)?) => {
        pub(super) const CASES: &[(&str, Case)] = &[$((stringify!($name), |harness| $name(harness).boxed())),+];
    };
}

mod log_cases;
mod snapshot_cases;
mod steps;

use futures::executor::block_on;
use futures::future::BoxFuture;

use super::Storage;

/// One store under test. It is empty at first.
pub trait Harness: Send + Sync {
    /// Opens the store, like a server that starts. The storage that was opened before has been dropped.
    fn open(&self) -> Box<dyn Storage>;

    /// Simulates a power cut: data that is not durable may be lost. Called after the storage is dropped and before the
    /// next `open`. The default implementation does nothing, so only restarts are tested.
    fn power_cut(&self) {}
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
    /// `Ok`, or a description of what the storage did wrong.
    pub result: Result<(), String>,
}

/// Runs every case, each on a new store.
pub async fn run(fresh: &(dyn Fn() -> Box<dyn Harness> + Sync)) -> Vec<Outcome> {
    let mut outcomes = Vec::new();
    for (case, body) in log_cases::CASES.iter().chain(snapshot_cases::CASES) {
        let harness = fresh();
        outcomes.push(Outcome { case, result: body(&*harness).await });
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

type Case = for<'a> fn(&'a dyn Harness) -> BoxFuture<'a, Result<(), String>>;
