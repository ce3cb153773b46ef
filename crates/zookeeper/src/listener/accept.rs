use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use quorate::types::Identity;

use super::Server;
use super::protocol::serve_client;
use super::registry::Registration;

/// How long to wait after the system has failed to accept a connection, for example because no file descriptor is left.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// How many sessionless connections to close when `accept` fails, in order to free file descriptors.
const CLOSED_AT_ONCE: usize = 64;

/// The first byte of a TLS connection. No request for a session is long enough to begin with it, and no word does.
const TLS_HANDSHAKE: u8 = 0x16;

/// Accepts connections, and runs each in a task of its own.
pub(super) struct Acceptor {
    server: Arc<Server>,
    listener: TcpListener,
    stopped: watch::Receiver<bool>,
    /// Set when the tasks have to close their connections.
    stopping: Arc<AtomicBool>,
    tasks: JoinSet<()>,
}

impl Acceptor {
    pub(super) fn new(server: Arc<Server>, listener: TcpListener, stopped: watch::Receiver<bool>) -> Self {
        Self { server, listener, stopped, stopping: Arc::default(), tasks: JoinSet::new() }
    }

    /// Runs until the service is stopped or dropped.
    pub(super) async fn run(mut self) {
        loop {
            tokio::select! {
                () = wait_for_stop(&mut self.stopped) => break,
                accepted = self.listener.accept() => match accepted {
                    Ok((stream, address)) => self.start_connection(stream, address),
                    Err(error) => {
                        // Most likely the process has no file descriptor left. The storage needs descriptors too, so
                        // free some by closing connections that have no session.
                        let closed = self.server.options.registry.close_sessionless(CLOSED_AT_ONCE);
                        tracing::warn!(%error, closed,
                            "cannot accept client connections at the moment, most likely because the process is out of file \
                             descriptors; retrying. If this repeats, raise the open file limit (ulimit -n)");
                        sleep(ACCEPT_PAUSE).await;
                    }
                },
                Some(_) = self.tasks.join_next() => {}
            }
        }
        drop(self.listener);
        self.stopping.store(true, Ordering::Release);
        self.server.options.registry.wake_all();
        let all_closed = async { while self.tasks.join_next().await.is_some() {} };
        if timeout(self.server.options.close_timeout, all_closed).await.is_err() {
            self.tasks.shutdown().await;
        }
    }

    fn start_connection(&mut self, stream: TcpStream, address: SocketAddr) {
        // On a socket for both IPv4 and IPv6, an IPv4 client has a mapped IPv6 address.
        let address = SocketAddr::new(address.ip().to_canonical(), address.port());
        let options = &self.server.options;
        let is_secure = options.tls.is_some();
        let registration = options.registry.register(
            address,
            is_secure,
            options.connections_per_address,
            options.connections,
        );
        let Some(registration) = registration else {
            // Log at debug level only, because a refused client retries often. The registry counts the refused
            // connections.
            tracing::debug!(%address, "refused a client: too many connections");
            return;
        };
        if let Err(error) = stream.set_nodelay(true) {
            tracing::debug!(%address, %error, "a client disconnected before its connection was set up");
            return;
        }
        let number = registration.number();
        let identities = vec![Identity::ip(address.ip())];
        let server = Arc::clone(&self.server);
        let stopping = Arc::clone(&self.stopping);
        let task = if is_secure {
            self.tasks.spawn(Box::pin(run_with_tls(
                server,
                stopping,
                registration,
                stream,
                address,
                identities,
            )))
        } else {
            self.tasks.spawn(serve_client(server, stopping, registration, stream, identities))
        };
        self.server.options.registry.set_task(number, task);
    }
}

/// Waits until the service is stopped or dropped.
async fn wait_for_stop(stopped: &mut watch::Receiver<bool>) {
    let _stopped_or_dropped = stopped.wait_for(|stopped| *stopped).await;
}

async fn run_with_tls(
    server: Arc<Server>,
    stopping: Arc<AtomicBool>,
    registration: Registration,
    stream: TcpStream,
    address: SocketAddr,
    mut identities: Vec<Identity>,
) {
    let Some(tls) = &server.options.tls else { return };
    if server.access.allows_plain {
        let mut first = [0];
        if timeout(server.options.handshake, stream.peek(&mut first)).await.is_err() {
            return;
        }
        if first != [TLS_HANDSHAKE] {
            registration.set_plain();
            return serve_client(server, stopping, registration, stream, identities).await;
        }
    }
    match timeout(server.options.handshake, tls.accept(stream)).await {
        Ok(Ok((stream, identity))) => {
            let superuser = server.options.super_subject.as_deref();
            let is_super = identity.as_ref().is_some_and(|identity| Some(&*identity.id) == superuser);
            identities.extend(is_super.then(|| Identity::new("super", "")));
            identities.extend(identity);
            serve_client(server, stopping, registration, stream, identities).await;
        }
        Ok(Err(error)) => tracing::info!(%address, "a client's TLS handshake failed: {error}"),
        Err(_) => tracing::info!(%address, "a client did not finish its TLS handshake in time"),
    }
}
