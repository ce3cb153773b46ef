//! What the benches that compare systems have in common: their processes, their rounds and their tables.
//!
//! This library does not depend on quorate, so it also builds in a checkout of an earlier version.

pub mod members;
pub mod process;
pub mod rounds;
pub mod table;
pub mod zookeeper;
