//! The listener of the admin server. It limits the number of connections and closes idle ones.
//!
//! Anyone who can reach the port can open connections and send nothing. Without a limit, such connections would use up the file
//! descriptors that clients and the storage need.

use std::io::{self, IoSlice};
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use axum::serve::Listener;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, Sleep, sleep};

/// The maximum number of open connections. Further ones wait in the system's backlog, where they need no file descriptor.
const MAX_CONNECTIONS: usize = 64;

/// How long a client may take for each of these steps: beginning a request, sending the rest of it, and reading more of the response.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);

/// A listener with a limited number of connections.
pub(super) struct BoundedListener {
    listener: TcpListener,
    permits: Arc<Semaphore>,
    idle_timeout: Duration,
}

impl BoundedListener {
    /// Creates a listener with the limits of the admin server.
    pub(super) fn new(listener: TcpListener) -> Self {
        Self::with_limits(listener, MAX_CONNECTIONS, IDLE_TIMEOUT)
    }

    fn with_limits(listener: TcpListener, connections: usize, idle_timeout: Duration) -> Self {
        Self { listener, permits: Arc::new(Semaphore::new(connections)), idle_timeout }
    }
}

impl Listener for BoundedListener {
    type Io = BoundedStream;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (BoundedStream, SocketAddr) {
        if self.permits.available_permits() == 0 {
            tracing::debug!("the admin server has reached its connection limit; new connections wait");
        }
        #[expect(clippy::expect_used, reason = "the semaphore is never closed")]
        let permit = Arc::clone(&self.permits).acquire_owned().await.expect("the semaphore is open");
        let (stream, address) = Listener::accept(&mut self.listener).await;
        (BoundedStream::new(stream, permit, self.idle_timeout), address)
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.listener.local_addr()
    }
}

/// A connection that fails with a timeout when it is idle for too long.
pub(super) struct BoundedStream<S = TcpStream> {
    stream: S,
    idle_timeout: Duration,
    deadline: Pin<Box<Sleep>>,
    /// Whether the next byte begins a request. Only the first byte of a request extends the deadline. Otherwise a
    /// client could keep the connection open by sending a request byte by byte.
    is_between_requests: bool,
    /// Released when the connection is dropped.
    _permit: OwnedSemaphorePermit,
}

impl<S> BoundedStream<S> {
    /// Returns the stream, and the same limits without it.
    pub(super) fn split(self) -> (S, BoundedStream<()>) {
        (self.stream, BoundedStream::new((), self._permit, self.idle_timeout))
    }

    /// Applies the limits to another stream.
    pub(super) fn around<T>(self, stream: T) -> BoundedStream<T> {
        BoundedStream::new(stream, self._permit, self.idle_timeout)
    }

    fn new(stream: S, permit: OwnedSemaphorePermit, idle_timeout: Duration) -> Self {
        let deadline = Box::pin(sleep(idle_timeout));
        Self { stream, idle_timeout, deadline, is_between_requests: true, _permit: permit }
    }

    fn extend_deadline(&mut self) {
        self.deadline.as_mut().reset(Instant::now() + self.idle_timeout);
    }

    fn has_timed_out(&mut self, context: &mut Context<'_>) -> bool {
        self.deadline.as_mut().poll(context).is_ready()
    }

    /// Handles the result of a write. A write that makes progress extends the deadline. A write that is still pending
    /// at the deadline fails.
    fn after_write(
        &mut self,
        context: &mut Context<'_>,
        written: Poll<io::Result<usize>>,
    ) -> Poll<io::Result<usize>> {
        match written {
            Poll::Ready(Ok(len)) if len > 0 => {
                self.is_between_requests = true;
                self.extend_deadline();
                written
            }
            Poll::Pending if self.has_timed_out(context) => Poll::Ready(Err(io::ErrorKind::TimedOut.into())),
            _ => written,
        }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for BoundedStream<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        // The deadline is checked first, so that it also holds for a client that sends without a pause.
        if self.has_timed_out(context) {
            return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
        }
        let before = buffer.filled().len();
        let read = Pin::new(&mut self.stream).poll_read(context, buffer);
        if buffer.filled().len() > before && self.is_between_requests {
            self.is_between_requests = false;
            self.extend_deadline();
        }
        read
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for BoundedStream<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write(context, bytes);
        self.after_write(context, written)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write_vectored(context, bytes);
        self.after_write(context, written)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use axum::Router;
    use axum::routing::get;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::time::timeout;

    use super::*;

    const LONG: Duration = Duration::from_secs(3_600);

    async fn bounded(connections: usize, idle_timeout: Duration) -> (BoundedListener, SocketAddr) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        (BoundedListener::with_limits(listener, connections, idle_timeout), address)
    }

    /// Starts a server with an idle timeout of 100 ms. Returns its address.
    async fn start_server() -> SocketAddr {
        let (listener, address) = bounded(8, Duration::from_millis(100)).await;
        let router = Router::new().route("/", get(|| async { "hello" }));
        tokio::spawn(async move { axum::serve(listener, router).await });
        address
    }

    #[tokio::test]
    async fn silent_connection_and_unfinished_request_are_closed() {
        let address = start_server().await;
        for request in [&b""[..], b"GET / HTTP/1.1\r\nHos"] {
            let mut client = TcpStream::connect(address).await.unwrap();
            // The connection may be closed already.
            let _ = client.write_all(request).await;
            assert_eq!(client.read(&mut [0; 1]).await.unwrap_or(0), 0, "{request:?} must get no response");
        }
    }

    #[tokio::test]
    async fn request_sent_byte_by_byte_does_not_extend_the_deadline() {
        let mut client = TcpStream::connect(start_server().await).await.unwrap();
        while client.write_all(b"G").await.is_ok() {
            let response = timeout(Duration::from_millis(10), client.read(&mut [0; 64])).await;
            if matches!(response, Ok(Ok(0) | Err(_))) {
                break;
            }
        }
    }

    #[tokio::test]
    async fn client_that_does_not_read_the_response_is_disconnected() {
        let (mut listener, address) = bounded(1, Duration::from_millis(100)).await;
        let _client = TcpStream::connect(address).await.unwrap();
        let (mut stream, _) = listener.accept().await;
        let response = vec![7; 64 << 20];
        let written = stream.write_all(&response).await;
        assert_eq!(written.unwrap_err().kind(), io::ErrorKind::TimedOut);
    }

    #[tokio::test]
    async fn only_a_new_request_and_a_response_extend_the_deadline() {
        let (mut listener, address) = bounded(1, LONG).await;
        let mut client = TcpStream::connect(address).await.unwrap();
        let (mut stream, _) = listener.accept().await;
        let mut last = stream.deadline.deadline();
        client.write_all(b"GET GET").await.unwrap();
        for (extends, name) in [(true, "first"), (false, "second"), (false, "third")] {
            stream.read_u8().await.unwrap();
            assert_eq!(stream.deadline.deadline() > last, extends, "the {name} byte");
            last = stream.deadline.deadline();
        }
        stream.write_all(b"200").await.unwrap();
        assert!(stream.deadline.deadline() > last, "writing a response must extend the deadline");
        last = stream.deadline.deadline();
        stream.read_u8().await.unwrap();
        assert!(stream.deadline.deadline() > last, "the next request must extend the deadline");
    }

    #[tokio::test]
    async fn connection_above_the_limit_waits_until_another_closes() {
        let (mut listener, address) = bounded(1, LONG).await;
        let _first = TcpStream::connect(address).await.unwrap();
        let _second = TcpStream::connect(address).await.unwrap();
        let (accepted, _) = listener.accept().await;
        let early = timeout(Duration::from_millis(100), listener.accept()).await;
        assert!(early.is_err(), "the second connection must wait until the first is closed");
        drop(accepted);
        // The permit of the dropped connection is free again.
        listener.accept().await;
    }
}
