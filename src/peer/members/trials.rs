//! Finds out which of two addresses of a member is the right one.
//!
//! A leader of 0.1.3 did not know the addresses in the builder's `members`. So when a command moved a server, it stored the new
//! address as overridable. The same data results if the command has repeated the address, and an operator has later moved the server by
//! editing `members`. In the first case the stored address is right, and in the second the given one.
//!
//! So a server tries both in turn, until the member answers. It stores nothing, and begins with the given address at each start.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::types::{ServerId, Time};

use super::super::PeerConfig;
use super::Ensemble;
use super::stored::addresses;

/// The length of a trial, in sync timeouts.
const TRIAL: u32 = 5;

/// The length of each further trial of the given address, which is usually the right one.
const LONG_TRIAL: u32 = 15;

#[derive(Clone, Debug, Default)]
pub(super) struct Trials(BTreeMap<ServerId, Trial>);

#[derive(Clone, Copy, Debug)]
enum Trial {
    New,
    Running { of: Source, until: Time },
    Passed(Source),
}

#[derive(Clone, Copy, Debug)]
enum Source {
    Given,
    Stored,
}

impl Trials {
    /// Keeps a trial for each other member whose address in the `stored` list is overridable, and differs from the given one.
    pub(super) fn update(&mut self, config: &PeerConfig, stored: &Ensemble) {
        let before = std::mem::take(&mut self.0);
        let listed = addresses(stored);
        // If all addresses differ, this may be a copy of the directories. It must not call the original servers.
        let shares_one = listed.iter().any(|(server, address)| config.addresses.get(server) == Some(address));
        if config.ensemble.has_addresses() || !shares_one {
            return;
        }
        for (server, address) in listed {
            let differs = config.addresses.get(&server).is_some_and(|given| *given != address);
            if differs && stored.is_overridable(server) && server != config.server {
                self.0.insert(server, before.get(&server).copied().unwrap_or(Trial::New));
            }
        }
    }

    /// Ends the trials whose time is over. Returns whether an address has changed.
    pub(super) fn advance(
        &mut self,
        now: Time,
        sync_timeout: Duration,
        answers: impl Fn(ServerId) -> bool,
    ) -> bool {
        let begin = |of, length| Trial::Running { of, until: now + sync_timeout.saturating_mul(length) };
        let mut has_changed = false;
        for (server, trial) in &mut self.0 {
            match *trial {
                Trial::New => *trial = begin(Source::Given, TRIAL),
                Trial::Running { until, .. } if now < until => {}
                Trial::Running { of, .. } if answers(*server) => *trial = Trial::Passed(of),
                Trial::Running { of, .. } => {
                    *trial = match of {
                        Source::Given => begin(Source::Stored, TRIAL),
                        Source::Stored => begin(Source::Given, LONG_TRIAL),
                    };
                    has_changed = true;
                }
                Trial::Passed(_) => {}
            }
        }
        has_changed
    }

    pub(super) fn uses_stored_address(&self, server: ServerId) -> bool {
        matches!(
            self.0.get(&server),
            Some(Trial::Running { of: Source::Stored, .. } | Trial::Passed(Source::Stored))
        )
    }
}
