//! The leader's side of the application's state machines. [`peer::machines`](crate::peer::machines) has the map of both sides.

mod commands;
mod programs;
mod versions;

pub(super) use commands::command_entry;
pub(super) use programs::Programs;
pub(super) use versions::Versions;
