//! The world's own servers: the machine and the storage of each, and how its process starts and stops.

mod lifecycle;
mod machine;
mod storage;

pub(crate) use lifecycle::STORAGE_TIMEOUT;
pub use machine::StorageConfig;
pub(crate) use machine::{Listing, Machine};
pub(crate) use storage::SimStorage;
