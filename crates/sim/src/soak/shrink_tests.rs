use super::*;
use crate::checks::{Cluster, Invariant, ServerEvent, ServerEventKind};
use crate::{FaultKind, KeptEvents, Mode, Swarm, SwarmReport};

fn violated(invariant: &'static str) -> Failure {
    Failure::Violated { at: Time::from_millis(9_000), invariant, what: "S1: planted".to_owned() }
}

fn has(case: &Case, fault: Fault) -> bool {
    case.plan.faults.iter().any(|(_, other)| *other == fault)
}

const ONE: ServerId = ServerId::new(1);
const TWO: ServerId = ServerId::new(2);

/// Returns a case with many faults and settings that are irrelevant to the failures in these tests.
fn crowded() -> Case {
    let mut case = (0..)
        .map(|seed| Swarm::default().case(seed))
        .find(|case| case.config.voters == 7 && case.clients == 4 && case.plan.faults.len() > 100);
    let case = case.as_mut().unwrap();
    case.plan.faults.push((Time::from_millis(3_000), Fault::Hold(ONE, TWO)));
    case.plan.faults.push((Time::from_millis(4_000), Fault::PowerLossOfAll));
    case.plan.faults.sort_by_key(|(at, _)| *at);
    case.clone()
}

#[test]
fn everything_that_the_failure_does_not_need_is_removed() {
    let needed = |case: &Case| {
        let fails = case.config.voters >= 2
            && case.clients >= 1
            && case.config.limits.log_window == 3
            && case.workload.steps >= 5
            && has(case, Fault::Hold(ONE, TWO))
            && has(case, Fault::PowerLossOfAll);
        fails.then(|| violated("Planted"))
    };
    let mut case = crowded();
    case.config.limits.log_window = 3;
    let shrunk = Shrink::default().shrink(&case, &violated("Planted"), needed, || false);
    assert!(shrunk.complete, "shrinking gave up after {} attempts", shrunk.attempts);
    let small = &shrunk.case;
    let mut config = WorldConfig { voters: 2, ..WorldConfig::default() };
    config.limits.log_window = 3;
    assert_eq!((&small.config, small.clients, small.idle), (&config, 1, Duration::ZERO));
    assert_eq!(small.workload.steps, 8);
    assert_eq!(small.plan.faults.len(), 2, "{small}");
    assert_eq!(small.plan.links, LinkFaults::default());
    assert_eq!(small.to_string().parse(), Ok(small.clone()));
}

#[test]
fn case_with_another_failure_is_rejected() {
    let run = |case: &Case| Some(violated(if case.config.voters < 5 { "Other" } else { "Planted" }));
    let shrunk = Shrink::default().shrink(&crowded(), &violated("Planted"), run, || false);
    assert_eq!(shrunk.case.config.voters, 5);
    assert!(is_same(&shrunk.failure, &violated("Planted")));
    assert!(shrunk.case.plan.faults.is_empty());
}

#[test]
fn shrinking_stops_on_request_and_after_its_attempts() {
    let mut runs = 0;
    let never = |_: &Case| {
        runs += 1;
        None
    };
    let shrink = Shrink { attempts: 7, ..Shrink::default() };
    let shrunk = shrink.shrink(&crowded(), &violated("Planted"), never, || false);
    assert_eq!((shrunk.attempts, shrunk.complete, runs), (7, false, 7));
    let shrunk = shrink.shrink(
        &crowded(),
        &violated("Planted"),
        |_| panic!("no case may run after the request to stop"),
        || true,
    );
    assert_eq!((shrunk.attempts, shrunk.complete), (0, false));
}

#[test]
fn damaged_servers_stay_a_minority_when_servers_are_removed() {
    for seed in 0..200 {
        let case = Swarm::default().case(seed);
        for voters in 1..case.config.voters {
            let small = with_servers(&case, voters, 0);
            let majority = usize::try_from(voters / 2 + 1).unwrap();
            assert!(small.plan.victims.len() < majority);
            assert_eq!(small.final_faults.core.len(), majority, "seed {seed}: {small}");
            assert!(small.final_faults.core.iter().all(|server| !small.plan.victims.contains(server)));
            assert_eq!(small.to_string().parse(), Ok(small));
        }
    }
}

#[test]
fn final_faults_are_reduced_and_name_only_existing_servers() {
    for seed in 0..200 {
        let case = Swarm::new(Mode::Liveness).case(seed);
        for voters in 1..case.config.voters {
            let small = with_servers(&case, voters, 0);
            assert_eq!(small.to_string().parse(), Ok(small));
        }
    }
    let is_needed = |case: &Case| case.final_faults.outages.iter().any(|(server, _)| *server == TWO);
    let case = (0..)
        .map(|seed| Swarm::new(Mode::Liveness).case(seed))
        .find(|case| is_needed(case) && case.final_faults.outages.len() > 2);
    let run = |case: &Case| is_needed(case).then(|| violated("StableLeader"));
    let shrunk = Shrink::default().shrink(&case.unwrap(), &violated("StableLeader"), run, || false);
    assert_eq!(shrunk.case.final_faults.outages.len(), 1, "{}", shrunk.case);
    assert_eq!(shrunk.case.mode, Mode::Liveness);
}

/// A deliberately false invariant: nothing may be committed once server 2 has been down.
#[derive(Default)]
struct Planted {
    was_down: bool,
    committed: quorate::types::Zxid,
}

impl Invariant for Planted {
    fn name(&self) -> &'static str {
        "Planted"
    }

    fn handles(&self, kind: ServerEventKind) -> bool {
        matches!(kind, ServerEventKind::Down | ServerEventKind::Status)
    }

    fn after(
        &mut self,
        server: ServerId,
        event: &ServerEvent<'_>,
        _cluster: &mut Cluster,
    ) -> Result<(), String> {
        match event {
            ServerEvent::Down if server == TWO => self.was_down = true,
            ServerEvent::Status(status) if status.committed > self.committed => {
                self.committed = status.committed;
                if self.was_down {
                    return Err(format!("{} was committed after S2 was down", status.committed));
                }
            }
            _ => {}
        }
        Ok(())
    }
}

fn planted(case: &Case) -> SwarmReport {
    case.run_watched(KeptEvents::Nothing, |world| {
        world.inner().checker().add_invariant(Box::<Planted>::default())
    })
}

#[test]
fn violation_of_a_planted_invariant_shrinks_to_the_single_fault_that_causes_it() {
    use FaultKind::{Bounce, Crash, Disconnect, Hold, Loss, Partition, Pause};
    let kinds = vec![Bounce, Crash, Disconnect, Hold, Loss, Partition, Pause];
    let swarm = Swarm { kinds, fault_duration: Duration::from_secs(3), ..Swarm::default() };
    let (case, failure) = (0..)
        .map(|seed| swarm.case(seed))
        .filter(|case| case.config.voters >= 3 && case.plan.faults.len() >= 10)
        .find_map(|case| planted(&case).failure.map(|failure| (case, failure)))
        .unwrap();
    let shrunk = Shrink::default().shrink(&case, &failure, |case| planted(case).failure, || false);
    assert!(shrunk.complete, "shrinking gave up after {} attempts", shrunk.attempts);
    let small = &shrunk.case;
    assert_eq!(small.config.voters, 2, "{small}");
    assert_eq!(small.clients, 0, "every run ends with a write, so no client is needed: {small}");
    let [(_, Fault::Crash(TWO) | Fault::Bounce(TWO) | Fault::Configure(TWO, _))] = small.plan.faults[..]
    else {
        panic!("{small}")
    };
    // The case still reproduces the failure after it is printed and parsed.
    let again: Case = small.to_string().parse().unwrap();
    assert_eq!(planted(&again).failure, Some(shrunk.failure));
}
