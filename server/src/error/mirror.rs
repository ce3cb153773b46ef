use std::io;

use quorate::peer::EnsembleError;
use quorate::types::HostPort;
use thiserror::Error;

/// Why there is no complete copy of a running ZooKeeper ensemble.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum MirrorError {
    /// None of the given ZooKeeper servers returned the ensemble's list of servers (`/zookeeper/config`).
    #[error(
        "{0} does not answer as a ZooKeeper server; check the address, and whether the ensemble has a quorum. If its clients \
         need TLS, add --client-configuration"
    )]
    Unreachable(String),
    /// The list of servers is missing or empty.
    #[error(
        "the node /zookeeper/config of {0} lists no servers: it is a single server, or older than version 3.5. Stop it and run quorate \
         import"
    )]
    NoServers(String),
    /// The list of servers cannot be parsed.
    #[error("the node /zookeeper/config cannot be parsed ({0}). Stop ZooKeeper and run quorate import")]
    InvalidConfig(#[source] EnsembleError),
    /// The leader sent data that the mirror cannot process, such as a damaged packet or a changed list of servers.
    #[error(
        "the ZooKeeper leader at {leader} cannot be mirrored: {source}. If this repeats, stop ZooKeeper and run quorate import"
    )]
    Protocol {
        /// The leader's quorum address.
        leader: HostPort,
        /// The cause.
        source: io::Error,
    },
    /// ZooKeeper or this command was stopped at a moment when ZooKeeper could have had newer data than the copy.
    #[error(
        "there is no complete copy, because ZooKeeper may have newer data: its leader stopped first, or this command \
         received nothing for five seconds. Start ZooKeeper and this command again. Then stop ZooKeeper's other servers \
         before its leader. Alternatively, run quorate import for ZooKeeper's most recent leader"
    )]
    Incomplete,
    /// The copy does not match ZooKeeper's own digest.
    #[error(
        "the data differs from the digest that ZooKeeper computed, so its servers have diverged. Compare them, and run quorate \
         import for the one that has the correct data"
    )]
    Differs,
    /// ZooKeeper requires its clients to log in, or has refused the log-in.
    #[error(
        "{0} requires a log-in by SASL, or rejected the credentials; pass a file with valid credentials to --client-configuration"
    )]
    LoginRequired(String),
    /// No leader has answered at its port for other servers.
    #[error(
        "ZooKeeper's leader does not answer at its quorum port. If its servers use TLS (sslQuorum) or SASL with each other, stop \
         ZooKeeper and run quorate import. Otherwise check that this machine reaches both ports of their `server.` lines"
    )]
    NoLeader,
}
