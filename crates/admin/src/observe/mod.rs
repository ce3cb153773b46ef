//! Counts and durations of a server's operations, for metrics, charts and the status screen.
//!
//! [`Counters`] sees all inputs and outputs of the node (as its [`Monitor`](quorate::node::Monitor)) and keeps totals.
//! [`History`] keeps one sample of these totals per second.

mod counters;
mod history;
mod summary;

pub use counters::{Counters, Totals};
pub use history::{History, Sample};
pub use summary::Summary;
