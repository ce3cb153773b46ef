use std::net::SocketAddr;
use std::time::Duration;

use crate::Activity;
use quorate::peer::{Inspection, Status};
use quorate::types::SessionId;

/// The version string that four-letter words report. It begins with the ZooKeeper release whose protocol quorate
/// implements, because some clients check that number. Quorate's own version follows.
pub const VERSION: &str = concat!("3.9.5-quorate-", env!("CARGO_PKG_VERSION"));

/// The data from which the responses to four-letter words are formatted.
#[derive(Clone, PartialEq, Debug)]
#[non_exhaustive]
pub struct ServerReport {
    /// The status of the node; `None` if it has stopped.
    pub status: Option<Status>,
    /// Details of the node's state, such as sessions and watches. Empty unless the requested word needs them.
    pub inspection: Inspection,
    /// Number of servers that vote.
    pub voters: usize,
    /// Number of servers in the ensemble.
    pub servers: usize,
    /// Whether the server was configured to run alone.
    pub is_standalone: bool,
    /// Total counters of all connections.
    pub activity: Activity,
    /// Number of connections.
    pub connection_count: usize,
    /// Number of requests that are not answered yet, on all connections.
    pub outstanding: usize,
    /// Number of connections that were refused, or closed to make way for another.
    pub rejected: u64,
    /// The time since the server began to accept connections.
    pub uptime: Duration,
    /// The connections; empty unless the response to the requested word lists them.
    pub connections: Vec<ConnectionReport>,
}

impl ServerReport {
    /// Creates the report of a node that has stopped.
    #[must_use]
    pub fn stopped() -> Self {
        Self {
            status: None,
            inspection: Inspection::default(),
            voters: 0,
            servers: 0,
            is_standalone: false,
            activity: Activity::default(),
            connection_count: 0,
            outstanding: 0,
            rejected: 0,
            uptime: Duration::ZERO,
            connections: Vec::new(),
        }
    }
}

/// The connection of one client.
#[derive(Clone, PartialEq, Debug)]
pub struct ConnectionReport {
    /// The client's address.
    pub address: SocketAddr,
    /// The client's session, or [`SessionId::NONE`] before it has one.
    pub session: SessionId,
    /// The session timeout, in milliseconds.
    pub timeout_millis: u32,
    /// Number of the client's requests that are not answered yet.
    pub outstanding: usize,
    /// Counters of this connection.
    pub activity: Activity,
    /// When the connection was accepted, in milliseconds since 1970.
    pub established_millis: i64,
    /// When the last reply was sent, in milliseconds since 1970; 0 if there was none.
    pub answered_millis: i64,
    /// Whether the connection uses TLS.
    pub is_secure: bool,
}

/// Facts about a server that only the embedding program can provide. Every method has a default.
pub trait HostFacts: Send + Sync {
    /// Returns the keys and values of `conf`: the configuration.
    fn configuration(&self) -> Vec<(String, String)> {
        Vec::new()
    }

    /// Returns further keys and values for `envi`, which follow the standard ones.
    fn environment(&self) -> Vec<(String, String)> {
        Vec::new()
    }

    /// Returns the sizes of the snapshot directory and of the log directory, in bytes.
    fn directory_sizes(&self) -> (u64, u64) {
        (0, 0)
    }

    /// Returns the names and values of further metrics for `mntr`. The names get the prefix `zk_`.
    fn metrics(&self) -> Vec<(String, String)> {
        Vec::new()
    }
}

/// A host that provides no facts.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct NoHostFacts;

impl HostFacts for NoHostFacts {}
