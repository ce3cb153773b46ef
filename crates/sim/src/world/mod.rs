//! Layer 2: one simulated world, with the handles that a user's test calls. Begin with [`World`].
//!
//! | part | contents |
//! |---|---|
//! | `world`, `config`, `counters` | the world, its settings and its statistics |
//! | `server`, `process`, `worker` | the handles of servers and of client processes |
//! | `host` | processes that run a service's own tokio code, with its server inside |
//! | `chaos` | faults that are aimed at a user's processes and calls, and their shrinking |
//! | `faults` | applies single faults, and plans of random ones |
//! | `servers` | the machines of the world's own servers, and their starts and stops |
//! | `connections` | the connections from clients to those servers |
//! | `clients` | random clients, and contenders for locks |
//! | `demands` | checks that act on the world: progress after healing, and writes that disks must keep |
//! | `tests` | tests of quorate in worlds that are steered into rare situations |

pub(crate) mod chaos;
pub(crate) mod clients;
mod config;
mod connections;
mod counters;
mod demands;
pub(crate) mod faults;
#[cfg(feature = "tokio-no-provider")]
pub(crate) mod host;
mod process;
mod server;
pub(crate) mod servers;
#[cfg(test)]
mod tests;
mod worker;
#[expect(clippy::module_inception, reason = "the module is named after its main type")]
mod world;

pub use config::WorldConfig;
pub use counters::WorldCounters;
pub use process::Process;
pub use server::SimServer;
pub use world::World;
