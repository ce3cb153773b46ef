//! A `ServiceHandle` around the server: sessions, readiness, shards in tasks, and the shutdown.

use std::future::pending;
use std::sync::Arc;

use futures::channel::oneshot;
use parking_lot::Mutex;
use quorate::Server;
use quorate::hooks::{WorkEvent, work_events};
use quorate::recipes::{Route, Router, Shard, Shards};
use quorate::service::{BoxError, ServiceHandle, SessionScope};
use quorate_sim::{Host, World};

use super::support::{check, seconds};

type Log = Arc<Mutex<Vec<String>>>;

struct App {
    host: Host,
    service: ServiceHandle<Router>,
    sigterm: Arc<Mutex<Option<oneshot::Sender<()>>>>,
    log: Log,
}

/// Logs its text when it is dropped.
struct Running(Log, &'static str);

impl Drop for Running {
    fn drop(&mut self) {
        self.0.lock().push(self.1.to_owned());
    }
}

impl App {
    fn start<F>(world: &World, number: u32, work: fn(Shard, Log) -> F) -> Self
    where
        F: Future<Output = Result<(), BoxError>> + Send + 'static,
    {
        let (service, sigterm, log) = (ServiceHandle::new(), Arc::new(Mutex::new(None)), Log::default());
        let shared = (service.clone(), Arc::clone(&sigterm), Arc::clone(&log));
        let host = world.host(&format!("app-{number}.app"), move |_| {
            let ((service, sigterm, log), (sender, shutdown)) = (shared.clone(), oneshot::channel());
            *sigterm.lock() = Some(sender);
            let address = format!("app-{number}.app:7100");
            let builder = Server::builder("data").address(&address).seeds(["app:7100"]).secret([7; 32]);
            let set_up = move |session: SessionScope| {
                let (address, log) = (address.clone(), Arc::clone(&log));
                async move {
                    log.lock().push("session".to_owned());
                    let task = Running(Arc::clone(&log), "task ends");
                    session.spawn(async move {
                        let _task = task;
                        pending().await
                    });
                    let shards = Shards::new(session.client(), "/shards", 3)?;
                    Ok(session
                        .serve_shards(shards, address, move |shard| work(shard, Arc::clone(&log)))
                        .await?)
                }
            };
            async move { service.run(builder, async { _ = shutdown.await }, set_up).await }
        });
        Self { host, service, sigterm, log }
    }

    async fn is_ready(&self) -> bool {
        match self.service.node() {
            Ok(node) => node.is_ready().await == Ok(true),
            Err(_) => false,
        }
    }

    fn count(&self, event: WorkEvent) -> u64 {
        work_events(&self.service.node().unwrap(), event)
    }
}

async fn hold(_: Shard, log: Log) -> Result<(), BoxError> {
    let _running = Running(log, "shard ends");
    pending().await
}

async fn three<F>(world: &World, work: fn(Shard, Log) -> F) -> [App; 3]
where
    F: Future<Output = Result<(), BoxError>> + Send + 'static,
{
    let apps = [0, 1, 2].map(|number| App::start(world, number, work));
    world.sleep(seconds(5)).await;
    apps
}

#[test]
fn each_key_is_one_replicas_own_and_the_others_name_that_one() {
    check(0..2, async |world: World| {
        let apps = three(&world, hold).await;
        for key in ["a", "b", "c", "d"] {
            let routes = apps.each_ref().map(|app| app.service.current().unwrap().route(key));
            let owner = routes.iter().position(|route| matches!(route, Route::Mine(_))).unwrap();
            let names =
                |route: &&Route| matches!(route, Route::There(at) if *at == format!("app-{owner}.app:7100"));
            assert_eq!(routes.iter().filter(names).count(), 2, "{routes:?}");
        }
    });
}

#[test]
fn replica_that_was_killed_never_sends_a_request_to_itself() {
    check(0..1, async |world: World| {
        let [app, ..] = &three(&world, hold).await;
        app.host.restart();
        world.sleep(seconds(2)).await;
        let routes: Vec<_> = (0..30).map(|key| app.service.current().unwrap().route([key])).collect();
        assert!(
            routes.iter().any(|route| matches!(route, Route::Nobody)),
            "its old session still has a shard"
        );
        assert!(!routes.iter().any(|route| matches!(route, Route::There(at) if at == "app-0.app:7100")));
    });
}

#[test]
fn replica_that_is_cut_off_is_unavailable_and_sets_up_a_new_session_afterwards() {
    check(0..2, async |world: World| {
        let [app, ..] = &three(&world, hold).await;
        let router = app.service.current().unwrap();
        app.host.isolate();
        world.sleep(seconds(15)).await;
        assert!(app.service.current().is_err() && app.service.client().is_err() && !app.is_ready().await);
        assert!(["a", "b", "c", "d"].iter().all(|key| matches!(router.route(key), Route::Nobody)));
        assert_eq!(app.count(WorkEvent::Lost), 1);
        app.host.rejoin();
        world.sleep(seconds(15)).await;
        assert!(app.is_ready().await);
        assert_eq!(app.log.lock().iter().filter(|line| *line == "session").count(), 2);
    });
}

#[test]
fn shutdown_ends_the_readiness_then_the_shards_then_the_tasks_and_the_server() {
    check(0..2, async |world: World| {
        let apps = three(&world, hold).await;
        let [app, others @ ..] = &apps;
        assert!(app.is_ready().await);
        app.log.lock().clear();
        let node = app.service.node().unwrap();
        app.sigterm.lock().take();
        while quorate::hooks::why_unready(&node).is_none() {
            assert!(app.log.lock().is_empty());
            world.sleep(std::time::Duration::from_micros(20)).await;
        }
        world.sleep(seconds(2)).await;
        assert!(!app.host.is_running());
        assert_eq!(*app.log.lock(), ["shard ends", "task ends"]);
        let owned = others.iter().map(|it| it.count(WorkEvent::Claimed) - it.count(WorkEvent::Ended));
        assert_eq!(owned.sum::<u64>(), 3);
    });
}

#[test]
fn shutdown_ends_a_start_that_waits_and_a_service_without_a_quorum() {
    check(0..1, async |world: World| {
        let alone = App::start(&world, 0, hold);
        world.sleep(seconds(2)).await;
        alone.sigterm.lock().take();
        world.sleep(seconds(1)).await;
        assert!(!alone.host.is_running());
    });
    check(0..1, async |world: World| {
        let [app, ..] = &three(&world, hold).await;
        app.host.isolate();
        app.sigterm.lock().take();
        world.sleep(seconds(9)).await;
        assert!(!app.host.is_running());
    });
}

#[test]
fn failing_work_starts_again_after_growing_pauses() {
    check(0..1, async |world: World| {
        let apps = three(&world, |_, _| async { Err("no database".into()) }).await;
        world.sleep(seconds(20)).await;
        let failures = |app: &App| app.count(WorkEvent::Failed);
        let before = apps.each_ref().map(failures);
        assert!(before.iter().all(|count| (8..20).contains(count)), "{before:?}");
        world.sleep(seconds(60)).await;
        assert!(apps.iter().zip(before).all(|(app, before)| (2..=3).contains(&(failures(app) - before))));
    });
}

#[test]
fn error_of_a_task_ends_the_service_with_that_error() {
    check(0..1, async |world: World| {
        let host = world.host("app-0.app", |_| async {
            let builder = Server::builder("data").members(1, [(1, "127.0.0.1:7100")]);
            let set_up = |session: SessionScope| async move {
                session.spawn(async { Err("no licence".into()) });
                Ok(())
            };
            let ended = ServiceHandle::new().run(builder, pending(), set_up).await;
            assert_eq!(ended.unwrap_err().to_string(), "no licence");
            Ok::<_, BoxError>(())
        });
        host.exited().await;
    });
}
