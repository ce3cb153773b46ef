use std::collections::BTreeMap;
use std::net::SocketAddr;

use super::{Security, TcpLimits, TransportError};
use crate::transport::links::listen_address;
use crate::types::{ClusterId, ServerId};

/// The configuration of a [`TcpTransport`](super::TcpTransport).
#[derive(Clone, Debug)]
pub struct TcpConfig {
    /// The ensemble. Connections from servers of other ensembles are refused.
    pub cluster: ClusterId,
    /// This server.
    pub server: ServerId,
    /// The address to listen at for the peers. Port 0 selects any free port.
    pub listen: SocketAddr,
    /// The other servers, each as `host:port`. A name is resolved again for every connection. An entry for this server
    /// itself is validated but otherwise ignored, so that all servers can share one list.
    pub peers: BTreeMap<ServerId, String>,
    /// How peers prove who they are.
    pub security: Security,
    /// Queue limits, timeouts and intervals.
    pub limits: TcpLimits,
}

impl TcpConfig {
    /// Creates a configuration with default limits.
    #[must_use]
    pub fn new(
        cluster: ClusterId,
        server: ServerId,
        listen: SocketAddr,
        peers: BTreeMap<ServerId, String>,
        security: Security,
    ) -> Self {
        Self { cluster, server, listen, peers, security, limits: TcpLimits::default() }
    }

    /// Creates a configuration with default limits for a server that listens at its own address in `peers`. This lets all
    /// servers share one list.
    ///
    /// If that address is a host name, the server listens at every IPv4 address of the machine: the name may not
    /// resolve yet when the server starts, and may resolve to another address later, as in Kubernetes. For `localhost`, the
    /// server listens only at the loopback address.
    ///
    /// # Errors
    ///
    /// Returns an error if `peers` does not contain `server`, or its address there is not of the form `host:port`.
    pub fn from_peers(
        peers: BTreeMap<ServerId, String>,
        cluster: ClusterId,
        server: ServerId,
        security: Security,
    ) -> Result<Self, TransportError> {
        let address = peers.get(&server).map(String::as_str).unwrap_or_default();
        let listen = listen_address(address)
            .ok_or_else(|| TransportError::PeerAddress { peer: server, address: address.to_owned() })?;
        Ok(Self::new(cluster, server, listen, peers, security))
    }

    /// Checks the configuration without using the network.
    ///
    /// # Errors
    ///
    /// Returns an error for the first setting that is invalid or not allowed.
    pub fn validate(&self) -> Result<(), TransportError> {
        self.limits.validate()?;
        self.security.check_address(self.listen)?;
        self.security.check_peers(&self.peers)
    }
}
