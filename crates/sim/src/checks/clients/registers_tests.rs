use std::assert_matches;

use super::*;
use crate::{Failure, World};

/// Records `calls` in order, without overlap. Each call is a register number, an operation and its answer.
fn recorded(calls: &[(u64, Operation, Answer)]) -> Registers {
    let registers = Registers::default();
    for (register, operation, answer) in calls {
        let index = registers.called(*register, *operation).unwrap();
        registers.returned(*register, index, Some(*answer));
    }
    registers
}

#[test]
fn register_that_is_not_linearizable_is_named() {
    let created = |register| (register, Operation::Create(7), Answer::Version(0));
    let shown = |register, value| (register, Operation::Read, Answer::Value { value, version: 0 });
    let sound = recorded(&[created(0), created(1), shown(1, 7), shown(0, 7)]);
    assert_eq!(sound.check(), Ok(RegisterCounters { linearized: 4, undecided: 0 }));
    let found = recorded(&[created(0), created(1), shown(1, 8), shown(0, 7)]).check().unwrap_err();
    assert!(found.contains("/register-1:"), "{found}");
}

/// Runs a world in which one client uses the registers, and checks the recorded history. A second client runs `other`,
/// which is not recorded.
fn check_world(other: impl AsyncFn(&Client)) -> Result<RegisterCounters, Failure> {
    let world = World::new(11);
    let client = world.client();
    let stranger = world.client();
    let rng = &mut SeededRng::seed_from_u64(11);
    let ran = world.run(async {
        for _ in 0..2 {
            for _ in 0..20 {
                world.inner().registers.operate(&client, rng).await.unwrap();
            }
            other(&stranger).await;
        }
    });
    let checked = ran.and_then(|()| world.check_registers());
    world.end();
    checked
}

#[test]
fn registers_are_linearizable() {
    let found = check_world(async |_| {});
    assert_eq!(found, Ok(RegisterCounters { linearized: 40, undecided: 0 }));
}

#[test]
fn unrecorded_write_to_a_register_is_found() {
    let found = check_world(async |stranger| {
        for register in 0..REGISTERS {
            let path = format!("/register-{register}");
            if stranger.create(path.as_str(), "1").await.is_err() {
                stranger.set(path, "1").await.unwrap();
            }
        }
    });
    assert_matches!(found, Err(Failure::Violated { invariant: "Linearizable", .. }));
}
