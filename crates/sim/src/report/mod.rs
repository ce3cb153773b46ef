//! Reports on a run: its trace, its failure, a reproducible case, and an HTML page.

mod case;
mod failure;
mod page;
mod trace;
pub(crate) mod wording;

pub use case::{Case, Mode, ParseCaseError};
pub use failure::Failure;
pub(crate) use failure::{REPLAY_ADVICE, advice_for_machines};
pub use page::Page;
pub(crate) use trace::hash_value;
pub use trace::{KeptEvents, Trace, TraceEvent};
