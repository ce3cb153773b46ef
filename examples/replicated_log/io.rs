//! The only place that knows of the simulator.

#[cfg(test)]
pub use quorate_sim::{fs, net};
#[cfg(not(test))]
pub use tokio::{fs, net};
