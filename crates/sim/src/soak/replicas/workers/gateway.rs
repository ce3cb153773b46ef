//! The network as a worker sees it: through its resolver, its link, and perhaps a load balancer.
//!
//! A resolved address has the form `ip:port#pod`, so that one replica can stand for many addresses.

use std::future::ready;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use async_trait::async_trait;

use quorate::hooks::{AddressParts, Stream, StreamNetwork};

use super::balancer::{Balancer, PROXY_IP};
use super::profile::Records;
use super::worker::Worker;

pub(super) struct Gateway {
    pub(super) worker: Arc<Worker>,
    /// The network between the hosts.
    pub(super) network: Arc<dyn StreamNetwork>,
}

#[async_trait]
impl StreamNetwork for Gateway {
    async fn resolve(&self, address: &str) -> io::Result<Vec<String>> {
        let AddressParts { host, port, .. } = AddressParts::of(address);
        let port = port.ok_or(io::ErrorKind::InvalidInput)?;
        let found = self.worker.resolver.look_up(host).await;
        self.worker.note(|| format!("looks up {host}: {found:?}"));
        let (per_replica, refusing) = match self.worker.profile.records {
            Records::Zones if host == self.worker.service.setup.domain => (16, 0),
            Records::DualStack if host == self.worker.service.setup.domain => (3, 3),
            _ => (1, 0),
        };
        let mut addresses = Vec::new();
        for ip in found? {
            addresses.extend((0..per_replica).map(|pod| format!("{ip}:{port}#{pod}")));
            addresses.extend((0..refusing).map(|pod| format!("[fd00::{ip}]:{port}#{pod}")));
        }
        Ok(addresses)
    }

    async fn connect(&self, resolved: &str) -> io::Result<Box<dyn Stream>> {
        let (address, _pod) = resolved.split_once('#').ok_or(io::ErrorKind::InvalidInput)?;
        let dialled: SocketAddr = address.parse().map_err(|_| io::ErrorKind::InvalidInput)?;
        let link = Arc::clone(&self.worker.link);
        link.handshake().await;
        if dialled.is_ipv6() {
            return Err(io::ErrorKind::ConnectionRefused.into());
        }
        let mut target = dialled;
        if Balancer::is_at(dialled.ip()) {
            let refused = io::Error::from(io::ErrorKind::ConnectionRefused);
            match self.worker.balancer.choose() {
                Some(backend) => target.set_ip(backend),
                // A proxy has accepted the connection by now, and closes it.
                None if dialled.ip() == PROXY_IP => return Ok(link.attach(ready(Err(refused)))),
                None => return Err(refused),
            }
        }
        self.worker.note(|| format!("dials {target}"));
        if self.worker.would_mistake(target.ip()) {
            return Err(io::ErrorKind::ConnectionRefused.into());
        }
        let network = Arc::clone(&self.network);
        let server = async move { network.connect(&target.to_string()).await };
        if dialled.ip() == PROXY_IP {
            return Ok(link.attach(server));
        }
        Ok(link.attach(ready(Ok(server.await?))))
    }
}
