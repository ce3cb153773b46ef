//! What the chaos does to correct code, and for how long.

use std::future::pending;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::future::select;
use quorate::service::{BoxError, shutdown_signal};
use quorate::{Client, Server, Time};
use quorate_sim::{KeptEvents, Page, World, WorldConfig, check, check_with, net};

const CHAOS: Duration = Duration::from_secs(10);

async fn idle(_: Client) -> Result<(), BoxError> {
    pending().await
}

#[test]
fn worker_starts_again_after_sigterm_however_it_reacts() {
    let config = WorldConfig { time_limit: Duration::from_secs(3_600), ..WorldConfig::default() };
    check_with(0..1, &config, async |world: World| {
        let workers = ["returns", "fails", "flushes", "hangs"].map(|reaction| {
            let was_signalled = Arc::new(AtomicBool::new(false));
            let shared = Arc::clone(&was_signalled);
            let host = world.worker(reaction, move |_| {
                let was_signalled = Arc::clone(&shared);
                async move {
                    shutdown_signal()?.await;
                    was_signalled.store(true, Ordering::Relaxed);
                    match reaction {
                        "returns" => Ok(()),
                        "fails" => Err(BoxError::from("interrupted")),
                        "flushes" => Ok(tokio::task::spawn_blocking(|| ()).await?),
                        _ => pending().await,
                    }
                }
            });
            (host, was_signalled)
        });
        while workers.iter().any(|(_, was_signalled)| !was_signalled.load(Ordering::Relaxed)) {
            world.chaos(6 * CHAOS).await;
            assert!(workers.iter().all(|(host, _)| host.is_running()));
        }
    });
}

#[test]
fn only_hosts_that_have_had_a_connection_are_cut_apart() {
    let world = World::with(1, WorldConfig { keep: KeptEvents::All, ..WorldConfig::without_servers() });
    for (name, other) in [("left", "right:80"), ("right", "left:80"), ("loner", "loner:80")] {
        world.host(name, move |_| async move {
            let _listener = net::listen(80)?;
            let _connection = net::connect(other).await;
            pending::<Result<(), BoxError>>().await
        });
    }
    world.run(world.chaos(6 * CHAOS)).unwrap();
    let page = Page::of(&world, None).to_string();
    world.end();
    assert!(page.contains("left: is cut off from right") || page.contains("right: is cut off from left"));
    assert!(!page.contains("from loner") && !page.contains("loner: is cut off from"));
}

#[test]
fn chaos_waits_for_a_restarted_host_that_is_slow_to_start_its_server() {
    check_with(0..6, &WorldConfig::without_servers(), async |world: World| {
        world.host("app", async |_| {
            tokio::time::sleep(Duration::from_secs(5)).await;
            let _server =
                Server::builder("data").members(1, [(1, "app:7100")]).secret([7; 32]).start().await?;
            pending::<Result<(), BoxError>>().await
        });
        world.leading_host().await;
        world.chaos(CHAOS).await;
        assert!(world.timeout(Duration::ZERO, world.leading_host()).await.is_some());
    });
}

#[test]
fn faults_after_an_expiry_do_not_use_up_the_time_limit() {
    let config = WorldConfig { time_limit: Duration::from_secs(26), ..WorldConfig::default() };
    check_with(0..10, &config, async |world: World| {
        for _ in 0..3 {
            world.process().spawn_worker(idle);
        }
        world.chaos(CHAOS).await;
        world.sometimes("the chaos outlasts the limit", world.now().since(Time::ZERO) > config.time_limit);
    });
}

#[test]
fn client_of_the_test_is_spared_after_the_duration() {
    check(0..10, async |world: World| {
        for _ in 0..3 {
            world.process().spawn_worker(idle);
        }
        let chaos = pin!(world.chaos(CHAOS));
        let last_checks = pin!(async {
            world.sleep(CHAOS).await;
            let client = world.client();
            loop {
                client.put("/checked", "").await.unwrap();
                world.sleep(Duration::from_millis(200)).await;
            }
        });
        select(chaos, last_checks).await;
    });
}

#[test]
fn chaos_that_nobody_awaits_injects_nothing_after_its_duration() {
    check(0..3, async |world: World| {
        for _ in 0..3 {
            world.process().spawn_worker(idle);
        }
        world.timeout(CHAOS, world.chaos(CHAOS)).await;
        let faults = world.counters().faults["chaos"];
        world.sleep(2 * CHAOS).await;
        assert_eq!(world.counters().faults["chaos"], faults);
    });
}
