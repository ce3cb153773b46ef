//! The library in the simulator and in the model checker.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::indexing_slicing,
    reason = "a test fails by panicking"
)]

mod chaos;
mod file_storage;
mod hosts;
mod model;
mod outages;
mod own_parts;
mod recipes;
mod swarm;
