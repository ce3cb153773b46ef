use std::fmt;
use std::io;

use thiserror::Error;

use super::InvalidServers;
use crate::client::ClientError;
use crate::types::UPGRADE_ADVICE;

/// Why [`Client::connect`](crate::Client::connect) failed. No session was opened.
#[derive(Clone, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum ConnectError {
    /// The connection string is invalid.
    #[error(transparent)]
    Servers(#[from] InvalidServers),
    /// The server cannot be reached, or serves no clients at the moment. The client keeps trying.
    #[error("cannot connect to {server}: {reason}; is it running, and is the address correct?")]
    Unreachable {
        /// The server.
        server: String,
        /// What went wrong.
        reason: String,
    },
    /// The server has answered in another protocol.
    #[error("{server} is not a quorate server, or requires TLS or a secret; check the address and the port")]
    NotQuorate {
        /// The server.
        server: String,
    },
    /// The server refuses this client.
    #[error("{server}: {reason}")]
    Refused {
        /// The server.
        server: String,
        /// The server's reason.
        reason: Refused,
    },
    /// TLS failed, or a certificate is not valid.
    #[error(
        "TLS with {server} failed: {reason}; check the trusted CAs, and the certificates' host names and validity periods"
    )]
    Tls {
        /// The server.
        server: String,
        /// What went wrong.
        reason: String,
    },
    /// The client could not be created.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// Getting entropy or spawning a thread failed, or the call was made outside a tokio runtime.
    #[error("the client could not be started: {0}")]
    System(String),
    /// The secret is too short, or damaged.
    #[error("{0}")]
    InvalidSecret(String),
    /// The server has another secret.
    #[error("{server} uses a different secret; check the secret and the address")]
    #[non_exhaustive]
    OtherSecret {
        /// The server.
        server: String,
    },
    /// The client has a secret, but nothing at this address asks for one.
    #[error(
        "{server} did not respond like a replica that uses a secret; connect to the address that the replicas use to reach each other. If \
         that is an HTTP port, pass it to a tool as http://host:port/path, or configure a client with `streams`"
    )]
    #[non_exhaustive]
    NoReplica {
        /// The server.
        server: String,
    },
}

/// Shows the message, because `main` prints its error with `Debug`.
impl fmt::Debug for ConnectError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// Why one attempt to connect has failed.
pub(super) struct DialError {
    pub(super) error: ConnectError,
    /// Whether another attempt may succeed without a change of the configuration.
    pub(super) is_temporary: bool,
}

impl From<ConnectError> for DialError {
    fn from(error: ConnectError) -> Self {
        Self { is_temporary: matches!(error, ConnectError::Unreachable { .. }), error }
    }
}

/// Why the connection of a remote client ended. Its session continues until it expires.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum ServeError {
    /// The connection was lost.
    #[error("the connection was lost: {0}")]
    Lost(#[from] io::Error),
    /// The client was too slow, or sent nothing for too long.
    #[error("the client is unresponsive, or is not reading its replies")]
    Silent,
    /// The client uses another protocol.
    #[error("this is not a quorate client")]
    NotQuorate,
    /// The client was refused.
    #[error("refused the client: {0}")]
    Refused(Refused),
    /// The client sent something invalid.
    #[error("the client sent an invalid message: {0}")]
    Invalid(String),
}

/// Why a server refuses a greeting.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Error)]
#[non_exhaustive]
pub enum Refused {
    /// There is no version of the protocol that both sides support.
    #[error(
        "the client and the server have no protocol version in common; if one runs an older release, {UPGRADE_ADVICE}"
    )]
    Version,
    /// The server sent a refusal code that this client does not recognise.
    #[error("the server refuses this client for an unknown reason; upgrade the client")]
    Other,
}
