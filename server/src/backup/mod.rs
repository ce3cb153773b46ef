//! Backups of a running ensemble, by command and on a schedule, and the commands that restore or recover data.
//!
//! `quorate backup` downloads the backup from the admin server, and authenticates with the key in the data directory.
//! `quorate restore` and `quorate recover` work on the directory of a stopped server. `quorate import` and `quorate mirror` fill
//! that directory with ZooKeeper's data.

mod command;
pub(crate) mod import;
mod mirror;
mod mirror_error;
mod new_data;
mod replace;
mod schedule;

pub use command::{BackupOptions, main};
pub use import::{ImportOptions, import};
pub use mirror::{MirrorOptions, mirror};
pub use mirror_error::MirrorError;
pub(crate) use new_data::move_away;
pub use new_data::{RecoverOptions, RestoreOptions, recover, restore};
pub(crate) use replace::{ensure_not_interrupted, finish_interrupted, move_away_removed};
pub(crate) use schedule::{ScheduleState, run_schedule};

use jiff::Timestamp;
use quorate::backup::BackupFacts;

/// Formats the facts about a backup, for messages.
fn describe(facts: &BackupFacts) -> String {
    let started = Timestamp::from_millisecond(facts.started.as_millis()).unwrap_or_default();
    // Every tree has some nodes, but a rescue does not count them.
    let content = match facts.znodes {
        0 => "rescued data".to_owned(),
        nodes => format!("{nodes} nodes and {} sessions", facts.sessions),
    };
    format!(
        "{content} as of {}, up to zxid {:#x}",
        started.strftime("%Y-%m-%d %H:%M:%S UTC"),
        facts.zxid.as_u64()
    )
}
