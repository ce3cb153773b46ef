//! The transports that a host makes itself.

use std::collections::{BTreeMap, BTreeSet};

use async_trait::async_trait;
use bytes::Bytes;
use futures::StreamExt as _;
use parking_lot::Mutex;
use tokio_util::compat::TokioAsyncReadCompatExt as _;

use quorate::service::BoxError;
use quorate::transport::Transport;
use quorate::transport::streams::{StreamTransport, Streams};
use quorate::types::{Lane, ServerId};

use super::CLUSTER;
use crate::net;

/// Starts the links that a `TcpTransport` has, on the network of the hosts.
pub(super) fn links(
    number: u64,
    port: u16,
    peers: &BTreeMap<ServerId, String>,
) -> Result<StreamTransport, BoxError> {
    let streams = Streams::new(async |address: String| Ok(net::connect(address).await?.compat()));
    let transport = StreamTransport::start(&streams, CLUSTER, ServerId::new(number), peers)?;
    let mut listener = net::listen(port)?;
    tokio::spawn(async move {
        while let Some(Ok(stream)) = listener.next().await {
            streams.accept(stream.compat());
        }
    });
    Ok(transport)
}

/// A transport that does only what the trait demands. It reaches exactly the servers of the last list that it was given.
pub(super) struct ByAddress {
    links: StreamTransport,
    listed: Mutex<BTreeSet<ServerId>>,
}

impl ByAddress {
    pub(super) fn start(number: u64, port: u16) -> Result<Self, BoxError> {
        Ok(Self { links: links(number, port, &BTreeMap::new())?, listed: Mutex::default() })
    }
}

#[async_trait]
impl Transport for ByAddress {
    fn send(&self, to: ServerId, lane: Lane, frame: Bytes) {
        if self.listed.lock().contains(&to) {
            self.links.send(to, lane, frame);
        }
    }

    async fn recv(&self) -> Option<(ServerId, Bytes)> {
        self.links.recv().await
    }

    fn set_peers(&self, peers: &BTreeMap<ServerId, String>) {
        *self.listed.lock() = peers.keys().copied().collect();
        self.links.set_peers(peers);
    }
}
