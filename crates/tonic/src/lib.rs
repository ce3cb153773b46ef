//! Runs a [`tonic`] service with an embedded [`quorate`] server, on one port.
//!
//! A [`GrpcService`] wraps a [`ServiceHandle`]. Your handlers keep a clone of it to reach the current session, and convert the errors of
//! their calls with [`status`].
//!
//! ```no_run
//! use quorate::service::{BoxError, ServiceHandle, SessionScope};
//! use quorate::{Client, Server};
//! use quorate_tonic::{GrpcService, status};
//!
//! /// The body of one of your handlers.
//! async fn rename(grpc: &GrpcService<Client>, name: String) -> tonic::Result<()> {
//!     grpc.current()?.put("/name", name).await.map(drop).map_err(status)
//! }
//!
//! # async fn example(routes: tonic::service::Routes) -> Result<(), BoxError> {
//! let grpc = GrpcService::new(ServiceHandle::new());
//! // `routes` has your services, each with a clone of `grpc`.
//! let builder = Server::builder("data").address("app-0.app:7001").seeds(["app:7001"]);
//! let builder = builder.secret(std::fs::read("secret")?).streams(grpc.streams());
//! let listener = tokio::net::TcpListener::bind("0.0.0.0:7001").await?;
//! grpc.run(builder, listener, routes, async |session: SessionScope| Ok(session.client().clone())).await
//! # }
//! ```

mod health;
mod port;

use std::fmt;
use std::sync::Arc;

use axum::serve::Listener;
use futures::stream::{self, BoxStream};
use futures::{FutureExt as _, Stream, StreamExt as _};
use quorate::client::ClientError;
use quorate::recipes::RecipeError;
use quorate::service::{BoxError, ServiceHandle, SessionScope, Unavailable, shutdown_signal};
use quorate::transport::streams::Streams;
use quorate::{ErrorCode, ServerBuilder};
use quorate_admin::AdminService;
use tokio_util::sync::CancellationToken;
use tonic::service::Routes;
use tonic::transport::server::Connected;
use tonic::{Code, Status};

const QUORUM_PATH: &str = "/quorum";

/// One replica of a gRPC service. It is cheap to clone. `T` is the value that your `set_up` function returns for each session.
pub struct GrpcService<T> {
    handle: ServiceHandle<T>,
    streams: Streams,
    admin: AdminService,
    /// Cancelled when the shutdown begins.
    draining: CancellationToken,
}

impl<T: Send + Sync + 'static> GrpcService<T> {
    /// Creates a service that runs `handle`, with that handle's [drain](ServiceHandle::with_drain).
    #[must_use]
    pub fn new(handle: ServiceHandle<T>) -> Self {
        let streams = Streams::over_http(QUORUM_PATH);
        let admin = AdminService::new();
        Self { handle, streams, admin, draining: CancellationToken::new() }
    }

    /// Returns the value for the builder's [`streams`](ServerBuilder::streams) that puts the quorum on the service's port. The tools of
    /// the `quorate` binary then connect to `http://HOST:PORT/quorum`.
    ///
    /// The servers encrypt these streams themselves, but open them without TLS. If your listener demands TLS, leave this out, and give the
    /// quorum a second port.
    #[must_use]
    pub fn streams(&self) -> Streams {
        self.streams.clone()
    }

    /// Returns the service that is mounted at `/quorate/`. To see nodes, add its [`showing_nodes`](AdminService::showing_nodes) to your
    /// routes, behind your authentication.
    #[must_use]
    pub const fn admin(&self) -> &AdminService {
        &self.admin
    }

    /// Returns the value that `set_up` returned for the current session, like [`ServiceHandle::current`].
    ///
    /// # Errors
    ///
    /// Returns `UNAVAILABLE` while the replica has no usable session. The call has had no effect then, so its caller may retry elsewhere.
    pub fn current(&self) -> tonic::Result<Arc<T>> {
        self.handle.current().map_err(unavailable)
    }

    /// Returns the response for a call that streams `messages` until its caller cancels it, such as a watch.
    ///
    /// The response ends with `UNAVAILABLE`, so that the caller resumes elsewhere, when the shutdown begins or the session
    /// [may have expired](quorate::Client::session_lost). A partitioned replica would otherwise keep its callers, and send them nothing.
    /// A caller that has stopped reading learns of the end only when it continues, so it can make the drain last for its whole limit.
    ///
    /// # Errors
    ///
    /// Returns `UNAVAILABLE` while the replica has no usable session.
    pub fn stream<M: Send + 'static>(
        &self,
        messages: impl Stream<Item = tonic::Result<M>> + Send + 'static,
    ) -> tonic::Result<BoxStream<'static, tonic::Result<M>>> {
        let client = self.handle.client().map_err(unavailable)?;
        let draining = self.draining.clone();
        let end = async move { draining.run_until_cancelled(client.session_lost()).await }.boxed();
        let messages = messages.boxed().take_until(end);
        let forward = stream::try_unfold(messages, async |mut messages| match messages.next().await {
            Some(message) => Ok(Some((message?, messages))),
            None if messages.take_result().is_some() => Err(Status::unavailable(
                "this replica is stopping, or has lost its session; resume elsewhere",
            )),
            None => Ok(None),
        });
        Ok(forward.boxed())
    }

    /// Serves `routes` at `listener`, and [runs](ServiceHandle::run) the service until SIGTERM or Ctrl-C. Call it once.
    ///
    /// The port also has the [metrics and health checks](AdminService) below `/quorate/`, and the service `grpc.health.v1.Health`. That
    /// answers for the empty name and for each service of `routes`. It reports `SERVING` once the replica is ready, and until the shutdown
    /// begins or [`current`](Self::current) fails, so also during an ordinary failover.
    ///
    /// When the shutdown begins, the readiness check fails, and every connection gets GOAWAY, so that its client reconnects elsewhere. The
    /// drain waits for the calls of `routes`. The port keeps accepting connections until the server has stopped, because it may carry the
    /// quorum.
    ///
    /// While `current` fails, connections get GOAWAY too, and new ones get only HTTP/1.1. gRPC's default policy would otherwise stay at the
    /// first address that completes a handshake. So use the HTTP checks for a liveness or startup probe. Over TLS, a probe may choose HTTP/2
    /// too, so then serve [`admin`](Self::admin) on a second, plain port.
    ///
    /// A call ends when its client cancels it, as clients do at their deadline. The server does not read `grpc-timeout`.
    ///
    /// # Errors
    ///
    /// Returns the errors of [`ServiceHandle::run`] and [`shutdown_signal`].
    ///
    /// # Panics
    ///
    /// Panics if `routes` has a health service, or one of the paths `/quorum` and `/quorate/`.
    pub async fn run<F: Future<Output = Result<T, BoxError>>>(
        &self,
        builder: ServerBuilder,
        listener: impl Listener<Io: Connected>,
        routes: Routes,
        set_up: impl FnMut(SessionScope) -> F,
    ) -> Result<(), BoxError> {
        let signal = shutdown_signal()?.map(|()| self.draining.cancel());
        let stopped = CancellationToken::new();
        // Dropping this future closes the port too.
        let closing = [&self.draining, &stopped].map(|token| token.clone().drop_guard());
        let routes = routes.into_axum_router();
        let health = self.clone().spawn_health(routes.clone(), stopped.clone()).await;
        let routes = routes
            .layer(self.handle.drain_layer())
            .route_service("/grpc.health.v1.Health/{call}", health)
            .route_service(QUORUM_PATH, self.streams())
            .nest_service("/quorate/", self.admin.clone());
        let port = tokio::spawn(self.clone().serve(listener, routes, stopped));
        let result = self.handle.run(builder.monitor(self.admin.monitor()), signal, set_up).await;
        drop(closing);
        port.await?;
        Ok(result?)
    }
}

impl<T> Clone for GrpcService<T> {
    fn clone(&self) -> Self {
        let Self { handle, streams, admin, draining } = self;
        Self {
            handle: handle.clone(),
            streams: streams.clone(),
            admin: admin.clone(),
            draining: draining.clone(),
        }
    }
}

impl<T> fmt::Debug for GrpcService<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("GrpcService").field(&self.handle).finish()
    }
}

/// Returns the status for an error of a client or a recipe that your handler does not expect.
///
/// | status | error | a write |
/// |---|---|---|
/// | `RESOURCE_EXHAUSTED` | `Throttled`, `DiskFull`, a recipe's `Full` | was not executed |
/// | `ABORTED` | a recipe's `Removed` or `Busy` | was not executed |
/// | `INVALID_ARGUMENT` | `TooLarge` | was not executed |
/// | `FAILED_PRECONDITION` | `OtherTypes`, during a rollout | was not executed |
/// | `DEADLINE_EXCEEDED` | `TimedOut` | may still be executed |
/// | `UNKNOWN` | any other, such as the end of the session | may have been executed |
///
/// It is never `UNAVAILABLE`, because clients retry that status, and could so execute a write twice.
///
/// ```
/// use quorate::{ZnodePath, client::ClientError, recipes::RecipeError};
/// use quorate_tonic::status;
///
/// assert_eq!(status(ClientError::TimedOut).code(), tonic::Code::DeadlineExceeded);
/// assert_eq!(status(RecipeError::Full(ZnodePath::root())).code(), tonic::Code::ResourceExhausted);
/// ```
#[must_use]
pub fn status(error: impl Into<RecipeError>) -> Status {
    let error = error.into();
    let code = match &error {
        RecipeError::Client(error) => code_of(error),
        RecipeError::Full(_) => Code::ResourceExhausted,
        RecipeError::Removed(_) | RecipeError::Busy(_) => Code::Aborted,
        _ => Code::Unknown,
    };
    Status::new(code, error.to_string())
}

fn code_of(error: &ClientError) -> Code {
    match (error, error.code()) {
        (_, Some(ErrorCode::Throttled | ErrorCode::DiskFull)) => Code::ResourceExhausted,
        (ClientError::TooLarge { .. }, _) => Code::InvalidArgument,
        (_, Some(ErrorCode::OtherTypes)) => Code::FailedPrecondition,
        (ClientError::TimedOut, _) => Code::DeadlineExceeded,
        _ => Code::Unknown,
    }
}

fn unavailable(error: Unavailable) -> Status {
    Status::unavailable(error.to_string())
}
