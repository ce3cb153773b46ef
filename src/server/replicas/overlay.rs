//! Reaches members at the addresses that they report. The list of members follows later, because changing it needs a quorum, and
//! the members may all have moved at once.

use std::collections::BTreeMap;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use parking_lot::Mutex;

use super::report::Report;
use crate::transport::Transport;
use crate::transport::links::Links;
use crate::types::{ClusterId, Lane, ServerId};

pub(super) struct Overlay {
    links: Arc<Links>,
    cluster: ClusterId,
    addresses: Mutex<Addresses>,
}

struct Addresses {
    listed: BTreeMap<ServerId, String>,
    /// An entry counts until the list has a new address for that server.
    reported: BTreeMap<ServerId, String>,
}

impl Overlay {
    pub(super) fn new(links: Arc<Links>, cluster: ClusterId, listed: BTreeMap<ServerId, String>) -> Self {
        Self { links, cluster, addresses: Mutex::new(Addresses { listed, reported: BTreeMap::new() }) }
    }

    pub(super) fn learn(&self, report: &Report) {
        let Some(member) = report.member_of(self.cluster).filter(|_| report.is_checked) else { return };
        let mut addresses = self.addresses.lock();
        if addresses.reported.insert(member.server, report.seat.address.clone()).as_ref()
            != Some(&report.seat.address)
        {
            self.apply(&addresses);
        }
    }

    fn apply(&self, Addresses { listed, reported }: &Addresses) {
        let address = |(server, listed)| (server, reported.get(&server).cloned().unwrap_or(listed));
        self.links.set_peers(&listed.clone().into_iter().map(address).collect());
    }
}

#[async_trait]
impl Transport for Overlay {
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
