//! Controls servers in the background, like `zkServer.sh`: `start`, `stop`, `restart`, `status`.
//!
//! The output and the exit codes are modelled on those of `zkServer.sh`, so that existing scripts work.

mod control;
mod words;

pub(crate) use control::start_with;
pub use control::{restart, start, status, stop};
pub use words::{WordError, send_four_letter_word};

#[doc(hidden)]
pub use crate::deprecated::process::*;
