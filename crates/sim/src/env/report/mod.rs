//! Records a run, and explains a failed one.
//!
//! | part | contents |
//! |---|---|
//! | `trace` | the events of the servers, and their hash |
//! | `timeline`, `logs` | what a user's processes did and logged |
//! | `panics` | the panics on this thread |
//! | `narrative`, `digest` | the text of a failed run, and what it keeps if it would be too long |

mod digest;
mod logs;
mod narrative;
pub(crate) mod panics;
pub(crate) mod timeline;
mod trace;

pub(crate) use logs::LogRecorder;
pub(crate) use narrative::narrate;
pub(crate) use trace::hash_value;
pub use trace::{KeptEvents, Trace, TraceEvent};
