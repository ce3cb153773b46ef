use std::time::Duration;

use crate::peer::{ConfigError, Limits, PeerConfig};
use crate::tree::TreeLimits;

/// The upper limit for the default of [`NodeConfig::outbound`], which is computed from other limits.
const MAX_DEFAULT_OUTBOUND: usize = 1 << 24;

/// The configuration of a [`Node`](super::Node).
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NodeConfig {
    /// The configuration of the server's [`Peer`](crate::peer::Peer).
    pub peer: PeerConfig,
    /// How many client connections may be open.
    pub connections: usize,
    /// How many requests of one connection may wait until the server processes them.
    pub inbound: usize,
    /// How many deliveries may wait for one client. The watch events of one transaction count as one. If the queue
    /// overflows, the client is disconnected as [`Overloaded`](crate::peer::CloseReason::Overloaded).
    ///
    /// All deliveries of one step are queued before the client can take the first. One step can apply many transactions
    /// and answer many requests. So the default is large enough for the bursts that the peer's limits allow. Unused
    /// capacity costs no memory.
    pub outbound: usize,
    /// The memory limit for one client's queued deliveries, in bytes. If a further delivery exceeds this limit, the
    /// client is disconnected as well. An empty queue accepts a delivery of any length.
    ///
    /// Names, paths, lists and the queue's own entries are counted. Znode data is not counted while it is queued,
    /// because it is shared with the tree. Bytes that a listener has encoded but not sent yet count in full.
    pub outbound_len: usize,
    /// The limit on unsent bytes, summed over all clients. The sum includes the queued deliveries (see
    /// [`outbound_len`](Self::outbound_len)) and the bytes that listeners have encoded but not sent yet. Above this
    /// limit, the clients with the most waiting bytes are disconnected as
    /// [`Overloaded`](crate::peer::CloseReason::Overloaded), and their waiting deliveries are dropped.
    pub unsent_len: usize,
    /// How many events may wait for one reader of [`events`](super::Node::events).
    pub events: usize,
    /// How long one storage call may take. The recovery at start-up, and freeing space on a full disk, have no time
    /// limit. If a call takes longer, the disk is considered hung, and the server stops with
    /// [`StorageError::Hung`](crate::storage::StorageError::Hung). The default is long enough for networked storage to
    /// fail over.
    pub storage_timeout: Duration,
}

impl NodeConfig {
    /// Creates a configuration from the peer's configuration, with defaults for the rest.
    #[must_use]
    pub fn new(peer: PeerConfig) -> Self {
        let outbound = outbound(&peer.limits);
        Self {
            peer,
            connections: 10_000,
            inbound: 64,
            outbound,
            outbound_len: 64 << 20,
            unsent_len: 256 << 20,
            events: 1_024,
            storage_timeout: Duration::from_secs(60),
        }
    }

    /// Replaces the peer's limits. [`outbound`](Self::outbound) follows them, unless the host has set it.
    #[cfg(feature = "tokio-no-provider")]
    pub(crate) fn set_limits(&mut self, limits: Limits) {
        if self.outbound == outbound(&self.peer.limits) {
            self.outbound = outbound(&limits);
        }
        self.peer.limits = limits;
    }

    /// Checks the configuration.
    ///
    /// # Errors
    ///
    /// Returns an error for the first invalid setting.
    pub fn validate(&self) -> Result<(), ConfigError> {
        self.peer.validate()?;
        for (name, limit) in [
            ("connections", self.connections),
            ("inbound", self.inbound),
            ("outbound", self.outbound),
            ("outbound_len", self.outbound_len),
            ("unsent_len", self.unsent_len),
            ("events", self.events),
        ] {
            if limit == 0 {
                return Err(ConfigError::ZeroLimit(name));
            }
        }
        if self.storage_timeout < Duration::from_millis(1) {
            return Err(ConfigError::ZeroDuration("storage_timeout"));
        }
        Ok(())
    }
}

impl From<PeerConfig> for NodeConfig {
    fn from(peer: PeerConfig) -> Self {
        Self::new(peer)
    }
}

/// Returns the default queue capacity: the largest burst of deliveries that a client within its limits can get at once.
fn outbound(limits: &Limits) -> usize {
    // Creating or deleting a node triggers the watches on the node and those on its parent.
    let transaction = TreeLimits::default().multi_ops.saturating_mul(2);
    let replies = limits.requests_per_client.saturating_mul(2);
    let watches = limits.watches_per_client.max(limits.remembered_changes);
    replies.saturating_add(watches).saturating_add(transaction).clamp(64, MAX_DEFAULT_OUTBOUND)
}
