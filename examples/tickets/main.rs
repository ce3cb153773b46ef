//! A service that issues increasing ticket numbers. Any replica takes a request, and forwards it to the one that leads.
//!
//! ```sh
//! openssl rand -hex 32 > secret
//! cargo run --features axum --example tickets -- 127.0.0.1:8081 127.0.0.1:8081   # the same with 8082 and 8083 in front
//! curl -X POST 127.0.0.1:8082/tickets
//! ```
//!
//! The example `scheduler` adds what a deployment needs, such as readiness and settings from the environment.

mod counter;
#[path = "../scheduler/forward.rs"]
mod forward;
mod service;

use std::time::Duration;

use quorate::Server;
use quorate::service::{BoxError, ServiceHandle, shutdown_signal};
use quorate::transport::streams::Streams;
use tokio::net::{TcpListener, TcpStream};

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    tracing_subscriber::fmt::init();
    let mut arguments = std::env::args().skip(1);
    let address =
        arguments.next().ok_or("usage: tickets ADDRESS SEED… [with the secret in the file `secret`]")?;
    let secret = std::fs::read("secret").map_err(|error| format!("the file `secret`: {error}"))?;
    let (pause, limit) = (Duration::from_secs(1), Duration::from_secs(5));
    let (handle, streams) = (ServiceHandle::new().with_drain(pause, limit), Streams::over_http("/quorum"));

    let routes = service::routes(&handle, |address| {
        Box::pin(async { Ok(Box::new(TcpStream::connect(address).await?) as _) })
    });
    let server =
        axum::serve(TcpListener::bind(&address).await?, routes.route_service("/quorum", streams.clone()));
    let (stop_http, http_stops) = tokio::sync::oneshot::channel::<()>();
    let http = tokio::spawn(server.with_graceful_shutdown(async { _ = http_stops.await }).into_future());

    let builder = Server::builder(format!("data/tickets-{}", address.replace(':', "-")));
    let builder = builder.address(&address).seeds(arguments).secret(secret).streams(streams);
    let result =
        handle.run(builder, shutdown_signal()?, |session| service::set_up(session, address.clone())).await;
    // The HTTP server ends last, because it carries the quorum.
    drop(stop_http);
    _ = tokio::time::timeout(limit, http).await;
    Ok(result?)
}
