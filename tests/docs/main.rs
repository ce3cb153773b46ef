//! Compares the manual, the architecture, and the lists of scenarios and invariants, with the sources.
//!
//! The keys, commands and metrics of the program are compared in `server/tests/program/reference.rs`.
#![allow(clippy::unwrap_used, clippy::panic, clippy::indexing_slicing, reason = "a test fails by panicking")]

mod imports;
mod invariants;
mod layering;
mod links;
mod list;
mod markdown;
mod method_order;
mod private_items;
mod programs;
mod reference;
mod repository;
mod scenarios;
mod unsafe_code;
mod words;
