//! The queue in the simulator, under all faults. `QUORATE_SEEDS=2000` searches longer.

mod jobs;

use jobs::{Command, Jobs};

#[test]
fn queue_is_deterministic_under_all_faults() {
    quorate_sim::check_machine::<Jobs>(0..3, |rng| match rng.below(3) {
        0 => Command::Add(format!("job {}", rng.below(100))),
        1 => Command::Claim,
        _ => Command::Finish(rng.below(40)),
    });
}
