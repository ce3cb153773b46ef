use quorate::types::Epoch;

use super::*;

/// Creates a worker that uses `rng`.
fn worker(world: &World, rng: SeededRng) -> Worker {
    Worker {
        options: Workload::default(),
        weak: world.weak(),
        process: world.process(),
        checker: world.inner().checker().clone(),
        oracle: world.inner().oracle.clone(),
        registers: Registers::default(),
        rng,
        seen: Arc::default(),
        until: Time::ZERO,
    }
}

/// Returns the outcome of a world in which `action` runs with a worker.
fn outcome_of(rng: SeededRng, action: impl AsyncFnOnce(&World, Worker)) -> Result<(), Failure> {
    let world = World::new(11);
    let worker = worker(&world, rng);
    let ran = world.run(action(&world, worker));
    world.end();
    ran
}

#[track_caller]
fn expect_violation(outcome: Result<(), Failure>, expected: &str) {
    match outcome {
        Err(Failure::Violated { invariant, .. }) => assert_eq!(invariant, expected),
        other => panic!("expected a violation of {expected}, got {other:?}"),
    }
}

/// Returns the outcome when another client runs `meddle` on a node that only the worker may write. If `meddle` sets the
/// node's data, the worker concludes that a write was executed twice. If it deletes the node, the worker concludes that
/// a write was lost.
fn outcome_after(meddle: impl AsyncFn(&Client)) -> Result<(), Failure> {
    outcome_of(SeededRng::seed_from_u64(11), async |world, mut worker| {
        let client = worker.process.client();
        let other = world.client();
        client.create("/own", "").await.unwrap();
        let mut state = ClientState { version: Some(0), ..ClientState::default() };
        worker.conditional(&client, "/own", &mut state).await.unwrap();
        assert_eq!(state.version, Some(1));
        meddle(&other).await;
        worker.conditional(&client, "/own", &mut state).await.unwrap();
    })
}

#[test]
fn duplicated_or_lost_write_is_reported() {
    assert_eq!(outcome_after(async |_| {}), Ok(()));
    let set = outcome_after(async |other| {
        other.set("/own", "").await.unwrap();
    });
    expect_violation(set, "ExactlyOnce");
    let deleted = outcome_after(async |other| other.delete("/own").await.unwrap());
    expect_violation(deleted, "ExactlyOnce");
}

#[test]
fn stale_linearizable_read_is_reported() {
    for by_sync in [true, false] {
        let drawn = |rng: &SeededRng| rng.clone().chance(1, 2) == by_sync;
        let rng = (0..).map(SeededRng::seed_from_u64).find(drawn).unwrap();
        let outcome_after = |seen: Option<Zxid>| {
            outcome_of(rng.clone(), async |world, mut worker| {
                let client = worker.process.client();
                let other = world.client();
                other.create("/a", "").await.unwrap();
                worker.seen = Arc::new(Mutex::new(seen.unwrap_or(other.last_seen())));
                worker.linearizable(&client).await.unwrap();
            })
        };
        assert_eq!(outcome_after(None), Ok(()));
        let far = Zxid::new(Epoch::new(1_000), 1);
        expect_violation(outcome_after(Some(far)), "Linearizable");
    }
}

#[test]
fn condition_with_an_unexpected_outcome_is_reported() {
    let outcome = |is_meddled: bool| {
        outcome_of(SeededRng::seed_from_u64(11), async |world, mut worker| {
            let client = worker.process.client();
            let mut node = OwnNode::default();
            client.create("/own", "").await.unwrap();
            for _ in 0..30 {
                worker.change_own_node(&client, "/own", &mut node).await.unwrap();
                if is_meddled {
                    client.put("/own/child", "").await.unwrap();
                }
            }
            assert!(
                world.hits(CoveragePoint::ConditionFails) > 0
                    && world.hits(CoveragePoint::ConditionHolds) > 0
            );
        })
    };
    assert_eq!(outcome(false), Ok(()));
    expect_violation(outcome(true), "ConditionsHold");
}
