//! Checks whether a history of one object is linearizable, using Wing and Gong's search algorithm with Lowe's cache
//! ("Testing for linearizability", 2017). The check does not depend on how the quorum works. It uses only the call time,
//! the return time and the result of each operation.

use std::collections::HashSet;
use std::fmt::Debug;
use std::hash::Hash;

/// An object with a sequential specification.
pub(crate) trait Model {
    /// The state of the object.
    type State: Clone + Eq + Hash + Debug + Default;
    /// An operation on the object.
    type Operation: Debug;
    /// An answer of the object.
    type Answer: Eq + Debug;

    /// Returns the state after an operation, and the answer to it.
    fn step(state: &Self::State, operation: &Self::Operation) -> (Self::State, Self::Answer);
}

/// An operation of a history. Times come from a logical clock that ticks at every call and return of any client.
#[derive(Clone, Debug)]
pub(crate) struct Call<O, A> {
    pub(crate) called: u64,
    pub(crate) operation: O,
    /// `None` if the result is unknown. Then the operation may take effect once, at any time after its call, or never.
    pub(crate) returned: Option<(u64, A)>,
}

/// The result of the search.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Verdict {
    /// Some sequential order of the operations produces the observed results.
    Linearizable,
    /// No sequential order produces the observed results.
    NotLinearizable,
    /// The search has reached its step limit.
    Undecided,
}

/// Searches for an order of `calls` that respects real time and explains every answer, in at most `limit` steps.
pub(crate) fn check<M: Model>(calls: &[Call<M::Operation, M::Answer>], limit: usize) -> Verdict {
    Search::<M>::new(calls).run(limit)
}

struct Search<'a, M: Model> {
    calls: &'a [Call<M::Operation, M::Answer>],
    /// All calls and returns, in order: the index of the operation, and whether this is its return.
    events: Vec<(usize, bool)>,
    done: Bits,
    state: M::State,
    /// The operations that are linearized so far, each with the state before it.
    path: Vec<(usize, M::State)>,
    /// The combinations that were already searched: a set of linearized operations, and the state after them.
    seen: HashSet<(Bits, M::State)>,
}

impl<'a, M: Model> Search<'a, M> {
    fn new(calls: &'a [Call<M::Operation, M::Answer>]) -> Self {
        let mut events: Vec<_> =
            calls.iter().enumerate().map(|(index, call)| (call.called, index, false)).collect();
        let returns = calls.iter().enumerate();
        events.extend(returns.filter_map(|(index, call)| {
            let (returned, _) = call.returned.as_ref()?;
            Some((*returned, index, true))
        }));
        events.sort_unstable();
        let events = events.into_iter().map(|(_, index, returns)| (index, returns)).collect();
        let done = Bits::new(calls.len());
        let state = M::State::default();
        Self { calls, events, done, state, path: Vec::new(), seen: HashSet::new() }
    }

    fn run(mut self, limit: usize) -> Verdict {
        let mut after = None;
        for _ in 0..limit {
            match self.next(after.take()) {
                Next::Placed => {}
                Next::Complete => return Verdict::Linearizable,
                // No operation can be linearized next. Backtrack: undo the last choice, and try another.
                Next::Stuck => match self.path.pop() {
                    Some((index, before)) => {
                        self.done.clear(index);
                        self.state = before;
                        after = Some(index);
                    }
                    None => return Verdict::NotLinearizable,
                },
            }
        }
        Verdict::Undecided
    }

    /// Linearizes the next operation that fits. When backtracking, skips the candidates up to and including `after`.
    fn next(&mut self, after: Option<usize>) -> Next {
        let undone = |(index, _): &&(usize, bool)| !self.done.has(*index);
        // An operation that never returned need not be linearized. When all others are linearized, the search is
        // complete.
        let Some(bound) = self.events.iter().position(|event| event.1 && !self.done.has(event.0)) else {
            return Next::Complete;
        };
        let window = self.events.get(..bound).unwrap_or_default().iter().filter(undone);
        let window: Vec<usize> = window.map(|(index, _)| *index).collect();
        // Try the operations with a known result first.
        let returns = |index: &&usize| self.calls.get(**index).is_some_and(|call| call.returned.is_some());
        let (known, unknown): (Vec<&usize>, Vec<&usize>) = window.iter().partition(returns);
        let mut candidates = known.into_iter().chain(unknown).copied();
        if let Some(after) = after {
            candidates.find(|index| *index == after);
        }
        for index in candidates {
            let Some(call) = self.calls.get(index) else { continue };
            let (state, answer) = M::step(&self.state, &call.operation);
            let fits = match &call.returned {
                Some((_, expected)) => *expected == answer,
                // Skip an unanswered operation that leaves the state unchanged: it cannot affect the answer to any other operation.
                None => state != self.state,
            };
            if !fits {
                continue;
            }
            let mut done = self.done.clone();
            done.set(index);
            if self.seen.insert((done.clone(), state.clone())) {
                self.done = done;
                self.path.push((index, std::mem::replace(&mut self.state, state)));
                return Next::Placed;
            }
        }
        Next::Stuck
    }
}

enum Next {
    Placed,
    Complete,
    Stuck,
}

#[derive(Clone, PartialEq, Eq, Hash)]
struct Bits(Vec<u64>);

impl Bits {
    fn new(length: usize) -> Self {
        Self(vec![0; length.div_ceil(64)])
    }

    fn has(&self, index: usize) -> bool {
        self.0.get(index / 64).is_some_and(|word| word & (1 << (index % 64)) != 0)
    }

    fn set(&mut self, index: usize) {
        if let Some(word) = self.0.get_mut(index / 64) {
            *word |= 1 << (index % 64);
        }
    }

    fn clear(&mut self, index: usize) {
        if let Some(word) = self.0.get_mut(index / 64) {
            *word &= !(1 << (index % 64));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checks::clients::registers::{Answer, Operation, Register};

    fn call(called: u64, operation: Operation, returned: u64, answer: Answer) -> Call<Operation, Answer> {
        Call { called, operation, returned: Some((returned, answer)) }
    }

    fn unanswered(called: u64, operation: Operation) -> Call<Operation, Answer> {
        Call { called, operation, returned: None }
    }

    #[track_caller]
    fn expect(verdict: Verdict, calls: &[Call<Operation, Answer>]) {
        assert_eq!(check::<Register>(calls, 100_000), verdict);
    }

    const CREATED: Answer = Answer::Version(0);
    const NONE: Answer = Answer::NoNode;

    fn shows(value: u64, version: i32) -> Answer {
        Answer::Value { value, version }
    }

    #[test]
    fn sequential_reads_and_writes_are_linearizable() {
        expect(
            Verdict::Linearizable,
            &[
                call(1, Operation::Read, 2, NONE),
                call(3, Operation::Create(7), 4, CREATED),
                call(5, Operation::Read, 6, shows(7, 0)),
                call(7, Operation::Set { value: 8, expected: Some(0) }, 8, Answer::Version(1)),
                call(9, Operation::Set { value: 9, expected: Some(0) }, 10, Answer::BadVersion),
                call(11, Operation::Delete { expected: None }, 12, Answer::Deleted),
                call(13, Operation::Read, 14, NONE),
            ],
        );
    }

    #[test]
    fn read_of_a_value_that_was_already_replaced_is_found() {
        expect(
            Verdict::NotLinearizable,
            &[
                call(1, Operation::Create(7), 2, CREATED),
                call(3, Operation::Set { value: 8, expected: None }, 4, Answer::Version(1)),
                call(5, Operation::Read, 6, shows(7, 0)),
            ],
        );
    }

    #[test]
    fn reads_during_a_write_may_show_either_value_but_not_go_back() {
        let create = call(1, Operation::Create(7), 2, CREATED);
        let set = call(3, Operation::Set { value: 8, expected: None }, 10, Answer::Version(1));
        let old = |called, returned| call(called, Operation::Read, returned, shows(7, 0));
        let new = |called, returned| call(called, Operation::Read, returned, shows(8, 1));
        expect(Verdict::Linearizable, &[create.clone(), set.clone(), old(4, 5), new(6, 7)]);
        expect(Verdict::NotLinearizable, &[create, set, new(4, 5), old(6, 7)]);
    }

    #[test]
    fn unanswered_write_takes_effect_at_most_once() {
        let create = call(1, Operation::Create(7), 2, CREATED);
        let unknown = unanswered(3, Operation::Set { value: 8, expected: None });
        let old = call(4, Operation::Read, 5, shows(7, 0));
        let new = call(6, Operation::Read, 7, shows(8, 1));
        let twice = call(8, Operation::Read, 9, shows(8, 2));
        expect(Verdict::Linearizable, &[create.clone(), unknown.clone(), old.clone()]);
        expect(Verdict::Linearizable, &[create.clone(), unknown.clone(), old, new.clone()]);
        expect(Verdict::NotLinearizable, &[create, unknown, new, twice]);
    }

    #[test]
    fn acknowledged_write_that_no_read_shows_is_found() {
        expect(
            Verdict::NotLinearizable,
            &[call(1, Operation::Create(7), 2, CREATED), call(3, Operation::Read, 4, NONE)],
        );
    }

    #[test]
    fn two_conditional_writes_on_one_version_do_not_both_succeed() {
        let create = call(1, Operation::Create(7), 2, CREATED);
        let swap = |value| call(3, Operation::Set { value, expected: Some(0) }, 9, Answer::Version(1));
        let refused = call(3, Operation::Set { value: 9, expected: Some(0) }, 9, Answer::BadVersion);
        expect(Verdict::NotLinearizable, &[create.clone(), swap(8), swap(9)]);
        expect(Verdict::Linearizable, &[create, swap(8), refused]);
    }

    #[test]
    fn search_that_reaches_its_limit_is_undecided() {
        let calls: Vec<_> =
            (0..60).map(|n| unanswered(n, Operation::Set { value: n, expected: None })).collect();
        let mut calls = calls;
        calls.push(call(0, Operation::Create(7), 1, CREATED));
        calls.push(call(100, Operation::Read, 101, shows(99, 99)));
        expect(Verdict::Undecided, &calls);
    }
}
