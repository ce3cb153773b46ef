use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use quorate::remote::ClientTls;

use crate::ConnectionOptions;
use crate::words::{HostFacts, NoHostFacts};

use super::ConnectionRegistry;

/// The options of [`serve`](super::serve).
#[derive(Clone)]
pub struct ServeOptions {
    /// The options of each connection.
    pub connection: Arc<ConnectionOptions>,
    /// Maximum number of connections from one address; 0 for no limit. ZooKeeper's `maxClientCnxns`.
    pub connections_per_address: usize,
    /// Maximum number of connections; 0 for no limit. ZooKeeper's `maxCnxns`. At the limit, a new connection replaces the
    /// oldest connection that has no session. If all connections have sessions, the new one is refused. Set the limit well
    /// below the process's file descriptor limit: the storage and the connections to other servers need file descriptors too.
    pub connections: usize,
    /// How many bytes of requests may be outstanding on the connections of all ZooKeeper clients together. At the
    /// limit, the server reads only from clients that have no outstanding request. The size of a request is measured as
    /// for [`ConnectionOptions::outstanding_len`].
    pub outstanding_len: usize,
    /// How long a ZooKeeper client may take to get a session. The TLS handshake comes first, and has a separate timeout of the
    /// same duration. For quorate's own clients, this timeout covers only the first bytes, which identify the protocol; the
    /// rest of their handshake has a fixed timeout.
    pub handshake: Duration,
    /// How long a closing connection may take to send its remaining output.
    pub close_timeout: Duration,
    /// TLS, including the authentication of clients by certificate. `None` for unencrypted connections.
    pub tls: Option<Arc<ClientTls>>,
    /// The subject of the certificate that makes a client the superuser, as in ZooKeeper's
    /// `X509AuthenticationProvider.superUser`. `None` if no certificate grants superuser rights.
    pub super_subject: Option<Box<str>>,
    /// The registry that counts the connections. If several listeners share a registry, the limits apply to their combined
    /// connections.
    pub registry: Arc<ConnectionRegistry>,
    /// The source of data that only the embedding program knows, such as its configuration. The replies to four-letter
    /// words include this data.
    pub host: Arc<dyn HostFacts>,
}

impl Default for ServeOptions {
    /// ZooKeeper's defaults: 60 connections from one address, no limit for the total, no TLS.
    fn default() -> Self {
        Self {
            connection: Arc::default(),
            connections_per_address: 60,
            connections: 0,
            outstanding_len: 32 << 20,
            handshake: Duration::from_secs(10),
            close_timeout: Duration::from_secs(2),
            tls: None,
            super_subject: None,
            registry: Arc::default(),
            host: Arc::new(NoHostFacts),
        }
    }
}

impl fmt::Debug for ServeOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ServeOptions")
            .field("connection", &self.connection)
            .field("connections_per_address", &self.connections_per_address)
            .field("connections", &self.connections)
            .field("outstanding_len", &self.outstanding_len)
            .field("handshake", &self.handshake)
            .field("close_timeout", &self.close_timeout)
            .field("tls", &self.tls.is_some())
            .finish_non_exhaustive()
    }
}
