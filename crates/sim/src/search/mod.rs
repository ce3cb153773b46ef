//! Runs many worlds, looks for one that fails, and shrinks it.

mod machines;
mod shrink;
mod swarm;
mod sweep;

pub use machines::check_machine;
pub use shrink::{Shrink, Shrunk};
pub use swarm::{Swarm, SwarmReport};
pub use sweep::{Sweep, SweepPoint, SweepReport, learner_scenario, quorum_scenario};
