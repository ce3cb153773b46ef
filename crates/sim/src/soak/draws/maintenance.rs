//! Maintenance of a running ensemble by its operators: they change the set of voters, start servers whose directories
//! are not mounted, restore older copies of directories, and make other [`mistakes`].

use std::time::Duration;

use quorate::storage::RecoveryPolicy;
use quorate::types::{SeededRng, ServerId, Time};

use super::mistakes;
use super::planning::{finish, push_with_restart, remove_disk_damage, rotate, servers};
use crate::{Case, Fault, Mode, Plan, Topology};

/// Decides at random whether to add maintenance to `case`, and which kind. Only cases in [`Mode::Safety`] get any.
pub(crate) fn draw(rng: &mut SeededRng, topology: &Topology, case: &mut Case) {
    if case.mode != Mode::Safety {
        return;
    }
    let until = case.until;
    if topology.voters.len() > 2 && rng.chance(1, 4) {
        change_voters(rng, topology, &mut case.plan, until);
        // It is not known in advance which servers will vote at the end. So all are healed, to be sure of a quorum.
        case.final_faults.core = servers(topology);
    } else if rng.chance(1, 8) {
        unmount_directories(rng, topology, &mut case.plan, until);
    } else if rng.chance(1, 10) {
        mistakes::calm_down(rng, &mut case.plan);
        restore_directories(rng, topology, &mut case.plan, until);
        // As in the server program, damaged data is not repaired automatically, but left to an operator.
        case.config.files.recovery = RecoveryPolicy::Strict;
        // If a majority restarts from old copies, it can start a second history that reuses the zxids of the first. Servers
        // detect the divergence only by comparing their states. An epoch must last long enough for this comparison, so the
        // zxid counter must not roll over early.
        case.config.limits.last_counter = u32::MAX;
        case.final_faults.core = servers(topology);
    } else if servers(topology).len() == 1 && rng.chance(1, 2) {
        case.plan.faults.insert(0, (Time::ZERO, Fault::Standalone(ServerId::new(1))));
    } else if rng.chance(1, 3) {
        mistakes::draw(rng, topology, case);
    }
}

/// Changes the voters a few times. Operators either request the change, or restart one server after the other with a
/// new configuration, starting with a random server.
fn change_voters(rng: &mut SeededRng, topology: &Topology, plan: &mut Plan, until: Time) {
    let mut servers = servers(topology);
    let mut at = Time::from_millis(1_000 + rng.below(2_000));
    while at < until {
        let mut voters = servers.clone();
        while voters.len() > 2 && rng.chance(2, 5) {
            voters.swap_remove(usize::try_from(rng.below(voters.len() as u64)).unwrap_or(0));
        }
        limit_disk_damage(plan, &voters);
        let bits = voters.iter().fold(0, |bits, voter| bits | 1 << voter.number());
        if rng.chance(1, 2) {
            plan.faults.push((at, Fault::ChangeMembers(bits)));
            at += Duration::from_millis(rng.below(3_000));
            continue;
        }
        let pause = 50 << rng.below(6);
        rotate(rng, &mut servers);
        for server in &servers {
            plan.faults.push((at, Fault::Configure(*server, bits)));
            at += Duration::from_millis(pause + rng.below(pause));
        }
        at += Duration::from_millis(rng.below(2_000));
    }
    finish(plan, until);
}

/// If the plan ends in the middle of a rolling restart with a new list of voters, returns the restarts that are still missing.
pub(crate) fn remaining_restarts(case: &Case) -> impl Iterator<Item = Fault> {
    let newest_first = || {
        case.plan.faults.iter().rev().filter_map(|(_, fault)| match fault {
            Fault::Configure(server, voters) => Some((*server, *voters)),
            _ => None,
        })
    };
    case.final_faults.core.iter().filter_map(move |&server| {
        let (_, voters) = newest_first().next()?;
        let own = newest_first().find(|(configured, _)| *configured == server);
        (own != Some((server, voters))).then_some(Fault::Configure(server, voters))
    })
}

/// Restarts any number of servers with their directories unmounted, and mounts the directories again later.
fn unmount_directories(rng: &mut SeededRng, topology: &Topology, plan: &mut Plan, until: Time) {
    remove_disk_damage(plan);
    let mut servers = servers(topology);
    let mut at = Time::from_millis(500 + rng.below(2_000));
    while at < until {
        rotate(rng, &mut servers);
        let count = 1 + usize::try_from(rng.below(servers.len() as u64)).unwrap_or(0);
        for server in servers.iter().take(count) {
            unmount_temporarily(rng, plan, *server, at);
        }
        at += Duration::from_millis(1_000 + rng.below(4_000));
    }
    finish(plan, until);
}

/// Restores older copies of directories, or empties them, on any number of servers at the same time or one after the
/// other. This can lose more data than a quorum tolerates.
fn restore_directories(rng: &mut SeededRng, topology: &Topology, plan: &mut Plan, until: Time) {
    remove_disk_damage(plan);
    let mut servers = servers(topology);
    let mut at = Time::from_millis(500 + rng.below(1_000));
    while at < until {
        if rng.chance(2, 3) {
            plan.faults.extend(servers.iter().map(|server| (at, Fault::CopyDirectory(*server))));
            at += Duration::from_millis(rng.below(2_000));
        }
        rotate(rng, &mut servers);
        let count = 1 + usize::try_from(rng.below(servers.len() as u64)).unwrap_or(0);
        for server in servers.iter().take(count) {
            // The first damage must be a `RestoreDirectory`, because `exceeds_fault_tolerance` looks only for that fault.
            match rng.below(5) {
                0 if plan.exceeds_fault_tolerance() => unmount_temporarily(rng, plan, *server, at),
                1 if plan.exceeds_fault_tolerance() => {
                    push_with_restart(rng, plan, Fault::WipeDisk(*server), *server, at)
                }
                _ => push_with_restart(rng, plan, Fault::RestoreDirectory(*server), *server, at),
            }
        }
        at += Duration::from_millis(500 + rng.below(3_000));
    }
    finish(plan, until);
}

fn unmount_temporarily(rng: &mut SeededRng, plan: &mut Plan, server: ServerId, at: Time) {
    push_with_restart(rng, plan, Fault::Unmount(server), server, at);
    let back = at + Duration::from_millis(100 + rng.below(4_000));
    push_with_restart(rng, plan, Fault::Mount(server), server, back);
}

/// Removes the planned bit flips and wipes of some disks, so that a majority of `voters` keeps its data.
fn limit_disk_damage(plan: &mut Plan, voters: &[ServerId]) {
    let tolerated = voters.len().saturating_sub(1) / 2;
    let damaged = plan.victims.iter().copied().filter(|victim| voters.contains(victim));
    let spared: Vec<_> = damaged.skip(tolerated).collect();
    plan.victims.retain(|victim| !spared.contains(victim));
    plan.faults.retain(|(_, fault)| {
        !matches!(fault, Fault::BitFlip(server) | Fault::WipeDisk(server) if spared.contains(server))
    });
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Swarm;

    #[test]
    fn some_worlds_lose_disks_while_their_members_change() {
        let has_both = |seed| {
            let faults = Swarm::default().case(seed).plan.faults;
            faults.iter().any(|(_, fault)| matches!(fault, Fault::ChangeMembers(_)))
                && faults.iter().any(|(_, fault)| matches!(fault, Fault::WipeDisk(_)))
        };
        assert!((0..200).any(has_both));
    }

    #[test]
    fn some_worlds_have_missing_or_restored_directories_on_several_servers() {
        let mut most = [0; 3];
        for seed in 0..400 {
            let plan = Swarm::default().case(seed).plan;
            let is_copied = plan.faults.iter().any(|(_, fault)| matches!(fault, Fault::CopyDirectory(_)));
            assert!(
                !is_copied || plan.exceeds_fault_tolerance(),
                "seed {seed} is checked as if a quorum had kept its disks"
            );
            let faults = plan.faults;
            let changed = |is: &dyn Fn(&Fault) -> bool| {
                let servers =
                    faults.iter().filter(|(_, fault)| is(fault)).flat_map(|(_, fault)| fault.servers());
                servers.collect::<std::collections::BTreeSet<_>>().len()
            };
            let counts = [
                changed(&|fault| matches!(fault, Fault::Unmount(_))),
                changed(&|fault| matches!(fault, Fault::Mount(_))),
                changed(&|fault| matches!(fault, Fault::RestoreDirectory(_))),
            ];
            for (most, count) in most.iter_mut().zip(counts) {
                *most = count.max(*most);
            }
        }
        assert!(most.iter().all(|most| *most > 2), "{most:?}");
    }
}
