//! The simulator's own clients.
//!
//! | part | contents |
//! |---|---|
//! | `workload` | random reads, writes and watches |
//! | `contender` | clients that compete for locks and other recipes |
//! | `roamer` | clients without request numbers, which often change their server |

mod contender;
mod roamer;
mod workload;

pub(crate) use contender::LONGEST_SESSION;
pub(crate) use roamer::Roamer;
pub(crate) use workload::ActiveClients;
pub use workload::Workload;
