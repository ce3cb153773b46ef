//! Checks the guarantees that clients rely on.
//!
//! | part | contents |
//! |---|---|
//! | `sessions`, `leases` | the order within a session, and when it may expire |
//! | `registers`, `linear` | linearizability, without using zxids |
//! | `ledger` | acknowledged writes are never lost |
//! | `holders`, `queue_items` | locks, leaderships and queues |

mod holders;
mod leases;
mod ledger;
mod linear;
mod queue_items;
mod registers;
mod sessions;

pub(crate) use holders::{Access, Asked, CLOCK_RATES, Holders, Holding};
pub(crate) use leases::Leases;
pub(crate) use ledger::{Ledger, LedgerState};
pub(crate) use queue_items::QueueItems;
pub use registers::RegisterCounters;
pub(crate) use registers::Registers;
pub(crate) use sessions::SessionCheck;
