//! One fault of a chaos: when it strikes, whom, and how.

use std::time::Duration;

use quorate::types::SeededRng;

use crate::Actor;
use crate::env::fault::{Traffic, Way};

/// A fault that is drawn in advance. Unless it has struck before, its victim and its call are found when it is due.
#[derive(Clone, Debug)]
pub(crate) struct Strike {
    /// Which call of `chaos` it belongs to, from 1.
    pub(super) round: u32,
    /// When it is due, from the start of that call.
    pub(super) after: Duration,
    pub(super) moment: Moment,
    /// How many fitting calls it lets pass.
    pub(super) skips: u64,
    pub(super) effect: Effect,
    /// Whether it lasts until the victim's sessions have expired, and only then for `length`.
    pub(super) expires: bool,
    pub(super) length: Duration,
    /// Decides among the possible victims.
    pub(super) lot: u64,
    pub(super) victim: Option<Actor>,
    /// The [shape](crate::env::wording::calls::shape_of) of its call, or the name of its wait.
    pub(super) call: Option<String>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Moment {
    AtOnce,
    BeforeCall,
    /// The answer has reached the client, but not yet its caller.
    AfterCall,
    /// A write was executed, and the connection breaks in place of its reply.
    LostReply,
    /// A task has begun to wait for something other than a call.
    Waiting,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Effect {
    Crash,
    PowerLoss,
    Pause,
    Isolation,
    /// A server gets the messages of the others late.
    Lag,
    /// A host gets SIGTERM, and starts again after it has exited.
    Shutdown,
    /// The victim and all other processes have no quorum for a session timeout, and then for the fault's length.
    Outage,
    /// A host is cut off from this other host only.
    #[cfg(feature = "tokio-no-provider")]
    Partition(Actor),
    /// A host is cut off from its peers, while its clients still reach it.
    CutFromPeers(Way, Traffic),
    /// The syncs of a host's own files do not end.
    SlowSync,
    /// The victim and this many other hosts with own files lose power at the same moment.
    Blackout {
        others: usize,
        prelude: Option<Prelude>,
    },
}

/// What happens shortly before a blackout. Each widens the gap between what a host has seen and what is durable elsewhere.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Prelude {
    /// The syncs of all those hosts stall for this long.
    SlowSync(Duration),
    /// The victim is cut off from its peers for this long.
    CutFromPeers(Duration, Traffic),
}

impl Strike {
    /// Draws the faults of one round, in the order of their times. Each seed has its own pace, because some bugs need several faults
    /// close together, and others need quiet after one.
    pub(super) fn draw_all(seed: u64, round: u32, duration: Duration) -> Vec<Self> {
        let rng = &mut SeededRng::seed_from_u64(seed ^ 0x4368_616f_7300_0000 ^ (u64::from(round) << 40));
        let gap = Duration::from_millis(600 << rng.below(3)).min(duration / 3).max(Duration::from_millis(1));
        // A fault at the very start meets the calls with which a process sets itself up.
        let mut after = if rng.chance(1, 4) { Duration::ZERO } else { up_to(rng, gap) };
        let mut strikes = Vec::new();
        while after < duration {
            strikes.push(Self::draw(rng, round, after));
            after += up_to(rng, gap * 2);
        }
        // There may be no calls.
        if let Some(last) = strikes.last_mut() {
            last.moment = Moment::AtOnce;
        }
        strikes
    }

    /// Draws the faults for the time `length` after an expiry, in the order of their times. The first one is due before the other
    /// processes hear of the expiry, so it can meet the calls with which they take over.
    pub(super) fn draw_aftershocks(
        rng: &mut SeededRng,
        round: u32,
        expiry: Duration,
        length: Duration,
    ) -> Vec<Self> {
        // The fault that has waited for this expiry must first stop sparing the servers.
        let mut after = expiry + Duration::from_micros(1);
        let mut strikes = Vec::new();
        while after < expiry + length {
            strikes.push(Self::draw(rng, round, after));
            after += up_to(rng, length * 2 / 3);
        }
        strikes
    }

    fn draw(rng: &mut SeededRng, round: u32, after: Duration) -> Self {
        let moment = match rng.below(12) {
            0..3 => Moment::BeforeCall,
            3..5 => Moment::AfterCall,
            5 => Moment::LostReply,
            _ => Moment::AtOnce,
        };
        let effect = match rng.below(10) {
            _ if moment == Moment::LostReply => Effect::Isolation,
            0 => Effect::Crash,
            1 => Effect::Shutdown,
            2 => Effect::PowerLoss,
            3..7 => Effect::Pause,
            7 => Effect::Isolation,
            _ => Effect::Lag,
        };
        let ends_process = matches!(effect, Effect::Crash | Effect::PowerLoss | Effect::Shutdown);
        let expires = rng.chance(if ends_process { 1 } else { 4 }, 10);
        let least = Duration::from_millis(if expires { 200 << rng.below(3) } else { 25 << rng.below(7) });
        let length = least + up_to(rng, least);
        let skips = rng.below(6);
        let lot = rng.next_u64();
        Self { round, after, moment, skips, effect, expires, length, lot, victim: None, call: None }
    }
}

pub(super) fn up_to(rng: &mut SeededRng, most: Duration) -> Duration {
    Duration::from_micros(rng.below(most.as_micros() as u64))
}
