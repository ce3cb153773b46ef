//! `simulate` tests ordinary code. These tests are a program of their own, because some of them count the worlds of the whole process.
#![cfg(all(
    target_os = "linux",
    target_env = "gnu",
    target_arch = "x86_64",
    not(target_feature = "crt-static")
))]
#![allow(clippy::unwrap_used, clippy::panic, clippy::indexing_slicing, reason = "a test fails by panicking")]
#![allow(clippy::disallowed_methods, reason = "the standard library's clocks are the subject")]

mod clocks;
mod randomness;
mod seeds;
mod threads;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use quorate_sim::{World, WorldConfig, simulate_with};

const fn millis(count: u64) -> Duration {
    Duration::from_millis(count)
}

/// Runs a test that needs no servers.
fn simulate_alone<F: Future<Output = ()>>(
    seeds: impl IntoIterator<Item = u64>,
    test: impl Fn(World) -> F + Sync,
) {
    simulate_with(seeds, &WorldConfig::without_servers(), test);
}

/// Returns the message of the panic in `run`, if there is one.
fn panic_of(run: impl FnOnce()) -> Option<String> {
    let panic = catch_unwind(AssertUnwindSafe(run)).err()?;
    let text = panic.downcast_ref::<&str>().map(|text| (*text).to_owned());
    text.or_else(|| panic.downcast_ref::<String>().cloned())
}
