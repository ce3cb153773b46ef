//! The rule by which a replica becomes a member. It is a pure function of the reports.
//!
//! 1. A replica that reaches a member founds nothing. It takes its seat if it has one, and otherwise waits for the leader.
//! 2. Once enough new replicas are present, the one with the lowest address proposes a founding. Each seat durably promises
//!    itself to at most one.
//! 3. A seat that sees the promises of all seats is a member. From then on the first step completes the founding.
//! 4. A seat takes its promise back when another seat proves that it will never promise. Then nobody is a member yet.
//!
//! A founder may vanish before it has promised. So after some patience, a seat also takes its promise back if most seats are no
//! members and enough replicas are present for a new founding. The missing seats alone can never serve.

use super::report::{Founding, List, Report, Seat, Standing};
use crate::server::ReplicaError;
use crate::types::{ClusterId, ServerId};

/// What a replica does next.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Step {
    Wait(Awaited),
    /// Propose a founding with these seats, and promise itself to it.
    Propose(Vec<Seat>),
    Promise(Founding),
    Release,
    /// Become a member, as this seat of the founding.
    Found(Founding, ServerId),
    /// Become a member with this id, beside those of the list.
    Join(ClusterId, ServerId, List),
}

/// What a replica waits for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Awaited {
    /// An ensemble, because it must not found one.
    Ensemble,
    /// An id from the leader.
    Admission,
    /// More new replicas. The field is how many are present.
    Founders(usize),
    /// The promises of other founders.
    Promises,
}

/// Returns an error if the answers of other processes show that `own` must not start.
pub(super) fn check(own: &Report, others: &[Report]) -> Result<(), ReplicaError> {
    if let Some(twin) = others.iter().find(|other| other.seat.disk == own.seat.disk) {
        return Err(ReplicaError::Copied(twin.seat.address.clone()));
    }
    if others.iter().any(|other| other.seat.address == own.seat.address) {
        return Err(ReplicaError::AddressInUse(own.seat.address.clone()));
    }
    let Some(membership) = own.membership() else { return Ok(()) };
    let mut doors = others.iter().filter_map(|other| other.member_of(membership.cluster)?.door.as_ref());
    if doors.any(|door| door.is_closed_to(membership.server)) {
        return Err(ReplicaError::Removed(membership.server));
    }
    Ok(())
}

/// Decides the next step of a replica that is no member. `others` are the answers of one round.
pub(super) fn decide(own: &Report, others: &[Report], is_patient: bool) -> Result<Step, ReplicaError> {
    if let Some(step) = beside_members(own, others)? {
        return Ok(step);
    }
    let founders: Vec<_> = others.iter().filter(|other| other.may_found && other.is_checked).collect();
    if let Standing::Promised(founding) = &own.standing {
        let can_start_again = !is_patient && founders.len() + 1 >= own.voters;
        return Ok(continue_founding(own, founding, others, can_start_again));
    }
    if !own.may_found {
        return Ok(Step::Wait(Awaited::Ensemble));
    }
    if let Some(other) = others.iter().find(|other| other.may_found && other.voters != own.voters) {
        let address = other.seat.address.clone();
        return Err(ReplicaError::VotersDiffer { own: own.voters, other: other.voters, address });
    }
    let proposals = || {
        others.iter().filter_map(|other| match &other.standing {
            Standing::Promised(founding) => Some(founding),
            _ => None,
        })
    };
    if let Some(founding) =
        proposals().find(|founding| founding.seats.iter().any(|seat| is_same(seat, &own.seat)))
    {
        return Ok(Step::Promise(founding.clone()));
    }
    let mut seats: Vec<_> =
        founders.iter().map(|other| other.seat.clone()).chain([own.seat.clone()]).collect();
    seats.sort_by(|one, other| one.address.cmp(&other.address));
    seats.dedup_by(|one, other| one.address == other.address);
    if seats.len() < own.voters {
        return Ok(Step::Wait(Awaited::Founders(seats.len())));
    }
    if proposals().next().is_some() || seats.first() != Some(&own.seat) {
        return Ok(Step::Wait(Awaited::Promises));
    }
    seats.truncate(own.voters);
    Ok(Step::Propose(seats))
}

/// Decides the step of a replica that has reached members. Returns `None` if it has reached none.
fn beside_members(own: &Report, others: &[Report]) -> Result<Option<Step>, ReplicaError> {
    let members = || others.iter().filter_map(|other| Some((&other.seat.address, other.membership()?)));
    let Some((address, first)) = members().next() else { return Ok(None) };
    if let Some((other, _)) = members().find(|(_, other)| other.cluster != first.cluster) {
        return Err(ReplicaError::TwoEnsembles { one: address.clone(), other: other.clone() });
    }
    let promised = match &own.standing {
        Standing::Promised(founding) if founding.cluster == first.cluster => Some(founding),
        _ => None,
    };
    if let Some(founding) = promised.or_else(|| members().find_map(|(_, member)| member.founding.as_ref()))
        && let Some(server) = founding.id_of(own.seat.disk)
    {
        return Ok(Some(Step::Found(founding.clone(), server)));
    }
    let admission = members().find_map(|(_, member)| {
        let (_, server) = member.door.as_ref()?.admitted.iter().find(|(disk, _)| *disk == own.seat.disk)?;
        Some(Step::Join(member.cluster, *server, member.list.clone()?.1))
    });
    Ok(Some(admission.unwrap_or(Step::Wait(Awaited::Admission))))
}

fn continue_founding(own: &Report, founding: &Founding, others: &[Report], can_start_again: bool) -> Step {
    let (mut promised, mut accounted) = (0, 0);
    for seat in &founding.seats {
        let present = || others.iter().chain([own]);
        let Some(report) = present().find(|report| report.seat.disk == seat.disk) else {
            // Another directory at its address shows that it was wiped.
            accounted += usize::from(present().any(|report| report.seat.address == seat.address));
            continue;
        };
        match &report.standing {
            Standing::Promised(same) if same == founding => promised += 1,
            Standing::New if report.seat.attempt == seat.attempt => {}
            _ => return Step::Release,
        }
        accounted += 1;
    }
    match founding.id_of(own.seat.disk) {
        Some(server) if promised == founding.seats.len() => Step::Found(founding.clone(), server),
        _ if can_start_again && accounted > founding.seats.len() / 2 => Step::Release,
        _ => Step::Wait(Awaited::Promises),
    }
}

/// Returns whether two seats are the same. The address may have changed.
const fn is_same(one: &Seat, other: &Seat) -> bool {
    one.disk == other.disk && one.attempt == other.attempt
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::super::report::Membership;
    use super::*;
    use crate::types::SeededRng;

    fn new_replica(disk: u64, place: usize) -> Report {
        let seat = Seat { disk, attempt: 0, address: format!("app-{place}:1") };
        let (standing, knows) = (Standing::New, BTreeSet::new());
        Report { run: disk, seat, voters: 3, may_found: true, is_checked: true, standing, knows }
    }

    fn take(step: Step, own: &mut Report, rng: &mut SeededRng) {
        own.standing = match step {
            Step::Wait(_) | Step::Join(..) => return,
            Step::Propose(seats) => {
                Standing::Promised(Founding { cluster: ClusterId::new(rng.next_u64()), seats })
            }
            Step::Promise(founding) => Standing::Promised(founding),
            Step::Release => {
                own.seat.attempt += 1;
                Standing::New
            }
            Step::Found(founding, server) => {
                let (cluster, founding) = (founding.cluster, Some(founding));
                Standing::Member(Membership {
                    cluster,
                    server,
                    founding,
                    is_leaving: false,
                    list: None,
                    door: None,
                })
            }
        };
    }

    /// Five replicas see random parts of the others' recent past, and lose their patience at random. Then they see everything.
    #[test]
    fn five_replicas_found_one_ensemble_of_three_whatever_they_see() {
        for seed in 0..3_000 {
            let mut rng = SeededRng::seed_from_u64(seed);
            let mut replicas: Vec<_> = (0..5).map(|place| new_replica(place as u64, place)).collect();
            let mut earlier = replicas.clone();
            for turn in 0..200 {
                let (own, is_calm) = (rng.below(5) as usize, turn >= 60);
                if replicas[own].membership().is_some() {
                    continue;
                }
                let seen = |other: usize| match rng.below(3) {
                    _ if other == own => None,
                    0 if !is_calm => None,
                    1 if !is_calm => Some(earlier[other].clone()),
                    _ => Some(replicas[other].clone()),
                };
                let others: Vec<_> = (0..5).filter_map(seen).collect();
                let step = decide(&replicas[own], &others, true).unwrap();
                earlier[own] = replicas[own].clone();
                take(step, &mut replicas[own], &mut rng);
            }
            let members: Vec<_> = replicas.iter().filter_map(Report::membership).collect();
            assert!(members.iter().all(|member| member.cluster == members[0].cluster), "seed {seed}");
            assert_eq!(
                members.iter().map(|member| member.server.number()).sum::<u64>(),
                1 + 2 + 3,
                "seed {seed}"
            );
        }
    }

    #[test]
    fn founding_starts_again_only_if_most_of_its_seats_are_accounted_for() {
        let seats = (0..3).map(|place| new_replica(place as u64, place).seat).collect();
        let standing = Standing::Promised(Founding { cluster: ClusterId::new(9), seats });
        let own = Report { standing, ..new_replica(0, 0) };
        let (strangers, wiped) =
            ([new_replica(7, 7), new_replica(8, 8)], [new_replica(7, 1), new_replica(8, 8)]);
        assert_eq!(decide(&own, &strangers, false), Ok(Step::Wait(Awaited::Promises)));
        assert_eq!(decide(&own, &wiped, true), Ok(Step::Wait(Awaited::Promises)));
        assert_eq!(decide(&own, &wiped, false), Ok(Step::Release));
    }
}
