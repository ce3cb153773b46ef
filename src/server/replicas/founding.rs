//! The rule by which a replica becomes a member. It is a pure function of the reports.
//!
//! 1. A replica that reaches a member founds nothing. It takes its seat if it has promised itself to that member's
//!    founding, and otherwise waits for the leader.
//! 2. Once enough new replicas are present, the one with the lowest address proposes a founding. Each seat durably promises
//!    itself to at most one.
//! 3. A seat that sees the promises of all seats is a member. The other seats then become members by rule 1.
//! 4. A seat takes its promise back when another seat proves that it will never promise. Then nobody is a member yet.
//!
//! A founder may vanish before it has promised. So after some patience, a seat also takes its promise back if most seats are no
//! members and enough replicas are present for a new founding. A promise that was taken back is never kept later. So the
//! missing seats, even if they are members, can never serve. They stop when they learn that, and the others ignore them.

use super::report::{Founding, List, Membership, Report, Seat, Standing};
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
    if is_abandoned(membership, own, others) {
        return Err(ReplicaError::Abandoned);
    }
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
    let members = || {
        let all = others.iter().filter_map(|other| Some((&other.seat.address, other.membership()?)));
        all.filter(|(_, member)| !is_abandoned(member, own, others))
    };
    let Some((address, first)) = members().next() else { return Ok(None) };
    if let Some((other, _)) = members().find(|(_, other)| other.cluster != first.cluster) {
        return Err(ReplicaError::TwoEnsembles { one: address.clone(), other: other.clone() });
    }
    if let Standing::Promised(founding) = &own.standing
        && let Some(server) = founding.id_of(own.seat.disk).filter(|_| founding.cluster == first.cluster)
    {
        return Ok(Some(Step::Found(founding.clone(), server)));
    }
    let admission = members().find_map(|(_, member)| {
        let (_, server) = member.door.as_ref()?.admitted.iter().find(|(disk, _)| *disk == own.seat.disk)?;
        Some(Step::Join(member.cluster, *server, member.list.clone()?.1))
    });
    Ok(Some(admission.unwrap_or(Step::Wait(Awaited::Admission))))
}

/// Returns whether so many founders of this member's ensemble have turned away that it has never had a quorum, and never will.
fn is_abandoned(member: &Membership, own: &Report, others: &[Report]) -> bool {
    let has_turned_away = |seat: &&Seat| {
        others.iter().chain([own]).filter(|report| report.seat.disk == seat.disk).any(|report| {
            report.seat.attempt > seat.attempt
                || report.membership().is_some_and(|other| other.cluster != member.cluster)
        })
    };
    let seats = member.founding.as_ref().map_or(&[][..], |founding| &founding.seats);
    !seats.is_empty() && 2 * seats.iter().filter(has_turned_away).count() >= seats.len()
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
                Standing::Member(Membership::new(founding.cluster, server, Some(founding)))
            }
        };
    }

    /// The replicas see random parts of the others' recent past. Then they see everything.
    fn found_at_random(seed: u64, count: usize, may_lose_patience: bool) -> Vec<Report> {
        let mut rng = SeededRng::seed_from_u64(seed);
        let mut replicas: Vec<_> = (0..count).map(|place| new_replica(place as u64, place)).collect();
        let mut earlier = replicas.clone();
        for turn in 0..300 {
            let (own, is_calm) = (rng.below(count as u64) as usize, turn >= 150);
            let seen = |other: usize| match rng.below(3) {
                _ if other == own => None,
                0 if !is_calm => None,
                1 if !is_calm => Some(earlier[other].clone()),
                _ => Some(replicas[other].clone()),
            };
            let others: Vec<_> = (0..count).filter_map(seen).collect();
            let is_patient = is_calm || !may_lose_patience || rng.chance(3, 4);
            if let (None, Ok(step)) =
                (replicas[own].membership(), decide(&replicas[own], &others, is_patient))
            {
                earlier[own] = replicas[own].clone();
                take(step, &mut replicas[own], &mut rng);
            }
        }
        replicas
    }

    #[test]
    fn five_patient_replicas_found_one_ensemble_of_three() {
        for seed in 0..500 {
            let replicas = found_at_random(seed, 5, false);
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
    fn four_impatient_replicas_end_with_at_most_one_quorum_and_all_other_members_stop() {
        let mut abandoned = 0;
        for seed in 0..2_000 {
            let replicas = found_at_random(seed, 4, true);
            let stays = |own: &&Report| {
                let others: Vec<_> = replicas.iter().filter(|other| other != own).cloned().collect();
                check(own, &others).inspect_err(|_| abandoned += 1).is_ok()
            };
            let members: Vec<_> = replicas.iter().filter(stays).filter_map(Report::membership).collect();
            assert!(
                members.len() != 1 && members.iter().all(|member| member.cluster == members[0].cluster),
                "seed {seed}"
            );
        }
        assert!(abandoned > 0, "no seed has abandoned a member");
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
