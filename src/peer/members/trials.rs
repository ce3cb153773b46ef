//! Finds out which of two addresses of a member is the right one.
//!
//! A stored address that is overridable can differ from the one that this server was given. Either an operator has moved the member by
//! editing `members`, and the given address is right. Or this server's list is outdated, and the stored address is right.
//!
//! So a server tries both in turn, until the member answers. It stores nothing, and begins with the given address at each start.
//!
//! Only the given address can pass for good. An answer during a trial of the stored one proves little: the member may be about to
//! move, or may have answered on a link to its other address. After such an answer, the same holds for the given address. So the server
//! then keeps whichever address it has, until the member does not answer.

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
    Running {
        of: Source,
        until: Time,
    },
    /// The member has answered during a trial of the stored address, so the trials never end.
    Undecided {
        of: Source,
        until: Time,
    },
    /// The member has answered only during a trial of the given address.
    Passed,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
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
        let after = |length| now + sync_timeout.saturating_mul(length);
        let mut has_changed = false;
        for (server, trial) in &mut self.0 {
            let before = trial.source();
            *trial = match *trial {
                Trial::New => Trial::Running { of: Source::Given, until: after(TRIAL) },
                Trial::Running { until, .. } | Trial::Undecided { until, .. } if now < until => continue,
                Trial::Running { of, .. } => match (of, answers(*server)) {
                    (Source::Given, true) => Trial::Passed,
                    (Source::Given, false) => Trial::Running { of: Source::Stored, until: after(TRIAL) },
                    (Source::Stored, true) => Trial::Undecided { of, until: after(TRIAL) },
                    (Source::Stored, false) => Trial::Running { of: Source::Given, until: after(LONG_TRIAL) },
                },
                Trial::Undecided { of, .. } => {
                    let of = if answers(*server) { of } else { of.other() };
                    Trial::Undecided { of, until: after(TRIAL) }
                }
                Trial::Passed => continue,
            };
            has_changed |= trial.source() != before;
        }
        has_changed
    }

    pub(super) fn uses_stored_address(&self, server: ServerId) -> bool {
        self.0.get(&server).is_some_and(|trial| trial.source() == Source::Stored)
    }
}

impl Trial {
    const fn source(self) -> Source {
        match self {
            Self::New | Self::Passed => Source::Given,
            Self::Running { of, .. } | Self::Undecided { of, .. } => of,
        }
    }
}

impl Source {
    const fn other(self) -> Self {
        match self {
            Self::Given => Self::Stored,
            Self::Stored => Self::Given,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the address in use after each trial, given whether the member has answered at its end.
    fn sources<const N: usize>(answers: [bool; N]) -> [Source; N] {
        let server = ServerId::new(3);
        let mut trials = Trials([(server, Trial::New)].into());
        let mut now = Time::ZERO;
        let timeout = Duration::from_secs(1);
        trials.advance(now, timeout, |_| false);
        answers.map(|answers| {
            now += timeout * LONG_TRIAL;
            trials.advance(now, timeout, |_| answers);
            trials.0[&server].source()
        })
    }

    #[test]
    fn given_address_stays_if_the_stored_one_has_never_answered() {
        use Source::{Given, Stored};
        assert_eq!(sources([true, false]), [Given, Given]);
        assert_eq!(sources([false, false, true, false]), [Stored, Given, Given, Given]);
    }

    #[test]
    fn neither_address_stays_once_the_stored_one_has_answered() {
        use Source::{Given, Stored};
        let answers = [false, true, true, false, true, false];
        assert_eq!(sources(answers), [Stored, Stored, Stored, Given, Given, Stored]);
    }
}
