use std::io;
use std::net::Ipv4Addr;
use std::path::Path;
use std::sync::Arc;

use quorate::node::Node;
use quorate::peer::Status;
use quorate_zookeeper::{
    Access, ClientTls, ConnectionOptions, ConnectionRegistry, ServeOptions, Service, ServiceDriver,
    serve_with,
};
use tokio::net::TcpSocket;
use tokio::task::JoinSet;

use super::certificates::Certificates;
use super::host::Host;
use super::limits;
use super::sockets::{bind_at, bind_dual_stack};
use crate::config::{ClientAddress, ClientPort, Clients, Listen};
use crate::error::RunError;
use crate::security::login::{self, Logins};
use crate::setup::Setup;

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
        secure: bind_port("the secure client port", clients.secure.as_ref()).await?,
    })
}

/// Binds the client ports that `file` configures, so that no other server can use them.
pub(crate) async fn hold_client_ports(file: &Path) -> Result<Ports, RunError> {
    let ports = bind_ports(&Setup::load(file)?.plan.clients).await?;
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

/// What all client ports of a server have in common. The connection limits apply to the ports together.
#[derive(Clone)]
pub(super) struct PortRules {
    options: ServeOptions,
    access: Arc<Access>,
    tls: Option<Arc<ClientTls>>,
    has_unified_port: bool,
    plain_setting: ClientPort,
    backlog: u32,
}

/// Reads the files for the client ports, and adds their certificates to `certificates`.
pub(super) fn rules(
    setup: &Setup,
    host: Host,
    certificates: &mut Certificates,
) -> Result<PortRules, RunError> {
    let Setup { settings, .. } = setup;
    let clients = &setup.plan.clients;
    let connection = ConnectionOptions {
        max_frame: usize::try_from(clients.max_buffer).unwrap_or(usize::MAX),
        extended_types: settings.features.extended_types,
        reconfig: settings.ensemble.reconfig == Some(true),
        super_digest: settings.login.super_digest.as_deref().map(Into::into),
        words: settings.features.words,
        ..ConnectionOptions::default()
    };
    let options = ServeOptions {
        connection: Arc::new(connection),
        connections_per_address: usize::try_from(clients.per_address).unwrap_or(usize::MAX),
        connections: limits::connections(usize::try_from(clients.total).unwrap_or(usize::MAX)),
        super_subject: settings.login.super_subject.as_deref().map(Into::into),
        registry: Arc::new(ConnectionRegistry::new()),
        host: Arc::new(host),
        ..ServeOptions::default()
    };
    let Logins { access, keytab, .. } = login::read(&settings.login, |text| tracing::warn!("{text}"))?;
    certificates.set_keytab(keytab);
    let has_unified_port = settings.tls.has_unified_port;
    let tls = settings.tls.clients.as_ref().map(|tls| certificates.acceptor("clients", tls)).transpose()?;
    let plain_setting = clients.plain_setting.clone();
    Ok(PortRules {
        options,
        access: Arc::new(access),
        tls,
        has_unified_port,
        plain_setting,
        backlog: clients.backlog,
    })
}

impl PortRules {
    /// Opens the ports. Each is open until its [`Service`] is dropped.
    pub(super) fn open(
        &self,
        node: &Node,
        ports: Ports,
        tasks: &mut JoinSet<()>,
    ) -> Result<Vec<Service>, RunError> {
        let mut services = Vec::new();
        for (port, is_secure) in [(ports.plain, false), (ports.secure, true)] {
            if let Some((service, driver)) = port.map(|port| self.start(node, port, is_secure)).transpose()? {
                tasks.spawn(driver);
                services.push(service);
            }
        }
        Ok(services)
    }

    /// Also listens at the client port in this server's line, whenever a command has changed that to another than in `listed`.
    /// Clients take their addresses from these lines.
    pub(super) async fn follow_members(self, node: Node, listed: Option<ClientAddress>, configured: u16) {
        let own =
            |status: &Status| status.members.address(status.server).and_then(|line| line.client.clone());
        let mut last = listed.clone();
        let mut _open = None;
        while let Ok(status) =
            node.until_role_or_members(|status| status.serving && own(status) != last).await
        {
            last = own(&status);
            _open = None;
            let is_other = |new: &ClientAddress| {
                new.port != configured && listed.as_ref().is_none_or(|old| old.port != new.port)
            };
            let Some(moved) = last.as_ref().filter(|new| is_other(new)) else { continue };
            let listen = self.plain_setting.listen_at(moved.port, Some(moved));
            let bound = bind_port("the client port in this server's `server.` line", Some(&listen)).await;
            match bound.and_then(|port| port.map(|port| self.start(&node, port, false)).transpose()) {
                Ok(started) => _open = started.map(|(service, driver)| (service, tokio::spawn(driver))),
                Err(failure) => tracing::error!("{failure}"),
            }
        }
    }

    fn start(
        &self,
        node: &Node,
        port: TcpSocket,
        is_secure: bool,
    ) -> Result<(Service, ServiceDriver), RunError> {
        let what = if is_secure { "the secure client port" } else { "the client port" };
        let os_error = |source| RunError::System { what: "listener", source };
        let address = port.local_addr().map_err(os_error)?;
        let listener = port.listen(self.backlog).map_err(|source| RunError::Listen {
            what,
            address: address.to_string(),
            source,
        })?;
        let options = ServeOptions {
            tls: if is_secure || self.has_unified_port { self.tls.clone() } else { None },
            ..self.options.clone()
        };
        let access = if is_secure {
            Arc::clone(&self.access)
        } else {
            Arc::new(Access::clone(&self.access).allowing_plain())
        };
        let started = serve_with(node, listener, options, access).map_err(os_error)?;
        tracing::info!("{what} is open at {address}");
        Ok(started)
    }
}

async fn bind_port(what: &'static str, listen: Option<&Listen>) -> Result<Option<TcpSocket>, RunError> {
    let Some(listen) = listen else { return Ok(None) };
    let port = bind(listen).await.map_err(|source| {
        let host = listen.host.as_deref().unwrap_or("every address");
        RunError::Listen { what, address: format!("{host}, port {}", listen.port), source }
    })?;
    Ok(Some(port))
}

/// Binds the port at the configured host. Without a host, or with a wildcard, binds all addresses, for both IPv4 and IPv6 if the machine has both.
async fn bind(listen: &Listen) -> io::Result<TcpSocket> {
    let Some(host) = listen.host.as_ref().filter(|host| *host != "0.0.0.0") else {
        return match bind_dual_stack(listen.port) {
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
