//! Faults, and when they happen.

pub(crate) mod ailments;
mod ambush;
mod apply;
mod commands;
pub(crate) mod contention;
mod fault;
mod final_faults;
pub(crate) mod maintenance;
mod mistakes;
#[cfg(test)]
mod operators;
mod plan;
mod planning;
mod settings;

pub use fault::{Fault, Recipe};
pub use final_faults::{CoreShape, FinalFaults, Outage};
pub use plan::{FaultKind, Plan, Topology};
pub(crate) use settings::DrawnSettings;
