//! Simulated machines: processors, clocks, networks and disks.

mod client_links;
mod clock;
mod connector;
pub mod disk;
mod executor;
mod link;
#[expect(clippy::module_inception, reason = "the module is named after its main type")]
mod machine;
mod network;
mod ready;
#[cfg(feature = "tokio-no-provider")]
mod remote;
mod settings;
mod shared_lane;
mod storage;
#[cfg(feature = "tokio-no-provider")]
mod tokio_timers;

pub(crate) use client_links::ClientLinks;
pub use clock::SimClock;
pub use executor::{Actor, Executor, ExecutorCounters, ExecutorLimits, JoinHandle, Killed, SimSleep, Step};
pub use link::{FrameFault, Impairment, Latency, LinkFaults, Rate};
pub use machine::StorageConfig;
pub(crate) use machine::{Listing, Machine};
pub use network::{Network, NetworkCounters, SimTransport};
pub(crate) use settings::ServerSettings;
pub(crate) use storage::SimStorage;
#[cfg(feature = "tokio-no-provider")]
pub(crate) use tokio_timers::TokioTimers;
