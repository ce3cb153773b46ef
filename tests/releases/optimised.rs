//! The tests of the releases that are too slow without an optimised library.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::indexing_slicing,
    reason = "a test fails by panicking"
)]

#[allow(dead_code, reason = "`main.rs` uses the rest")]
mod listing;
mod place;
mod replicas;

/// The root of the repository. The manifest is in `tests/faults`.
const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../..");
