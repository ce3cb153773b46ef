//! Layer 1: what must hold in every world. These checks only observe: they get events, and report the first violation.
//!
//! | part | contents |
//! |---|---|
//! | `probe` | passes each step of a server to the trace and the checks |
//! | `checker`, `cluster` | runs the invariants, on what is known about each server |
//! | `invariant` | the invariants of ZAB, one per file |
//! | `ensembles` | split brain, and the forks that no quorum can prevent |
//! | `oracle` | the expected replies and watch events, from a reference tree |
//! | `clients` | what clients rely on: sessions, linearizability, locks and queues |
//! | `coverage` | counts the rare situations that a run has reached |

mod checker;
mod clients;
mod cluster;
mod coverage;
mod ensembles;
mod invariant;
mod oracle;
mod probe;

pub(crate) use checker::Checker;
pub use clients::RegisterCounters;
pub(crate) use clients::{
    Access, Asked, CLOCK_RATES, Holders, Holding, Leases, Ledger, LedgerState, QueueItems, Registers,
    SessionCheck,
};
#[cfg(test)]
pub(crate) use cluster::ServerEventKind;
pub(crate) use cluster::{Cluster, CopyFacts, Replacement, ServerEvent, ServerSettings, ServerView};
pub(crate) use coverage::Coverage;
pub use coverage::CoveragePoint;
pub(crate) use ensembles::{Ensembles, Reach};
#[cfg(test)]
pub(crate) use invariant::{Invariant, all as invariants};
pub use oracle::OracleCounters;
pub(crate) use oracle::{Oracle, StreamItems, SubtreeItems, UNNUMBERED_NODE, WriteId};
pub(crate) use probe::{Probe, closed_by};
