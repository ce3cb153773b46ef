//! What happened in a world: its trace, a failure, a case that can be repeated, and its page.

mod case;
mod failure;
mod page;
mod trace;
pub(crate) mod wording;

pub use case::{Case, Mode, ParseCaseError};
pub use failure::Failure;
pub use page::Page;
pub(crate) use trace::hash_value;
pub use trace::{KeptEvents, Trace, TraceEvent};
