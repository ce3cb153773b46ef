use std::io;
use std::net::SocketAddr;

use thiserror::Error;

use crate::codec::CodecError;
use crate::types::{ServerId, UPGRADE_ADVICE};

/// Why the links between the servers could not be started, or why their certificates could not be replaced. A failed
/// start leaves no port bound. A failed replacement changes nothing.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum TransportError {
    /// [`Security::LoopbackOnly`](super::Security::LoopbackOnly) forbids an address that can be reached from a network.
    #[error(
        "{0} is not a loopback address: set a secret, or choose Security::MutualTls, or \
         Security::InsecureTrustedNetwork if every machine that can reach it is trusted"
    )]
    NotLoopback(SocketAddr),
    /// A peer's address is not of the form `host:port`.
    #[error(
        "the address `{address}` of server {peer} is not of the form `host:port` with a port from 1 to 65535"
    )]
    PeerAddress {
        /// The peer.
        peer: ServerId,
        /// The configured address.
        address: String,
    },
    /// The limit `handshakes` is zero, or a duration is shorter than a millisecond.
    #[error("the limit `{0}` is too small; it must be at least 1, or 1 ms if it is a duration")]
    ZeroLimit(&'static str),
    /// Two limits contradict each other.
    #[error("{0}; correct the limits")]
    Reversed(&'static str),
    /// The certificates or the key for TLS cannot be used.
    #[error("{what} cannot be used: {reason}")]
    Tls {
        /// The part of the TLS setup that cannot be used.
        what: &'static str,
        /// The cause.
        reason: String,
    },
    /// The peers would not accept the certificate of this server.
    #[error("the certificate of this server must be for its host, or for `{expected}`: {reason}")]
    OwnCertificate {
        /// The name that the certificate must have.
        expected: String,
        /// Why the certificate would be refused.
        reason: String,
    },
    /// The shared secret is too short. The field is its length in bytes.
    #[error("the secret has {0} bytes; it needs at least 32 random bytes, as from `openssl rand -hex 32`")]
    ShortSecret(usize),
    /// A transport without TLS has no certificates that could be replaced.
    #[error(
        "the connections between the servers do not use TLS; to use it, start the server with certificates"
    )]
    NoTls,
    /// The port could not be bound.
    #[error("could not listen at {address}: {source}; is the port in use, or is this not a local address?")]
    Listen {
        /// The address.
        address: SocketAddr,
        /// The error of the operating system.
        source: io::Error,
    },
    /// Another server uses the host's streams.
    #[error("another server uses these streams; stop it first, or create other streams")]
    StreamsInUse,
    /// The caller is not within a tokio runtime, or the runtime's I/O or time driver is disabled.
    #[error(
        "there is no tokio runtime with I/O and time enabled; build one with `enable_all`, and call this \
         within it or after entering its handle. On a different executor, run your whole program inside the future that you pass to \
         `quorate::with_tokio`"
    )]
    NoRuntime,
}

/// Why there is no connection to a peer. The transport keeps trying.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
#[non_exhaustive]
pub enum LinkError {
    /// The name could not be resolved, or no server accepts connections at the address.
    #[error("could not connect: {0}; is the peer running, and is its address correct?")]
    Connect(String),
    /// The name resolves to an address that [`Security::LoopbackOnly`](super::Security::LoopbackOnly) forbids.
    #[error(
        "{0} is not a loopback address, but only loopback is allowed; configure mutual TLS or a trusted network"
    )]
    NotLoopback(SocketAddr),
    /// A step took too long. The field names the step.
    #[error("timeout: {0} took too long")]
    Timeout(&'static str),
    /// TLS failed, or the certificate is not that of the expected server.
    #[error(
        "TLS with the peer failed: {0}; check the secret or, with certificates, the trusted CAs, host names and validity periods"
    )]
    Tls(String),
    /// The other side does not use this protocol, or the connection broke during the handshake.
    #[error("the other side is not a quorate server, or the connection broke during the handshake: {0}")]
    Handshake(String),
    /// The peer refused the connection.
    #[error("the peer refused the connection: {0}")]
    Refused(ConnectionRefusal),
    /// The connection ended.
    #[error("the connection ended: {0}")]
    Closed(String),
    /// Nothing was received for too long.
    #[error("timed out waiting for data from the peer")]
    Silent,
    /// The received data is not a valid frame.
    #[error("received an invalid frame: {0}")]
    Frame(CodecError),
}

impl LinkError {
    /// Converts the error of an open connection.
    pub(crate) fn closed(error: io::Error) -> Self {
        Self::Closed(describe(&error))
    }

    /// Converts the error of a connection during the greetings.
    pub(crate) fn in_handshake(error: io::Error) -> Self {
        Self::Handshake(describe(&error))
    }

    /// Returns whether the address belongs to another server than the caller has expected. Among replicas with seeds, that is
    /// no mistake: addresses pass from one process to the next.
    pub(super) const fn is_other_server(&self) -> bool {
        use ConnectionRefusal::{Cluster, SameId, Unknown, WrongServer};
        matches!(self, Self::Refused(Cluster | SameId | Unknown | WrongServer))
    }
}

/// Describes the error of a stream. TLS reports a plain end as a fault, but frames have lengths, so it cannot hide a loss.
pub(crate) fn describe(error: &io::Error) -> String {
    match error.kind() {
        io::ErrorKind::UnexpectedEof => "the peer closed it".to_owned(),
        _ => error.to_string(),
    }
}

/// Why a call to a replica has failed.
pub(crate) struct CallError {
    pub(crate) error: LinkError,
    pub(crate) callee: Callee,
}

/// What a failed call shows about the process at its address.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Callee {
    Unknown,
    /// The host has refused the connection, so no process listens there. A frozen one would still accept it.
    Absent,
    /// A process has answered, but with another secret, certificate, protocol or name, or as a server with a fixed list.
    Stranger,
}

impl CallError {
    pub(super) const fn stranger(error: LinkError) -> Self {
        Self { error, callee: Callee::Stranger }
    }

    /// Returns `error`, which the failure `cause` of a stream has led to.
    pub(super) fn of(cause: &io::Error, error: LinkError) -> Self {
        use rustls::Error::{AlertReceived, InvalidCertificate, InvalidMessage, PeerIncompatible};
        let of_tls = cause.get_ref().and_then(|inner| inner.downcast_ref());
        let is_stranger = matches!(
            of_tls,
            Some(AlertReceived(_) | InvalidCertificate(_) | InvalidMessage(_) | PeerIncompatible(_))
        );
        Self { error, callee: if is_stranger { Callee::Stranger } else { Callee::Unknown } }
    }
}

impl From<LinkError> for CallError {
    fn from(error: LinkError) -> Self {
        Self { error, callee: Callee::Unknown }
    }
}

/// Why a server refused a connection. A refused connection does not affect the refusing server.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Error)]
#[non_exhaustive]
pub enum ConnectionRefusal {
    /// The two servers have no version of the protocol in common.
    #[error("it uses an incompatible protocol version; if one side runs an older release, {UPGRADE_ADVICE}")]
    Version,
    /// The two servers belong to different ensembles.
    #[error("it belongs to a different ensemble; correct the cluster id or the address")]
    Cluster,
    /// The server at this address is not the expected one.
    #[error("it is not the expected server; correct the addresses")]
    WrongServer,
    /// The two servers have the same id.
    #[error("it has the same server id; give each server its own id")]
    SameId,
    /// The server that connects is not in the list of peers, and is not accepted as a guest.
    #[error("it does not know this server; add this server to its list of peers")]
    Unknown,
    /// The certificate belongs to another server.
    #[error(
        "the certificate belongs to another server; give each server the certificate for its own id or host name. If a server's host \
         name has changed, the new name is accepted only after `join` (`quorate join`) or another membership change has stored it"
    )]
    WrongCertificate,
    /// The handshake could not be decoded.
    #[error("the handshake could not be decoded")]
    Malformed,
}
