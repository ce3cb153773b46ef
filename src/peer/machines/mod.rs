//! Runs the application's state machines in a peer. Without a machine, nothing here has any effect.
//!
//! [`crate::machine`] keeps the machines, and calls them. The files here connect it to the log and to the other servers. Those of the
//! leader are in `leader/machines`, because they work on its proposals.
//!
//! | when | the leader | each server |
//! |---|---|---|
//! | a server joins | `programs` records which versions its build has | `answers` states them; `startup` waits for a [comparison](super::comparison) |
//! | a server stops, and starts again | | `last_stop` checks that the log gives the same state |
//! | a client sends a command | `commands` checks it; `programs` asks the servers with a different build | `answers` says whether the build understands it; `apply` executes it |
//! | all builds have a new version | `versions` tries the conversion, and proposes it | `answers` reports the trial; `apply` converts the state |
//! | a snapshot or a full comparison is due | | `tasks` has the machines cloned, and then encoded or hashed |

mod answers;
mod apply;
mod last_stop;
mod startup;
mod tasks;

pub(super) use answers::OpenAnswers;
pub(super) use apply::{Applier, check_program, ends_version};
pub(super) use last_stop::MachineRecord;
pub(super) use startup::Startup;
pub(super) use tasks::MachineTasks;
