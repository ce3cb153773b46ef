use std::collections::BTreeSet;

use quorate::consensus::Role;
use quorate::peer::Request;

use crate::event::{Event, Operation};
use crate::invariants::Invariant;
use crate::message::Kind;
use crate::setup::{Setup, Subject};
use crate::step::Step;
use crate::world::World;
use crate::{healing, run, shrink};

#[test]
fn fixed_schedules_pass_and_reach_every_phase() {
    let mut seen = BTreeSet::new();
    for seed in 0..100 {
        let run::Outcome { world, verdict, .. } = run::explore(World::new(Setup::draw(seed), None));
        assert_eq!(verdict, Ok(()), "seed {seed}; `schedules shrink {seed}` shows the cause");
        seen.extend(world.events.iter().map(|(event, _)| (world.setup.subject, *event)));
    }
    let mut expected = vec![Event::Serving(Role::Observing), Event::ChangeCompleted, Event::TornBatch];
    expected.extend(Kind::PHASES.map(Event::Received));
    expected.extend(Operation::PHASES.map(Event::Durable));
    for event in expected {
        assert!(seen.contains(&(Subject::Consensus, event)), "no schedule of `Consensus` has {event:?}");
        assert!(seen.contains(&(Subject::Peer, event)), "no schedule of `Peer` has {event:?}");
    }
    for event in
        [Event::Expired, Event::RetryRecognised, Event::WatchFired].into_iter().chain(Event::OF_SETTINGS)
    {
        assert!(seen.contains(&(Subject::Peer, event)), "no schedule of `Peer` has {event:?}");
    }
}

#[test]
fn seed_and_recorded_steps_both_replay_a_run_exactly() {
    for seed in 0..2 {
        let world = || World::new(Setup::draw(seed), Some(String::new()));
        let first = run::explore(world());
        assert!(first.world.transcript == run::explore(world()).world.transcript);
        assert!(first.world.transcript == run::replay(world(), &first.schedule).world.transcript);
    }
}

#[test]
fn shrinker_keeps_only_the_step_that_fails() {
    let setup = Setup::draw(0);
    let mut schedule = run::explore(World::new(setup.clone(), None)).schedule;
    // That server does not exist, so the world panics.
    let culprit = Step::Start(setup.servers);
    schedule.insert(100, culprit.clone());
    assert_eq!(shrink::shrink(&setup, schedule, Invariant::NoPanic), [culprit]);
}

#[test]
fn healing_notices_a_request_without_a_response() {
    let mut world = run::replay(World::new(Setup::draw(1), None), &[]).world;
    world.apply(Step::Send { client: 0, request: Request::Heartbeat.into() }).expect("nothing is checked");
    world.clients.take_input(0, 0).expect("the client is connected");
    let verdict = healing::heal(&mut world).map_err(|violation| violation.invariant);
    assert_eq!(verdict, Err(Invariant::RequestsAnswered));
}
