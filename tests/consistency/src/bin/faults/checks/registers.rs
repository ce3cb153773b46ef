//! Lets `porcupine-rs` check that the history of a register is linearizable.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;
use std::time::Duration;

use porcupine_rs::{CheckResult, Model};

use crate::history::{Action, Operation, WriteResult};

/// The limit for one search, which usually takes milliseconds.
const TIMEOUT: Duration = Duration::from_secs(30);

/// Fails also if the checker reaches no verdict.
pub fn check(operations: &[Operation], register: u32) -> Result<(), String> {
    match porcupine_rs::check_operations_timeout(&translate(operations, register), TIMEOUT) {
        CheckResult::Ok => Ok(()),
        CheckResult::Illegal => Err(format!("the history of register {register} is not linearizable")),
        CheckResult::Unknown => Err(format!("no order for register {register} was found in {TIMEOUT:?}")),
    }
}

/// Writes a page that shows how far the history can be linearized.
pub fn draw(operations: &[Operation], register: u32, page: &Path) -> io::Result<()> {
    let (_, search) = porcupine_rs::check_operations_info_timeout(&translate(operations, register), TIMEOUT);
    porcupine_rs::visualize_path(&search, page)
}

/// The state of a register.
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash, Debug)]
struct Register {
    value: u64,
    version: i32,
    has_ended: bool,
}

#[derive(Clone, Debug)]
enum Step {
    Read {
        value: u64,
        version: i32,
    },
    Write {
        value: u64,
        expected: Option<i32>,
        version: i32,
    },
    BadVersion {
        expected: Option<i32>,
    },
    /// A write with an unknown result. It creates one of these versions, or has no effect and is ordered after `End`.
    MaybeWrite {
        value: u64,
        versions: Vec<i32>,
    },
    /// Follows all operations that have returned.
    End,
}

impl Model for Register {
    type State = Self;
    type Op = Step;
    type Metadata = ();

    fn init() -> Self {
        Self::default()
    }

    fn step(state: &Self, step: &Step) -> (bool, Self) {
        let next = state.version + 1;
        let written = |value: &u64| Self { value: *value, version: next, ..*state };
        match step {
            Step::Read { value, version } => ((*value, *version) == (state.value, state.version), *state),
            Step::Write { value, expected, version } => {
                (*version == next && expected.is_none_or(|it| it == state.version), written(value))
            }
            Step::BadVersion { expected } => (expected.is_some_and(|it| it != state.version), *state),
            Step::MaybeWrite { .. } if state.has_ended => (true, *state),
            Step::MaybeWrite { value, versions } => (versions.contains(&next), written(value)),
            Step::End => (true, Self { has_ended: true, ..*state }),
        }
    }
}

/// Returns the history of a register for the checker. The history must end with a read, which shows the last version.
///
/// The search is exponential in the number of unknown writes that may take effect anywhere. So each gets only the versions that it can
/// have created: no acknowledged write has them, and no read contradicts them. That forbids orders and allows none, so it cannot hide a
/// fault.
fn translate(operations: &[Operation], register: u32) -> Vec<porcupine_rs::Operation<Register>> {
    let operations = || operations.iter().filter(|operation| operation.register == register);
    let mut acknowledged = BTreeSet::new();
    let mut read_values = BTreeMap::new();
    let mut read_versions = BTreeSet::new();
    for operation in operations() {
        match operation.action {
            Action::Write { result: WriteResult::Written(version), .. } => drop(acknowledged.insert(version)),
            Action::Read { value, version } => {
                read_values.insert(value, version);
                read_versions.insert(version);
            }
            Action::Write { .. } => {}
        }
    }
    let last = acknowledged.last().max(read_versions.last()).copied().unwrap_or_default();
    // No version is larger than the number of writes, unless the history is wrong.
    let versions = (1..=last).take(operations().count());
    let unexplained: Vec<_> = versions.filter(|version| !acknowledged.contains(version)).collect();

    let step_of = |action| match action {
        Action::Read { value, version } => Some(Step::Read { value, version }),
        Action::Write { value, expected, result } => match result {
            WriteResult::Written(version) => Some(Step::Write { value, expected, version }),
            WriteResult::BadVersion => Some(Step::BadVersion { expected }),
            WriteResult::DiskFull => None,
            WriteResult::Unknown => {
                let fits = |version: &i32| {
                    expected.is_none_or(|expected| expected == version - 1)
                        && read_values
                            .get(&value)
                            .map_or(!read_versions.contains(version), |it| it == version)
                };
                let versions: Vec<_> = unexplained.iter().copied().filter(fits).collect();
                (!versions.is_empty()).then_some(Step::MaybeWrite { value, versions })
            }
        },
    };
    let nanos = |time: Duration| time.as_nanos() as i64;
    let end = operations().map(|operation| nanos(operation.returned)).max().unwrap_or(0) + 1;
    let entry = |client, call_time, return_time, op| porcupine_rs::Operation {
        client_id: Some(client),
        call_time,
        return_time,
        op,
        metadata: None,
    };
    let entries = operations().filter_map(|operation| {
        let step = step_of(operation.action)?;
        let returned = if let Step::MaybeWrite { .. } = step { end + 2 } else { nanos(operation.returned) };
        Some(entry(operation.caller.number, nanos(operation.called), returned, step))
    });
    entries.chain([entry(0, end, end + 1, Step::End)]).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::WriteResult::{BadVersion, DiskFull, Unknown, Written};
    use crate::history::{Caller, Protocol};

    fn read(value: u64, version: i32) -> Action {
        Action::Read { value, version }
    }

    fn write(value: u64, result: WriteResult) -> Action {
        Action::Write { value, expected: None, result }
    }

    fn swap(value: u64, expected: i32, result: WriteResult) -> Action {
        Action::Write { value, expected: Some(expected), result }
    }

    /// Checks actions that happen one after the other.
    fn is_linearizable(actions: &[Action]) -> bool {
        let operation = |(action, second): (&Action, u64)| Operation {
            caller: Caller { number: 1, protocol: Protocol::Native },
            register: 0,
            called: Duration::from_secs(2 * second),
            returned: Duration::from_secs(2 * second + 1),
            action: *action,
        };
        let verdict = check(&actions.iter().zip(0..).map(operation).collect::<Vec<_>>(), 0);
        assert!(verdict.as_ref().err().is_none_or(|error| error.contains("not linearizable")), "{verdict:?}");
        verdict.is_ok()
    }

    #[test]
    fn stale_read_and_lost_write_are_found() {
        assert!(is_linearizable(&[read(0, 0), write(7, Written(1)), read(7, 1)]));
        assert!(!is_linearizable(&[write(7, Written(1)), read(0, 0), read(7, 1)]));
        assert!(!is_linearizable(&[write(7, Written(1)), write(8, Written(1)), read(8, 1)]));
    }

    #[test]
    fn comparison_must_be_true_to_the_version() {
        assert!(is_linearizable(&[swap(7, 0, Written(1)), swap(8, 0, BadVersion), read(7, 1)]));
        assert!(!is_linearizable(&[swap(7, 0, BadVersion), read(0, 0)]));
        assert!(!is_linearizable(&[write(7, Written(1)), swap(8, 0, Written(2)), read(8, 2)]));
        assert!(!is_linearizable(&[write(7, Written(1)), swap(8, 0, Unknown), read(8, 2)]));
    }

    #[test]
    fn unknown_write_takes_effect_at_most_once_and_refused_write_never() {
        assert!(is_linearizable(&[write(7, Unknown), read(0, 0)]));
        assert!(is_linearizable(&[write(7, Unknown), write(8, Written(1)), read(7, 2)]));
        assert!(is_linearizable(&[write(6, Unknown), write(7, Unknown), write(8, Written(2)), read(8, 2)]));
        assert!(!is_linearizable(&[write(7, Unknown), read(7, 2)]));
        assert!(!is_linearizable(&[read(7, 1), write(7, Unknown)]));
        assert!(!is_linearizable(&[write(7, DiskFull), read(7, 1)]));
    }

    #[test]
    fn many_unknown_writes_do_not_prevent_a_verdict() {
        let mut actions: Vec<_> = (1..100).map(|value| write(value, Unknown)).collect();
        actions.extend([read(50, 1), write(100, Written(3)), read(100, 3)]);
        assert!(is_linearizable(&actions));
        actions.push(read(50, 1));
        assert!(!is_linearizable(&actions));
    }
}
