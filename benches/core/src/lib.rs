//! Drives quorate's state machines on one thread, with a disk and a network that take no time.
//!
//! The benches of this package use it, and so do `benches/peers` and the test of the longest steps.

#![expect(
    missing_docs,
    clippy::expect_used,
    clippy::indexing_slicing,
    clippy::panic,
    reason = "only benches and tests use this library, and they fail by panicking"
)]

pub mod alone;
pub mod demands;
mod io;
pub mod pauses;
pub mod peer;
pub mod zab;
