//! Reports on a run: its trace, its failure, a reproducible case, and an HTML page.

pub(crate) mod calls;
mod case;
mod failure;
mod logs;
mod narrative;
mod page;
pub(crate) mod panics;
pub(crate) mod timeline;
mod trace;
pub(crate) mod wording;

pub use case::{Case, Mode, ParseCaseError};
pub use failure::Failure;
#[cfg(feature = "tokio-no-provider")]
pub(crate) use failure::IN_RUNTIME_ADVICE;
pub(crate) use failure::{DIVERGENCE_ADVICE, REPLAY_ADVICE, advice_for_machines};
pub(crate) use logs::LogRecorder;
pub(crate) use narrative::narrate;
pub use page::Page;
pub(crate) use page::describe_fault;
pub(crate) use trace::hash_value;
pub use trace::{KeptEvents, Trace, TraceEvent};
