//! The application's jobs, shards and queues. The replicas report which exist and how they fare, and the tree says who holds them.

pub(crate) mod metrics;
pub(crate) mod nodes;
pub(crate) mod page;
pub(crate) mod replicas;
mod waiting;
