//! Runs the example's `service.rs`, unchanged, in the simulator, with its HTTP on the world's network.
//!
//! A caller sends jobs to random replicas, under faults. Each job that was accepted must run. `QUORATE_SEEDS=1000` runs more worlds.

mod app;
mod forward;
mod operators;
mod service;

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::body::{Body, Bytes, to_bytes};
use axum::http::request::{Builder, Parts};
use axum::http::{Request, StatusCode};
use axum::middleware::map_response;
use axum::response::{IntoResponse as _, Response};
use axum::routing::put;
use quorate::SeededRng;
use quorate::recipes::Route;
use quorate::service::{BoxError, shutdown_signal};
use quorate_sim::{World, WorldConfig, check_determinism, net, simulate_with};
use tokio::time::{Instant, sleep, timeout};

use app::{App, MAX_JOB_LEN};
use forward::{Connect, FORWARDED, NOT_EXECUTED, OUTCOME_UNKNOWN, PATIENCE, at_owner, send};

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

fn app_of(number: u64, ledger: &Shared<Ledger>) -> App {
    let ledger = Arc::clone(ledger);
    App {
        dir: "data".into(),
        address: address_of(number),
        seeds: vec!["app:8080".into()],
        secret: vec![7; 32],
        operator_password: None,
        may_found: true,
        drain_pause: Duration::from_millis(500),
        connect: CONNECT,
        runner: Arc::new(move |name, _| _ = ledger.lock().unwrap().ran.insert(name.to_owned())),
    }
}

/// The planted bug: a request whose owner does not respond is treated as accepted.
async fn assume_success(response: Response) -> Response {
    if response.status() != StatusCode::SERVICE_UNAVAILABLE {
        return response;
    }
    let is_unknown =
        to_bytes(response.into_body(), usize::MAX).await.is_ok_and(|body| body == OUTCOME_UNKNOWN);
    if is_unknown { StatusCode::ACCEPTED } else { StatusCode::SERVICE_UNAVAILABLE }.into_response()
}

fn start_replica(world: &World, number: u64, app: App, has_bug: bool) {
    world.host(&format!("app-{number}.app"), move |_| {
        let app = app.clone();
        async move {
            let listener = net::listen(8080)?;
            let serve = |routes: axum::Router| {
                let routes = if has_bug { routes.layer(map_response(assume_success)) } else { routes };
                tokio::spawn(axum::serve(listener, routes).into_future());
            };
            service::run(app, serve, shutdown_signal()?).await
        }
    });
}

/// Returns the status and the body of the response.
async fn exchange(replica: u64, request: Builder, body: Bytes) -> Result<(StatusCode, Bytes), BoxError> {
    let connection = timeout(Duration::from_secs(5), CONNECT(address_of(replica))).await??;
    let response = timeout(2 * PATIENCE, send(connection, request.body(Body::from(body))?)).await??;
    Ok((response.status(), to_bytes(response.into_body(), usize::MAX).await?))
}

async fn request(replica: u64, request: Builder) -> Option<StatusCode> {
    Some(exchange(replica, request, "job".into()).await.ok()?.0)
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
    for number in 0..3 {
        start_replica(&world, number, app_of(number, &ledger), has_bug);
    }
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
    simulate_with(0..4, &WorldConfig::without_servers(), loses_no_job);
}

/// What the owner does with each request in the tests of the forwarder.
#[derive(Clone, Copy)]
enum Owner {
    /// Nothing listens at its address.
    IsDown,
    /// Its router points back to the first replica.
    PointsBack,
    /// It rejects this many requests with 421, and accepts the next.
    AcceptsAfter(usize),
    Hangs,
    ClosesTheConnection,
}

struct Forwarded {
    status: StatusCode,
    body: Bytes,
    took: Duration,
    /// How many requests reached the first replica, and how many the owner.
    arrivals: [usize; 2],
}

/// Sends one request to replica 0, whose router always names replica 1.
fn forward_to(owner: Owner, check: fn(Forwarded)) {
    simulate_with(0..1, &WorldConfig::without_servers(), move |world: World| async move {
        let arrivals = Shared::<[usize; 2]>::default();
        for number in 0..if matches!(owner, Owner::IsDown) { 1 } else { 2 } {
            let arrivals = Arc::clone(&arrivals);
            world.host(&format!("app-{number}.app"), move |_| {
                fake_replica(number, owner, Arc::clone(&arrivals))
            });
        }
        let caller = world.host("caller", move |_| {
            let arrivals = Arc::clone(&arrivals);
            async move {
                sleep(Duration::from_secs(1)).await;
                let began = Instant::now();
                let (status, body) = exchange(0, Request::put("/"), "job".into()).await?;
                check(Forwarded { status, body, took: began.elapsed(), arrivals: *arrivals.lock().unwrap() });
                Ok::<_, BoxError>(())
            }
        });
        caller.exited().await;
    });
}

async fn fake_replica(number: usize, owner: Owner, arrivals: Shared<[usize; 2]>) -> Result<(), BoxError> {
    let mut listener = net::listen(8080)?;
    if number == 1 && matches!(owner, Owner::ClosesTheConnection) {
        loop {
            let _connection = axum::serve::Listener::accept(&mut listener).await;
            arrivals.lock().unwrap()[1] += 1;
            sleep(Duration::from_millis(100)).await;
        }
    }
    let handle = move |head: Parts, body: Bytes| async move {
        let earlier = arrivals.lock().unwrap()[number];
        arrivals.lock().unwrap()[number] += 1;
        assert_eq!((head.headers.contains_key(FORWARDED), &*body), (number == 1, &b"job"[..]));
        match (number, owner) {
            (1, Owner::Hangs) => std::future::pending().await,
            (1, Owner::AcceptsAfter(count)) if earlier == count => {
                (StatusCode::ACCEPTED, "done").into_response()
            }
            _ => {
                let route = || Ok(Route::There(address_of(1 - number as u64)));
                at_owner(CONNECT, (&head, &body), route, |_| async { Err("nobody owns a shard".into()) })
                    .await
            }
        }
    };
    Ok(axum::serve(listener, axum::Router::new().route("/", put(handle))).await?)
}

fn assert_unavailable_in_time(result: &Forwarded, reason: &str) {
    assert_eq!((result.status, &*result.body), (StatusCode::SERVICE_UNAVAILABLE, reason.as_bytes()));
    assert!(result.took.abs_diff(PATIENCE) < Duration::from_millis(500), "{:?}", result.took);
}

#[test]
fn rejected_request_is_retried_until_the_owner_accepts_it() {
    forward_to(Owner::AcceptsAfter(3), |result| {
        assert_eq!(
            (result.status, &*result.body, result.arrivals),
            (StatusCode::ACCEPTED, &b"done"[..], [1, 4])
        );
    });
}

#[test]
fn request_never_travels_in_a_circle() {
    forward_to(Owner::PointsBack, |result| {
        assert_unavailable_in_time(&result, NOT_EXECUTED);
        assert_eq!(result.arrivals[0], 1);
    });
}

#[test]
fn request_whose_owner_never_returns_fails_in_time() {
    forward_to(Owner::IsDown, |result| assert_unavailable_in_time(&result, NOT_EXECUTED));
    forward_to(Owner::Hangs, |result| {
        assert_unavailable_in_time(&result, OUTCOME_UNKNOWN);
        assert_eq!(result.arrivals, [1, 1]);
    });
}

#[test]
fn request_that_may_have_been_executed_is_not_retried() {
    forward_to(Owner::ClosesTheConnection, |result| {
        assert_eq!((&*result.body, result.arrivals), (OUTCOME_UNKNOWN.as_bytes(), [1, 1]));
    });
}

#[test]
fn bad_jobs_are_rejected() {
    simulate_with(0..1, &WorldConfig::without_servers(), async |world: World| {
        for number in 0..3 {
            start_replica(&world, number, app_of(number, &Shared::default()), false);
        }
        await_service(&world, 0).await;
        let caller = world.host("caller", |_| async {
            assert_eq!(request(0, Request::put("/jobs/a%2Fb")).await, Some(StatusCode::BAD_REQUEST));
            for (len, status) in
                [(MAX_JOB_LEN, StatusCode::ACCEPTED), (MAX_JOB_LEN + 1, StatusCode::PAYLOAD_TOO_LARGE)]
            {
                assert_eq!(exchange(0, Request::put("/jobs/large"), vec![0; len].into()).await?.0, status);
            }
            Ok::<_, BoxError>(())
        });
        caller.exited().await;
    });
}

#[test]
fn empty_replicas_do_not_bootstrap_if_that_is_disabled() {
    simulate_with(0..1, &WorldConfig::without_servers(), async |world: World| {
        for number in 0..3 {
            start_replica(
                &world,
                number,
                App { may_found: false, ..app_of(number, &Shared::default()) },
                false,
            );
        }
        assert!(world.timeout(Duration::from_secs(30), world.leading_host()).await.is_none());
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
