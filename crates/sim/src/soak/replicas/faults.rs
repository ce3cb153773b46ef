//! The schedule of the random faults in a world that is not calm.

use std::time::Duration;

use futures::future::join;

use quorate::types::SeededRng;

use super::draws::{below, millis, pick, seconds, up_to};
use super::service::Service;
use super::setup::Extra;
use crate::soak::deployment::Deployment as _;
use crate::soak::deployment::faults::{crash_loop, hit};

/// Injects faults, at most two at a time, until the future is dropped. Some hit the founding.
pub(super) async fn inject(service: &Service) -> ! {
    join(one_by_one(service), one_by_one(service)).await.0
}

async fn one_by_one(service: &Service) -> ! {
    let world = &service.world;
    let mut rng = service.world.fork_rng();
    let longest_gap = seconds(pick(&mut rng, [4, 15, 60]));
    let mut gap = if rng.chance(1, 3) {
        up_to(&mut rng, millis(300))
    } else {
        seconds(1) + up_to(&mut rng, longest_gap)
    };
    loop {
        world.sleep(gap).await;
        if let Some(victim) = victim(service, &mut rng) {
            if service.setup.has_crash_loops && rng.chance(1, 3) {
                crash_loop(service, &mut rng, victim).await;
            } else if service.setup.extra == Some(Extra::Handlers) && rng.chance(1, 3) {
                let duration = millis(rng.below(15_000));
                service.hang(victim, duration);
                world.sleep(duration).await;
            } else if service.setup.extra == Some(Extra::SupervisedWork) && victim == 0 && rng.chance(1, 2) {
                world.count_fault("clock_jump");
                let jump = pick(&mut rng, [-20_000, 20_000]);
                service.with(victim, |replica| replica.host.clock().jump_wall(jump));
            } else {
                let duration = millis(rng.below(12_000) >> rng.below(4));
                hit(service, &mut rng, victim, duration).await;
            }
        }
        gap = Duration::from_micros(rng.below(longest_gap.as_micros() as u64));
    }
}

/// Draws a running replica, often the leader.
pub(super) fn victim(service: &Service, rng: &mut SeededRng) -> Option<usize> {
    let running = service.running();
    let state = service.lock();
    let leader =
        state.foundings.serving().and_then(|cluster| state.leader_of(cluster)).map(|(index, _)| index);
    if leader.is_some() && rng.chance(1, 3) {
        return leader;
    }
    running.get(below(rng, running.len().max(1))).copied()
}
