//! The jobs, consumers and shards of a service: how they fail, and what their owner can see.

#[path = "../../../../crates/sim/src/soak/replicas/combined.rs"]
mod combined;
mod consumers;
mod crashes;
mod delays;
mod drain;
mod failing_items;
mod logs;
mod many_handlers;
mod nested;
mod periodic;
mod queue_under_faults;
mod reports;
mod shards;
pub mod support;
mod under_faults;
