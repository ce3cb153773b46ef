//! The network as a worker sees it: through its resolver, its link, and perhaps a load balancer.

use std::future::ready;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use async_trait::async_trait;

use quorate::hooks::{AddressParts, Stream, StreamNetwork};

use super::balancer::{Balancer, PROXY_IP};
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
        Ok(found?.iter().map(|ip| format!("{ip}:{port}")).collect())
    }

    async fn connect(&self, resolved: &str) -> io::Result<Box<dyn Stream>> {
        let dialled: SocketAddr = resolved.parse().map_err(|_| io::ErrorKind::InvalidInput)?;
        let link = Arc::clone(&self.worker.link);
        link.handshake().await;
        let mut target = dialled;
        if Balancer::is_at(dialled.ip()) {
            target.set_ip(self.worker.balancer.choose().ok_or(io::ErrorKind::ConnectionRefused)?);
        }
        self.worker.note(|| format!("dials {target}"));
        let network = Arc::clone(&self.network);
        let server = async move { network.connect(&target.to_string()).await };
        if dialled.ip() == PROXY_IP {
            return Ok(link.attach(server));
        }
        Ok(link.attach(ready(Ok(server.await?))))
    }
}
