//! Runs many worlds, looks for one that fails, and shrinks it.

mod shrink;
mod swarm;
mod sweep;

pub(crate) use swarm::draw_config;

pub use shrink::{Shrink, Shrunk};
pub use swarm::{Swarm, SwarmReport};
pub use sweep::{Sweep, SweepPoint, SweepReport, learner_scenario, quorum_scenario};
