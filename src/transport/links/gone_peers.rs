use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::types::ServerId;

/// Detects that a peer's process has ended, based on the state of the connections to and from the peer.
///
/// When a process ends, the operating system closes all its connections and refuses new ones. Neither sign alone proves
/// that the process has ended: the network can break a connection, and a starting server refuses connections until it
/// listens. A peer therefore counts as gone only if three conditions hold: it was connected before, all its connections
/// to this server have ended, and it has refused a connection since the last one was established.
#[derive(Default, Debug)]
pub(super) struct GonePeers {
    peers: Mutex<BTreeMap<ServerId, Presence>>,
    /// Wakes [`GonePeers::next`].
    peer_gone: Notify,
}

#[derive(Default, Debug)]
struct Presence {
    /// How many of the peer's connections to this server are open.
    inbound: usize,
    /// Whether the peer has been connected since it was last detected as gone.
    was_connected: bool,
    /// Whether the peer has refused a connection since the last one was established, in either direction.
    refused: bool,
    /// Whether the peer is gone and [`GonePeers::next`] has not returned it yet.
    unreported: bool,
}

/// A guard for a connection from a peer. The connection counts as open until the guard is dropped.
#[derive(Debug)]
pub(super) struct InboundConnection {
    gone_peers: Arc<GonePeers>,
    peer: ServerId,
}

impl GonePeers {
    /// Records that a connection from a peer was accepted.
    pub(super) fn accepted(self: &Arc<Self>, peer: ServerId) -> InboundConnection {
        let mut peers = self.peers.lock();
        let presence = peers.entry(peer).or_default();
        let inbound = presence.inbound + 1;
        *presence = Presence { inbound, was_connected: true, refused: false, unreported: false };
        InboundConnection { gone_peers: Arc::clone(self), peer }
    }

    /// Records that this server has connected to a peer.
    pub(super) fn connected(&self, peer: ServerId) {
        let mut peers = self.peers.lock();
        let presence = peers.entry(peer).or_default();
        let inbound = presence.inbound;
        *presence = Presence { inbound, was_connected: true, refused: false, unreported: false };
    }

    /// Records that connecting to a peer failed with "connection refused".
    pub(super) fn refused(&self, peer: ServerId) {
        self.change(peer, |presence| presence.refused = true);
    }

    /// Returns the next peer that is gone.
    pub(super) async fn next(&self) -> ServerId {
        loop {
            let found = self
                .peers
                .lock()
                .iter_mut()
                .find_map(|(peer, presence)| std::mem::take(&mut presence.unreported).then_some(*peer));
            if let Some(peer) = found {
                return peer;
            }
            self.peer_gone.notified().await;
        }
    }

    fn change(&self, peer: ServerId, change: impl FnOnce(&mut Presence)) {
        let mut peers = self.peers.lock();
        let presence = peers.entry(peer).or_default();
        change(presence);
        if presence.was_connected && presence.refused && presence.inbound == 0 {
            presence.was_connected = false;
            presence.unreported = true;
            drop(peers);
            self.peer_gone.notify_one();
        }
    }
}

impl Drop for InboundConnection {
    fn drop(&mut self) {
        self.gone_peers.change(self.peer, |presence| presence.inbound = presence.inbound.saturating_sub(1));
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    const PEER: ServerId = ServerId::new(2);

    fn reports_peer(gone_peers: &GonePeers) -> bool {
        gone_peers.next().now_or_never() == Some(PEER)
    }

    #[test]
    fn peer_that_refuses_and_has_no_connection_is_reported_once() {
        for refused_first in [true, false] {
            let gone_peers = Arc::new(GonePeers::default());
            gone_peers.connected(PEER);
            let urgent = gone_peers.accepted(PEER);
            let bulk = gone_peers.accepted(PEER);
            drop(urgent);
            if refused_first {
                gone_peers.refused(PEER);
                assert!(!reports_peer(&gone_peers), "the peer's bulk connection is still open");
                drop(bulk);
            } else {
                drop(bulk);
                assert!(!reports_peer(&gone_peers), "the peer has not refused a connection yet");
                gone_peers.refused(PEER);
            }
            assert!(reports_peer(&gone_peers));
            gone_peers.refused(PEER);
            assert!(!reports_peer(&gone_peers), "a peer must be reported only once");
        }
    }

    #[test]
    fn peer_that_never_connected_is_not_reported() {
        let gone_peers = Arc::new(GonePeers::default());
        gone_peers.refused(PEER);
        assert!(!reports_peer(&gone_peers));
    }

    #[test]
    fn peer_that_returns_before_the_report_is_not_reported() {
        for is_outbound in [true, false] {
            let gone_peers = Arc::new(GonePeers::default());
            drop(gone_peers.accepted(PEER));
            gone_peers.refused(PEER);
            let _back = if is_outbound {
                gone_peers.connected(PEER);
                None
            } else {
                Some(gone_peers.accepted(PEER))
            };
            assert!(!reports_peer(&gone_peers));
        }
    }
}
