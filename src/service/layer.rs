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

use super::{Phase, ServiceHandle};

impl<T: Send + Sync + 'static> ServiceHandle<T> {
    /// Returns a `tower` layer for your HTTP routes, so that a shutdown waits for their open requests. Requires the feature `http`.
    ///
    /// * The [drain](Self::with_drain) waits for each request, from its head until your HTTP server has buffered the end of its
    ///   response. So it also covers uploads, and handlers that do not use this handle. While such a request is open, the handle admits
    ///   new ones too.
    /// * While the service stops or has no session, responses of HTTP/1 have `Connection: close`. A caller with a pool then opens
    ///   a new connection, which the load balancer gives to another replica.
    ///
    /// A connection that is idle throughout the pause, or uses HTTP/2, stays open. After the drain, its requests get
    /// [`Unavailable`](super::Unavailable) from the handle, so its caller must retry the status 503.
    ///
    /// After [`run`](Self::run), shut your HTTP server down gracefully. Give it the limit of the drain to send what it has buffered.
    ///
    /// The layer itself refuses no request, and ignores a connection once it is upgraded. So it may also wrap the health checks, and the
    /// route of [`Streams::over_http`](crate::transport::streams::Streams::over_http). Keep endless responses outside of it, or each drain
    /// lasts until its limit. A streaming call that carries the quorum, as with tonic, is such a response.
    #[must_use]
    pub fn drain_layer(&self) -> DrainLayer {
        DrainLayer(Arc::new(self.clone()))
    }
}

/// The `tower` layer of [`ServiceHandle::drain_layer`].
#[derive(Clone, Debug)]
pub struct DrainLayer(Arc<dyn Requests>);

/// A `tower` service within a [`DrainLayer`].
#[derive(Clone, Debug)]
pub struct DrainService<S> {
    inner: S,
    requests: Arc<dyn Requests>,
}

/// The body of a response of a [`DrainService`]. The drain waits until it is dropped. hyper drops a body once it has buffered the last
/// part, which may be long before the caller has received it.
#[derive(Debug)]
pub struct DrainBody<B> {
    inner: Pin<Box<B>>,
    _open: Option<Arc<()>>,
}

/// A [`ServiceHandle`] without the type of its objects.
trait Requests: fmt::Debug + Send + Sync {
    /// Counts a request until the result is dropped. Returns `None` once the drain waits for no further ones.
    fn open(&self) -> Option<Arc<()>>;

    fn is_ready(&self) -> bool;
}

impl<T: Send + Sync + 'static> Requests for ServiceHandle<T> {
    fn open(&self) -> Option<Arc<()>> {
        let state = self.0.read();
        (state.phase != Phase::Refusing).then(|| Arc::clone(&state.requests))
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

/// A body that the drain does not wait for. Outer layers need it for their own responses, as for CORS or a timeout.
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
