//! What the service would have without quorate too: its settings, its work, and an HTTP client.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, Bytes, to_bytes};
use axum::extract::FromRequest;
use axum::http::{Request, StatusCode, header};
use futures::future::BoxFuture;
use hyper_util::rt::TokioIo;
use quorate::service::BoxError;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::{Instant, sleep, timeout};

/// The header for the milliseconds that a forwarded request has spent on other replicas.
const AGE: &str = "x-job-age";

/// The largest job, in bytes.
const MAX_JOB_LEN: usize = 64 << 10;

/// How long a request may wait for an owner, or pass between replicas. It waits twice as long for another replica.
pub const PATIENCE: Duration = Duration::from_secs(2);

/// How long a shutdown waits for the open requests, and then for their responses to be sent.
pub const DRAIN_LIMIT: Duration = PATIENCE.saturating_mul(2);

pub trait Connection: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Connection for T {}

/// Opens a connection: TCP, or one of the simulator.
pub type Connect = fn(String) -> BoxFuture<'static, io::Result<Box<dyn Connection>>>;

/// Gets the name and the content of a job.
pub type Run = dyn Fn(&str, &[u8]) + Send + Sync;

#[derive(Clone)]
pub struct App {
    pub dir: PathBuf,
    /// Where the other replicas reach its HTTP server.
    pub address: String,
    pub seeds: Vec<String>,
    pub secret: Vec<u8>,
    /// How long the load balancer needs to notice that this replica is no longer ready.
    pub drain_pause: Duration,
    pub connect: Connect,
    pub runner: Arc<Run>,
    /// The planted bug: a request whose owner does not answer in time counts as accepted.
    #[cfg(test)]
    pub has_bug: bool,
}

/// The request `PUT /jobs/NAME`.
pub struct Job {
    pub name: String,
    pub content: Bytes,
    arrived: Instant,
    /// The time that it has spent on other replicas, if it was forwarded.
    age_at_arrival: Option<Duration>,
}

impl Job {
    fn age(&self) -> Duration {
        self.age_at_arrival.unwrap_or_default() + self.arrived.elapsed()
    }
}

impl<S: Send + Sync> FromRequest<S> for Job {
    type Rejection = StatusCode;

    async fn from_request(request: Request<Body>, _: &S) -> Result<Self, StatusCode> {
        let name = request.uri().path().trim_start_matches("/jobs/").to_owned();
        if name.len() > 100 || !name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-') {
            return Err(StatusCode::BAD_REQUEST);
        }
        let age = request.headers().get(AGE).and_then(|age| age.to_str().ok()?.parse().ok());
        let content =
            to_bytes(request.into_body(), MAX_JOB_LEN).await.map_err(|_| StatusCode::PAYLOAD_TOO_LARGE)?;
        Ok(Self { name, content, arrived: Instant::now(), age_at_arrival: age.map(Duration::from_millis) })
    }
}

impl App {
    /// Passes a job to its owner, unless it has been passed on for too long.
    ///
    /// Two replicas can point to each other while the new owner waits for its disk. So the limit is a time, not a number of hops.
    pub async fn forward(&self, owner: &str, job: Job) -> Result<StatusCode, StatusCode> {
        if job.age() >= PATIENCE {
            return Err(StatusCode::SERVICE_UNAVAILABLE);
        }
        if let Some(age) = job.age_at_arrival {
            // The pause lets the other router catch up. It grows, because each hop keeps a connection open.
            sleep(age.clamp(Duration::from_millis(10), Duration::from_millis(200))).await;
        }
        let request =
            Request::put(format!("/jobs/{}", job.name)).header(AGE, job.age().as_millis().to_string());
        match timeout(2 * PATIENCE, send(self.connect, owner, request, job.content)).await {
            Ok(Ok(status)) => Ok(status),
            #[cfg(test)]
            Err(_) if self.has_bug => Ok(StatusCode::ACCEPTED),
            _ => Err(StatusCode::SERVICE_UNAVAILABLE),
        }
    }
}

/// Sends one request, and returns the status of its response.
pub async fn send(
    connect: Connect,
    address: &str,
    request: axum::http::request::Builder,
    body: Bytes,
) -> Result<StatusCode, BoxError> {
    let request = request.header(header::HOST, address).body(Body::from(body))?;
    let stream = TokioIo::new(connect(address.to_owned()).await?);
    let (mut sender, connection) = hyper::client::conn::http1::handshake(stream).await?;
    tokio::spawn(connection);
    Ok(sender.send_request(request).await?.status())
}
