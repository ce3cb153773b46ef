//! Chooses the faults of [`World::explore`](crate::World::explore). They are injected, healed and replayed like those of a chaos.
//!
//! | file | contents |
//! |---|---|
//! | `scenario`, `explorer` | which kinds of fault a seed injects, in which order, and how they overlap; `explorer/own_io` adds those for sockets and files |
//! | `kind` | what each kind does, and where it is promising |
//! | `tasks`, `position` | how the calls and waits of a program are seen and named |
//! | `points` | at which of them a fault strikes |

mod explorer;
pub(super) mod kind;
pub(super) mod points;
pub(super) mod position;
mod scenario;
pub(super) mod tasks;
