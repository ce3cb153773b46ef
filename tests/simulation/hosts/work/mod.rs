//! The jobs, consumers and shards of a service: how they fail, and what their owner can see.

mod consumers;
mod drain;
mod logs;
mod periodic;
mod reports;
mod support;
mod under_faults;
