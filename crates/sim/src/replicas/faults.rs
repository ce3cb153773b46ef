//! The random faults of a world that is not calm.

use std::convert::Infallible;
use std::time::Duration;

use futures::future::join;

use quorate::types::SeededRng;

use super::replica::NEVER;
use super::service::Service;
use super::setup::{below, millis, pick, seconds, up_to};
use crate::Host;

/// Injects faults, at most two at a time, until the future is dropped. Some hit the founding.
pub(super) async fn inject(service: &Service) -> Infallible {
    join(one_by_one(service), one_by_one(service)).await.0
}

async fn one_by_one(service: &Service) -> Infallible {
    let (world, mut rng) = (&service.world, service.world.fork_rng());
    let longest_gap = seconds(pick(&mut rng, [4, 15, 60]));
    let mut gap = if rng.chance(1, 3) {
        up_to(&mut rng, millis(300))
    } else {
        seconds(1) + up_to(&mut rng, longest_gap)
    };
    loop {
        world.sleep(gap).await;
        if let Some(victim) = victim(service, &mut rng) {
            let duration = millis(rng.below(12_000) >> rng.below(4));
            hit(service, &mut rng, victim, duration).await;
        }
        gap = Duration::from_micros(rng.below(longest_gap.as_micros() as u64));
    }
}

/// Draws a running replica, often the leader.
pub(super) fn victim(service: &Service, rng: &mut SeededRng) -> Option<usize> {
    let state = service.lock();
    let leader =
        state.foundings.serving().and_then(|cluster| state.leader_of(cluster)).map(|(index, _)| index);
    let running = state.replicas.iter().enumerate().filter(|(_, replica)| replica.host.is_running());
    let running: Vec<_> = running.map(|(index, _)| index).collect();
    leader.filter(|_| rng.chance(1, 3)).or_else(|| running.get(below(rng, running.len().max(1))).copied())
}

/// Ends the process of a replica without any warning.
pub(super) fn crash(service: &Service, rng: &mut SeededRng, index: usize) {
    let (name, fault): (_, fn(&Host)) =
        if rng.chance(1, 2) { ("crash", Host::crash) } else { ("power_loss", Host::power_loss) };
    service.world.count_fault(name);
    service.note_mishap();
    service.on_host(index, fault);
}

async fn hit(service: &Service, rng: &mut SeededRng, index: usize, duration: Duration) {
    let world = &service.world;
    match rng.below(6) {
        0 => {
            world.count_fault("pause");
            service.pause(index);
        }
        1 | 2 => {
            world.count_fault("isolate");
            service.with(index, |replica| replica.disturbed_until = NEVER);
            service.on_host(index, Host::isolate);
        }
        3 => return partition(service, rng, duration).await,
        _ => {
            crash(service, rng, index);
            world.sleep(duration).await;
            return service.revive(index);
        }
    }
    world.sleep(duration).await;
    service.heal(index);
}

/// Splits the replicas in two. At times, some links between the sides stay.
async fn partition(service: &Service, rng: &mut SeededRng, duration: Duration) {
    service.world.count_fault("partition");
    let (all, is_partial) = (service.desired(), rng.chance(1, 3));
    let (left, right): (Vec<usize>, Vec<usize>) = all.iter().partition(|_| rng.chance(1, 2));
    for (one, other) in left.iter().flat_map(|one| right.iter().map(move |other| (*one, *other))) {
        if !is_partial || rng.chance(1, 2) {
            service.on_host(one, |one| service.on_host(other, |other| one.partition(other)));
            [one, other]
                .into_iter()
                .for_each(|index| service.with(index, |replica| replica.disturbed_until = NEVER));
        }
    }
    service.world.sleep(duration).await;
    all.into_iter().for_each(|index| service.heal(index));
}
