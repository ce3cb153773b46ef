//! No check passes in silence.

use std::assert_matches;
use std::future::pending;
use std::panic::catch_unwind;
use std::time::Duration;

use quorate::service::BoxError;
use quorate::{Client, SeededRng, Server, Time};
use quorate_sim::{Failure, FaultKind, Plan, Sweep, Topology, World, WorldConfig, check, check_determinism};

use super::child::report_of;

fn run(config: WorldConfig, test: impl AsyncFnOnce(&World)) -> Result<(), Failure> {
    let world = World::with(1, config);
    let result = world.run(test(&world));
    world.end();
    result
}

#[track_caller]
fn assert_misused<T: std::fmt::Debug>(result: Result<T, Failure>, advice: &str) {
    assert_matches!(&result, Err(Failure::Misused(what)) if what.contains(advice));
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

/// Starts one of three servers. `address_of` returns the address of each.
fn start_server(world: &World, id: u64, has_seeds: bool, address_of: fn(u64) -> String) {
    world.host(&format!("s{id}.app"), move |_| async move {
        let builder = Server::builder("data").secret([7; 32]);
        let builder = if has_seeds {
            builder.address(address_of(id)).seeds((1..=3).map(address_of))
        } else {
            builder.members(id, (1..=3).map(|id| (id, address_of(id))))
        };
        let _server = builder.start().await?;
        pending::<Result<(), BoxError>>().await
    });
}

#[test]
fn service_that_never_has_a_quorum_fails_whether_the_test_ends_or_waits() {
    for (has_seeds, waits) in [(true, false), (false, true)] {
        let test = async |world: &World| {
            for id in 1..=3 {
                start_server(world, id, has_seeds, |id| format!("127.0.0.1:710{id}"));
            }
            world.chaos(Duration::from_secs(1)).await;
            if waits {
                world.leading_host().await;
            }
        };
        assert_misused(run(WorldConfig::without_servers(), test), "s3.app has ever served");
    }
}

#[test]
fn quorum_may_be_completed_after_the_chaos() {
    let test = async |world: &World| {
        let start = |id| start_server(world, id, true, |id| format!("s{id}.app:7100"));
        for number in 1..=2 {
            start(number);
        }
        world.chaos(Duration::from_secs(1)).await;
        start(3);
        world.leading_host().await;
    };
    run(WorldConfig::without_servers(), test).unwrap();
}

#[test]
fn code_that_cannot_run_on_a_host_is_reported_with_the_host_and_a_replacement() {
    async fn work(mistake: &str) -> Result<(), BoxError> {
        match mistake {
            "thread" => tokio::task::spawn_blocking(|| ()).await?,
            "socket" => drop(tokio::net::TcpListener::bind("127.0.0.1:0").await?),
            "signal" => tokio::signal::ctrl_c().await?,
            "block" => tokio::task::block_in_place(|| ()),
            "exit" => std::process::exit(0),
            _ => loop {
                tokio::task::yield_now().await;
            },
        }
        Ok(())
    }
    for (mistake, host, advice) in [
        ("thread", "shop has started a thread", "directly instead of with `spawn_blocking`"),
        ("socket", "cannot run on shop", "`quorate_sim::net`"),
        #[cfg(unix)]
        ("signal", "cannot run on shop", "`shutdown_signal`"),
        ("block", "cannot run on shop", "without `block_in_place`"),
        #[cfg(all(target_os = "linux", target_env = "gnu"))]
        ("exit", "shop has called", "return from its `main`"),
        ("loop", "time moving: shop", "a sleep"),
    ] {
        let test = async |world: World| world.worker("shop", move |_| work(mistake)).exited().await;
        let Some(report) = report_of(mistake, || check(0..1, test)) else { continue };
        assert!(report.contains(host) && report.contains(advice), "{report}");
    }
}

#[test]
fn divergence_of_a_worker_points_to_hash_tables() {
    let work = async |client: Client| {
        for number in std::collections::HashSet::<u8>::from_iter(0..20) {
            client.create(format!("/{number}"), "").await?;
        }
        Ok::<_, BoxError>(())
    };
    let test = async |world: World| world.worker("shop", work).exited().await;
    let failure = check_determinism(1, &WorldConfig::default(), test).unwrap_err();
    assert!(failure.to_string().contains("`HashMap`"), "{failure}");
}
