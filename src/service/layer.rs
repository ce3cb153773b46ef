//! Extends the drain of a service to whole HTTP requests. Requires the feature `http`.

use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures::future::BoxFuture;
use http::header::CONNECTION;
use http::{HeaderValue, Method, Request, Response, StatusCode, Version};
use hyper::body::{Body, Frame, SizeHint};
use tower_layer::Layer;
use tower_service::Service;

use super::ServiceHandle;
use crate::client::HandlerToken;
use crate::recipes::context::Stage;

impl<T: Send + Sync + 'static> ServiceHandle<T> {
    /// Returns a `tower` layer for your HTTP routes that makes a graceful shutdown wait for their in-flight requests. Requires the
    /// feature `http`.
    ///
    /// The layer does two things:
    ///
    /// * **It tracks each request** from the arrival of its headers until your HTTP server has buffered the end of the response. The
    ///   [drain](Self::with_drain) waits for these requests, so it also covers uploads, and handlers that never use this handle. While
    ///   a tracked request is in flight, [`current`](Self::current) and [`client`](Self::client) keep succeeding for all requests, even
    ///   in the second half of the drain's `limit`. Requests that arrive in that second half are not tracked.
    /// * **It adds `Connection: close` to HTTP/1 responses** while the service is shutting down or has no session. A client with a
    ///   connection pool then opens a new connection, which the load balancer sends to a different replica.
    ///
    /// After [`run`](Self::run) has returned, shut your HTTP server down gracefully, and allow it another `limit` to send the responses
    /// that it has buffered.
    ///
    /// A connection that uses HTTP/2, or that is idle throughout the drain, never sees `Connection: close` and stays open. If a request
    /// arrives on it after the drain, the handle returns [`Unavailable`](super::Unavailable), so clients must retry on status 503.
    ///
    /// # Which routes to wrap
    ///
    /// The layer never rejects a request itself, and stops tracking a connection once it has been upgraded. It is therefore safe to
    /// wrap the health checks and the route of [`Streams::over_http`](crate::transport::streams::Streams::over_http).
    ///
    /// Do not wrap routes whose endless responses continue after the signal, because every drain would then last for its whole `limit`.
    #[must_use]
    #[doc(alias("middleware", "connection_draining"))]
    pub fn drain_layer(&self) -> DrainLayer {
        DrainLayer(Arc::new(self.clone()))
    }
}

/// The `tower` layer that [`ServiceHandle::drain_layer`] returns.
#[derive(Clone, Debug)]
pub struct DrainLayer(Arc<dyn Requests>);

/// A `tower` service that is wrapped in a [`DrainLayer`], so that a graceful shutdown waits for its requests.
#[derive(Clone, Debug)]
pub struct DrainService<S> {
    inner: S,
    requests: Arc<dyn Requests>,
}

/// The response body of a [`DrainService`]. The drain treats the request as in flight until this body is dropped.
///
/// hyper drops a body as soon as it has buffered the last chunk, which may be long before the client has received it.
#[derive(Debug)]
pub struct DrainBody<B> {
    inner: Pin<Box<B>>,
    _open: Option<HandlerToken>,
}

/// A [`ServiceHandle`] without the type of its objects.
trait Requests: fmt::Debug + Send + Sync {
    /// Counts a request until the result is dropped. Returns `None` once the drain waits for no further ones.
    fn open(&self) -> Option<HandlerToken>;

    fn is_ready(&self) -> bool;
}

impl<T: Send + Sync + 'static> Requests for ServiceHandle<T> {
    fn open(&self) -> Option<HandlerToken> {
        let state = self.0.read();
        (state.progress.stage() < Stage::Refusing).then(|| state.requests.token())
    }

    fn is_ready(&self) -> bool {
        self.why_unready().is_none()
    }
}

impl<S> Layer<S> for DrainLayer {
    type Service = DrainService<S>;

    fn layer(&self, inner: S) -> DrainService<S> {
        DrainService { inner, requests: Arc::clone(&self.0) }
    }
}

impl<S, In, Out> Service<Request<In>> for DrainService<S>
where
    S: Service<Request<In>, Response = Response<Out>>,
    S::Future: Send + 'static,
{
    type Response = Response<DrainBody<Out>>;
    type Error = S::Error;
    type Future = BoxFuture<'static, Result<Self::Response, S::Error>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, request: Request<In>) -> Self::Future {
        let requests = Arc::clone(&self.requests);
        let open = requests.open();
        // HTTP/2 forbids the header, and a tunnel needs its connection.
        let may_close = request.version() <= Version::HTTP_11 && request.method() != Method::CONNECT;
        let responding = self.inner.call(request);
        Box::pin(async move {
            let mut response = responding.await?;
            if may_close && response.status() != StatusCode::SWITCHING_PROTOCOLS && !requests.is_ready() {
                response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
            }
            Ok(response.map(|body| DrainBody { inner: Box::pin(body), _open: open }))
        })
    }
}

/// Creates a body that the drain does not wait for. Outer layers, such as those for CORS or timeouts, need this to build their own
/// responses.
impl<B: Default> Default for DrainBody<B> {
    fn default() -> Self {
        Self { inner: Box::pin(B::default()), _open: None }
    }
}

impl<B: Body> Body for DrainBody<B> {
    type Data = B::Data;
    type Error = B::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<B::Data>, B::Error>>> {
        self.inner.as_mut().poll_frame(context)
    }

    fn is_end_stream(&self) -> bool {
        self.inner.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.inner.size_hint()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn outer_layer_can_create_an_empty_response() {
        let response = Response::<DrainBody<axum::body::Body>>::default();
        assert!(response.body().is_end_stream());
    }
}
