use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use quorate::node::Node;
use quorate_zookeeper::{
    ClientTls, ClientTlsConfig, ConnectionOptions, ConnectionRegistry, ServeOptions, Service, serve,
};
use tokio::net::TcpSocket;
use tokio::task::JoinSet;

use super::RunError;
use super::certificates::Certificates;
use super::host::Host;
use super::limits;
use super::load::{load, read};
use crate::config::{ClientAuth, Clients, Listen, SecureListen, ZooCfg};

/// The ports for clients: bound, but not listening yet.
pub(crate) struct Ports {
    plain: Option<TcpSocket>,
    secure: Option<TcpSocket>,
}

/// Binds the ports for clients. Call this before opening the storage. If the ports are in use, another instance of this server
/// may be running with a different `dataDir`. The start must then fail before it changes any data.
pub(super) async fn bind_ports(clients: &Clients) -> Result<Ports, RunError> {
    Ok(Ports {
        plain: bind_port("the client port", clients.plain.as_ref()).await?,
        secure: bind_port("the secure client port", clients.secure.as_ref().map(|secure| &secure.listen))
            .await?,
    })
}

/// Binds the client ports that `file` configures, so that no other server can use them.
pub(crate) async fn hold_client_ports(file: &Path) -> Result<Ports, RunError> {
    let ports = bind_ports(&load(file)?.plan.clients).await?;
    for port in ports.plain.iter().chain(&ports.secure) {
        reserve(port).map_err(|source| RunError::System { what: "listener", source })?;
    }
    Ok(ports)
}

/// Keeps other sockets from using a port that is bound but not listening. Linux lets a second socket bind such a port
/// if both have `SO_REUSEADDR`, so this clears the option.
fn reserve(port: &TcpSocket) -> io::Result<()> {
    port.set_reuseaddr(false)
}

/// Opens the ports for clients, and adds their certificates to `certificates`. A port is open until its [`Service`] is
/// dropped. The connection limits apply to both ports together.
pub(super) fn open(
    node: &Node,
    cfg: &ZooCfg,
    clients: &Clients,
    ports: Ports,
    host: Host,
    tasks: &mut JoinSet<()>,
    certificates: &mut Vec<Certificates>,
) -> Result<Vec<Service>, RunError> {
    let connection = ConnectionOptions {
        max_frame: usize::try_from(clients.max_buffer).unwrap_or(usize::MAX),
        extended_types: cfg.extended_types,
        reconfig: cfg.reconfig,
        super_digest: cfg.super_digest.as_deref().map(Into::into),
        words: cfg.words,
        ..ConnectionOptions::default()
    };
    let options = ServeOptions {
        connection: Arc::new(connection),
        connections_per_address: usize::try_from(clients.per_address).unwrap_or(usize::MAX),
        connections: limits::connections(usize::try_from(clients.total).unwrap_or(usize::MAX)),
        super_subject: cfg.super_subject.as_deref().map(Into::into),
        registry: Arc::new(ConnectionRegistry::new()),
        host: Arc::new(host),
        ..ServeOptions::default()
    };
    let mut services = Vec::new();
    if let Some(port) = ports.plain {
        services.push(start(node, "the client port", (port, clients.backlog), options.clone(), tasks)?);
    }
    if let (Some(port), Some(secure)) = (ports.secure, &clients.secure) {
        let tls = Arc::new(ClientTls::new(&read_tls_config(secure)?)?);
        let options = ServeOptions { tls: Some(Arc::clone(&tls)), ..options };
        services.push(start(node, "the secure client port", (port, clients.backlog), options, tasks)?);
        let secure = secure.clone();
        let reload = Box::new(move || Ok(tls.replace(&read_tls_config(&secure)?)?));
        certificates.push(Certificates { peers: "clients", reload });
    }
    Ok(services)
}

async fn bind_port(what: &'static str, listen: Option<&Listen>) -> Result<Option<TcpSocket>, RunError> {
    let Some(listen) = listen else { return Ok(None) };
    let port = bind(listen).await.map_err(|source| {
        let host = listen.host.as_deref().unwrap_or("every address");
        RunError::Listen { what, address: format!("{host}, port {}", listen.port), source }
    })?;
    Ok(Some(port))
}

fn start(
    node: &Node,
    what: &'static str,
    (port, backlog): (TcpSocket, u32),
    options: ServeOptions,
    tasks: &mut JoinSet<()>,
) -> Result<Service, RunError> {
    let os_error = |source| RunError::System { what: "listener", source };
    let address = port.local_addr().map_err(os_error)?;
    let listener = port.listen(backlog).map_err(|source| RunError::Listen {
        what,
        address: address.to_string(),
        source,
    })?;
    let (service, driver) = serve(node, listener, options).map_err(os_error)?;
    tracing::info!("{what} is open at {}", service.local_addr());
    tasks.spawn(driver);
    Ok(service)
}

/// Binds the port at the configured host. Without a host, binds the wildcard address, for both IPv4 and IPv6 if the machine has both.
async fn bind(listen: &Listen) -> io::Result<TcpSocket> {
    let Some(host) = &listen.host else {
        return match bind_at((Ipv6Addr::UNSPECIFIED, listen.port).into()) {
            Err(error) if error.kind() != io::ErrorKind::AddrInUse => {
                bind_at((Ipv4Addr::UNSPECIFIED, listen.port).into())
            }
            opened => opened,
        };
    };
    let mut last_error = io::Error::new(io::ErrorKind::NotFound, "the host has no address");
    for address in tokio::net::lookup_host((host.as_str(), listen.port)).await? {
        match bind_at(address) {
            Ok(port) => return Ok(port),
            Err(error) => last_error = error,
        }
    }
    Err(last_error)
}

fn bind_at(address: SocketAddr) -> io::Result<TcpSocket> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    // Lets a restarted server bind the port while its old connections are still in `TIME_WAIT`.
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    Ok(socket)
}

fn read_tls_config(secure: &SecureListen) -> Result<ClientTlsConfig, RunError> {
    let keys = Bytes::from(read(&secure.keys.keys)?);
    let client_ca = secure.keys.authorities.as_ref().filter(|_| secure.client_auth != ClientAuth::None);
    let client_authorities = client_ca.map(|file| read(file)).transpose()?.map(Bytes::from);
    let require_client_certificate = secure.client_auth == ClientAuth::Need;
    Ok(ClientTlsConfig { chain: keys.clone(), key: keys, client_authorities, require_client_certificate })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn other_server_cannot_listen_at_a_reserved_port() {
        let port = bind_at((Ipv4Addr::LOCALHOST, 0).into()).unwrap();
        reserve(&port).unwrap();
        let error = std::net::TcpListener::bind(port.local_addr().unwrap()).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::AddrInUse);
    }
}
