//! The transport over TCP, with mutual TLS. Requires the feature `tokio`.

mod accept;
mod config;
mod dial;
mod error;
mod gone_peers;
pub(crate) mod greeting;
mod guests;
mod handshakes;
mod hello;
pub(crate) mod link;
mod outbox;
mod peers;
mod probe;
mod tls;
mod traffic;

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::fmt;
use std::net::SocketAddr;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use parking_lot::Mutex;
use tokio::net::{TcpListener, TcpSocket};
use tokio::runtime::Handle;
use tokio::task::JoinHandle;

use self::accept::Acceptor;
use self::gone_peers::GonePeers;
use self::peers::Peers;
use self::tls::Tls;
use super::Transport;
use super::inbox::Inbox;
use crate::codec;
use crate::types::{ClusterId, Lane, ServerId};

pub use self::config::{Security, TcpConfig, TcpLimits, TlsConfig};
pub use self::error::{ConnectionRefusal, LinkError, TransportError};
pub(crate) use self::handshakes::HandshakeThreads;

#[doc(hidden)]
pub use crate::deprecated::tcp::*;

/// How many connections may wait to be accepted.
const BACKLOG: u32 = 1024;

/// A [`Transport`] over TCP.
///
/// Each server opens two connections to each peer, one per lane, and uses them for sending. It receives on the connections
/// that its peers open. So urgent frames never wait for bulk frames, a slow or unreachable peer does not delay the others,
/// and the servers can start in any order.
///
/// A connection begins with a handshake that names the ensemble, the two servers and the lane. An unexpected server is refused
/// without affecting other connections. A second connection for the same peer and lane replaces the first. The
/// remaining frames of the first are received before that, for at most one ping interval. Both sides send pings, so a
/// dead connection is detected and reopened. The first retry is immediate; later retries back off exponentially, by
/// default up to a second.
///
/// A server that is not in the list may connect as a *guest*, if it passes the same authentication as a peer. Frames to
/// a guest are sent on the connections that the guest has opened. At most 32 guests are connected at once.
///
/// The queue for each peer is bounded. When it is full, the urgent lane drops its oldest frame, and the bulk lane drops the new
/// one. Frames that are in transit when a connection breaks are lost.
///
/// The addresses of the peers and the certificates can be replaced while the transport runs. An open connection stays in use
/// until its replacement is open. So a wrong address or certificate interrupts nothing, and is logged at once.
///
/// The connections run on the tokio runtime in which the transport was created. The transport itself can be used from any
/// executor. When that runtime ends, the transport is closed.
///
/// Dropping the transport closes all connections and frees the port at once.
pub struct TcpTransport {
    shared: Arc<Shared>,
    local: SocketAddr,
    /// The runtime of the connections.
    runtime: Handle,
    acceptor: Task,
}

/// The status of the outgoing connection to one peer for one lane.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct LinkStatus {
    /// The peer.
    pub peer: ServerId,
    /// The lane.
    pub lane: Lane,
    /// Whether the connection is open.
    pub connected: bool,
    /// How many frames wait to be sent.
    pub waiting_frames: usize,
    /// The total length of these frames, in bytes.
    pub waiting_bytes: usize,
    /// How many frames were dropped so far, because the queue was full, the peer was unreachable for a long time, or
    /// the data was not exactly one frame. Frames that were in transit when a connection broke are not counted.
    pub dropped: u64,
    /// Why there is no connection. If `connected` is true, this is instead the error from reconnecting after a change of
    /// address or certificate.
    pub error: Option<LinkError>,
}

/// The state that all connections of a transport share.
struct Shared {
    cluster: ClusterId,
    server: ServerId,
    security: Security,
    limits: TcpLimits,
    tls: Option<Tls>,
    peers: Peers,
    inbox: Inbox,
    listener: Mutex<Option<TcpListener>>,
    refused: AtomicU64,
    gone_peers: Arc<GonePeers>,
}

/// A handle that aborts its task when dropped.
struct Task(JoinHandle<()>);

impl Drop for Task {
    fn drop(&mut self) {
        self.0.abort();
    }
}

impl TcpTransport {
    /// Listens at the configured address and starts to connect to the peers. Call it within a tokio runtime that has I/O and time
    /// enabled.
    ///
    /// # Errors
    ///
    /// Returns an error if the configuration is invalid or not allowed, or the port cannot be bound.
    pub fn bind(config: TcpConfig) -> Result<Self, TransportError> {
        let address = config.listen;
        let tls = prepare(&config)?;
        let listen = || {
            let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
            // `SO_REUSEADDR` lets a restarted server bind its port while old connections are in `TIME_WAIT`. On Windows
            // the option has another meaning, and is not needed.
            #[cfg(not(windows))]
            socket.set_reuseaddr(true)?;
            socket.bind(address)?;
            socket.listen(BACKLOG)
        };
        let listener = with_runtime(listen)?.map_err(|source| TransportError::Listen { address, source })?;
        Self::start(config, tls, listener)
    }

    /// Like [`bind`](Self::bind), but uses an existing listener instead of binding the configured address.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`bind`](Self::bind).
    pub fn from_listener(listener: std::net::TcpListener, config: TcpConfig) -> Result<Self, TransportError> {
        let tls = prepare(&config)?;
        let failed = |source| TransportError::Listen { address: config.listen, source };
        config.security.check_address(listener.local_addr().map_err(failed)?)?;
        listener.set_nonblocking(true).map_err(failed)?;
        let listener = with_runtime(|| TcpListener::from_std(listener))?.map_err(failed)?;
        Self::start(config, tls, listener)
    }

    /// Returns the address that the transport listens at.
    #[must_use]
    pub fn local_addr(&self) -> SocketAddr {
        self.local
    }

    /// Returns the status of the connections to the peers, sorted by peer and lane.
    #[must_use]
    pub fn links(&self) -> Vec<LinkStatus> {
        self.shared.peers.status()
    }

    /// Returns how many connections were refused so far. If this number grows, a server has a wrong address or certificate, or a
    /// stranger tries to connect.
    #[must_use]
    pub fn refused(&self) -> u64 {
        self.shared.refused.load(Ordering::Relaxed)
    }

    /// Replaces the certificates and the key of this server, and the authorities. If they have changed, opens the outgoing connections again.
    /// Until a new connection is open, the old one stays in use, as when [`set_peers`](Transport::set_peers) changes an
    /// address. Incoming connections stay open, and are not checked against the new authorities.
    ///
    /// # Errors
    ///
    /// Returns an error if the certificates cannot be used, or the transport does not use TLS. In both cases nothing changes.
    pub fn replace_certificates(&self, certificates: &TlsConfig) -> Result<(), TransportError> {
        let tls = self.shared.tls.as_ref().ok_or(TransportError::NoTls)?;
        if tls.replace(certificates, self.shared.server)? {
            self.shared.peers.reconnect();
        }
        Ok(())
    }

    /// Closes all connections and the port. From then on [`recv`](Transport::recv) returns `None`, and sent frames are dropped.
    pub fn close(&self) {
        self.shared.inbox.close();
        self.acceptor.0.abort();
        self.shared.peers.close();
        // The tasks end only when the runtime polls them again. Dropping the listener here frees the port at once.
        drop(self.shared.listener.lock().take());
    }

    fn start(config: TcpConfig, tls: Option<Tls>, listener: TcpListener) -> Result<Self, TransportError> {
        let TcpConfig { cluster, server, listen, peers, security, limits } = config;
        let local =
            listener.local_addr().map_err(|source| TransportError::Listen { address: listen, source })?;
        let shared = Arc::new(Shared {
            cluster,
            server,
            security,
            tls,
            peers: Peers::default(),
            inbox: Inbox::new(limits.urgent, limits.bulk),
            limits,
            listener: Mutex::new(Some(listener)),
            refused: AtomicU64::new(0),
            gone_peers: Arc::default(),
        });
        let runtime = Handle::current();
        shared.peers.set(&shared, &runtime, &peers);
        let acceptor = Task(runtime.spawn(Acceptor::new(Arc::clone(&shared)).run()));
        Ok(Self { shared, local, runtime, acceptor })
    }
}

#[async_trait]
impl Transport for TcpTransport {
    /// Drops the frame if `to` is neither a peer nor a guest, or if `frame` is not exactly one frame of [`codec`].
    fn send(&self, to: ServerId, lane: Lane, frame: Bytes) {
        let Some(outbox) = self.shared.peers.outbox(to, lane) else { return };
        // If the data is not exactly one frame, the peer would close the connection, and valid frames in transit would
        // be lost.
        if codec::frame_len(&frame) != Ok(frame.len()) {
            outbox.count_dropped();
            tracing::warn!(peer = %to, ?lane, len = frame.len(), "dropped data that is not one frame");
            return;
        }
        outbox.offer(frame);
    }

    async fn recv(&self) -> Option<(ServerId, Bytes)> {
        self.shared.inbox.recv().await
    }

    /// Connects to new peers at once, and closes the connections from removed ones, which may return as guests. An
    /// open connection to a removed peer is closed only after `retry_max`, so that the queued frames can still be sent.
    /// An invalid address is reported by [`links`](TcpTransport::links) and in the log.
    fn set_peers(&self, peers: &BTreeMap<ServerId, String>) {
        self.shared.peers.set(&self.shared, &self.runtime, peers);
    }

    /// Returns a peer that was connected, has no open connection to this server any more, and refuses new ones.
    async fn next_gone(&self) -> ServerId {
        self.shared.gone_peers.next().await
    }

    async fn gone(&self) -> ServerId {
        self.next_gone().await
    }
}

impl Drop for TcpTransport {
    fn drop(&mut self) {
        self.close();
    }
}

impl fmt::Debug for TcpTransport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TcpTransport")
            .field("cluster", &self.shared.cluster)
            .field("server", &self.shared.server)
            .field("local", &self.local)
            .field("links", &self.links())
            .finish()
    }
}

impl Shared {
    fn count_refused(&self) {
        self.refused.fetch_add(1, Ordering::Relaxed);
    }
}

/// Checks everything that can be checked before a port is bound, and prepares TLS.
fn prepare(config: &TcpConfig) -> Result<Option<Tls>, TransportError> {
    config.validate()?;
    Handle::try_current().map_err(|_| TransportError::NoRuntime)?;
    with_runtime(|| drop(tokio::time::sleep(Duration::ZERO)))?;
    match &config.security {
        Security::MutualTls(tls) => Tls::new(tls, config.cluster, config.server).map(Some),
        Security::InsecureTrustedNetwork | Security::LoopbackOnly => Ok(None),
    }
}

/// Calls `act`, which needs the runtime's I/O or timers. Tokio panics if they are disabled and offers no way to check
/// first, so this catches the panic.
fn with_runtime<T>(act: impl FnOnce() -> T) -> Result<T, TransportError> {
    catch_unwind(AssertUnwindSafe(act)).map_err(|_| TransportError::NoRuntime)
}
