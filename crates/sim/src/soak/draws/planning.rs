//! Edits of a plan that maintenance and operators' mistakes share.

use std::time::Duration;

use quorate::types::{SeededRng, ServerId, Time};

use crate::{Fault, Plan, Topology};

/// Adds a fault that stops the server, and a restart soon after it.
pub(super) fn push_with_restart(
    rng: &mut SeededRng,
    plan: &mut Plan,
    fault: Fault,
    server: ServerId,
    at: Time,
) {
    let pause = Duration::from_millis(rng.below(2) * rng.below(1_000));
    plan.faults.extend([(at, fault), (at + pause, Fault::Restart(server))]);
}

/// Removes all planned disk bit flips and wipes. While directories are missing or outdated, it is not known in advance which
/// servers may safely lose their data.
pub(super) fn remove_disk_damage(plan: &mut Plan) {
    plan.faults.retain(|(_, fault)| !matches!(fault, Fault::BitFlip(_) | Fault::WipeDisk(_)));
    plan.victims.clear();
}

pub(super) fn finish(plan: &mut Plan, until: Time) {
    plan.faults.retain(|(at, _)| *at <= until);
    plan.faults.sort_by_key(|(at, _)| *at);
}

pub(super) fn servers(topology: &Topology) -> Vec<ServerId> {
    topology.voters.iter().chain(&topology.observers).copied().collect()
}

pub(super) fn rotate(rng: &mut SeededRng, servers: &mut [ServerId]) {
    let first = usize::try_from(rng.below(servers.len() as u64)).unwrap_or(0);
    servers.rotate_left(first);
}
