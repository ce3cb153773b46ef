//! A replica that prints when each item and each run begins and ends: `steady_service ADDRESS SEED…`.
//!
//! `tests/deployments/test_rollout.py` runs it. It reads `secret` from the current directory. A PUT to `/jobs/NAME` adds an item for the
//! consumers of all replicas. Each second, a periodic job adds one for a consumer inside a different job.

use std::time::{Duration, SystemTime};

use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::routing::put;
use quorate::Server;
use quorate::recipes::{Item, Leadership, Queue, Run};
use quorate::service::{BoxError, ServiceHandle, SessionScope, shutdown_signal};
use quorate::transport::streams::Streams;
use quorate_admin::AdminService;
use tokio::time::sleep;

/// The time for an item or a run.
const WORK: Duration = Duration::from_millis(300);

/// Longer than the load balancer needs to notice a stop, and than a run may be late.
const DRAIN_PAUSE: Duration = Duration::from_secs(4);

#[tokio::main(worker_threads = 2)]
async fn main() -> Result<(), BoxError> {
    tracing_subscriber::fmt().with_ansi(false).init();
    let arguments: Vec<_> = std::env::args().collect();
    let [_, address, seeds @ ..] = arguments.as_slice() else {
        return Err("usage: steady_service ADDRESS SEED…".into());
    };
    let service = ServiceHandle::new().with_drain(DRAIN_PAUSE, Duration::from_secs(5));
    let (streams, admin) = (Streams::over_http("/quorum"), AdminService::new());
    let routes = axum::Router::new()
        .route("/jobs/{name}", put(add))
        .with_state(service.clone())
        .layer(service.drain_layer())
        .route_service("/quorum", streams.clone())
        .nest_service("/quorate/", admin.clone());
    tokio::spawn(axum::serve(tokio::net::TcpListener::bind(address).await?, routes).into_future());
    let builder = Server::builder(format!("data-{address}"))
        .address(address)
        .seeds(seeds)
        .secret(std::fs::read("secret")?);
    Ok(service.run(builder.streams(streams).monitor(admin.monitor()), shutdown_signal()?, set_up).await?)
}

async fn set_up(session: SessionScope) -> Result<Queue, BoxError> {
    let client = session.client();
    let (jobs, ticks) = (Queue::new(client, "/jobs")?, Queue::new(client, "/ticks")?);
    for _ in 0..16 {
        session.consume(jobs.clone(), handle);
    }
    let (inside, to_consume) = (session.clone(), ticks.clone());
    session.lead(Leadership::new(client, "/in-order")?, move |_| {
        inside.consume(to_consume.clone(), handle);
        async { Ok(()) }
    });
    let work = move |run| tick(run, ticks.clone());
    session.lead(Leadership::new(client, "/periodic")?, move |term| {
        term.every(Duration::from_secs(1), work.clone())
    });
    Ok(jobs)
}

async fn add(State(service): State<ServiceHandle<Queue>>, Path(name): Path<String>) -> StatusCode {
    let added = async { Ok::<_, BoxError>(service.current()?.put(name).await?) };
    added.await.map_or(StatusCode::SERVICE_UNAVAILABLE, |()| StatusCode::ACCEPTED)
}

async fn handle(item: Item) -> Result<(), BoxError> {
    let name = std::str::from_utf8(item.data())?;
    println!("item {name} began");
    sleep(WORK).await;
    println!("item {name} ended");
    Ok(())
}

async fn tick(run: Run, ticks: Queue) -> Result<(), BoxError> {
    let (due, now) = (run.due().as_millis(), SystemTime::UNIX_EPOCH.elapsed()?.as_millis());
    println!("run {due} began at {now}");
    sleep(WORK).await;
    run.done_with(|multi| multi.enqueue(&ticks, format!("tick-{due}"))).await?;
    println!("run {due} ended");
    Ok(())
}
