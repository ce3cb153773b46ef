//! What a user who tests a service can expect: `chaos` and `explore` find classic bugs, and the report explains them.

#[expect(dead_code, reason = "only `all_bugs.rs` runs every application")]
mod apps;
mod bugs;
mod child;
mod explore;
mod explored_services;
mod faults;
mod misuse;
mod overlaps;
mod own_io;
mod reports;
mod stage;
