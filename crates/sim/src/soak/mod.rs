//! Layer 3: the random worlds that test quorate itself. Each kind is a mode of the program `soak`, and a method of [`Swarm`].
//!
//! | part | mode | contents |
//! |---|---|---|
//! | `swarm` | `safety`, `liveness` | whole worlds that are drawn from a seed |
//! | `stress` | `stress` | heavy load or one fault in a healthy ensemble, with limits on its effects |
//! | `machines` | `machines` | rollouts of a state machine: the simulator's own, or a user's |
//! | `replicas` | `replicas` | an operator deploys replicas with seeds on hosts |
//! | `operations` | `operations` | an operator follows the manual, with each way to start a server |
//! | `consensus` | `consensus` | servers that run a bare `Consensus` |
//! | `links` | `links` | single links have faults that never end |
//! | `networks` | `networks` | all links delay, reorder and lose frames |
//! | `files` | `files` | one file of a stopped server is corrupt, or its storage contradicts itself |
//!
//! The modes share these parts:
//!
//! | part | contents |
//! |---|---|
//! | `draws`, `replays` | what a seed adds to a world of `swarm`: ailments, contenders, operators, settings and replayed frames |
//! | `case`, `shrink` | a drawn world as text, and the search for a smaller one that fails too |
//! | `sweep` | a fault at each point of one run |
//! | `deployment` | the computers, faults and ledger of writes of `replicas` and `operations` |
//! | `story` | runs a world of `links`, `networks` or `files`, and makes its report |

mod case;
mod consensus;
#[cfg(feature = "tokio-no-provider")]
mod deployment;
mod draws;
mod files;
mod links;
mod machines;
mod networks;
#[cfg(feature = "axum-no-provider")]
mod operations;
mod replays;
#[cfg(feature = "tokio-no-provider")]
mod replicas;
mod shrink;
mod story;
mod stress;
mod swarm;
mod sweep;

pub use case::{Case, Mode, ParseCaseError};
pub use machines::Release;
pub(crate) use machines::check_seed;
pub use shrink::{Shrink, Shrunk};
pub use stress::Stress;
pub use swarm::{Swarm, SwarmReport};
pub use sweep::{Sweep, SweepPoint, SweepReport, learner_scenario, quorum_scenario};
