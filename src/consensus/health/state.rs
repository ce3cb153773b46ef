use std::collections::BTreeMap;
use std::time::Duration;

use crate::types::{SeededRng, ServerId, Time};
use crate::zab::ZabConfig;

use super::contact::{Contact, Pace};
use super::failures::Failures;

/// What a server knows about its own health, and about that of the other members.
#[derive(Debug)]
pub(in crate::consensus) struct Health {
    pub(super) pace: Pace,
    rng: SeededRng,
    pub(super) init_timeout: Duration,
    /// How long the candidates of an election need to find each other, without the round trips.
    pub(super) election_time: Duration,
    pub(super) gives_way: bool,
    /// When to send the next reports. `None` until the server has started, and after it has stopped.
    pub(in crate::consensus) next_check: Option<Time>,
    /// How late the checks have run, smoothed. That shows how long this server's own steps take.
    pub(super) lateness: Duration,
    /// Whether the others should hear of this server's new state at once.
    pub(super) has_news: bool,
    pub(super) contacts: BTreeMap<ServerId, Contact>,
    pub(super) failures: Failures,
    pub(super) findings: Findings,
    pub(super) clock_bounds: ClockBounds,
}

/// What a leader has found in the latest reports, and in how many in a row.
#[derive(Debug, Default)]
pub(super) struct Findings {
    pub(super) better: BTreeMap<(Advantage, ServerId), u32>,
    pub(super) broken_link: Option<((ServerId, ServerId), u32)>,
    /// The follower to hand over to. One attempt follows each comparison.
    pub(super) successor: Option<ServerId>,
}

/// How a follower that reaches all the leader's members is better.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Advantage {
    Reach,
    Speed,
}

/// The bounds that the other voters set for this server's clock. Each exists only if they are a quorum without this server.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct ClockBounds {
    pub(super) earliest: Option<i64>,
    pub(super) latest: Option<i64>,
}

impl Health {
    pub(in crate::consensus) fn new(zab: &ZabConfig, election_time: Duration, gives_way: bool) -> Self {
        Self {
            pace: Pace::new(zab.sync_timeout),
            rng: SeededRng::seed_from_u64(zab.server.number()),
            init_timeout: zab.init_timeout,
            election_time,
            gives_way,
            next_check: None,
            lateness: Duration::ZERO,
            has_news: true,
            contacts: BTreeMap::new(),
            failures: Failures::default(),
            findings: Findings::default(),
            clock_bounds: ClockBounds::default(),
        }
    }

    /// Schedules the next check. At a fixed interval, all reports could miss the outages of a link that flaps.
    pub(in crate::consensus) fn schedule(&mut self, now: Time) {
        let percent = 67 + u32::try_from(self.rng.below(34)).unwrap_or(0);
        self.next_check = Some(now + self.pace.interval * percent / 100);
    }
}
