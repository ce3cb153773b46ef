//! Hosts in the simulator, and the replicas that run on them.
#![cfg(feature = "tokio")]
#![allow(clippy::unwrap_used, clippy::panic, clippy::indexing_slicing, reason = "a test fails by panicking")]

mod mistakes;
mod replicas;
mod support;
mod tokio_code;
