use std::sync::Arc;
use std::time::Duration;

use futures::future::try_join;
use parking_lot::Mutex;
use quorate::Client;
use quorate::recipes::{Leadership, Run, Term, survey};
use quorate::service::{BoxError, SessionScope};
use quorate_sim::World;
use tokio::time::sleep;
use tracing::Level;

use super::super::support::Replica;
use super::support::{App, Log, check, seconds, start, until};

const PERIOD: Duration = seconds(20);
const YEAR_MILLIS: i64 = 365 * 86_400_000;

/// The due time of each attempt.
#[derive(Clone, Default)]
struct Attempts(Arc<Mutex<Vec<i64>>>);

impl Attempts {
    /// Starts replicas whose runs take a second. The first `failures` attempts fail.
    async fn start<const N: usize>(world: &World, failures: usize) -> (Self, [App; N]) {
        let attempts = Self::default();
        let shared = attempts.clone();
        let set_up = move |session| shared.clone().set_up(session, failures);
        (attempts, start(world, set_up).await)
    }

    async fn set_up(self, session: SessionScope, failures: usize) -> Result<(), BoxError> {
        let work = move |run| self.clone().attempt(run, failures);
        session
            .lead(Leadership::new(session.client(), "/job")?, move |term| term.every(PERIOD, work.clone()));
        Ok(())
    }

    async fn attempt(self, run: Run, failures: usize) -> Result<(), BoxError> {
        self.0.lock().push(run.due().as_millis());
        sleep(seconds(1)).await;
        if self.0.lock().len() <= failures { Err("not yet".into()) } else { Ok(()) }
    }

    /// Returns the due times, in milliseconds after the first.
    fn offsets(&self) -> Vec<i64> {
        let all = self.0.lock();
        all.iter().map(|due| due - all[0]).collect()
    }
}

async fn idle(_: Run) -> Result<(), BoxError> {
    Ok(())
}

#[test]
fn schedule_survives_a_rollout_and_missed_periods_become_one_run() {
    check(0..2, async |world: World| {
        let (attempts, apps) = Attempts::start::<3>(&world, 0).await;
        let began = world.now();
        for app in &apps {
            world.sleep(seconds(3)).await;
            app.shut_down().await;
            app.host.restart();
        }
        world.sleep_until(began + seconds(25)).await;
        assert_eq!(attempts.offsets(), [0, 20_000]);
        for app in apps.iter() {
            app.host.power_loss();
        }
        world.sleep_until(began + seconds(100)).await;
        for app in apps.iter() {
            app.host.restart();
        }
        world.sleep_until(began + seconds(125)).await;
        assert_eq!(attempts.offsets(), [0, 20_000, 40_000, 120_000]);
    });
}

#[test]
fn failed_or_interrupted_run_is_repeated_with_its_due_time() {
    check(0..2, async |world: World| {
        let (attempts, [app]) = Attempts::start(&world, 1).await;
        until(&world, || attempts.offsets().len() == 2).await;
        app.host.crash();
        app.host.restart();
        world.sleep(PERIOD).await;
        assert_eq!(attempts.offsets(), [0, 0, 0, 20_000]);
    });
}

#[test]
fn one_wrong_clock_does_not_change_the_schedule() {
    check(0..1, async |world: World| {
        let (attempts, apps) = Attempts::start::<3>(&world, 0).await;
        for app in &apps {
            world.sleep(PERIOD / 2).await;
            app.host.clock().jump_wall(YEAR_MILLIS);
            world.sleep(PERIOD / 2 + seconds(2)).await;
            app.host.clock().jump_wall(-YEAR_MILLIS);
        }
        world.sleep(PERIOD).await;
        assert_eq!(attempts.offsets(), [0, 20_000, 40_000, 60_000, 80_000]);
    });
}

#[test]
fn jump_of_all_clocks_causes_neither_a_burst_nor_a_long_gap() {
    check(0..1, async |world: World| {
        let (attempts, [app]) = Attempts::start(&world, 0).await;
        world.sleep(PERIOD / 2).await;
        for (jump, total) in [(YEAR_MILLIS, 3), (-YEAR_MILLIS, 4)] {
            app.host.clock().jump_wall(jump);
            world.sleep(2 * PERIOD).await;
            assert_eq!(attempts.offsets().len(), total);
        }
    });
}

#[test]
fn unreadable_due_time_fails_only_the_job_until_it_is_repaired() {
    check(0..1, async |world: World| {
        let log = Log::start(Level::INFO);
        let (attempts, [app]) = Attempts::start(&world, 0).await;
        world.sleep(seconds(2)).await;
        app.client().set("/job/next-run", "tomorrow").await.unwrap();
        until(&world, || log.count(&["/job/next-run", "not the due time"]) == 3).await;
        assert_eq!(attempts.offsets().len(), 1);
        app.client().delete("/job/next-run").await.unwrap();
        world.sleep(seconds(3)).await;
        assert_eq!(attempts.offsets().len(), 2);
        for (due, total) in [(i64::MAX, 2), (i64::MIN, 3)] {
            app.client().set("/job/next-run", format!(r#"{{"due":{due}}}"#)).await.unwrap();
            world.sleep(seconds(2)).await;
            assert_eq!(attempts.0.lock().len(), total);
        }
    });
}

#[test]
fn misuse_is_logged_and_stops_no_replica() {
    async fn twice(term: Term) -> Result<(), BoxError> {
        try_join(term.clone().every(PERIOD, idle), term.every(Duration::MAX, idle)).await.map(drop)
    }
    async fn ignore_error(run: Run) -> Result<(), BoxError> {
        drop(run.done_with(|multi| multi.put("/missing/result", "")).await);
        Ok(())
    }
    check(0..1, async |world: World| {
        let log = Log::start(Level::INFO);
        let set_up = async |session: SessionScope| {
            let at = |path| Leadership::new(session.client(), path);
            session.lead(at("/zero")?, |term| term.every(Duration::ZERO, idle));
            session.lead(at("/twice")?, twice);
            session.lead(at("/ignored")?, |term| term.every(PERIOD, ignore_error));
            Ok(())
        };
        let [app] = start(&world, set_up).await;
        world.sleep(seconds(5)).await;
        for error in ["period is zero", "called twice", "final transaction failed"] {
            log.assert_count(&["WARN", error], 6);
        }
        assert!(app.service.node().unwrap().is_ready().await.unwrap());
    });
}

#[test]
fn remote_worker_keeps_its_schedule_inside_its_chroot() {
    async fn count(run: Run) -> Result<(), BoxError> {
        Ok(run.done_with(|multi| multi.put("/runs", "")).await?)
    }
    check(0..1, async |world: World| {
        let store =
            Replica::with(&world, "one.app", |builder| builder.voters(1).open_clients("0.0.0.0:2181"));
        let admin = store.client().await;
        admin.create("/shop", "").await.unwrap();
        let worker = world.host("worker", async |_| {
            let client = Client::connect("app:2181/shop").await?;
            Leadership::new(&client, "/job")?.lead(|term| term.every(PERIOD, count)).await?
        });
        world.sleep(seconds(2)).await;
        worker.crash();
        worker.restart();
        for (wait, later_runs) in [(15, 0), (5, 1)] {
            world.sleep(seconds(wait)).await;
            assert_eq!(admin.get("/shop/runs").await.unwrap().stat.version, later_runs);
        }
        assert!(admin.exists("/shop/job/next-run").await.unwrap().is_some());
        assert_eq!(survey(&admin, "/shop/job").await.unwrap().other_children, 0);
    });
}

#[test]
fn daily_job_notices_within_a_minute_that_the_clocks_were_corrected() {
    check(0..1, async |world: World| {
        let log = Log::start(Level::INFO);
        let set_up = async |session: SessionScope| {
            let report = |_| async {
                tracing::info!("reports");
                Ok(())
            };
            session.lead(Leadership::new(session.client(), "/job")?, move |term| {
                term.every(seconds(86_400), report)
            });
            Ok(())
        };
        let [app] = start(&world, set_up).await;
        world.sleep(seconds(1)).await;
        app.host.clock().jump_wall(YEAR_MILLIS);
        world.sleep(seconds(61)).await;
        log.assert_count(&["reports"], 2);
    });
}

#[test]
fn skipped_due_times_are_logged_with_their_number_at_most_once_a_minute() {
    async fn overrun(_: Run) -> Result<(), BoxError> {
        sleep(seconds(3)).await;
        Ok(())
    }
    check(0..1, async |world: World| {
        let log = Log::start(Level::WARN);
        let set_up = async |session: SessionScope| {
            let at = |path| Leadership::new(session.client(), path);
            session.lead(at("/late")?, |term| term.every(PERIOD, idle));
            session.lead(at("/slow")?, |term| term.every(seconds(1), overrun));
            Ok(())
        };
        let [app] = start(&world, set_up).await;
        world.sleep(seconds(70)).await;
        log.assert_count(&["skipped due times", "/slow"], 2);
        log.assert_count(&["skipped due times", "/late"], 0);
        app.shut_down().await;
        world.sleep(3 * PERIOD).await;
        app.host.restart();
        world.sleep(PERIOD).await;
        log.assert_count(&["skipped due times", "/late", "skipped=2"], 1);
    });
}

#[test]
fn due_time_in_seconds_restarts_the_schedule_with_a_warning() {
    check(0..1, async |world: World| {
        let log = Log::start(Level::WARN);
        let (attempts, [app]) = Attempts::start(&world, 0).await;
        world.sleep(seconds(5)).await;
        let due = attempts.0.lock()[0] / 1_000 + 10;
        app.client().set("/job/next-run", format!(r#"{{"due":{due}}}"#)).await.unwrap();
        world.sleep(PERIOD + seconds(1)).await;
        let offsets = attempts.offsets();
        assert!((4_000..6_000).contains(&offsets[1]) && offsets[2] == offsets[1] + 20_000, "{offsets:?}");
        log.assert_count(&["/job/next-run", "milliseconds"], 1);
    });
}

#[test]
fn second_job_at_a_path_stops_the_service() {
    check(0..1, async |world: World| {
        let log = Log::start(Level::WARN);
        let set_up = async |session: SessionScope| {
            let lead = |session: &SessionScope, path| {
                session
                    .lead(Leadership::new(session.client(), path).unwrap(), |term| term.every(PERIOD, idle));
            };
            lead(&session, "/once");
            lead(&session, "/twice");
            session.clone().spawn(async move {
                sleep(seconds(5)).await;
                lead(&session, "/twice");
                Ok(())
            });
            Ok(())
        };
        let [app] = start(&world, set_up).await;
        app.host.exited().await;
        log.assert_count(&["the service has stopped", "two jobs have the path /twice"], 1);
    });
}
