use std::net::SocketAddr;
use std::sync::Arc;

use bytes::Bytes;
use quorate::node::NodeConfig;
use quorate::transport::tcp::{Security, TcpConfig, TcpTransport, TlsConfig};
use quorate::transport::{Hub, Transport};
use tokio::runtime::Handle;

use super::RunError;
use super::certificates::Certificates;
use super::load::read;
use crate::config::{KeyFiles, PeerPlan, PlannedSecurity};

/// Opens the transport to the other servers, and adds its certificates to `certificates`. A standalone server gets an in-memory transport
/// without peers.
pub(super) async fn open(
    node: &NodeConfig,
    plan: Option<&PeerPlan>,
    thread: &Handle,
    certificates: &mut Vec<Certificates>,
) -> Result<Arc<dyn Transport>, RunError> {
    let (cluster, server) = (node.peer.cluster, node.peer.server);
    let Some(plan) = plan else { return Ok(Arc::new(Hub::new(cluster).join(server))) };
    let listen = resolve(&plan.listen.host, plan.listen.port).await?;
    let config = TcpConfig::new(cluster, server, listen, plan.addresses.clone(), plan.security.read()?);
    config.validate()?;
    let _guard = thread.enter();
    let transport = Arc::new(TcpTransport::bind(config)?);
    if let PlannedSecurity::Tls(files) = &plan.security {
        // A weak reference, so that `reload` does not keep the port open after the node drops the transport.
        let (files, transport) = (files.clone(), Arc::downgrade(&transport));
        let reload = move || match transport.upgrade() {
            Some(transport) => Ok(transport.replace_certificates(&tls(&files)?)?),
            None => Ok(()),
        };
        certificates.push(Certificates { peers: "the other servers", reload: Box::new(reload) });
    }
    Ok(transport)
}

impl PlannedSecurity {
    /// Reads the TLS files, if there are any.
    pub(crate) fn read(&self) -> Result<Security, RunError> {
        Ok(match self {
            Self::Loopback => Security::LoopbackOnly,
            Self::TrustedNetwork => Security::InsecureTrustedNetwork,
            Self::Tls(files) => Security::MutualTls(tls(files)?),
        })
    }
}

/// Returns the first address that the host name resolves to.
pub(super) async fn resolve(host: &str, port: u16) -> Result<SocketAddr, RunError> {
    let unresolved = |reason: String| RunError::Unresolved { host: host.to_owned(), reason };
    let mut addresses =
        tokio::net::lookup_host((host, port)).await.map_err(|error| unresolved(error.to_string()))?;
    addresses.next().ok_or_else(|| unresolved("the name exists, but has no address".to_owned()))
}

/// Reads the TLS files. The key file also contains the certificate chain, as in ZooKeeper's PEM stores.
fn tls(files: &KeyFiles) -> Result<TlsConfig, RunError> {
    let keys = Bytes::from(read(&files.keys)?);
    let authorities = match &files.authorities {
        Some(authorities) => Bytes::from(read(authorities)?),
        None => Bytes::new(),
    };
    Ok(TlsConfig { authorities, chain: keys.clone(), key: keys })
}
