//! Three replicas of an axum service. Each has one port: for its own routes, the admin page, and the quorum. `glue.rs` has all that
//! the quorum needs for that.

#[path = "../demo.rs"]
mod demo;
mod glue;

use axum::Router;
use axum::routing::get;
use axum::serve::ListenerExt as _;
use quorate::transport::streams::Streams;
use quorate_admin::AdminService;
use tokio::net::TcpListener;

async fn serve(listener: TcpListener, streams: Streams, admin: AdminService) -> demo::Result {
    let router = Router::new()
        .route("/", get("the service's own route\n"))
        .route("/quorum", get(glue::accept).with_state(streams))
        .nest_service("/quorate/", admin);
    // Nagle's algorithm would delay the quorum's small frames.
    Ok(axum::serve(listener.tap_io(|tcp| drop(tcp.set_nodelay(true))), router).await?)
}

#[tokio::main]
async fn main() -> demo::Result {
    demo::run().await
}
