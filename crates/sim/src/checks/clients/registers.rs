use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;

use quorate::client::{Client, ClientError};
use quorate::types::{ErrorCode, SeededRng};

use crate::checks::clients::linear::{self, Call, Model, Verdict};

/// The number of nodes that are used as registers.
const REGISTERS: u64 = 2;

/// The maximum number of recorded operations per register. With more, the search would take too long.
const MAX_CALLS: usize = 300;

/// The maximum number of steps of a search.
const MAX_STEPS: usize = 200_000;

/// Records all operations of clients on a few dedicated nodes, the registers. Checks that this history is linearizable,
/// without using zxids. A clone is another handle to the same history.
#[derive(Clone, Default)]
pub(crate) struct Registers {
    state: Arc<Mutex<RegistersState>>,
}

#[derive(Default)]
struct RegistersState {
    clock: u64,
    calls: BTreeMap<u64, Vec<Call<Operation, Answer>>>,
}

/// The results of checking the registers of a world.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct RegisterCounters {
    /// Operations that were part of a linearizable history.
    pub linearized: u64,
    /// Histories for which the search reached its limit.
    pub undecided: u64,
}

impl Registers {
    /// Executes and records a random operation of a client on one of the registers. Does nothing if the chosen register
    /// already has `MAX_CALLS` calls.
    pub(crate) async fn operate(&self, client: &Client, rng: &mut SeededRng) -> Result<(), ClientError> {
        let register = rng.below(REGISTERS);
        let path = format!("/register-{register}");
        let expected = rng.chance(1, 2).then(|| i32::try_from(rng.below(4)).unwrap_or(0));
        let value = rng.next_u64();
        let operation = match rng.below(8) {
            0 | 1 => Operation::Create(value),
            2 | 3 => Operation::Set { value, expected },
            4 if rng.chance(1, 3) => Operation::Delete { expected },
            _ => Operation::Read,
        };
        let Some(index) = self.called(register, operation) else { return Ok(()) };
        let result = match operation {
            Operation::Create(value) => {
                client.create(path.as_str(), value.to_string()).await.map(|_| Answer::Version(0))
            }
            Operation::Set { value, expected } => {
                let set = client.set(path.as_str(), value.to_string());
                let set = if let Some(version) = expected { set.version(version) } else { set };
                set.await.map(|stat| Answer::Version(stat.version))
            }
            Operation::Delete { expected } => {
                let delete = client.delete(path.as_str());
                let delete = if let Some(version) = expected { delete.version(version) } else { delete };
                delete.await.map(|()| Answer::Deleted)
            }
            Operation::Read => client.get(path.as_str()).linearizable().await.map(|node| {
                let bytes = node.bytes();
                let text = std::str::from_utf8(&bytes).unwrap_or_default();
                Answer::Value { value: text.parse().unwrap_or(0), version: node.stat.version }
            }),
        };
        let answer = match &result {
            Ok(answer) => Some(*answer),
            Err(error) if error.is(ErrorCode::NoNode) => Some(Answer::NoNode),
            Err(error) if error.is(ErrorCode::NodeExists) => Some(Answer::Exists),
            Err(error) if error.is(ErrorCode::BadVersion) => Some(Answer::BadVersion),
            Err(_) => None,
        };
        self.returned(register, index, answer);
        match result {
            Ok(_) | Err(ClientError::Refused(_)) => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Checks the history of every register.
    ///
    /// # Errors
    ///
    /// Returns a message that names the first register whose history is not linearizable.
    pub(crate) fn check(&self) -> Result<RegisterCounters, String> {
        let state = self.state.lock();
        let mut counters = RegisterCounters::default();
        for (register, calls) in &state.calls {
            match linear::check::<Register>(calls, MAX_STEPS) {
                Verdict::Linearizable => counters.linearized += calls.len() as u64,
                Verdict::Undecided => counters.undecided += 1,
                Verdict::NotLinearizable => {
                    return Err(format!(
                        "non-linearizable history of calls on /register-{register}: {calls:?}"
                    ));
                }
            }
        }
        Ok(counters)
    }

    /// Records a call. Returns its index, or `None` if the register already has `MAX_CALLS` calls.
    fn called(&self, register: u64, operation: Operation) -> Option<usize> {
        let mut state = self.state.lock();
        state.clock += 1;
        let called = state.clock;
        let calls = state.calls.entry(register).or_default();
        (calls.len() < MAX_CALLS).then(|| {
            calls.push(Call { called, operation, returned: None });
            calls.len() - 1
        })
    }

    fn returned(&self, register: u64, index: usize, answer: Option<Answer>) {
        let mut state = self.state.lock();
        state.clock += 1;
        let clock = state.clock;
        if let Some(call) = state.calls.get_mut(&register).and_then(|calls| calls.get_mut(index)) {
            call.returned = answer.map(|answer| (clock, answer));
        }
    }
}

/// The sequential model of a register: a node that is either absent, or has data and a version. Its parent always exists,
/// and every client may change it.
pub(crate) struct Register;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Operation {
    Create(u64),
    Set { value: u64, expected: Option<i32> },
    Delete { expected: Option<i32> },
    Read,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Answer {
    /// The write succeeded. This is the new version.
    Version(i32),
    Deleted,
    Value {
        value: u64,
        version: i32,
    },
    NoNode,
    Exists,
    BadVersion,
}

impl Model for Register {
    type State = Option<(u64, i32)>;
    type Operation = Operation;
    type Answer = Answer;

    fn step(state: &Self::State, operation: &Operation) -> (Self::State, Answer) {
        let matches = |expected: Option<i32>, version| expected.is_none_or(|expected| expected == version);
        match (*operation, *state) {
            (Operation::Create(value), None) => (Some((value, 0)), Answer::Version(0)),
            (Operation::Create(_), some) => (some, Answer::Exists),
            (_, None) => (None, Answer::NoNode),
            (Operation::Set { value, expected }, Some((_, version))) if matches(expected, version) => {
                (Some((value, version + 1)), Answer::Version(version + 1))
            }
            (Operation::Delete { expected }, Some((_, version))) if matches(expected, version) => {
                (None, Answer::Deleted)
            }
            (Operation::Set { .. } | Operation::Delete { .. }, some) => (some, Answer::BadVersion),
            (Operation::Read, Some((value, version))) => (*state, Answer::Value { value, version }),
        }
    }
}

#[cfg(test)]
#[path = "registers_tests.rs"]
mod tests;
