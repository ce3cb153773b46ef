use std::collections::VecDeque;
use std::fmt;

use super::intern::fingerprint_of_numbers;
use super::seen::Seen;

/// A system to search exhaustively: its states, and the events that lead from one to the next.
///
/// A state is encoded completely as a list of integers: states with the same encoding behave the same.
pub(super) trait Model {
    /// An event of the system.
    type Event: Copy;

    /// Returns the initial state.
    fn initial(&mut self) -> Result<Vec<u32>, Violation>;

    /// Adds all events that are possible in a state. Omits events that would exceed the model's bounds, such as its maximum
    /// number of crashes.
    fn events(&mut self, state: &[u32], into: &mut Vec<Self::Event>);

    /// Returns the state after an event, or the property that the event violates.
    fn next(&mut self, state: &[u32], event: Self::Event) -> Result<Vec<u32>, Violation>;

    /// Replaces a state by its canonical form, so that states that behave the same within the bounds become equal.
    fn canonicalise(&mut self, _: &mut [u32]) -> Result<(), Violation> {
        Ok(())
    }

    /// Returns the next event of a fault-free recovery, or `None` once the system has recovered. Ignores the bounds.
    fn recovery_event(&self, state: &[u32]) -> Option<Self::Event>;

    /// Returns a fingerprint of everything that [`recovery_event`](Self::recovery_event) depends on. That is the whole
    /// state, except the history variables and the counters of the bounds.
    fn recovery_key(&self, state: &[u32]) -> u128;

    /// The name of the liveness property, which requires that the system can recover from every state.
    const RECOVERY_PROPERTY: &'static str;

    /// Describes an event that happens in `state`, for the path to a violation.
    fn describe(&mut self, state: &[u32], event: Self::Event) -> String;

    /// Returns the number of distinct per-server states.
    fn local_states(&self) -> usize;
}

/// A property that does not hold, and what was observed instead.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Violation {
    pub(super) property: &'static str,
    pub(super) what: String,
}

impl Violation {
    pub(super) fn new(property: &'static str, what: impl Into<String>) -> Self {
        Self { property, what: what.into() }
    }
}

/// The result of a search.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[must_use]
pub struct ModelReport {
    /// Distinct states.
    pub states: u64,
    /// Events that were tried: the edges of the state graph.
    pub events: u64,
    /// The largest distance of a state from the initial one, in events.
    pub depth: u32,
    /// States in which no event is possible within the bounds.
    pub final_states: u64,
    /// Distinct per-server states.
    pub local_states: u64,
    /// Whether all states within the bounds were visited. `false` after a violation, or at the limit of the search.
    pub complete: bool,
    /// The violated property, with a shortest path to the violation.
    pub violation: Option<ModelViolation>,
}

/// A violated property.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ModelViolation {
    /// The name of the property.
    pub property: &'static str,
    /// What was observed.
    pub what: String,
    /// The events that lead to the violation, from the initial state.
    pub path: Vec<String>,
}

impl fmt::Display for ModelViolation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{} does not hold: {}", self.property, self.what)?;
        for (number, event) in self.path.iter().enumerate() {
            writeln!(f, "{:4}. {event}", number + 1)?;
        }
        Ok(())
    }
}

/// How many steps recovery may take.
const MAX_RECOVERY_STEPS: usize = 3_000;

/// How many steps of a failed recovery the report shows.
const SHOWN_RECOVERY_STEPS: usize = 40;

/// Visits every state of a model breadth-first, so that a violation comes with a shortest path. Stops after about
/// `limit` states. Also checks that the system recovers from each state if no further faults happen.
pub(super) fn search<M: Model>(model: &mut M, limit: u64) -> ModelReport {
    let mut report = ModelReport { states: 1, complete: true, ..ModelReport::default() };
    let initial = match model.initial() {
        Ok(initial) => initial,
        Err(violation) => return fail(model, report, violation, Vec::new(), &[]),
    };
    let mut seen = Seen::new();
    seen.insert(fingerprint_of_numbers(&initial));
    // For each state, in order of discovery: the index of its parent, and the event that led from the parent to the state (as an
    // index into the parent's list of events).
    let mut origins: Vec<(u32, u8)> = vec![(0, 0)];
    let mut frontier = VecDeque::from([(0_u32, 0_u32, Packed::new(&initial))]);
    let mut state = Vec::new();
    let mut events = Vec::new();
    let mut recovered = Seen::new();
    while let Some((number, depth, packed)) = frontier.pop_front() {
        report.depth = report.depth.max(depth);
        packed.unpack(&mut state);
        if let Err((violation, recovery)) = check_recovery(model, &state, &mut recovered) {
            let path = path_to(model, &origins, number);
            return fail(model, report, violation, path, &recovery);
        }
        events.clear();
        model.events(&state, &mut events);
        report.final_states += u64::from(events.is_empty());
        for (index, event) in events.iter().enumerate() {
            report.events += 1;
            let next = match next_canonical(model, &state, *event) {
                Ok(next) => next,
                Err(violation) => {
                    let mut path = path_to(model, &origins, number);
                    path.push(*event);
                    return fail(model, report, violation, path, &[]);
                }
            };
            if report.states >= limit {
                report.complete = false;
            } else if seen.insert(fingerprint_of_numbers(&next)) {
                report.states += 1;
                let next_number = u32::try_from(origins.len()).unwrap_or(u32::MAX);
                frontier.push_back((next_number, depth + 1, Packed::new(&next)));
                origins.push((number, u8::try_from(index).unwrap_or(u8::MAX)));
            }
        }
    }
    report.local_states = model.local_states() as u64;
    report
}

fn next_canonical<M: Model>(model: &mut M, state: &[u32], event: M::Event) -> Result<Vec<u32>, Violation> {
    let mut next = model.next(state, event)?;
    model.canonicalise(&mut next)?;
    Ok(next)
}

/// Runs the system from `state` without further faults, until the system has recovered or reaches a state that is known to recover.
fn check_recovery<M: Model>(
    model: &mut M,
    state: &[u32],
    recovered: &mut Seen,
) -> Result<(), (Violation, Vec<M::Event>)> {
    let first = model.recovery_key(state);
    if recovered.contains(first) {
        return Ok(());
    }
    let mut passed = vec![first];
    let mut path = Vec::new();
    let mut state = state.to_vec();
    while passed.last().is_some_and(|recovery_key| !recovered.contains(*recovery_key)) {
        let Some(event) = model.recovery_event(&state) else { break };
        path.push(event);
        state = model.next(&state, event).map_err(|violation| (violation, path.clone()))?;
        if passed.len() > MAX_RECOVERY_STEPS {
            let what = format!("not recovered after {MAX_RECOVERY_STEPS} steps");
            return Err((Violation::new(M::RECOVERY_PROPERTY, what), path));
        }
        passed.push(model.recovery_key(&state));
    }
    for recovery_key in passed {
        recovered.insert(recovery_key);
    }
    Ok(())
}

/// A queued state. Its numbers are stored as varints (seven bits per byte), because most numbers are small.
struct Packed(Box<[u8]>);

impl Packed {
    fn new(state: &[u32]) -> Self {
        let mut bytes = Vec::with_capacity(state.len() * 2);
        for number in state {
            let mut rest = *number;
            while rest >= 0x80 {
                bytes.push(rest.to_le_bytes()[0] | 0x80);
                rest >>= 7;
            }
            bytes.push(rest.to_le_bytes()[0]);
        }
        Self(bytes.into_boxed_slice())
    }

    fn unpack(&self, into: &mut Vec<u32>) {
        into.clear();
        let mut number = 0;
        let mut shift = 0;
        for byte in &self.0 {
            number |= u32::from(byte & 0x7f) << shift;
            shift += 7;
            if byte & 0x80 == 0 {
                into.push(number);
                number = 0;
                shift = 0;
            }
        }
    }
}

/// Returns the number at `index`.
pub(super) fn get(state: &[u32], index: usize) -> u32 {
    state.get(index).copied().unwrap_or_default()
}

/// Sets the number at `index`.
pub(super) fn set(state: &mut [u32], index: usize, value: u32) {
    if let Some(slot) = state.get_mut(index) {
        *slot = value;
    }
}

/// Returns the events that lead to a state. Replays the path, because only event indices are stored.
fn path_to<M: Model>(model: &mut M, origins: &[(u32, u8)], number: u32) -> Vec<M::Event> {
    let mut indices = Vec::new();
    let mut at = number;
    while at != 0
        && let Some((before, index)) = origins.get(at as usize)
    {
        indices.push(*index);
        at = *before;
    }
    let mut path = Vec::new();
    let Ok(mut state) = model.initial() else { return path };
    for index in indices.into_iter().rev() {
        let mut events = Vec::new();
        model.events(&state, &mut events);
        let Some(event) = events.get(usize::from(index)).copied() else { return path };
        let Ok(next) = next_canonical(model, &state, event) else { return path };
        path.push(event);
        state = next;
    }
    path
}

fn fail<M: Model>(
    model: &mut M,
    report: ModelReport,
    violation: Violation,
    path: Vec<M::Event>,
    recovery: &[M::Event],
) -> ModelReport {
    let mut state = model.initial().unwrap_or_default();
    let mut lines = Vec::new();
    let searched = path.len();
    for (number, event) in
        path.into_iter().chain(recovery.iter().take(SHOWN_RECOVERY_STEPS).copied()).enumerate()
    {
        let line = model.describe(&state, event);
        lines.push(if number < searched { line } else { format!("recovery: {line}") });
        let next =
            if number < searched { next_canonical(model, &state, event) } else { model.next(&state, event) };
        if let Ok(next) = next {
            state = next;
        }
    }
    let violation = ModelViolation { property: violation.property, what: violation.what, path: lines };
    let local_states = model.local_states() as u64;
    ModelReport { complete: false, local_states, violation: Some(violation), ..report }
}
