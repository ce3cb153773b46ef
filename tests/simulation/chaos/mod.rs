//! What a user who tests a service can expect: the chaos finds classic bugs, and the report explains them.

#[expect(dead_code, reason = "only `all_bugs.rs` runs every application")]
mod apps;
mod bugs;
mod child;
mod faults;
mod misuse;
mod reports;
mod stage;
