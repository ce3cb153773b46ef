//! A service that runs jobs. Any replica takes a job, and the owner of its shard runs it. Each replica has one port.
//!
//! ```sh
//! openssl rand -hex 32 > secret
//! cargo run --features axum --example scheduler -- 127.0.0.1:8081 127.0.0.1:8081   # the same with 8082 and 8083 in front
//! curl -X PUT -d hello 127.0.0.1:8082/jobs/first
//! ```
//!
//! Behind a load balancer, set `DRAIN_SECONDS`. `LISTEN` is the address to bind, if that is not the first argument.
//! If the address changes between starts, set `DATA_DIR`. Once the ensemble exists, set `MAY_FOUND=false` to disable bootstrapping.
//! With `OPERATOR_PASSWORD`, the user `operator` can see the jobs and all other nodes at `/operators/`.

mod app;
mod forward;
mod operators;
mod service;

use std::sync::Arc;
use std::time::Duration;

use tokio::net::{TcpListener, TcpStream};

use app::{App, DRAIN_LIMIT};

#[tokio::main]
async fn main() -> Result<(), quorate::service::BoxError> {
    tracing_subscriber::fmt::init();
    let mut arguments = std::env::args().skip(1);
    let address =
        arguments.next().ok_or("usage: scheduler ADDRESS SEED… [with the secret in the file `secret`]")?;
    let listener = TcpListener::bind(std::env::var("LISTEN").unwrap_or(address.clone())).await?;
    let app = App {
        dir: std::env::var("DATA_DIR").unwrap_or(format!("data/{}", address.replace(':', "-"))).into(),
        address,
        seeds: arguments.collect(),
        secret: std::fs::read("secret").map_err(|error| format!("the file `secret`: {error}"))?,
        operator_password: std::env::var("OPERATOR_PASSWORD").ok().filter(|password| !password.is_empty()),
        may_found: std::env::var("MAY_FOUND")
            .map_or(Ok(true), |text| text.parse())
            .map_err(|_| "MAY_FOUND must be `true` or `false`")?,
        drain_pause: Duration::from_secs(std::env::var("DRAIN_SECONDS").map_or(Ok(0), |text| text.parse())?),
        connect: |address| Box::pin(async { Ok(Box::new(TcpStream::connect(address).await?) as _) }),
        runner: Arc::new(|name, job| println!("job {name}: {}", job.escape_ascii())),
    };
    let (stop_http, http_stops) = tokio::sync::oneshot::channel::<()>();
    let mut http = tokio::task::JoinSet::new();
    let serve = |routes| {
        let server = axum::serve(listener, routes).with_graceful_shutdown(async { _ = http_stops.await });
        http.spawn(server.into_future());
    };
    let result = service::run(app, serve, quorate::service::shutdown_signal()?).await;
    // The HTTP server ends last, because it carries the quorum.
    drop(stop_http);
    _ = tokio::time::timeout(DRAIN_LIMIT, http.join_all()).await;
    result
}
