//! No check passes in silence.

use std::panic::catch_unwind;
use std::time::Duration;

use quorate::service::BoxError;
use quorate::{Client, SeededRng, Time};
use quorate_sim::{Failure, FaultKind, Plan, Sweep, Topology, World, WorldConfig, check};

fn run(config: WorldConfig, test: impl AsyncFnOnce(&World)) -> Result<(), Failure> {
    let world = World::with(1, config);
    let result = world.run(test(&world));
    world.end();
    result
}

#[track_caller]
fn assert_misused<T: std::fmt::Debug>(result: Result<T, Failure>, advice: &str) {
    assert!(matches!(&result, Err(Failure::Misused(what)) if what.contains(advice)), "{result:?}");
}

fn plan(seed: u64, kinds: &[FaultKind]) -> Plan {
    let topology = Topology::of(&WorldConfig::default(), 1);
    Plan::draw(
        &mut SeededRng::seed_from_u64(seed),
        &topology,
        kinds,
        Time::from_millis(1_000),
        Time::from_millis(25_000),
    )
}

#[test]
fn faults_that_can_hit_nothing_are_refused() {
    let empty = WorldConfig::without_servers;
    assert_misused(run(empty(), async |world| world.schedule(&plan(1, FaultKind::ALL))), "`chaos`");
    assert_misused(run(empty(), async |world| drop(world.leader().await)), "`leading_host`");
    assert_misused(run(empty(), async |world| world.chaos(Duration::from_secs(5)).await), "hit nothing");
    assert_misused(
        run(WorldConfig::default(), async |world| world.chaos(Duration::ZERO).await),
        "hit nothing",
    );
    assert_misused(Sweep { config: empty(), ..Sweep::default() }.run(async |_| ()), "`chaos`");
}

#[test]
fn plan_expires_a_session_with_the_default_timeout() {
    let plan = (0..)
        .map(|seed| plan(seed, &[FaultKind::ExpireSession]))
        .find(|plan| !plan.faults.is_empty())
        .unwrap();
    let test = async |world: &World| {
        let client = world.client();
        world.schedule(&plan);
        world.sleep(Duration::from_secs(25)).await;
        world.heal(&[]);
        assert!(client.sync().await.is_err());
    };
    run(WorldConfig::default(), test).unwrap();
}

#[test]
fn statement_must_hold_in_one_seed() {
    let test = async |world: World| world.sometimes("the seed is 2", world.seed() == 2);
    check(0..4, test);
    let panic = catch_unwind(|| check(0..2, test)).unwrap_err();
    assert!(panic.downcast_ref::<String>().unwrap().contains("the seed is 2"));
    assert_misused(run(WorldConfig::default(), async |world| world.sometimes("anything", true)), "`check`");
}

#[test]
fn chaos_strikes_at_calls_and_expires_sessions_but_spares_an_idle_client() {
    check(0..5, async |world: World| {
        let idle = world.client();
        let session = idle.connected().await.unwrap();
        let host = world.host("app", async |_| {
            let client = Client::connect("quorum:2181").await?;
            while client.put("/alive", "").await.is_ok() {
                tokio::time::sleep(Duration::from_millis(200)).await;
            }
            Ok::<_, BoxError>(())
        });
        world.chaos(Duration::from_secs(10)).await;
        world.sometimes("a session expires", !host.is_running());
        world.sometimes("a fault meets a call", world.counters().faults.contains_key("chaos_at_call"));
        assert_eq!(idle.connected().await, Ok(session));
        assert!(world.servers().iter().all(|server| server.status().unwrap().serving));
    });
}

#[tokio::test]
async fn world_in_a_tokio_test_has_working_channels_and_refuses_hosts() {
    check(0..1, async |world: World| {
        let (sender, mut receiver) = tokio::sync::mpsc::channel(1);
        world.spawn(async move { while sender.send(()).await.is_ok() {} });
        for _ in 0..300 {
            receiver.recv().await.unwrap();
        }
    });
    let with_host =
        async |world: &World| world.worker("app", async |client| client.close().await).exited().await;
    assert_misused(run(WorldConfig::default(), with_host), "#[test]");
}
