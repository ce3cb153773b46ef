//! Gives each distinct call and wait of a program a similar chance of a fault.
//!
//! A random time seldom falls into a wait of two milliseconds, and a random call is seldom the one that is made only after a failover.
//! So the chance that a fault strikes at a visit of a *point* is proportional to the mean time between the visits of that point.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate::types::{SeededRng, Time};
use twox_hash::XxHash3_64;

use super::kind::{Kind, Place};
use super::position::{LONG_WAIT, point_name};
use crate::Actor;

/// How many points are told apart. All further ones are counted as one.
const MAX_POINTS: usize = 1_024;

/// A program that visits no point for this long is idle or blocked. The rest of that time makes no point rarer.
const IDLE: Duration = Duration::from_secs(1);

/// At startup, most points are still unknown. A program is assumed to have at least this many.
const MIN_POINTS: usize = 12;

/// A point is rare during its first few visits.
const RARE: u32 = 3;

/// What one world has learnt about the points of its program.
#[derive(Debug, Default)]
pub(in crate::chaos) struct Points {
    /// By the hash of the point's name, because names can be long.
    known: BTreeMap<u64, Point>,
    others: Point,
    last_visit: Time,
    /// The time in which the program has been visiting points.
    active: Duration,
}

#[derive(Clone, Copy, Debug, Default)]
struct Point {
    visits: u32,
    /// Whether it is a wait that was long the last time. Faults at random times already reach those.
    is_long: bool,
}

/// The arrival of a process at a point.
#[derive(Clone, Copy, Debug)]
pub(in crate::chaos) struct Visit {
    at: Time,
    place: Place,
    point: Point,
    /// The part of the active time that this visit stands for. The shares of each point have about the same sum.
    share: Duration,
}

impl Points {
    pub(in crate::chaos) fn visit(&mut self, at: Time, place: Place, text: &str) -> Visit {
        self.active += at.since(self.last_visit).min(IDLE);
        self.last_visit = at;
        let time_per_point = self.active.max(IDLE) / self.known.len().max(MIN_POINTS) as u32;
        let point = self.point(place, text);
        point.visits = point.visits.saturating_add(1);
        Visit { at, place, point: *point, share: time_per_point / point.visits }
    }

    pub(super) fn end_wait(&mut self, text: &str, length: Duration) {
        self.point(Place::Wait, text).is_long = length >= LONG_WAIT;
    }

    fn point(&mut self, place: Place, text: &str) -> &mut Point {
        let key = XxHash3_64::oneshot_with_seed(place as u64, point_name(text).as_bytes());
        if self.known.len() < MAX_POINTS {
            self.known.entry(key).or_default()
        } else {
            self.known.get_mut(&key).unwrap_or(&mut self.others)
        }
    }
}

/// The visits among which a fault chooses.
#[derive(Clone, Copy, Debug)]
pub(super) enum Focus {
    AllPoints,
    RarePoints,
    /// The next few points of one process.
    NextOf(Actor),
}

/// A fault that is looking for its point.
#[derive(Debug)]
pub(in crate::chaos) struct Aim {
    kind: Kind,
    focus: Focus,
    since: Time,
    /// The highest chance of any visit. A low one lets the fault reach the end of a long sequence of rare points.
    ceiling: f64,
    rng: SeededRng,
}

impl Aim {
    pub(super) fn new(kind: Kind, focus: Focus, since: Time, mut rng: SeededRng) -> Self {
        let ceiling = if rng.chance(1, 5) { 0.15 } else { 0.4 };
        Self { kind, focus, since, ceiling, rng }
    }

    /// Decides whether the fault strikes at this visit.
    pub(in crate::chaos) fn strikes(&mut self, process: Actor, visit: Visit) -> bool {
        let chance = match self.focus {
            Focus::AllPoints => {
                // At first, only rare points have a real chance. Within a second or two, the fault settles for any point.
                let urgency = 1.0 + 6.0 * visit.at.since(self.since).as_secs_f64();
                self.ceiling.min(visit.share.as_secs_f64() * urgency)
            }
            Focus::RarePoints if visit.point.visits <= RARE => self.ceiling,
            Focus::NextOf(wanted) if wanted == process => self.ceiling,
            Focus::RarePoints | Focus::NextOf(_) => return false,
        };
        let weight = self.kind.weight_at(visit.place) * if visit.point.is_long { 0.3 } else { 1.0 };
        (self.rng.next_u64() as f64) < chance * weight * u64::MAX as f64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rare_point_is_struck_about_as_often_as_a_busy_one() {
        let (mut points, mut rng) = (Points::default(), SeededRng::seed_from_u64(1));
        let mut struck = BTreeMap::<&str, u32>::new();
        let mut aim = Aim::new(Kind::Kill, Focus::AllPoints, Time::ZERO, rng.fork());
        for tick in 0..200_000 {
            let now = Time::from_millis(2 * tick);
            let name = if tick % 100 == 0 { "rare" } else { "busy" };
            if aim.strikes(Actor::Client(0), points.visit(now, Place::Wait, name)) {
                *struck.entry(name).or_default() += 1;
                aim = Aim::new(Kind::Kill, Focus::AllPoints, now, rng.fork());
            }
        }
        assert!(struck["rare"].abs_diff(struck["busy"]) < struck["busy"] / 3, "{struck:?}");
    }

    #[test]
    fn million_distinct_points_use_bounded_memory() {
        let mut points = Points::default();
        for number in 0..1_000_000 {
            // Names with digits would all be one point.
            let name: String =
                number.to_string().bytes().map(|digit| char::from(digit - b'0' + b'g')).collect();
            points.visit(Time::ZERO, Place::BeforeRead, &name);
        }
        assert_eq!(points.known.len(), MAX_POINTS);
    }
}
