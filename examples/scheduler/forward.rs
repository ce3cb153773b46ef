//! Forwards a request to the owner of its shard. This file knows nothing about jobs, so you can copy it unchanged.
//!
//! Two rules make the forwarding safe:
//!
//! * Only the replica that received the request from the caller forwards it. Any other replica executes the request or responds
//!   with 421, so a request never travels in a circle, even while two routers point to each other.
//! * That first replica retries only a request that was certainly not executed, because it was not sent or was rejected with 421.
//!
//! Each attempt opens a new connection. If you add a connection pool, treat a failure on a pooled connection like any other failure
//! after sending, because you cannot tell whether the owner executed the request before it died.

use std::io;
use std::time::Duration;

use axum::body::{Body, Bytes};
use axum::extract::OriginalUri;
use axum::http::{HeaderValue, Request, StatusCode, header, request::Parts};
use axum::response::{IntoResponse as _, Response};
use futures::future::BoxFuture;
use hyper_util::rt::TokioIo;
use quorate::recipes::{RecipeError, Route, Shard};
use quorate::service::{BoxError, Unavailable};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::{Instant, sleep, timeout, timeout_at};

/// How long a request may take before it fails with 503. A killed owner keeps its shards for a leader election and the session
/// timeout of ten seconds, so this must be longer than both together.
pub const PATIENCE: Duration = Duration::from_secs(15);

/// A host that has lost power does not refuse connections, so without this limit one attempt would use up all of the time.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// No attempt begins with less time than this, because one that the deadline interrupts has an unknown outcome.
const MIN_ATTEMPT: Duration = Duration::from_millis(100);

const FIRST_BACKOFF: Duration = Duration::from_millis(5);
const MAX_BACKOFF: Duration = Duration::from_millis(250);

/// The header that marks a request from a different replica.
pub const FORWARDED: &str = "x-forwarded-by-replica";

/// The bodies of the two kinds of 503. After the second, the caller may retry only an idempotent request.
pub const NOT_EXECUTED: &str = "the request was not executed, because its shard has no reachable owner\n";
pub const OUTCOME_UNKNOWN: &str = "the request may have been executed, but its owner did not confirm it\n";

pub trait Connection: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Connection for T {}

/// Opens a connection over TCP, or over the simulator's network.
pub type Connect = fn(String) -> BoxFuture<'static, io::Result<Box<dyn Connection>>>;

/// Why an attempt produced no response for the caller.
enum Failure {
    NotExecuted,
    OutcomeUnknown,
}

/// Calls `execute` if this replica owns the request's shard, and otherwise returns the owner's response.
///
/// `route` looks up the owner in the current session. `execute` must have its effect in a single `shard.write`, because it is
/// called again, here or on the next owner, if that write finds that the shard was lost.
pub async fn at_owner<F: Future<Output = Result<Response, BoxError>>>(
    connect: Connect,
    (head, body): (&Parts, &Bytes),
    route: impl Fn() -> Result<Route, Unavailable>,
    execute: impl Fn(Shard) -> F,
) -> Response {
    let is_forwarded = head.headers.contains_key(FORWARDED);
    let deadline = Instant::now() + PATIENCE;
    let mut backoff = FIRST_BACKOFF;
    loop {
        let route = route();
        // Without a session this replica cannot find the owner, so the caller should try a different replica.
        let may_retry = route.is_ok();
        let attempt = async {
            match route {
                Ok(Route::Mine(shard)) => execute(shard).await.map_err(failure_of),
                Ok(Route::There(owner)) if !is_forwarded => forward(connect, owner, head, body).await,
                _ => Err(Failure::NotExecuted),
            }
        };
        match timeout_at(deadline, attempt).await.unwrap_or(Err(Failure::OutcomeUnknown)) {
            Ok(response) => return response,
            Err(Failure::OutcomeUnknown) => return unavailable(OUTCOME_UNKNOWN),
            Err(Failure::NotExecuted) if is_forwarded => {
                return StatusCode::MISDIRECTED_REQUEST.into_response();
            }
            Err(Failure::NotExecuted) if may_retry && Instant::now() + backoff + MIN_ATTEMPT < deadline => {
                sleep(backoff).await;
                backoff = MAX_BACKOFF.min(2 * backoff);
            }
            Err(Failure::NotExecuted) => return unavailable(NOT_EXECUTED),
        }
    }
}

fn unavailable(reason: &'static str) -> Response {
    (StatusCode::SERVICE_UNAVAILABLE, reason).into_response()
}

fn failure_of(error: BoxError) -> Failure {
    if let Some(RecipeError::Removed(_)) = error.downcast_ref() {
        return Failure::NotExecuted;
    }
    tracing::warn!(error, "a request failed on the owner of its shard");
    Failure::OutcomeUnknown
}

async fn forward(connect: Connect, owner: String, head: &Parts, body: &Bytes) -> Result<Response, Failure> {
    let Ok(Ok(connection)) = timeout(CONNECT_TIMEOUT, connect(owner)).await else {
        return Err(Failure::NotExecuted);
    };
    let mut request = Request::new(Body::from(body.clone()));
    *request.method_mut() = head.method.clone();
    // A nested router has removed its prefix from `head.uri`.
    *request.uri_mut() = head.extensions.get().map_or(&head.uri, |OriginalUri(uri)| uri).clone();
    *request.headers_mut() = head.headers.clone();
    // These headers describe the caller's connection.
    for name in [header::CONNECTION, header::EXPECT, header::TRANSFER_ENCODING] {
        request.headers_mut().remove(name);
    }
    request.headers_mut().insert(FORWARDED, HeaderValue::from_static("1"));

    let mut response = send(connection, request).await.map_err(|_| Failure::OutcomeUnknown)?;
    if response.status() == StatusCode::MISDIRECTED_REQUEST {
        return Err(Failure::NotExecuted);
    }
    response.headers_mut().remove(header::CONNECTION);
    Ok(response)
}

/// Sends one request on a new connection.
pub async fn send(connection: Box<dyn Connection>, request: Request<Body>) -> hyper::Result<Response> {
    let (mut sender, driver) = hyper::client::conn::http1::handshake(TokioIo::new(connection)).await?;
    tokio::spawn(driver);
    Ok(sender.send_request(request).await?.map(Body::new))
}
