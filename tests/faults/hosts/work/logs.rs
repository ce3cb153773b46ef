use std::error::Error;
use std::fmt::{self, Debug, Display, Formatter};
use std::future::{pending, ready};

use quorate::recipes::{Config, Leadership, Lock, Queue, RwLock, Semaphore, Shards, contenders};
use quorate::service::{BoxError, SessionScope};
use quorate_sim::World;
use tokio::time::sleep;
use tracing::field::{Field, Visit};
use tracing::span::{Attributes, Id};
use tracing::{Event, Instrument as _, Level, Subscriber};
use tracing_subscriber::layer::{Context, Layer};

use super::support::{App, Log, check, seconds, start, until};

/// Runs each kind of work in a service that has a span. Returns the log, where each kind has one line "at work".
async fn log_of_all_work(world: &World, level: Level) -> Log {
    async fn work(kind: &'static str) -> Result<(), BoxError> {
        tracing::info_span!("round").in_scope(|| tracing::info!(kind, "at work"));
        pending().await
    }
    let log = Log::start(level);
    let set_up = async |session: SessionScope| {
        let client = session.client();
        tracing::info_span!("request").in_scope(|| session.spawn(work("task")));
        session.lead(Leadership::new(client, "/job")?, |_| work("job"));
        session.lead(Leadership::new(client, "/hourly")?, |term| term.every(seconds(3_600), |_| work("run")));
        session.consume(Queue::new(client, "/q")?, |_| work("item"));
        Queue::new(client, "/q")?.put("").await?;
        session.serve_shards(Shards::new(client, "/s", 1)?, "here", |_| work("shard")).await?;
        Ok(())
    };
    let [_app] = start(world, set_up).await;
    until(world, || log.count(&["at work"]) == 5).await;
    log
}

#[test]
fn no_long_lived_span_encloses_the_work_at_info_level() {
    check(0..1, async |world: World| {
        let log = log_of_all_work(&world, Level::INFO).await;
        // The simulator's own span, which ends with the time, encloses everything.
        log.assert_count(&["s}:round:", "at work"], 3);
        log.assert_count(&["s}:run{path=\"/hourly\" token=", "}:round:", "kind=\"run\""], 1);
        log.assert_count(&["s}:item{path=\"/q/", "}:round:", "kind=\"item\""], 1);
    });
}

#[test]
fn jobs_and_shards_have_spans_at_debug_level() {
    check(0..1, async |world: World| {
        let log = log_of_all_work(&world, Level::DEBUG).await;
        log.assert_count(&["s}:job{path=\"/job\" token=", "kind=\"job\""], 1);
        log.assert_count(&["s}:shard{path=\"/s\" number=0 token=", "kind=\"shard\""], 1);
    });
}

#[test]
fn failed_task_is_logged_with_its_origin_and_its_cause() {
    check(0..1, async |world: World| {
        let log = Log::start(Level::INFO);
        let set_up = async |session: SessionScope| {
            session.spawn(async {
                sleep(seconds(1)).await;
                Err(error_with_a_cause())
            });
            Ok(())
        };
        let [app] = start(&world, set_up).await;
        app.host.exited().await;
        log.assert_count(&[file!(), "delivering: expired"], 1);
        log.assert_count(&["the service has stopped", "delivering: expired"], 1);
    });
}

/// A JSON layer or an exporter would keep the quotation marks of a value that is recorded with `?`.
#[test]
fn paths_and_errors_are_recorded_as_strings() {
    struct Fields;
    impl<S: Subscriber> Layer<S> for Fields {
        fn on_new_span(&self, span: &Attributes<'_>, _: &Id, _: Context<'_, S>) {
            span.record(&mut Self);
        }

        fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
            event.record(&mut Self);
        }
    }
    impl Visit for Fields {
        fn record_str(&mut self, _: &Field, _: &str) {}

        fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
            let text = format!("{value:?}");
            assert!(!text.starts_with('"'), "the field {field} has quotation marks: {text}");
        }
    }
    check(0..1, async |world: World| {
        let log = Log::with_layer(Level::DEBUG, Fields);
        fail_all_work(&world, &log, || "broken".into()).await;
    });
}

#[test]
fn control_characters_in_an_error_are_escaped() {
    #[derive(Default, serde::Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Settings {}
    check(0..1, async |world: World| {
        let log = Log::start(Level::WARN);
        let app = fail_all_work(&world, &log, || "one\ntwo\x1b[2J".into()).await;
        let _config = Config::follow(&app.client(), "/settings", Settings {}).await.unwrap();
        app.client().put("/settings", r#"{"one\ntwo\u001b[2J":1}"#).await.unwrap();
        until(&world, || log.count(&["failed to update the configuration"]) == 1).await;
        for message in FAILURES.into_iter().chain(["failed to update the configuration"]) {
            log.assert_count(&[message, r"one\ntwo\u{1b}[2J"], log.count(&[message]));
        }
    });
}

#[test]
fn failure_is_logged_with_its_cause() {
    check(0..1, async |world: World| {
        let log = Log::start(Level::WARN);
        fail_all_work(&world, &log, error_with_a_cause).await;
        for message in FAILURES {
            log.assert_count(&[message, "delivering: expired"], log.count(&[message]));
        }
    });
}

fn error_with_a_cause() -> BoxError {
    #[derive(Debug)]
    struct Delivery(BoxError);
    impl Display for Delivery {
        fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
            f.write_str("delivering")
        }
    }
    impl Error for Delivery {
        fn source(&self) -> Option<&(dyn Error + 'static)> {
            Some(&*self.0)
        }
    }
    Delivery("expired".into()).into()
}

const FAILURES: [&str; 3] = ["a job has failed", "a queue item failed", "the work for a shard failed"];

/// Starts a service whose job, item and shard fail with `error`, and waits until each of the [`FAILURES`] is logged.
async fn fail_all_work(world: &World, log: &Log, error: fn() -> BoxError) -> App {
    let set_up = move |session: SessionScope| async move {
        let (client, fail) = (session.client(), move || ready(Err(error())));
        session.lead(Leadership::new(client, "/job")?, move |term| term.every(seconds(1), move |_| fail()));
        session.consume(Queue::new(client, "/q")?, move |_| fail());
        Queue::new(client, "/q")?.put("").await?;
        session.serve_shards(Shards::new(client, "/s", 1)?, "here", move |_| fail()).await?;
        Ok(())
    };
    let [app] = start(world, set_up).await;
    until(world, || FAILURES.iter().all(|message| log.count(&[message]) > 0)).await;
    app
}

#[test]
fn only_a_contended_lock_has_a_span_and_only_at_debug_level() {
    quorate_sim::check(0..1, async |world: World| {
        let log = Log::start(Level::DEBUG);
        let client = world.client();
        let lock = Lock::new(&client, "/lock").unwrap();
        let permits = Semaphore::new(&client, "/permits", 1).unwrap();
        let _held = (lock.acquire().await.unwrap(), permits.acquire().await.unwrap());
        log.assert_count(&["lock_wait"], 0);
        let request = async {
            assert!(lock.acquire_within(seconds(3)).await.is_err());
            assert!(permits.acquire_within(seconds(3)).await.is_err());
        };
        request.instrument(tracing::info_span!("request")).await;
        for path in ["/lock", "/permits"] {
            log.assert_count(&["DEBUG", "request:lock_wait", path, "waited=2.9"], 1);
            log.assert_count(&["INFO", path], 0);
        }
    });
}

#[test]
fn each_valid_version_of_a_configuration_is_logged_without_its_value() {
    quorate_sim::check(0..1, async |world: World| {
        let log = Log::start(Level::INFO);
        let client = world.client();
        let _config = Config::follow(&client, "/password", String::new()).await.unwrap();
        for data in ["7", "\"sesame\""] {
            client.put("/password", data).await.unwrap();
            world.sleep(seconds(1)).await;
        }
        log.assert_count(&["/password", "version=0"], 0);
        log.assert_count(&["/password", "version=1"], 1);
        log.assert_count(&["sesame"], 0);
    });
}

#[test]
fn each_term_is_logged_with_the_reason_for_its_end() {
    check(0..2, async |world: World| {
        let log = Log::start(Level::INFO);
        let set_up = async |session: SessionScope| {
            session.lead(Leadership::new(session.client(), "/job")?, async |_| Ok(()));
            session.lead(Leadership::new(session.client(), "/broken")?, async |_| Err("no".into()));
            Ok(())
        };
        let apps: [App; 3] = start(&world, set_up).await;
        let holder = async || {
            world.sleep(seconds(5)).await;
            let first = contenders(&apps[0].client(), "/job").await.unwrap().remove(0);
            (apps.iter().find(|app| app.client().session_id() == Some(first.session)).unwrap(), first)
        };
        let (app, first) = holder().await;
        log.assert_count(&["path=\"/job\"", "returned `Ok`"], 1);
        app.client().delete(&first.path).await.unwrap();

        let (app, _) = holder().await;
        log.assert_count(&["term began", "/job", &format!("previous_session={}", first.session)], 1);
        app.host.isolate();
        world.sleep(seconds(15)).await;
        app.host.rejoin();

        holder().await.0.shut_down().await;
        for reason in ["deleted the holder's znode", "the lease ran out", "the replica shut down"] {
            log.assert_count(&["term ended", "/job", reason], 1);
        }
        assert!(log.count(&["term ended", "/broken", "the job failed"]) > 0);
    });
}

#[test]
fn session_that_waits_behind_its_own_guard_of_a_different_recipe_is_warned() {
    quorate_sim::check(0..1, async |world: World| {
        let (log, client) = (Log::start(Level::WARN), world.client());
        let (lock, shared) = (Lock::new(&client, "/index").unwrap(), RwLock::new(&client, "/index").unwrap());
        let guard = lock.acquire().await.unwrap();
        assert!(world.timeout(seconds(1), lock.acquire()).await.is_none());
        drop(guard);
        let _reader = shared.read().await.unwrap();
        log.assert_count(&["its own session"], 0);
        assert!(world.timeout(seconds(1), lock.acquire()).await.is_none());
        log.assert_count(&["a different recipe of its own session", "/index"], 1);
    });
}

#[test]
fn replica_that_restarts_after_a_typo_says_why_it_waits_until_a_tool_corrects_the_node() {
    check(0..1, async |world: World| {
        let log = Log::start(Level::WARN);
        let set_up = async |session: SessionScope| {
            let days = Config::follow(session.client(), "/days", 7).await?;
            session.client().put("/days-in-use", days.get().to_string()).await?;
            Ok(())
        };
        let [app]: [App; 1] = start(&world, set_up).await;
        app.client().put("/days", "365 days").await.unwrap();
        app.host.restart();
        world.sleep(seconds(30)).await;
        assert!(app.service.current().is_err());
        log.assert_count(&["waiting for a valid configuration", "/days", "trailing characters"], 1);
        let problems = format!("{:?}", app.service.node().unwrap().problems().await.unwrap());
        assert!(problems.contains("/days") && problems.contains("trailing characters"), "{problems}");

        world.host("tool", |_| async {
            let client = quorate::Client::builder("app:7100").secret([7; 32]).await?;
            client.put("/days", "365").await?;
            Ok::<_, BoxError>(())
        });
        until(&world, || app.service.current().is_ok()).await;
        assert_eq!(app.client().get("/days-in-use").await.unwrap().bytes(), "365");
    });
}
