//! A simulated ensemble with its clients, and the handles that a test uses.

mod config;
mod contender;
mod counters;
#[cfg(test)]
mod directed_tests;
mod investigation;
mod lifecycle;
mod process;
mod roamer;
mod runner;
mod server;
#[cfg(test)]
mod slow_links_tests;
#[cfg(test)]
mod upgrades_tests;
#[cfg(test)]
mod voters_tests;
mod worker;
mod workload;
#[expect(clippy::module_inception, reason = "the module is named after its main type")]
mod world;

pub use config::WorldConfig;
pub(crate) use contender::LONGEST_SESSION;
pub use counters::WorldCounters;
pub(crate) use lifecycle::STORAGE_TIMEOUT;
pub use process::Process;
pub(crate) use roamer::Roamer;
pub(crate) use runner::chosen_seeds;
pub use runner::{check, check_determinism, check_with};
pub use server::SimServer;
pub use workload::Workload;
#[cfg(feature = "tokio-no-provider")]
pub(crate) use world::WeakWorld;
pub use world::World;
