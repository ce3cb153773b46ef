//! The transports and the storages that a host makes itself.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use futures::StreamExt as _;
use parking_lot::Mutex;
use tokio_util::compat::TokioAsyncReadCompatExt as _;

use quorate::service::BoxError;
use quorate::storage::MemoryStorage;
use quorate::transport::streams::{StreamTransport, Streams};
use quorate::transport::{Fragmenting, Transport};
use quorate::types::{Lane, ServerId};

use super::CLUSTER;
use crate::net;

/// The longest message of an own transport. It is so short that snapshots and many batches need several.
const MAX_MESSAGE_LEN: usize = 300;

/// The own storages of a host, by the directories that they belong to. A clone is another handle to them.
#[derive(Clone, Default)]
pub(super) struct Stores(Arc<Mutex<BTreeMap<String, MemoryStorage>>>);

impl Stores {
    pub(super) fn open(&self, dir: &str) -> MemoryStorage {
        self.0.lock().entry(dir.to_owned()).or_insert_with(MemoryStorage::with_lost_data).clone()
    }

    pub(super) fn replace(&self, dir: &str, storage: MemoryStorage) {
        self.0.lock().insert(dir.to_owned(), storage);
    }
}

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

/// A transport with small messages. It reaches exactly the servers of the last list that it was given.
pub(super) struct ByAddress {
    links: StreamTransport,
    listed: Mutex<BTreeSet<ServerId>>,
}

impl ByAddress {
    pub(super) fn start(number: u64, port: u16) -> Result<Fragmenting<Self>, BoxError> {
        let transport = Self { links: links(number, port, &BTreeMap::new())?, listed: Mutex::default() };
        Ok(Fragmenting::new(transport, MAX_MESSAGE_LEN)?)
    }
}

#[async_trait]
impl Transport for ByAddress {
    fn send(&self, to: ServerId, lane: Lane, frame: Bytes) {
        if self.listed.lock().contains(&to) && frame.len() <= MAX_MESSAGE_LEN {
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
