//! Layer 4: further kinds of random worlds, which test quorate itself. Each is a mode of the program `soak`, and adds a method to
//! [`Swarm`](crate::Swarm).
//!
//! | part | contents |
//! |---|---|
//! | `replicas` | an operator deploys replicas with seeds on hosts |
//! | `operations` | an operator follows the manual, with each way to start a server |
//! | `deployment` | the computers, faults and ledger of writes that those two share |
//! | `consensus` | servers that run a bare `Consensus` |

mod consensus;
#[cfg(feature = "tokio-no-provider")]
mod deployment;
#[cfg(feature = "axum-no-provider")]
mod operations;
#[cfg(feature = "tokio-no-provider")]
mod replicas;
