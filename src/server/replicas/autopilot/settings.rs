//! The settings of the builder that concern the autopilot.

use std::time::Duration;

#[derive(Clone, Debug)]
pub(crate) struct Settings {
    pub(crate) address: String,
    pub(crate) seeds: Vec<String>,
    pub(crate) name: Option<String>,
    pub(crate) zone: Option<String>,
    pub(crate) voters: usize,
    pub(crate) may_found: bool,
    pub(crate) replace_after: Option<Duration>,
    pub(crate) stop_timeout: Duration,
    /// If a founding restores a backup: the longest time for which clients of the old ensemble may rely on their locks.
    pub(crate) old_leases: Option<Duration>,
}
