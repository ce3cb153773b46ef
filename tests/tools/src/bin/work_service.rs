//! A replica with jobs, shards, a queue and locks, whose troubles can be switched on: `work_service ADDRESS SEED…`.
//!
//! `test_alerts.py` and `test_work_page.py` in `tests/deployments` run it. It reads `secret` from the current directory, and accepts these
//! PUTs:
//!
//! * `/nodes/PATH` writes a node. The node `/troubles` has the [`Troubles`] as JSON.
//! * `/refunds` adds an item, which hangs if it is `hang`, and otherwise fails unless it is a number.
//! * `/queues/NAME` adds an item to a queue without a consumer.
//! * `/orders/CUSTOMER` holds that customer's lock for the seconds in the body.
//! * `/close` closes the session.

use std::future::pending;
use std::time::Duration;

use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::routing::put;
use quorate::Server;
use quorate::recipes::{Config, Item, Leadership, Lock, Queue, Shard, Shards};
use quorate::service::{BoxError, ServiceHandle, SessionScope, shutdown_signal};
use quorate::transport::streams::Streams;
use quorate_admin::AdminService;
use tokio::time::{sleep, timeout};
use tracing::Level;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::prelude::*;

const REFUNDS: &str = "/queues/refunds";
const POLL_INTERVAL: Duration = Duration::from_millis(100);

type Service = State<ServiceHandle<()>>;

#[derive(Default, serde::Deserialize)]
#[serde(default)]
struct Troubles {
    set_up_hangs: bool,
    run_hangs: bool,
    failing_job: String,
    returning_job: String,
    failing_shard: Option<u32>,
}

#[tokio::main(worker_threads = 2)]
async fn main() -> Result<(), BoxError> {
    let levels = Targets::new().with_default(Level::INFO).with_target("quorate::recipes", Level::DEBUG);
    tracing_subscriber::registry()
        .with(tracing_subscriber::fmt::layer().with_ansi(false))
        .with(levels)
        .init();
    let arguments: Vec<_> = std::env::args().collect();
    let [_, address, seeds @ ..] = arguments.as_slice() else {
        return Err("usage: work_service ADDRESS SEED…".into());
    };
    let (service, streams, admin) =
        (ServiceHandle::new(), Streams::over_http("/quorum"), AdminService::new());
    let routes = axum::Router::new()
        .route("/nodes/{*path}", put(write))
        .route("/refunds", put(add_refund))
        .route("/queues/{name}", put(add_item))
        .route("/orders/{customer}", put(order))
        .route("/close", put(close))
        .with_state(service.clone())
        .route_service("/quorum", streams.clone())
        .nest_service("/quorate/", admin.showing_nodes());
    tokio::spawn(axum::serve(tokio::net::TcpListener::bind(address).await?, routes).into_future());
    let builder =
        Server::builder("data/quorate").address(address).seeds(seeds).secret(std::fs::read("secret")?);
    let builder = builder.streams(streams).monitor(admin.monitor());
    Ok(service.run(builder, shutdown_signal()?, |session| set_up(session, address)).await?)
}

async fn set_up(session: SessionScope, address: &str) -> Result<(), BoxError> {
    let client = session.client();
    let troubles = Config::follow(client, "/troubles", Troubles::default()).await?;
    wait_while(|| troubles.get().set_up_hangs).await;
    for name in ["export", "mailer", "reindex"] {
        let troubles = troubles.clone();
        session.lead(Leadership::new(client, format!("/jobs/{name}"))?, move |_| job(name, troubles.clone()));
    }
    let for_runs = troubles.clone();
    let work = move |_| invoice(for_runs.clone());
    session.lead(Leadership::new(client, "/jobs/invoices")?, move |term| {
        term.every(Duration::from_secs(3_600), work.clone())
    });
    session.consume(Queue::new(client, REFUNDS)?, refund);
    let shards = Shards::new(client, "/shards/orders", 32)?;
    session.serve_shards(shards, address, move |shard| reconcile(shard, troubles.clone())).await?;
    Ok(())
}

async fn job(name: &str, troubles: Config<Troubles>) -> Result<(), BoxError> {
    wait_while(|| troubles.get().failing_job != name && troubles.get().returning_job != name).await;
    if troubles.get().failing_job == name { Err("the mail relay is unreachable".into()) } else { Ok(()) }
}

async fn invoice(troubles: Config<Troubles>) -> Result<(), BoxError> {
    if troubles.get().run_hangs { pending().await } else { Ok(()) }
}

async fn reconcile(shard: Shard, troubles: Config<Troubles>) -> Result<(), BoxError> {
    wait_while(|| troubles.get().failing_shard != Some(shard.number())).await;
    Err("a row cannot be parsed".into())
}

async fn refund(item: Item) -> Result<(), BoxError> {
    if item.data() == "hang" {
        return pending().await;
    }
    let cents: u64 = std::str::from_utf8(item.data())?.parse()?;
    tracing::info!(cents, "refunded");
    Ok(())
}

async fn write(State(service): Service, Path(path): Path<String>, data: String) -> Result<(), StatusCode> {
    let (client, path) = (service.client()?, format!("/{path}"));
    client.multi().put(path, data).await.map(drop).map_err(unavailable)
}

async fn add_refund(State(service): Service, data: String) -> Result<(), StatusCode> {
    Queue::new(&service.client()?, REFUNDS).map_err(unavailable)?.put(data).await.map_err(unavailable)
}

async fn add_item(State(service): Service, Path(name): Path<String>, data: String) -> Result<(), StatusCode> {
    let queue = Queue::new(&service.client()?, format!("/queues/{name}")).map_err(unavailable)?;
    queue.put(data).await.map_err(unavailable)
}

async fn order(
    State(service): Service,
    Path(customer): Path<String>,
    seconds: String,
) -> Result<(), StatusCode> {
    let duration = Duration::from_secs(seconds.parse().map_err(unavailable)?);
    let lock = Lock::new(&service.client()?, format!("/locks/{customer}")).map_err(unavailable)?;
    let request = async move {
        if let Ok(guard) = lock.acquire().await {
            _ = timeout(duration, guard.lost()).await;
            tracing::info!("the order is complete");
        }
    };
    tokio::spawn(tracing::Instrument::instrument(request, tracing::info_span!("order", customer)));
    Ok(())
}

async fn close(State(service): Service) -> Result<(), StatusCode> {
    service.client()?.close().await.map_err(unavailable)
}

async fn wait_while(condition: impl Fn() -> bool) {
    while condition() {
        sleep(POLL_INTERVAL).await;
    }
}

fn unavailable(error: impl std::fmt::Display) -> StatusCode {
    tracing::warn!(%error, "the request failed");
    StatusCode::SERVICE_UNAVAILABLE
}
