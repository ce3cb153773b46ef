use thiserror::Error;

use super::{InvalidServers, Refused};
use crate::client::ClientError;

/// Why [`Client::connect`](crate::Client::connect) failed. No session was opened.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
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
    /// The server uses another protocol, for example only ZooKeeper's.
    #[error(
        "{server} is not a quorate server, or does not accept remote clients; check the address and the port"
    )]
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
    #[error("TLS with {server} failed: {reason}; check the authorities, names and dates of the certificates")]
    Tls {
        /// The server.
        server: String,
        /// What went wrong.
        reason: String,
    },
    /// The client could not be created.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// The operating system provided no entropy or no thread, or there is no tokio runtime with I/O and time.
    #[error("the client could not be started: {0}")]
    System(String),
}

impl ConnectError {
    /// Returns whether another attempt may succeed without a change of the configuration.
    pub(super) fn is_temporary(&self) -> bool {
        matches!(self, Self::Unreachable { .. })
    }
}
