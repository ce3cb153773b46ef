//! Gives each distinct call and wait of a program a similar chance of a fault.
//!
//! A random time seldom falls into a wait of two milliseconds, and a random call is seldom the one that is made only after a failover.
//! So each visit of a *point* counts for the mean time between the visits of that point. In one lap of the program, the visits of every
//! point then have the same sum. A fault draws a distance within that lap, and strikes at the visit that completes the distance.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate::types::{SeededRng, Time};
use twox_hash::XxHash3_64;

use super::kind::{Kind, Place};
use super::position::{LONG_WAIT, point_name};
use crate::Actor;

/// How many points are told apart. All further ones of one place are counted as one.
const MAX_POINTS: usize = 1_024;

/// The active time within which a fault chooses. A longer gap between any two visits is cut to this, so slower loops also fit in.
const LAP: Duration = Duration::from_secs(1);

/// The most laps that one visit counts for. Otherwise the first of several rare points would take all their faults.
const MAX_LAPS: f64 = 3.0;

/// The total weight of points that is assumed until the first lap has shown them.
const INITIAL_WEIGHT: f64 = 6.0;

/// A point is rare during its first few visits.
const RARE: u32 = 3;

/// What one world has learnt about the points of its program.
#[derive(Debug, Default)]
pub(in crate::world::chaos) struct Points {
    /// By the hash of the point's name, because names can be long.
    known: BTreeMap<(Place, u64), Point>,
    last_visit: Time,
    /// The time in which the program has been visiting points.
    active: Duration,
}

/// A distinct wait, or one moment of a distinct call.
#[derive(Clone, Copy, Debug)]
pub(in crate::world::chaos) struct Point {
    place: Place,
    visits: u32,
    /// The active time of the last visit.
    seen: Duration,
    /// Whether it is a wait that was long the last time. Faults at random times already reach those.
    is_long: bool,
}

/// A moment in the use of a socket or a file. Each use visits it, so it has its name ready.
#[cfg(feature = "tokio-no-provider")]
pub(crate) struct IoPoint {
    pub(in crate::world::chaos) place: Place,
    pub(in crate::world::chaos) key: u64,
    /// The end of a sentence about its process.
    pub(in crate::world::chaos) text: String,
}

#[cfg(feature = "tokio-no-provider")]
impl IoPoint {
    pub(crate) fn new(place: Place, text: String) -> Self {
        Self { place, key: key_of(&text), text }
    }
}

/// Returns the hash of a point's name.
pub(in crate::world::chaos) fn key_of(text: &str) -> u64 {
    XxHash3_64::oneshot(point_name(text).as_bytes())
}

impl Points {
    pub(in crate::world::chaos) fn visit(&mut self, now: Time, place: Place, key: u64) -> Point {
        let active = self.active + now.since(self.last_visit).min(LAP);
        self.active = active;
        self.last_visit = now;
        let point = self.point(place, key);
        point.visits = point.visits.saturating_add(1);
        point.seen = active;
        *point
    }

    pub(super) fn end_wait(&mut self, key: u64, length: Duration) {
        self.point(Place::Wait, key).is_long = length >= LONG_WAIT;
    }

    /// Draws how far the program runs before a fault strikes.
    pub(super) fn aim(&self, kind: Kind, focus: Focus, rng: &mut SeededRng) -> Aim {
        let range = match focus {
            Focus::AllPoints => {
                let recent = self.known.values().filter(|point| point.seen + 2 * LAP >= self.active);
                let weight: f64 = recent.map(|point| point.weight(kind)).sum();
                if self.active < LAP { weight.max(INITIAL_WEIGHT) } else { weight }
            }
            Focus::NewPoints => 1.5,
            Focus::Next => 24.0,
            Focus::Infrequent => 12.0,
            // Most recoveries are short, but the end of a long one must also be reached.
            Focus::RarePoints | Focus::NextOf(_) if rng.chance(1, 5) => 12.0,
            Focus::RarePoints | Focus::NextOf(_) => 4.0,
        };
        Aim { kind, focus, distance: range * rng.below(1_000) as f64 / 1_000.0, passed: 0.0, began: None }
    }

    /// Returns whether the program has used a socket or a file.
    pub(super) fn has_io(&self) -> bool {
        self.known.last_key_value().is_some_and(|((place, _), _)| *place >= Place::Unsynced)
    }

    fn point(&mut self, place: Place, key: u64) -> &mut Point {
        let mut key = (place, key);
        if self.known.len() >= MAX_POINTS && !self.known.contains_key(&key) {
            key = (place, 0);
        }
        self.known.entry(key).or_insert(Point { place, visits: 0, seen: Duration::ZERO, is_long: false })
    }
}

impl Point {
    fn weight(self, kind: Kind) -> f64 {
        kind.weight_at(self.place) * if self.is_long { 0.3 } else { 1.0 }
    }

    fn laps_per_visit(self) -> f64 {
        (self.seen.max(LAP).div_duration_f64(LAP) / f64::from(self.visits)).min(MAX_LAPS)
    }
}

/// The visits among which a fault chooses.
#[derive(Clone, Copy, Debug)]
pub(super) enum Focus {
    AllPoints,
    RarePoints,
    /// Mostly the points that no process has visited before.
    NewPoints,
    /// The next few points of one process.
    NextOf(Actor),
    /// The next few dozen points of all processes.
    Next,
    /// The next few points that are visited at most once in a lap, as those of a recovery are.
    Infrequent,
}

/// A fault that is looking for its point.
#[derive(Debug)]
pub(in crate::world::chaos) struct Aim {
    kind: Kind,
    focus: Focus,
    /// The weight of the visits that it still lets pass.
    distance: f64,
    /// The weight of the visits that it has let pass, and the active time of the first one.
    passed: f64,
    began: Option<Duration>,
}

impl Aim {
    /// Handles a visit, and returns whether the fault strikes there.
    pub(in crate::world::chaos) fn strikes(&mut self, process: Actor, point: Point) -> bool {
        let share = match self.focus {
            Focus::AllPoints => point.laps_per_visit(),
            Focus::NewPoints if point.visits == 1 => 1.0,
            Focus::NewPoints if point.visits <= RARE => 0.2,
            Focus::RarePoints if point.visits <= RARE => 1.0,
            Focus::NextOf(wanted) if wanted == process => 1.0,
            Focus::Next => 1.0,
            Focus::Infrequent if point.laps_per_visit() >= 1.0 => 1.0,
            Focus::NewPoints | Focus::RarePoints | Focus::NextOf(_) | Focus::Infrequent => 0.0,
        };
        let has_seen_lap = point.seen >= *self.began.get_or_insert(point.seen) + LAP;
        if matches!(self.focus, Focus::AllPoints) && has_seen_lap && self.passed > 0.0 {
            // The distance was drawn for a longer lap, whose points of a startup or a recovery have not come again.
            self.distance %= self.passed;
        }
        let weight = share * point.weight(self.kind);
        self.passed += weight;
        self.distance -= weight;
        self.distance < 0.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs a loop of waits, given with their lengths in milliseconds. Asserts that no wait is struck twice as often as a different one.
    fn assert_even(waits: &[(&str, u64)]) {
        let mut points = Points::default();
        let mut rng = SeededRng::seed_from_u64(1);
        let mut struck: BTreeMap<_, u32> = waits.iter().map(|(name, _)| (*name, 0)).collect();
        let mut now = Time::ZERO;
        let mut aim = None;
        for _ in 0..600 {
            aim.get_or_insert_with(|| points.aim(Kind::Kill, Focus::AllPoints, &mut rng));
            for (name, millis) in waits {
                let point = points.visit(now, Place::Wait, key_of(name));
                if aim.take_if(|aim| aim.strikes(Actor::Client(0), point)).is_some() {
                    *struck.entry(name).or_default() += 1;
                }
                now += Duration::from_millis(*millis);
            }
        }
        assert!(*struck.values().max().unwrap() < 2 * struck.values().min().unwrap(), "{struck:?}");
    }

    #[test]
    fn rare_point_is_struck_about_as_often_as_a_busy_one() {
        assert_even(&[[("busy", 5); 100].as_slice(), &[("rare", 1)]].concat());
    }

    #[test]
    fn end_of_a_slow_loop_is_struck_about_as_often_as_its_start() {
        assert_even(&[("a", 1), ("b", 1), ("c", 1), ("d", 1), ("e", 1), ("f", 1), ("sleep", 5_000)]);
    }

    #[test]
    fn million_distinct_points_use_bounded_memory() {
        let mut points = Points::default();
        for number in 0..1_000_000 {
            // Names with digits would all be one point.
            let name: String =
                number.to_string().bytes().map(|digit| char::from(digit - b'0' + b'g')).collect();
            points.visit(Time::ZERO, Place::BeforeRead, key_of(&name));
        }
        assert_eq!(points.known.len(), MAX_POINTS + 1);
    }
}
