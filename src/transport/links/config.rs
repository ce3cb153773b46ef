use std::collections::BTreeMap;
use std::fmt;
use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;

use super::TransportError;
use crate::transport::QueueLimit;
use crate::types::address::AddressParts;
use crate::types::{ClusterId, ServerId};

/// How peers prove who they are. There is no default: anyone who can pose as a server of the ensemble can change or destroy all
/// its data, so a person has to choose.
#[derive(Clone, Debug)]
pub enum Security {
    /// TLS 1.3 with certificates on both sides, each bound to one server.
    MutualTls(TlsConfig),
    /// No encryption and no authentication. Use this only if every machine that can reach the port is trusted as much as the
    /// servers themselves.
    InsecureTrustedNetwork,
    /// Like [`InsecureTrustedNetwork`](Self::InsecureTrustedNetwork), for servers on one machine. The transport listens at and
    /// connects to loopback addresses only.
    LoopbackOnly,
}

impl Security {
    pub(crate) fn check_address(&self, address: SocketAddr) -> Result<(), TransportError> {
        match self {
            Self::LoopbackOnly if !address.ip().to_canonical().is_loopback() => {
                Err(TransportError::NotLoopback(address))
            }
            _ => Ok(()),
        }
    }

    /// Checks that each address has the form `host:port`, and is allowed.
    pub(crate) fn check_peers(&self, peers: &BTreeMap<ServerId, String>) -> Result<(), TransportError> {
        for (&peer, address) in peers {
            let parts = AddressParts::of(address);
            if parts.host.is_empty() || parts.port_number().is_none() {
                return Err(TransportError::PeerAddress { peer, address: address.clone() });
            }
            if let Ok(address) = address.parse() {
                self.check_address(address)?;
            }
        }
        Ok(())
    }
}

/// The certificates and the key for mutual TLS, in PEM.
///
/// A certificate is valid for a server if one of the authorities issued it and it has the subject alternative name
/// `server-<id>.<cluster>.quorate`. The server's id is in decimal, the cluster id in 16 hexadecimal digits;
/// [`TlsConfig::server_name`] returns this name. A wildcard in place of its first label is refused.
///
/// A certificate without any name below `.quorate` is valid for the servers whose listed host it covers, as in ZooKeeper. It is
/// also valid for guests, if it covers the host of a listed server.
///
/// If a certificate lists extended key usages, it must list both server and client authentication.
#[derive(Clone, PartialEq, Eq)]
pub struct TlsConfig {
    /// The certificates of the authorities that may issue certificates for peers. Use a separate authority for each ensemble.
    pub authorities: Bytes,
    /// This server's certificate, followed by the intermediate certificates.
    pub chain: Bytes,
    /// The private key of this server's certificate.
    pub key: Bytes,
}

impl TlsConfig {
    /// The name that the certificate of a replica must have, if the replicas find each other through
    /// [seeds](crate::ServerBuilder::seeds). They get their ids when they join, so a certificate cannot name one.
    pub const REPLICA_NAME: &'static str = "replicas.quorate";

    /// Returns the name that the certificate of `server` must have.
    #[must_use]
    pub fn server_name(cluster: ClusterId, server: ServerId) -> String {
        format!("server-{server}.{:016x}.quorate", cluster.number())
    }
}

impl fmt::Debug for TlsConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("TlsConfig(..)")
    }
}

/// The queue limits, timeouts and intervals of the links between the servers, over TCP or the host's own streams.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TcpLimits {
    /// The capacity of an urgent queue. There are two for each peer: outgoing and incoming.
    pub urgent: QueueLimit,
    /// The capacity of a bulk queue. There are two for each peer: outgoing and incoming.
    pub bulk: QueueLimit,
    /// Timeout for opening a TCP connection. The preceding name lookup has its own timeout of the same length. While
    /// no address of the peer is known, the lookup may take 10 seconds instead.
    pub connect: Duration,
    /// Timeout for TLS and the handshake together.
    pub handshake: Duration,
    /// Interval at which pings are sent when there is nothing else to send.
    pub ping: Duration,
    /// How long a connection may receive nothing before it counts as dead. Use several times `ping`, and at least the
    /// [sync timeout](crate::peer::Timing::sync_timeout). The builder raises it to that.
    pub idle_timeout: Duration,
    /// The initial backoff between attempts to connect. It applies from the second retry; the first retry is immediate.
    /// The backoff doubles with each further failure, up to `retry_max`.
    pub retry_min: Duration,
    /// The longest backoff between two attempts to connect. It applies at once if the peer refuses this server in the
    /// handshake.
    pub retry_max: Duration,
    /// How many accepted connections may be in the handshake at once. When a new connection exceeds this limit, the oldest
    /// handshake is aborted.
    pub handshakes: usize,
}

impl TcpLimits {
    pub(crate) fn validate(&self) -> Result<(), TransportError> {
        for (name, duration) in [
            ("connect", self.connect),
            ("handshake", self.handshake),
            ("ping", self.ping),
            ("idle_timeout", self.idle_timeout),
            ("retry_min", self.retry_min),
            ("retry_max", self.retry_max),
        ] {
            if duration < Duration::from_millis(1) {
                return Err(TransportError::ZeroLimit(name));
            }
        }
        if self.handshakes == 0 {
            return Err(TransportError::ZeroLimit("handshakes"));
        }
        if self.ping >= self.idle_timeout {
            return Err(TransportError::Reversed("`ping` must be shorter than `idle_timeout`"));
        }
        if self.retry_min > self.retry_max {
            return Err(TransportError::Reversed("`retry_min` must not be longer than `retry_max`"));
        }
        Ok(())
    }
}

impl Default for TcpLimits {
    /// Returns limits for servers in one network, or a few milliseconds apart.
    fn default() -> Self {
        Self {
            urgent: QueueLimit { frames: 256, bytes: 4 << 20 },
            bulk: QueueLimit { frames: 65_536, bytes: 64 << 20 },
            connect: Duration::from_secs(1),
            handshake: Duration::from_secs(2),
            ping: Duration::from_millis(500),
            idle_timeout: Duration::from_secs(3),
            retry_min: Duration::from_millis(20),
            retry_max: Duration::from_secs(1),
            handshakes: 128,
        }
    }
}
