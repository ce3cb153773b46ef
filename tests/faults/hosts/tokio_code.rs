//! Ordinary tokio code on a host.

use std::assert_matches;
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use quorate::Client;
use quorate::service::shutdown_signal;
use quorate_sim::{Failure, World, WorldConfig, check_determinism};
use tokio::time::{Instant, interval, sleep};

use super::support::{Replica, check, seconds};

fn failure<F: Future<Output = Result<(), String>> + Send + 'static>(main: fn() -> F) -> Failure {
    let world = World::with(1, WorldConfig::without_servers());
    world.host("a", move |_| main());
    let failure = world.run_for(seconds(5)).unwrap_err();
    world.end();
    failure
}

#[test]
fn timers_follow_virtual_time_and_wait_while_the_host_is_paused() {
    check(0..1, async |world: World| {
        let ticks = Arc::new(Mutex::new(Vec::new()));
        let shared = Arc::clone(&ticks);
        let host = world.host("a", move |_| {
            let ticks = Arc::clone(&shared);
            async move {
                let (start, mut every_second) = (Instant::now(), interval(seconds(1)));
                let (sender, mut receiver) = tokio::sync::mpsc::channel(1);
                tokio::spawn(async move { while sender.send(every_second.tick().await).await.is_ok() {} });
                while ticks.lock().len() < 4 && receiver.recv().await.is_some() {
                    ticks.lock().push(start.elapsed().as_millis() / 10);
                }
                Ok::<(), String>(())
            }
        });
        world.sleep(Duration::from_millis(1_500)).await;
        host.pause();
        world.sleep(seconds(1)).await;
        host.resume();
        host.exited().await;
        assert_eq!(*ticks.lock(), [0, 100, 250, 300]);
    });
}

#[test]
fn errors_panics_and_threads_fail_the_world() {
    assert_matches!(failure(|| async { Err("no".to_owned()) }), Failure::HostFailed { error, .. } if error == "no");
    let panics = || async {
        tokio::spawn(async { panic!("nobody awaits this task") });
        pending().await
    };
    assert_matches!(failure(panics), Failure::Panicked { what, .. } if what.contains("nobody awaits"));
    let has_thread = || async {
        // On a busy machine, the world could end before the thread has started.
        let (started, has_started) = std::sync::mpsc::channel();
        tokio::task::spawn_blocking(move || started.send(()));
        has_started.recv().unwrap();
        pending().await
    };
    assert_eq!(failure(has_thread), Failure::ForeignWake);
}

#[test]
fn panic_of_a_task_is_reported_instead_of_the_error_of_its_worker() {
    let world = World::with(1, WorldConfig::default());
    world.worker("billing", async |_| {
        tokio::spawn(async { panic!("two invoices are equal") }).await.map_err(|_| "it failed")
    });
    let failure = world.run_for(seconds(5)).unwrap_err();
    world.end();
    assert_matches!(&failure, Failure::Panicked { what, .. } if what.contains("two invoices"));
}

#[test]
fn sigterm_starts_the_shutdown_of_a_process_and_kills_one_without_a_handler() {
    check(0..1, async |world: World| {
        let graceful = world.host("graceful", async |_| {
            shutdown_signal().unwrap().await;
            sleep(seconds(2)).await;
            Err("an error after the signal does not fail the world")
        });
        let careless = world.host("careless", |_| pending::<Result<(), String>>());
        world.sleep(seconds(1)).await;
        graceful.send_sigterm();
        careless.send_sigterm();
        world.sleep(seconds(1)).await;
        graceful.send_sigterm();
        assert_eq!((graceful.is_running(), careless.is_running()), (true, false));
        graceful.exited().await;

        // A signal for a process that has exited does not reach the next one.
        graceful.send_sigterm();
        graceful.restart();
        world.sleep(seconds(5)).await;
        assert!(graceful.is_running());
    });
}

#[test]
fn random_select_replays_with_the_flag_and_says_so_without_it() {
    let replayed = check_determinism(1, &WorldConfig::without_servers(), async |world: World| {
        let main = |_| async {
            for bit in 0..48 {
                let pause = tokio::select! { () = async {} => 1, () = async {} => 3 + bit };
                sleep(Duration::from_millis(2 * pause)).await;
            }
            Ok::<(), String>(())
        };
        // Several hosts, so that two runs cannot be equal by chance.
        for host in ["a", "b", "c", "d"].map(|name| world.host(name, main)) {
            host.exited().await;
        }
    });
    match replayed {
        Err(failure) if !cfg!(tokio_unstable) => {
            assert!(failure.to_string().contains("--cfg tokio_unstable"), "{failure}")
        }
        replayed => assert_eq!(replayed.is_ok(), cfg!(tokio_unstable)),
    }
}

#[test]
fn remote_client_fails_over_between_the_addresses_of_one_name() {
    check(0..3, async |world: World| {
        let replicas = [0, 1, 2].map(|number| {
            Replica::with(&world, &format!("app-{number}.app"), |builder| {
                builder.open_clients("0.0.0.0:2181")
            })
        });
        replicas[0].client().await.connected().await.unwrap();
        let writes = Arc::new(Mutex::new(0));
        let shared = Arc::clone(&writes);
        world.host("worker", move |_| {
            let writes = Arc::clone(&shared);
            async move {
                let client = Client::connect("app:2181").await.unwrap();
                while client.put("/a", "").await.is_ok() {
                    *writes.lock() += 1;
                    sleep(Duration::from_millis(200)).await;
                }
                Err("the session has ended")
            }
        });
        for cut_off in &replicas {
            // It still accepts the worker's connections.
            for other in replicas.iter() {
                cut_off.host.partition(&other.host);
            }
            world.sleep(seconds(5)).await;
            let before = *writes.lock();
            world.sleep(seconds(1)).await;
            assert!(*writes.lock() > before);
            cut_off.host.rejoin();
            world.sleep(seconds(3)).await;
        }
    });
}

#[test]
fn task_of_one_host_crashes_and_restarts_a_different_host() {
    quorate_sim::check_with(0..2, &WorldConfig::without_servers(), async |world: World| {
        let (started, mut starts) = tokio::sync::mpsc::unbounded_channel();
        let victim = world.host("victim", move |_| {
            started.send(()).unwrap();
            std::future::pending::<std::io::Result<()>>()
        });
        starts.recv().await.unwrap();
        let operator = world.host("operator", move |_| {
            let victim = victim.clone();
            async move {
                victim.crash();
                assert!(!victim.is_running());
                victim.restart();
                std::io::Result::Ok(())
            }
        });
        starts.recv().await.unwrap();
        operator.exited().await;
    });
}
