//! The tests of `tests/library` and `tests/releases` that are too slow without an optimised library.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::indexing_slicing,
    reason = "a test fails by panicking"
)]

#[allow(dead_code, reason = "`tests/releases` uses the rest")]
#[path = "../releases/listing.rs"]
mod listing;
#[path = "../releases/place.rs"]
mod place;
mod replicas;
mod rollouts;
mod steps;

/// The root of the repository. The manifest is in `tests/simulation`.
const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../..");
