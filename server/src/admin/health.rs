use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::State;
use axum::http::StatusCode;
use axum::routing::get;
use tokio::time::timeout;

use super::Admin;

/// A server that does not report its status within this time fails the health checks.
const STATUS_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) fn router() -> Router<Arc<Admin>> {
    Router::new().route("/health/live", get(live)).route("/health/ready", get(ready))
}

/// Returns 200 while the server runs, even without a quorum: a restart would not help.
async fn live(State(admin): State<Arc<Admin>>) -> (StatusCode, &'static str) {
    match timeout(STATUS_TIMEOUT, admin.node.status()).await {
        Ok(Ok(_)) => (StatusCode::OK, "live\n"),
        _ => (StatusCode::SERVICE_UNAVAILABLE, "the server does not answer\n"),
    }
}

/// Returns 200 while the server serves clients.
async fn ready(State(admin): State<Arc<Admin>>) -> (StatusCode, &'static str) {
    match timeout(STATUS_TIMEOUT, admin.node.status()).await {
        Ok(Ok(status)) if status.serving => (StatusCode::OK, "ready\n"),
        Ok(Ok(_)) => (StatusCode::SERVICE_UNAVAILABLE, "no quorum is reachable, or the disk hangs\n"),
        _ => (StatusCode::SERVICE_UNAVAILABLE, "the server does not answer\n"),
    }
}
