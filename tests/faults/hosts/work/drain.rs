//! What a graceful shutdown does with periodic runs and with the instances of a registry.

use std::assert_matches;
use std::future::{pending, ready};
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::{join, try_join};
use parking_lot::Mutex;
use quorate::recipes::{Leadership, Queue, RecipeError, Registration, Registry, Run, Term};
use quorate::service::{BoxError, ServiceHandle, SessionScope};
use quorate::{Server, SessionId};
use quorate_sim::World;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use tracing::Level;

use super::support::{App, Log, check, seconds, start, start_with, until};

const PERIOD: Duration = seconds(6);
const HOUR: Duration = seconds(3_600);

/// A service with a periodic job.
struct Job {
    apps: [App; 3],
    begun: Arc<Mutex<Vec<Begun>>>,
}

/// The session and the due time of a run that has begun.
type Begun = (Option<SessionId>, i64);

impl Job {
    /// Returns once the first run has begun. `pause` and `limit` are those of the drain.
    async fn start(world: &World, run_time: Duration, pause: Duration, limit: Duration) -> Self {
        let begun = Arc::<Mutex<Vec<_>>>::default();
        let shared = Arc::clone(&begun);
        let set_up = move |session: SessionScope| {
            let (begun, client) = (Arc::clone(&shared), session.client().clone());
            let work = move |run: Run| {
                begun.lock().push((client.session_id(), run.due().as_millis()));
                async move {
                    sleep(run_time).await;
                    Ok::<_, BoxError>(())
                }
            };
            let leadership = Leadership::new(session.client(), "/job").unwrap();
            session.lead(leadership, move |term| term.every(PERIOD, work.clone()));
            async { Ok(()) }
        };
        let apps = start_with(world, || ServiceHandle::new().with_drain(pause, limit), set_up).await;
        until(world, || !begun.lock().is_empty()).await;
        Self { apps, begun }
    }

    /// Returns the replica of the last run.
    fn holder(&self) -> &App {
        let (session, _) = *self.begun.lock().last().unwrap();
        self.apps.iter().find(|app| app.service.client().is_ok_and(|it| it.session_id() == session)).unwrap()
    }
}

#[test]
fn rollout_repeats_no_run() {
    check(0..2, async |world: World| {
        let job = Job::start(&world, seconds(3), Duration::ZERO, seconds(5)).await;
        for runs in 2..5 {
            let holder = job.holder();
            holder.shut_down().await;
            holder.host.restart();
            until(&world, || job.begun.lock().len() == runs).await;
        }
        let begun = job.begun.lock();
        assert_eq!(
            begun.iter().map(|(_, due)| due - begun[0].1).collect::<Vec<_>>(),
            [0, 6_000, 12_000, 18_000]
        );
    });
}

#[test]
fn no_run_begins_on_a_replica_after_its_signal() {
    check(0..1, async |world: World| {
        let job = Job::start(&world, seconds(1), PERIOD + seconds(2), seconds(5)).await;
        job.holder().shut_down().await;
        until(&world, || job.begun.lock().len() == 2).await;
        let begun = job.begun.lock();
        assert_ne!(begun[0].0, begun[1].0);
        assert_eq!(begun[1].1 - begun[0].1, 6_000);
    });
}

#[test]
fn no_run_begins_if_the_signal_arrives_while_its_attempt_is_being_counted() {
    check(0..1, async |world: World| {
        let job = Job::start(&world, seconds(1), Duration::ZERO, seconds(5)).await;
        let holder = job.holder();
        world.sleep(seconds(2)).await;
        // At the due time, one write reads the ensemble's clock, and the next counts the attempt.
        holder.client().exists("/job/next-run").watch().await.unwrap().watch.await.unwrap();
        world.sleep(Duration::from_micros(1)).await;
        assert_eq!(job.begun.lock().len(), 1);
        holder.shut_down().await;
        until(&world, || job.begun.lock().len() == 2).await;
        let begun = job.begun.lock();
        assert_ne!(begun[0].0, begun[1].0);
    });
}

#[test]
fn hung_run_delays_no_refusal_and_is_cancelled_at_the_limit_or_before_the_stop_timeout() {
    for (limit, expected) in [(seconds(4), seconds(4)), (Duration::MAX, seconds(20))] {
        check(0..1, async |world: World| {
            let log = Log::start(Level::WARN);
            let job = Job::start(&world, HOUR, Duration::ZERO, limit).await;
            let (holder, began) = (job.holder(), world.now());
            holder.signal();
            world.sleep(seconds(1) / 10).await;
            assert!(holder.service.current().is_err());
            holder.host.exited().await;
            let took = world.now().since(began);
            assert!((expected..expected + seconds(1)).contains(&took), "the shutdown took {took:?}");
            log.assert_count(&["a periodic run did not finish"], 1);
            log.assert_count(&["drain timed out"], 0);
        });
    }
}

#[test]
fn shutdown_with_a_hung_run_and_without_a_quorum_keeps_its_limit() {
    check(0..2, async |world: World| {
        let (pause, limit) = (seconds(1), seconds(5));
        let job = Job::start(&world, HOUR, pause, limit).await;
        let (holder, began) = (job.holder(), world.now());
        holder.host.isolate();
        holder.shut_down().await;
        let took = world.now().since(began);
        assert!(took <= seconds(9) + pause + limit, "the shutdown took {took:?}");
    });
}

#[test]
fn instance_leaves_its_registry_before_requests_are_refused_and_a_plain_registration_stays() {
    check(0..2, async |world: World| {
        let new = || ServiceHandle::new().with_drain(seconds(2), seconds(5));
        let [app, other, _third] = start_with(&world, new, async |_| Ok(())).await;
        let (service, caller) = (app.service.clone(), other.client());
        let open = move || ready(service.client());
        let registry = Registry::new(&caller, "/services").unwrap();
        let (instance, driver) =
            registry.register(open.clone(), &registry.instance("api", "1", "here")).unwrap();
        let (alive, plain_driver) = Registration::new(open, "/alive", "").unwrap();
        let (driver, mut ended) = driver.remote_handle();
        let drivers = Mutex::new(Some(join(driver, plain_driver)));
        world.host("drivers", move |_| {
            drivers.lock().take().unwrap().then(|_| pending::<Result<(), String>>())
        });
        try_join(instance.registered(), alive.registered()).await.unwrap();
        let exists = async |path| caller.exists(path).linearizable().await.unwrap().is_some();

        app.signal();
        world.sleep(seconds(3) / 2).await;
        assert!(exists("/services/api/1").await);
        world.sleep(seconds(1)).await;
        assert_eq!(try_join(instance.set("new"), instance.registered()).await, Ok(((), ())));
        assert_eq!((exists("/services/api/1").await, exists("/alive").await), (false, true));
        assert!(app.service.current().is_ok());
        assert_eq!((&mut ended).now_or_never(), None);
        assert_matches!(ended.await, Err(RecipeError::NoClient(_)));
    });
}

#[test]
fn run_in_the_drain_still_reaches_the_service_and_the_result_of_set_up() {
    check(0..1, async |world: World| {
        let (service, signal) = (ServiceHandle::<u32>::new(), CancellationToken::new());
        let reached = Arc::new(Mutex::new(Vec::new()));
        let shared = (service.clone(), signal.clone(), Arc::clone(&reached));
        let host = world.host("app-0.app", move |_| {
            let (service, signal, reached) = shared.clone();
            let in_run = service.clone();
            let work = move |_: Run| {
                let (service, reached) = (in_run.clone(), Arc::clone(&reached));
                async move {
                    sleep(seconds(4)).await;
                    reached.lock().push(*service.current()?);
                    Ok(service.client()?.put("/result", "").await.map(drop)?)
                }
            };
            let set_up = move |session: SessionScope| {
                let work = work.clone();
                session.lead(Leadership::new(session.client(), "/job").unwrap(), move |term| {
                    term.every(HOUR, work.clone())
                });
                ready(Ok(7))
            };
            let builder = Server::builder("data").address("app-0.app:7100").seeds(["app:7100"]);
            async move { service.run(builder.voters(1).secret([7; 32]), signal.cancelled(), set_up).await }
        });
        world.sleep(seconds(1)).await;
        signal.cancel();
        world.sleep(seconds(1)).await;
        assert!(service.current().is_err());
        host.exited().await;
        assert_eq!(*reached.lock(), [7]);
    });
}

#[test]
fn periodic_job_moves_at_the_signal_also_from_a_loop_of_the_program() {
    for is_own_loop in [false, true] {
        check(0..2, async |world: World| {
            let runs = Arc::<Mutex<Vec<_>>>::default();
            let shared = Arc::clone(&runs);
            let set_up = move |session: SessionScope| {
                let (runs, leadership) =
                    (Arc::clone(&shared), Leadership::new(session.client(), "/job").unwrap());
                let work = move |run: Run| {
                    runs.lock().push(run.due().as_millis());
                    ready(Ok::<_, BoxError>(()))
                };
                let job = move |term: Term| term.every(seconds(1), work.clone());
                if is_own_loop {
                    session.spawn(async move {
                        loop {
                            drop(leadership.lead(&job).await?);
                        }
                    });
                } else {
                    session.lead(leadership, job);
                }
                ready(Ok(()))
            };
            let apps: [App; 3] =
                start_with(&world, || ServiceHandle::new().with_drain(seconds(10), seconds(5)), set_up).await;
            // Two replicas drain together, so at least one of them is the leader or the next in line.
            for leaving in [[0, 1], [1, 2], [2, 0]] {
                for at in leaving.iter() {
                    apps[*at].signal();
                }
                runs.lock().clear();
                world.sleep(seconds(8)).await;
                assert!(runs.lock().len() >= 7, "{:?}", runs.lock());
                for at in leaving {
                    apps[at].host.exited().await;
                    apps[at].host.restart();
                }
                until(&world, || apps.iter().all(|app| app.service.current().is_ok())).await;
                world.sleep(seconds(15)).await;
            }
        });
    }
}

#[test]
fn requests_are_refused_halfway_during_a_long_item_that_can_still_use_the_service() {
    check(0..1, async |world: World| {
        let service = ServiceHandle::new().with_drain(Duration::ZERO, seconds(10));
        let (inside, outcome) = (service.clone(), Arc::<Mutex<Option<bool>>>::default());
        let shared = Arc::clone(&outcome);
        let set_up = move |session: SessionScope| {
            let (service, outcome) = (inside.clone(), Arc::clone(&shared));
            session.consume(Queue::new(session.client(), "/q").unwrap(), move |_| {
                let (service, outcome) = (service.clone(), Arc::clone(&outcome));
                async move {
                    sleep(seconds(9)).await;
                    *outcome.lock() = Some(service.client().is_ok());
                    Ok(())
                }
            });
            ready(Ok(()))
        };
        let [app] = start_with(&world, || service.clone(), set_up).await;
        Queue::new(&app.client(), "/q").unwrap().put("").await.unwrap();
        world.sleep(seconds(1)).await;
        app.signal();
        world.sleep(seconds(4)).await;
        assert!(service.current().is_ok());
        world.sleep(seconds(2)).await;
        assert!(service.current().is_err());
        app.host.exited().await;
        assert_eq!(*outcome.lock(), Some(true));
    });
}

#[test]
fn drain_waits_for_the_item_of_a_loop_of_the_program_and_begins_none_that_it_would_cut() {
    check(0..8, async |world: World| {
        let counts = Arc::<Mutex<(u32, u32)>>::default();
        let shared = Arc::clone(&counts);
        let set_up = move |session: SessionScope| {
            let (counts, queue) = (Arc::clone(&shared), Queue::new(session.client(), "/q").unwrap());
            session.spawn(async move {
                let mut consumer = queue.consumer();
                loop {
                    queue.put("").await?;
                    let item = consumer.take().await?;
                    counts.lock().0 += 1;
                    sleep(seconds(1)).await;
                    item.done().await?;
                    counts.lock().1 += 1;
                }
            });
            ready(Ok(()))
        };
        let [app] = start_with(&world, ServiceHandle::new, set_up).await;
        until(&world, || counts.lock().0 == 2).await;
        app.shut_down().await;
        let (begun, done) = *counts.lock();
        assert_eq!(begun, done);
    });
}

#[test]
fn default_drain_serves_for_a_second_after_its_shards_or_its_instance_have_gone() {
    for (work, expected) in [("shards", 1), ("instance", 1), ("neither", 0)] {
        check(0..1, async |world: World| {
            let set_up = move |session: SessionScope| async move {
                let client = session.client().clone();
                if work == "shards" {
                    let shards = quorate::recipes::Shards::new(&client, "/shards", 3)?;
                    session
                        .serve_shards(shards, client.connected().await?.to_string(), async |_| Ok(()))
                        .await?;
                } else if work == "instance" {
                    let registry = quorate::recipes::Registry::new(&client, "/services")?;
                    let instance = registry.instance("api", client.connected().await?.to_string(), "");
                    let open = move || std::future::ready(Ok::<_, !>(client.clone()));
                    let (registration, driver) = registry.register(open, &instance)?;
                    session.spawn(async move {
                        let _registration = registration;
                        Ok(driver.await?)
                    });
                }
                Ok(())
            };
            let [app, _second, _third]: [App; 3] = start(&world, set_up).await;
            world.sleep(seconds(5)).await;
            let signalled = world.now();
            app.signal();
            until(&world, || app.service.current().is_err()).await;
            assert_eq!(world.now().since(signalled).as_secs(), expected, "{work}");
        });
    }
}
