//! The connections of the service's port. tonic's own server completes no HTTP/1.1 upgrade, which the quorum needs, and axum's sends
//! GOAWAY only when it stops listening.

use std::any::Any;
use std::pin::{Pin, pin};
use std::time::Duration;

use axum::serve::Listener;
use axum::{Extension, Router};
use futures::future::{Either, select};
use hyper::server::conn::http1;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto::Builder;
use hyper_util::service::TowerToHyperService;
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tonic::transport::server::Connected;
use tower_layer::Layer as _;

use super::GrpcService;

/// The time between two pings, which end the streams of callers that have vanished.
const PING_INTERVAL: Duration = Duration::from_secs(60);

/// How long a new connection may stay at a replica that cannot serve it. An immediate GOAWAY would make its client spin.
const STAY: Duration = Duration::from_secs(1);

/// How long the last responses may take after the server has stopped.
const LINGER: Duration = Duration::from_secs(5);

impl<T: Send + Sync + 'static> GrpcService<T> {
    /// Serves connections until the replica has `stopped`, and then waits for their last responses.
    pub(super) async fn serve(
        self,
        mut listener: impl Listener<Io: Connected>,
        routes: Router,
        stopped: CancellationToken,
    ) {
        let mut http = Builder::new(TokioExecutor::new());
        let connections = TaskTracker::new();
        http.http1().timer(TokioTimer::new());
        let mut only_http1 = http1::Builder::new();
        only_http1.timer(TokioTimer::new());
        // hyper's limit of 200 streams would let that many watches block all other calls of their connection.
        http.http2().timer(TokioTimer::new()).keep_alive_interval(PING_INTERVAL).max_concurrent_streams(None);
        while let Some((stream, _)) = stopped.run_until_cancelled(listener.accept()).await {
            // Nagle's algorithm would delay small messages, and the quorum's frames.
            if let Some(tcp) = (&stream as &dyn Any).downcast_ref::<TcpStream>() {
                drop(tcp.set_nodelay(true));
            }
            let service = TowerToHyperService::new(Extension(stream.connect_info()).layer(routes.clone()));
            let stream = TokioIo::new(stream);
            let move_is_due = self.clone().until_client_should_move();
            if self.current().is_ok() {
                let connection = http.serve_connection_with_upgrades(stream, service).into_owned();
                connections.spawn(serve_until(connection, move_is_due, |it| it.graceful_shutdown()));
            } else {
                // A gRPC client then fails its handshake, and tries its next address. The quorum and the probes use HTTP/1.1.
                let connection = only_http1.serve_connection(stream, service).with_upgrades();
                connections.spawn(serve_until(connection, move_is_due, |it| it.graceful_shutdown()));
            }
        }
        drop(listener);
        connections.close();
        drop(timeout(LINGER, connections.wait()).await);
    }

    /// Waits until a client that has just connected is better off at a different replica.
    async fn until_client_should_move(self) {
        if self.draining.is_cancelled() {
            return sleep(STAY).await;
        }
        while self.draining.run_until_cancelled(sleep(STAY)).await.is_some() && self.current().is_ok() {}
    }
}

/// Serves a connection, and lets `shut_down` end it gracefully once its client should move.
async fn serve_until<C: Future>(
    connection: C,
    move_is_due: impl Future<Output = ()>,
    shut_down: fn(Pin<&mut C>),
) {
    if let Either::Right(((), mut connection)) = select(pin!(connection), pin!(move_is_due)).await {
        shut_down(connection.as_mut());
        // An error concerns only that client.
        drop(connection.await);
    }
}
