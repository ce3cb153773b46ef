//! Records a run, and explains a failed one.
//!
//! | part | contents |
//! |---|---|
//! | `trace` | the events of the servers, and their hash |
//! | `timeline`, `logs` | what a user's processes did and logged |
//! | `panics` | the panics on this thread |
//! | `narrative` | the text of a failed run |

mod logs;
mod narrative;
pub(crate) mod panics;
pub(crate) mod timeline;
mod trace;

pub(crate) use logs::LogRecorder;
pub(crate) use narrative::narrate;
pub(crate) use trace::hash_value;
pub use trace::{KeptEvents, Trace, TraceEvent};
