//! Tests the example's counter and its forwarding. `QUORATE_SEEDS=200` runs more worlds.

#[path = "../counter.rs"]
mod counter;
#[path = "../../scheduler/forward.rs"]
mod forward;
#[path = "../service.rs"]
mod service;

mod loading;
mod rollout;
mod whole_service;

use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::body::{Body, to_bytes};
use axum::http::Request;
use quorate::service::BoxError;
use quorate::{Server, ServerBuilder};
use quorate_sim::net;
use tokio::time::timeout;

use forward::{Connect, PATIENCE, send};

type Shared<T> = Arc<Mutex<T>>;

const CONNECT: Connect = |address| Box::pin(async { Ok(Box::new(net::connect(address).await?) as _) });
const HOSTS: [&str; 3] = ["app-0.app", "app-1.app", "app-2.app"];
const SECRET: [u8; 32] = [7; 32];

fn builder(ip: &str) -> ServerBuilder {
    Server::builder("data").address(format!("{ip}:7100")).seeds(["app:7100"]).secret(SECRET)
}

/// Returns the body of a successful response.
async fn post(address: String, path: &str) -> Result<String, BoxError> {
    let connection = timeout(Duration::from_secs(2), CONNECT(address)).await??;
    let response =
        timeout(2 * PATIENCE, send(connection, Request::post(path).body(Body::empty())?)).await??;
    let status = response.status();
    let body = String::from_utf8(to_bytes(response.into_body(), usize::MAX).await?.into())?;
    if status.is_success() { Ok(body) } else { Err(format!("{status}: {body}").into()) }
}
