use std::time::Duration;

use serde::{Deserialize, Serialize};
use strum::VariantArray;

use quorate::types::{Lane, SeededRng, Time};

use crate::env::text::duration;

/// A probability, in millionths.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default, Serialize, Deserialize)]
pub struct Rate(u32);

impl Rate {
    /// Never.
    pub const NEVER: Self = Self(0);
    /// Always.
    pub const ALWAYS: Self = Self(1_000_000);

    /// Creates a rate in millionths.
    #[must_use]
    pub const fn millionths(count: u32) -> Self {
        Self(count)
    }

    /// Creates a rate in percent.
    #[must_use]
    pub const fn percent(count: u32) -> Self {
        Self(count.saturating_mul(10_000))
    }

    /// Returns the rate in millionths.
    #[must_use]
    pub const fn count(self) -> u32 {
        self.0
    }

    /// Decides at random whether the event happens this time.
    pub(crate) fn draw(self, rng: &mut SeededRng) -> bool {
        // A rate of zero draws no random number, so that a disabled fault does not shift the random sequence of other
        // faults.
        self.0 > 0 && rng.chance(u64::from(self.0), 1_000_000)
    }
}

/// The distribution of latencies: at least `min`, usually up to `spread` more, and with the probability `tail` up to 128 times as long.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Latency {
    /// The minimum latency.
    #[serde(with = "duration")]
    pub min: Duration,
    /// The range above `min`, uniformly distributed.
    #[serde(with = "duration")]
    pub spread: Duration,
    /// How often the latency is multiplied by a random power of two, from 2 to 128.
    pub tail: Rate,
}

impl Latency {
    /// Creates a constant latency.
    #[must_use]
    pub const fn fixed(duration: Duration) -> Self {
        Self { min: duration, spread: Duration::ZERO, tail: Rate::NEVER }
    }

    pub(crate) fn draw(&self, rng: &mut SeededRng) -> Duration {
        let spread = u64::try_from(self.spread.as_micros()).unwrap_or(u64::MAX);
        let mut duration = self.min + Duration::from_micros(if spread > 0 { rng.below(spread) } else { 0 });
        if self.tail.draw(rng) {
            duration *= 1 << (1 + rng.below(7));
        }
        duration
    }
}

impl Default for Latency {
    /// The latency of a network in one building.
    fn default() -> Self {
        Self {
            min: Duration::from_micros(100),
            spread: Duration::from_micros(400),
            tail: Rate::millionths(1_000),
        }
    }
}

/// The faults of one direction of a link between two servers.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct LinkFaults {
    /// The latency of frames.
    pub latency: Latency,
    /// How often a frame is lost.
    pub drop: Rate,
    /// How often a frame arrives twice.
    pub duplicate: Rate,
    /// How often a frame may overtake others of its lane, or be overtaken.
    pub reorder: Rate,
    /// How often a frame still arrives after its receiver has restarted. Normally a restart loses the frames in flight, as with TCP.
    pub stale: Rate,
    /// The bandwidth of each lane, in bytes per millisecond; 0 for no limit.
    pub bytes_per_milli: u64,
}

/// A way in which one direction of a link half works.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Impairment {
    /// Frames of more than this many bytes are lost, as with a wrong MTU.
    LosesAbove(u64),
    /// The frames of the bulk lane are lost.
    LosesBulk,
    /// The frames of the urgent lane are lost.
    LosesUrgent,
    /// The link is down for this long, up for twice as long, and so on.
    Flaps(#[serde(with = "duration")] Duration),
}

impl Impairment {
    pub(crate) fn draw(rng: &mut SeededRng) -> Self {
        match rng.below(6) {
            0 => Self::LosesBulk,
            1 => Self::LosesUrgent,
            2 => Self::Flaps(Duration::from_millis(100 + rng.below(1_500))),
            _ => Self::LosesAbove(350 << rng.below(3)),
        }
    }

    /// Returns whether a frame of `len` bytes is lost if it is sent at `now`.
    pub(crate) fn loses(self, now: Time, lane: Lane, len: usize) -> bool {
        match self {
            Self::LosesAbove(limit) => len as u64 > limit,
            Self::LosesBulk => lane == Lane::Bulk,
            Self::LosesUrgent => lane == Lane::Urgent,
            Self::Flaps(down) => {
                u128::from(now.as_micros()).checked_div(down.as_micros()).is_some_and(|phase| phase % 3 == 0)
            }
        }
    }
}

/// A fault that is injected when a server sends one particular frame.
#[derive(Clone, Copy, PartialEq, Eq, Debug, VariantArray)]
pub enum FrameFault {
    /// The frame is lost.
    Drop,
    /// The frame arrives twice.
    Duplicate,
    /// The sender crashes before it has sent the frame.
    CrashBefore,
    /// The sender crashes after it has sent the frame.
    CrashAfter,
}
