//! Reaches members at the addresses that they report. The list of members follows later, because changing it needs a quorum, and
//! the members may all have moved at once.

use std::collections::BTreeMap;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use parking_lot::Mutex;

use crate::transport::Transport;
use crate::transport::links::Links;
use crate::types::{Lane, ServerId};

pub(super) struct Rerouted {
    links: Arc<Links>,
    addresses: Mutex<Addresses>,
}

struct Addresses {
    listed: BTreeMap<ServerId, String>,
    /// An entry counts until the list has a new address for that server.
    reported: BTreeMap<ServerId, String>,
}

impl Rerouted {
    pub(super) fn new(links: Arc<Links>, listed: BTreeMap<ServerId, String>) -> Self {
        Self { links, addresses: Mutex::new(Addresses { listed, reported: BTreeMap::new() }) }
    }

    pub(super) fn reroute(&self, server: ServerId, address: String) {
        let mut addresses = self.addresses.lock();
        if addresses.reported.insert(server, address.clone()) != Some(address) {
            self.apply(&addresses);
        }
    }

    fn apply(&self, Addresses { listed, reported }: &Addresses) {
        let address = |(server, listed)| (server, reported.get(&server).cloned().unwrap_or(listed));
        self.links.set_peers(&listed.clone().into_iter().map(address).collect());
    }
}

#[async_trait]
impl Transport for Rerouted {
    fn send(&self, to: ServerId, lane: Lane, frame: Bytes) {
        self.links.send(to, lane, frame);
    }

    fn send_parts(&self, to: ServerId, lane: Lane, parts: Vec<Bytes>) {
        self.links.send_parts(to, lane, parts);
    }

    async fn recv(&self) -> Option<(ServerId, Bytes)> {
        self.links.recv().await
    }

    fn set_peers(&self, peers: &BTreeMap<ServerId, String>) {
        let mut addresses = self.addresses.lock();
        let Addresses { listed, reported } = &mut *addresses;
        reported
            .retain(|server, _| listed.get(server).is_none_or(|before| peers.get(server) == Some(before)));
        listed.clone_from(peers);
        self.apply(&addresses);
    }

    async fn next_gone(&self) -> ServerId {
        self.links.next_gone().await
    }
}
