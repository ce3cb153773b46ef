//! Layer 4: further kinds of random worlds, which test quorate itself. Each is a mode of the program `soak`, and adds a method to
//! [`Swarm`](crate::Swarm).
//!
//! | part | contents |
//! |---|---|
//! | `replicas` | an operator deploys replicas with seeds on hosts |
//! | `operations` | an operator follows the manual, with each way to start a server |
//! | `deployment` | the computers, faults and ledger of writes that those two share |
//! | `consensus` | servers that run a bare `Consensus` |
//! | `links` | single links have faults that never end |
//! | `networks` | all links delay, reorder and lose frames |
//! | `files` | one file of a stopped server is corrupt, or its storage contradicts itself |
//! | `story` | runs a world of those three, and makes its report |
//! | `replays` | adds replayed frames to a world of the mode `safety` |

mod consensus;
#[cfg(feature = "tokio-no-provider")]
mod deployment;
mod files;
mod links;
mod networks;
#[cfg(feature = "axum-no-provider")]
mod operations;
mod replays;
#[cfg(feature = "tokio-no-provider")]
mod replicas;
mod story;
