//! The listener of the admin server. It limits the number of connections and closes idle ones.
//!
//! Anyone who can reach the port can open connections and send nothing. Without a limit, such connections would use up the file
//! descriptors that clients and the storage need.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::http::Request;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use quorate::hooks::Stream;
use quorate_zookeeper::ClientTls;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio::time::timeout;
use tokio_io_timeout::TimeoutStream;
use tower_service::Service as _;

/// The maximum number of open connections. Further ones wait in the system's backlog, where they need no file descriptor.
const MAX_CONNECTIONS: usize = 64;

/// How long each of these steps may take: the head of a request, its body and its handling, and reading more of the response.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);

const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// The first byte of a TLS connection.
const TLS_HANDSHAKE: u8 = 0x16;

/// The other side of a connection. Each request has it as an extension.
#[derive(Clone, Copy, Debug)]
pub(super) struct Caller {
    pub(super) address: SocketAddr,
    pub(super) has_tls: bool,
}

/// Serves connections with TLS and without. The program's own commands use none, and have the key instead.
#[derive(Clone)]
pub(super) struct Listener {
    tls: Option<Arc<ClientTls>>,
    router: Router,
    connections: usize,
    idle_timeout: Duration,
}

impl Listener {
    pub(super) fn new(tls: Option<Arc<ClientTls>>, router: Router) -> Self {
        Self { tls, router, connections: MAX_CONNECTIONS, idle_timeout: IDLE_TIMEOUT }
    }

    pub(super) async fn serve(self, mut socket: TcpListener) -> io::Result<()> {
        let permits = Arc::new(Semaphore::new(self.connections));
        loop {
            let permit = Arc::clone(&permits).acquire_owned().await.map_err(io::Error::other)?;
            let (stream, address) = axum::serve::Listener::accept(&mut socket).await;
            let serving = self.clone().serve_connection(stream, address);
            tokio::spawn(async move {
                serving.await;
                drop(permit);
            });
        }
    }

    async fn serve_connection(self, stream: TcpStream, address: SocketAddr) {
        let (stream, has_tls) = match timeout(HANDSHAKE_TIMEOUT, self.open(stream)).await {
            Ok(Ok(opened)) => opened,
            Ok(Err(error)) => {
                return tracing::info!(%address, "a TLS handshake at the admin port failed: {error}");
            }
            Err(_) => return,
        };
        let mut stream = TimeoutStream::new(stream);
        stream.set_write_timeout(Some(self.idle_timeout));
        let service = service_fn(|mut request: Request<_>| {
            request.extensions_mut().insert(Caller { address, has_tls });
            let response = timeout(self.idle_timeout, self.router.clone().call(request));
            async { response.await.map(|Ok(response)| response) }
        });
        let mut http = http1::Builder::new();
        http.timer(TokioTimer::new()).header_read_timeout(self.idle_timeout);
        // An error concerns only this caller.
        drop(http.serve_connection(TokioIo::new(Box::pin(stream)), service).await);
    }

    async fn open(&self, stream: TcpStream) -> io::Result<(Box<dyn Stream>, bool)> {
        let mut first = [0];
        match &self.tls {
            Some(tls) if stream.peek(&mut first).await.is_ok() && first == [TLS_HANDSHAKE] => {
                Ok((Box::new(tls.accept(stream).await?.0), true))
            }
            _ => Ok((Box::new(stream), false)),
        }
    }
}

#[cfg(test)]
mod tests {
    use axum::routing::{get, post};
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    use super::*;

    /// Starts a server that takes one connection at a time. Returns its address.
    async fn start_server(idle_timeout: Duration) -> SocketAddr {
        let socket = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = socket.local_addr().unwrap();
        let router = Router::new()
            .route("/", get(async || "hello"))
            .route("/echo", post(async |body: String| body))
            .route("/large", get(async || vec![7; 64 << 20]));
        tokio::spawn(Listener { connections: 1, idle_timeout, ..Listener::new(None, router) }.serve(socket));
        address
    }

    async fn send(address: SocketAddr, request: &str) -> TcpStream {
        let mut client = TcpStream::connect(address).await.unwrap();
        // The connection may be closed already.
        let _ = client.write_all(request.as_bytes()).await;
        client
    }

    async fn has_response(client: &mut TcpStream) -> bool {
        client.read(&mut [0; 1]).await.is_ok_and(|len| len > 0)
    }

    #[tokio::test]
    async fn silent_connection_and_unfinished_request_are_closed() {
        let address = start_server(Duration::from_millis(100)).await;
        for request in ["", "GET / HTTP/1.1\r\nHos", "POST /echo HTTP/1.1\r\nContent-Length: 9\r\n\r\nhalf"] {
            assert!(
                !has_response(&mut send(address, request).await).await,
                "{request:?} must get no response"
            );
        }
    }

    #[tokio::test]
    async fn request_sent_byte_by_byte_does_not_extend_the_deadline() {
        let mut client = send(start_server(Duration::from_millis(100)).await, "GET /").await;
        let mut sent = 0;
        while client.write_all(b"x").await.is_ok()
            && timeout(Duration::from_millis(10), has_response(&mut client)).await.is_err()
        {
            sent += 1;
            assert!(sent < 5_000, "the connection is still open");
        }
    }

    #[tokio::test]
    async fn client_that_stops_reading_or_asking_frees_its_connection() {
        let address = start_server(Duration::from_millis(100)).await;
        for path in ["/large", "/"] {
            let _stalled = send(address, &format!("GET {path} HTTP/1.1\r\n\r\n")).await;
            assert!(has_response(&mut send(address, "GET / HTTP/1.0\r\n\r\n").await).await);
        }
    }

    #[tokio::test]
    async fn connection_above_the_limit_waits_until_another_closes() {
        let address = start_server(Duration::from_secs(3_600)).await;
        let first = send(address, "").await;
        let mut second = send(address, "GET / HTTP/1.1\r\n\r\n").await;
        assert!(timeout(Duration::from_millis(100), has_response(&mut second)).await.is_err());
        drop(first);
        assert!(has_response(&mut second).await);
    }
}
