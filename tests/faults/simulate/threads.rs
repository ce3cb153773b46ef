//! A wake from a different thread fails the test, because the seed does not decide when it arrives.

use std::future::{pending, poll_fn};
use std::task::Poll;
use std::thread;

use quorate::Server;
use quorate::service::{BoxError, ServiceHandle, shutdown_signal};
use quorate_sim::World;

use super::{millis, panic_of, simulate_alone};

/// Waits for one wake from a new thread. It joins that thread, so the wake arrives before the world can end.
async fn await_thread() -> Result<(), BoxError> {
    let mut has_started = false;
    poll_fn(|context| {
        if std::mem::replace(&mut has_started, true) {
            return Poll::Ready(Ok(()));
        }
        let waker = context.waker().clone();
        thread::spawn(move || waker.wake()).join().unwrap();
        Poll::Pending
    })
    .await
}

#[track_caller]
fn assert_foreign_wake<F: Future<Output = ()>>(test: impl Fn(World) -> F + Sync) {
    let failure = panic_of(|| simulate_alone(0..1, test));
    assert!(failure.as_ref().is_some_and(|it| it.contains("woken from another thread")), "{failure:?}");
}

#[test]
fn wake_of_the_test_itself_fails() {
    assert_foreign_wake(async |_: World| await_thread().await.unwrap());
}

#[test]
fn wake_of_the_main_task_of_a_host_fails() {
    assert_foreign_wake(async |world: World| world.host("app", |_| await_thread()).exited().await);
}

#[test]
fn wake_of_a_task_of_a_session_fails() {
    assert_foreign_wake(async |world: World| {
        world.host("app-0.app", async |_| {
            let builder = Server::builder("data").address("app-0.app:7100").seeds(["app:7100"]);
            let handle = ServiceHandle::new();
            handle
                .run(builder.voters(1).secret([7; 32]), pending::<()>(), |session| async move {
                    session.spawn(await_thread());
                    Ok::<_, BoxError>(())
                })
                .await
        });
        world.sleep(millis(3_000)).await;
    });
}

#[test]
fn wake_during_a_shutdown_only_kills_the_host() {
    simulate_alone(0..1, async |world: World| {
        let host = world.host("app", async |_| {
            shutdown_signal()?.await;
            await_thread().await?;
            pending::<Result<(), BoxError>>().await
        });
        world.sleep(millis(10)).await;
        host.send_sigterm();
        world.sleep(millis(100)).await;
        assert!(!host.is_running());
    });
}
