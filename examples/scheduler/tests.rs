//! Runs the example's `service.rs`, unchanged, in the simulator, with its HTTP on the world's network.
//!
//! A caller sends jobs to random replicas, under faults. Each job that was accepted must run. `QUORATE_SEEDS=1000` runs more worlds.

mod app;
mod service;

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::http::{Request, StatusCode};
use axum::routing::put;
use quorate::SeededRng;
use quorate::service::{BoxError, shutdown_signal};
use quorate_sim::{World, WorldConfig, check_determinism, check_with, net};
use tokio::time::{Instant, sleep, timeout};

use app::{App, Connect, Job, PATIENCE, send};

const CONNECT: Connect = |address| Box::pin(async { Ok(Box::new(net::connect(address).await?) as _) });

#[derive(Default)]
struct Ledger {
    sent: u64,
    accepted: BTreeSet<String>,
    ran: BTreeSet<String>,
    is_closed: bool,
}

type Shared<T> = Arc<Mutex<T>>;

fn address_of(replica: u64) -> String {
    format!("app-{replica}.app:8080")
}

fn app_of(number: u64, ledger: &Shared<Ledger>, has_bug: bool) -> App {
    let ledger = Arc::clone(ledger);
    App {
        dir: "data".into(),
        address: address_of(number),
        seeds: vec!["app:8080".into()],
        secret: vec![7; 32],
        drain_pause: Duration::from_millis(500),
        connect: CONNECT,
        runner: Arc::new(move |name, _| _ = ledger.lock().unwrap().ran.insert(name.to_owned())),
        has_bug,
    }
}

fn start_replica(world: &World, number: u64, ledger: &Shared<Ledger>, has_bug: bool) {
    let app = app_of(number, ledger, has_bug);
    world.host(&format!("app-{number}.app"), move |_| {
        let app = app.clone();
        async move {
            let listener = net::listen(8080)?;
            let serve = |routes| drop(tokio::spawn(axum::serve(listener, routes).into_future()));
            service::run(app, serve, shutdown_signal()?).await
        }
    });
}

async fn request(replica: u64, request: axum::http::request::Builder) -> Option<StatusCode> {
    timeout(Duration::from_secs(5), send(CONNECT, &address_of(replica), request, "job".into()))
        .await
        .ok()?
        .ok()
}

/// Sends a job every 250 ms, until the ledger is closed.
async fn call(ledger: Shared<Ledger>, mut rng: SeededRng) -> Result<(), BoxError> {
    while !ledger.lock().unwrap().is_closed {
        // `explore` restarts the caller too, so the ledger counts the jobs.
        ledger.lock().unwrap().sent += 1;
        let number = ledger.lock().unwrap().sent;
        let (ledger, name, replica) = (Arc::clone(&ledger), format!("job-{number}"), rng.below(3));
        tokio::spawn(async move {
            if request(replica, Request::put(format!("/jobs/{name}"))).await == Some(StatusCode::ACCEPTED) {
                ledger.lock().unwrap().accepted.insert(name);
            }
        });
        sleep(Duration::from_millis(250)).await;
    }
    Ok(())
}

/// Waits until each replica is ready and has accepted a job.
async fn await_service(world: &World, round: u32) {
    let probe = world.host("probe", move |_| async move {
        for replica in 0..3 {
            let job = || Request::put(format!("/jobs/probe-{round}-{replica}"));
            while request(replica, Request::get("/quorate/health/ready")).await != Some(StatusCode::OK)
                || request(replica, job()).await != Some(StatusCode::ACCEPTED)
            {
                sleep(Duration::from_millis(200)).await;
            }
        }
        Ok::<_, BoxError>(())
    });
    world.timeout(Duration::from_secs(60), probe.exited()).await.expect("the service is not available");
}

/// Returns a job that was accepted, and has never run.
async fn lost_job(world: World, has_bug: bool) -> Option<String> {
    let ledger = Shared::<Ledger>::default();
    (0..3).for_each(|number| start_replica(&world, number, &ledger, has_bug));
    await_service(&world, 0).await;
    let (calls, seed) = (Arc::clone(&ledger), world.seed());
    world.host("caller", move |_| call(Arc::clone(&calls), SeededRng::seed_from_u64(seed)));
    world.explore(Duration::from_secs(10)).await;
    ledger.lock().unwrap().is_closed = true;
    await_service(&world, 1).await;
    let missing = || {
        let ledger = ledger.lock().unwrap();
        ledger.accepted.difference(&ledger.ran).next().cloned()
    };
    let deadline = world.now() + Duration::from_secs(45);
    while missing().is_some() && world.now() < deadline {
        world.sleep(Duration::from_secs(1)).await;
    }
    missing()
}

async fn loses_no_job(world: World) {
    assert_eq!(lost_job(world, false).await, None);
}

#[test]
fn accepted_jobs_run_under_faults() {
    check_with(0..4, &WorldConfig::without_servers(), loses_no_job);
}

#[test]
fn job_that_goes_in_a_circle_is_refused_only_after_its_time() {
    check_with(0..1, &WorldConfig::without_servers(), async |world: World| {
        let host = world.host("app-0.app", |_| async {
            let app = app_of(0, &Shared::default(), false);
            let to_itself = |job: Job| async move { app.forward(&app.address, job).await };
            let routes = axum::Router::new().route("/jobs/{name}", put(to_itself));
            tokio::spawn(axum::serve(net::listen(8080)?, routes).into_future());
            let began = Instant::now();
            assert_eq!(request(0, Request::put("/jobs/first")).await, Some(StatusCode::SERVICE_UNAVAILABLE));
            assert!((PATIENCE..2 * PATIENCE).contains(&began.elapsed()), "{:?}", began.elapsed());
            Ok::<_, BoxError>(())
        });
        host.exited().await;
    });
}

#[test]
fn seed_replays_the_service_with_its_http() {
    check_determinism(1, &WorldConfig::without_servers(), loses_no_job).unwrap();
}

#[test]
fn routing_bug_is_found_and_the_seed_replays() {
    let run = |seed, has_bug| {
        let world = World::with(seed, WorldConfig::without_servers());
        let (lost, hash) = (world.run(lost_job(world.clone(), has_bug)).unwrap(), world.trace_hash());
        world.end();
        lost.map(|job| (seed, job, hash))
    };
    let found = (0..50).find_map(|seed| run(seed, true)).expect("no seed finds the bug");
    assert_eq!(run(found.0, false), None);
    assert_eq!(run(found.0, true), Some(found));
}
