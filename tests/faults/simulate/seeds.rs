//! Seeds run concurrently, but their result is that of running them in order.

use std::process::{Command, Output};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Barrier, LazyLock};
use std::thread;

use parking_lot::Mutex;
use quorate::Client;
use quorate::service::BoxError;
use quorate_sim::{World, simulate};

use super::{millis, panic_of, simulate_alone};

/// Runs the calling test again in a child process with `QUORATE_THREADS`, where this calls `test` and returns `None`.
fn in_child(threads: &str, test: impl FnOnce()) -> Option<Output> {
    if let Ok(wanted) = std::env::var("QUORATE_VARIANT") {
        if wanted == threads {
            test();
        }
        return None;
    }
    let mut child = Command::new(std::env::current_exe().unwrap());
    child.args([thread::current().name().unwrap(), "--exact", "--nocapture"]);
    child.envs([("QUORATE_VARIANT", threads), ("QUORATE_THREADS", threads), ("RUST_BACKTRACE", "0")]);
    Some(child.output().unwrap())
}

fn passes_with_threads(threads: &str, test: impl FnOnce()) {
    if let Some(output) = in_child(threads, test) {
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    }
}

/// Returns what the failing `test` prints after its own panic, whose first line has the id of a thread.
fn report_with_threads(threads: &str, test: impl FnOnce()) -> Option<String> {
    let printed = String::from_utf8(in_child(threads, test)?.stderr).unwrap();
    assert_eq!(printed.matches("\nthread '").count(), 1, "{printed}");
    Some(printed.split_once("\nseed ").unwrap_or_else(|| panic!("{printed}")).1.to_owned())
}

#[test]
fn report_does_not_depend_on_the_number_of_threads() {
    async fn register(client: Client) -> Result<(), BoxError> {
        tracing::info!(attempt = %uuid::Uuid::new_v4(), "registering");
        client.create("/api", uuid::Uuid::new_v4().to_string()).ephemeral().if_absent().await?;
        tracing::info!("registered at {}", chrono::Utc::now());
        std::future::pending().await
    }
    let test = || {
        simulate(0..20, async |world: World| {
            world.worker("api", register);
            world.explore(millis(10_000)).await;
            assert!(world.client().exists("/api").linearizable().await.unwrap().is_some(), "not registered");
        });
    };
    let (Some(one), Some(several)) = (report_with_threads("1", test), report_with_threads("4", test)) else {
        return;
    };
    assert_eq!(one, several);
    assert!(one.contains("FAULT") && one.contains("INFO registered at 2026-01-01"), "{one}");
    assert!(!one.contains("not replay"), "{one}");
}

#[test]
fn failure_of_the_first_seed_replays_although_it_has_initialised_a_static() {
    static SALT: LazyLock<u64> = LazyLock::new(rand::random);
    let test = || {
        simulate(0..2, async |world: World| {
            LazyLock::force(&SALT);
            world.client().put("/id", rand::random::<u64>().to_string()).await.unwrap();
            panic!("it fails");
        });
    };
    let Some(report) = report_with_threads("2", test) else { return };
    assert!(report.starts_with("0 fails") && !report.contains("not replay"), "{report}");
}

#[test]
fn seed_that_fails_only_once_is_reported() {
    let has_run = AtomicBool::new(false);
    let failure = panic_of(|| {
        simulate_alone(0..2, async |_: World| {
            assert!(has_run.swap(true, Ordering::Relaxed), "the first run")
        });
    });
    assert_eq!(failure.as_deref(), Some("the first run"));
}

#[test]
fn lower_seed_finishes_and_is_reported_after_a_higher_one_has_failed() {
    passes_with_threads("2", || {
        let started = Mutex::new(Vec::new());
        let failure = panic_of(|| {
            simulate_alone(0..100, async |world: World| {
                started.lock().push(world.seed());
                while world.seed() == 3 && !started.lock().contains(&5) {
                    thread::yield_now();
                }
                assert!(![3, 5].contains(&world.seed()), "seed {} is wrong", world.seed());
            });
        });
        assert_eq!(failure.as_deref(), Some("seed 3 is wrong"));
        assert_eq!(started.lock().iter().max(), Some(&5));
    });
}

#[test]
fn all_tests_together_run_one_world_per_core() {
    passes_with_threads("3", || {
        let (running, most) = (AtomicUsize::new(0), AtomicUsize::new(0));
        let test = async |_: World| {
            most.fetch_max(running.fetch_add(1, Ordering::SeqCst) + 1, Ordering::SeqCst);
            thread::sleep(millis(5));
            running.fetch_sub(1, Ordering::SeqCst);
        };
        thread::scope(|scope| {
            for _ in 0..5 {
                scope.spawn(|| simulate_alone(0..10, test));
            }
        });
        assert!(most.into_inner() <= 3);

        // This ends only if three worlds run concurrently.
        let barrier = Barrier::new(3);
        simulate_alone(0..4, async |world: World| _ = (world.seed() > 0).then(|| barrier.wait()));
    });
}

#[test]
fn sometimes_considers_all_seeds() {
    let run = |wanted| {
        panic_of(|| {
            simulate_alone(0..4, async |world: World| world.sometimes("it happens", world.seed() == wanted))
        })
    };
    assert_eq!([run(0), run(3)], [None, None]);
    assert!(run(4).unwrap().contains("it happens"));
}

#[test]
fn nested_call_fails_instead_of_waiting_for_a_core() {
    let failure =
        panic_of(|| simulate_alone(0..1, async |_: World| simulate_alone(0..1, async |_: World| {})));
    assert!(failure.unwrap().contains("cannot run inside"));
}

#[test]
fn invalid_number_of_threads_fails_the_test() {
    for threads in ["0", "many"] {
        if let Some(output) = in_child(threads, || simulate_alone(0..1, async |_: World| {})) {
            assert!(
                String::from_utf8_lossy(&output.stderr).contains("QUORATE_THREADS must be"),
                "{output:?}"
            );
        }
    }
}
