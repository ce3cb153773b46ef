//! The library through its public API, with the clock, the files and the ports of the operating system.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::indexing_slicing,
    reason = "a test fails by panicking"
)]

mod blocked_handler;
mod ensemble;
mod kill_nine;
mod machines;
mod paused_time;
mod saved_parts;
