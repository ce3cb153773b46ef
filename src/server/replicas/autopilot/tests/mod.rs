//! Tests without servers. `founding` runs several autopilots on a network with random delays; the others need no network.
//! `tests/faults/hosts` has the tests with servers.

mod exits;
mod formats;
mod founding;
mod leader;
mod net;
mod newcomers;
mod readiness;
mod scene;

use std::time::Duration;

use super::Settings;

/// Returns the settings of a single replica.
pub(super) fn settings(address: &str) -> Settings {
    Settings {
        address: address.to_owned(),
        seeds: Vec::new(),
        name: None,
        zone: None,
        voters: 1,
        may_found: true,
        replace_after: Some(Duration::from_secs(60)),
        stop_timeout: Duration::from_secs(25),
        old_leases: None,
    }
}
