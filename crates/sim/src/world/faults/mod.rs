//! Applies faults to a world, and decides when they happen.
//!
//! | part | contents |
//! |---|---|
//! | `apply`, `commands` | the effect of each fault, and of each command of an operator |
//! | `plan` | random faults, with their times |
//! | `final_faults` | the faults that are never healed |
//! | `ambush` | faults that are aimed at a client's unanswered writes |

mod ambush;
mod apply;
mod commands;
mod final_faults;
mod plan;

pub use final_faults::{CoreShape, FinalFaults, Outage};
pub use plan::{FaultKind, Plan, Topology};
