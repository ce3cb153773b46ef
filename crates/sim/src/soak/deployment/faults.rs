//! The faults of computers. Each ends, and loses no data that was synced. Each kind of world decides when they hit, and whom.

use std::time::Duration;

use quorate::types::SeededRng;

use super::Deployment;
use crate::Host;

/// Draws a fault, and returns when it has ended after `duration`.
pub(crate) async fn hit<D: Deployment>(
    deployment: &D,
    rng: &mut SeededRng,
    victim: D::Key,
    duration: Duration,
) {
    let world = deployment.world();
    match rng.below(6) {
        0 => {
            world.count_fault("pause");
            deployment.pause(victim);
        }
        1 | 2 => {
            world.count_fault("isolate");
            disturb(deployment, victim);
            deployment.on_host(victim, Host::isolate);
        }
        3 => return partition(deployment, rng, duration).await,
        _ => {
            crash(deployment, rng, victim);
            world.sleep(duration).await;
            return deployment.revive(victim);
        }
    }
    world.sleep(duration).await;
    deployment.heal(victim);
}

/// Ends a process without any warning.
pub(crate) fn crash<D: Deployment>(deployment: &D, rng: &mut SeededRng, victim: D::Key) {
    let (name, fault): (_, fn(&Host)) =
        if rng.chance(1, 2) { ("crash", Host::crash) } else { ("power_loss", Host::power_loss) };
    deployment.world().count_fault(name);
    deployment.note_mishap();
    deployment.on_host(victim, fault);
}

/// Kills a process several times, and restarts it at once. Some of its runs end during the start. Returns at the last restart.
pub(crate) async fn crash_loop<D: Deployment>(deployment: &D, rng: &mut SeededRng, victim: D::Key) {
    let world = deployment.world();
    world.count_fault("crash_loop");
    for _ in 0..2 + rng.below(6) {
        world.sleep(Duration::from_millis(1 + (rng.below(4_000) >> rng.below(8)))).await;
        deployment.note_mishap();
        deployment.on_host(victim, Host::crash);
        deployment.revive(victim);
    }
}

/// Splits the computers in two. At times, some links between the sides stay.
async fn partition<D: Deployment>(deployment: &D, rng: &mut SeededRng, duration: Duration) {
    deployment.world().count_fault("partition");
    let all = deployment.desired();
    let is_partial = rng.chance(1, 3);
    let (left, right): (Vec<_>, Vec<_>) = all.iter().copied().partition(|_| rng.chance(1, 2));
    for (one, other) in left.iter().flat_map(|one| right.iter().map(move |other| (*one, *other))) {
        if !is_partial || rng.chance(1, 2) {
            deployment.on_host(one, |one| deployment.on_host(other, |other| one.partition(other)));
            disturb(deployment, one);
            disturb(deployment, other);
        }
    }
    deployment.world().sleep(duration).await;
    for key in all {
        deployment.heal(key);
    }
}

fn disturb<D: Deployment>(deployment: &D, key: D::Key) {
    if let Some(mut computer) = deployment.computer(key) {
        computer.disturb();
    }
}
