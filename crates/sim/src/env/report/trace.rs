use std::collections::VecDeque;
use std::fmt;
use std::hash::{Hash, Hasher as _};
use std::sync::Arc;

use parking_lot::Mutex;
use twox_hash::XxHash3_64;

use quorate::peer::Status;
use quorate::types::Time;

use crate::Actor;
use crate::env::wording::describe_status;

/// The events of a world, as one running hash: runs with equal traces have equal hashes. A trace can also keep or print its events. A clone is
/// another handle to the same trace.
#[derive(Clone, Default)]
pub struct Trace {
    state: Arc<Mutex<TraceState>>,
}

/// Which events a trace keeps. All events are hashed in any case.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum KeptEvents {
    /// Keeps no events. This is the fastest mode.
    #[default]
    Nothing,
    /// Keeps this many of the latest events.
    Last(usize),
    /// Keeps all events.
    All,
    /// Keeps the events between these two points in time, inclusive.
    Between(Time, Time),
    /// Prints each event to standard error immediately.
    Print,
}

/// An event of a [`Trace`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TraceEvent {
    /// The position in the trace, from 1.
    pub number: u64,
    /// Virtual time.
    pub at: Time,
    /// The server, client or world that the event belongs to.
    pub actor: Actor,
    /// The kind of the event, one word.
    pub kind: &'static str,
    /// The event's arguments, such as server ids or zxids. They are part of the trace hash.
    pub numbers: Vec<u64>,
    /// A description, which is not hashed.
    pub detail: String,
    /// The status of the server after a step, in an event of the kind `turn`.
    pub status: Option<Box<Status>>,
}

impl Trace {
    /// Creates an empty trace.
    #[must_use]
    pub fn new(keep: KeptEvents) -> Self {
        let trace = Self::default();
        trace.state.lock().keep = keep;
        trace
    }

    /// Records an event. The numbers are hashed; `detail` is called only if the event is kept or printed.
    pub fn note(
        &self,
        at: Time,
        actor: Actor,
        kind: &'static str,
        numbers: &[u64],
        detail: impl FnOnce() -> String,
    ) {
        self.record(at, actor, kind, numbers, || (detail(), None));
    }

    pub(crate) fn keep_nothing(&self) {
        let mut state = self.state.lock();
        state.keep = KeptEvents::Nothing;
        state.events = VecDeque::new();
    }

    /// Records the status of a server after a step.
    pub(crate) fn note_status(&self, at: Time, status: &Status) {
        let numbers = [status.committed.as_u64(), status.applied.as_u64(), status.digest];
        self.record(at, Actor::Server(status.server), "turn", &numbers, || {
            (describe_status(status), Some(Box::new(status.clone())))
        });
    }

    fn record(
        &self,
        at: Time,
        actor: Actor,
        kind: &'static str,
        numbers: &[u64],
        describe: impl FnOnce() -> (String, Option<Box<Status>>),
    ) {
        let mut state = self.state.lock();
        let mut hash = XxHash3_64::oneshot_with_seed(state.hash, kind.as_bytes());
        for number in [at.as_micros(), actor.code()].iter().chain(numbers) {
            hash = mix(hash, *number);
        }
        state.hash = hash;
        state.count += 1;
        match state.keep {
            KeptEvents::Nothing => return,
            KeptEvents::Between(from, until) if !(from..=until).contains(&at) => return,
            _ => {}
        }
        let (detail, status) = describe();
        let event =
            TraceEvent { number: state.count, at, actor, kind, numbers: numbers.to_vec(), detail, status };
        match state.keep {
            KeptEvents::Nothing => {}
            KeptEvents::Print => {
                drop(state);
                #[expect(clippy::print_stderr, reason = "`KeptEvents::Print` prints events to stderr")]
                {
                    eprintln!("{event}");
                }
            }
            KeptEvents::All | KeptEvents::Between(..) => state.events.push_back(event),
            KeptEvents::Last(most) => {
                state.events.push_back(event);
                while state.events.len() > most {
                    state.events.pop_front();
                }
            }
        }
    }

    /// Returns the hash of all events so far.
    #[must_use]
    pub fn hash(&self) -> u64 {
        self.state.lock().hash
    }

    /// Returns the number of events so far.
    #[must_use]
    pub fn count(&self) -> u64 {
        self.state.lock().count
    }

    /// Returns the kept events, oldest first.
    #[must_use]
    pub fn events(&self) -> Vec<TraceEvent> {
        self.state.lock().events.iter().cloned().collect()
    }
}

impl fmt::Debug for Trace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let state = self.state.lock();
        write!(f, "Trace({} events, {:016x})", state.count, state.hash)
    }
}

impl fmt::Display for TraceEvent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { number, at, actor, kind, detail, .. } = self;
        write!(f, "{number:>8} {at} {actor:<6} {kind:<10} {detail}")
    }
}

#[derive(Default)]
struct TraceState {
    hash: u64,
    count: u64,
    keep: KeptEvents,
    events: VecDeque<TraceEvent>,
}

/// Hashes a value into one event argument, for events that a few integers cannot identify.
pub(crate) fn hash_value(value: &impl Hash) -> u64 {
    let mut hasher = XxHash3_64::new();
    value.hash(&mut hasher);
    hasher.finish()
}

/// Mixes a number into a hash, as splitmix64 does.
fn mix(hash: u64, number: u64) -> u64 {
    let mut mixed = hash.rotate_left(23) ^ number;
    mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    mixed ^ (mixed >> 31)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hash_of(events: &[(u64, &'static str, u64)]) -> u64 {
        let trace = Trace::default();
        for (micros, kind, number) in events {
            trace.note(Time::from_micros(*micros), Actor::World, kind, &[*number], String::new);
        }
        trace.hash()
    }

    #[test]
    fn hash_depends_on_time_kind_numbers_and_order() {
        let hashes = [
            hash_of(&[(1, "a", 1), (1, "b", 1)]),
            hash_of(&[(1, "b", 1), (1, "a", 1)]),
            hash_of(&[(2, "a", 1), (1, "b", 1)]),
            hash_of(&[(1, "a", 2), (1, "b", 1)]),
            hash_of(&[(1, "a", 1)]),
        ];
        let distinct: std::collections::BTreeSet<_> = hashes.iter().collect();
        assert_eq!(distinct.len(), hashes.len());
        assert_eq!(hashes[0], hash_of(&[(1, "a", 1), (1, "b", 1)]));
    }

    #[test]
    fn keep_last_keeps_only_the_latest_events() {
        let trace = Trace::new(KeptEvents::Last(2));
        for number in 1..=5 {
            trace.note(Time::ZERO, Actor::World, "tick", &[number], || number.to_string());
        }
        let kept: Vec<_> = trace.events().iter().map(|event| (event.number, event.detail.clone())).collect();
        assert_eq!(kept, [(4, "4".to_owned()), (5, "5".to_owned())]);
        assert_eq!(trace.count(), 5);
    }
}
