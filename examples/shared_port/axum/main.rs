//! Three replicas of an axum service. Each has one port: for its own routes, the admin page, and the quorum.

#[path = "../demo.rs"]
mod demo;

use axum::Router;
use axum::routing::get;
use axum::serve::ListenerExt as _;
use quorate::transport::streams::Streams;
use quorate_admin::AdminService;
use tokio::net::TcpListener;

fn streams() -> Streams {
    Streams::over_http("/quorum")
}

async fn serve(
    listener: TcpListener,
    streams: Streams,
    admin: AdminService,
    shutdown: demo::Shutdown,
) -> demo::Result {
    let router = Router::new()
        .route("/", get("the service's own route\n"))
        .route_service("/quorum", streams)
        .nest_service("/quorate/", admin);
    // Nagle's algorithm would delay the quorum's small frames.
    Ok(axum::serve(listener.tap_io(|tcp| drop(tcp.set_nodelay(true))), router)
        .with_graceful_shutdown(shutdown)
        .await?)
}

#[tokio::main]
async fn main() -> demo::Result {
    demo::run().await
}
