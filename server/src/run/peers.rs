use std::io;
use std::net::{IpAddr, Ipv6Addr, SocketAddr, TcpListener, ToSocketAddrs as _};
use std::sync::Arc;
use std::time::Duration;

use quorate::hooks::AddressParts;
use quorate::node::NodeConfig;
use quorate::transport::tcp::{Security, TcpConfig, TcpTransport, TransportError};
use quorate::transport::{Hub, Transport};
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};

use super::certificates::Certificates;
use super::sockets::bind_dual_stack;
use super::trust_check::TrustCheck;
use crate::config::{HostPort, PeerPlan, PeerSecurity};
use crate::error::RunError;
use crate::security::stores::Pem;

/// The pause between two lookups of the server's own name, and how many of them pass between two warnings.
const LOOKUP_INTERVAL: Duration = Duration::from_secs(1);
const LOOKUPS_PER_WARNING: u64 = 30;

/// How many connections of other servers may wait to be accepted.
const BACKLOG: u32 = 1024;

/// Opens the transport to the other servers, and adds its certificates to `certificates`. A standalone server gets an in-memory transport
/// without peers.
pub(super) async fn open(
    node: &NodeConfig,
    plan: Option<&PeerPlan>,
    thread: &Handle,
    certificates: &mut Certificates,
) -> Result<Arc<dyn Transport>, RunError> {
    let cluster = node.peer.cluster;
    let server = node.peer.server;
    let Some(plan) = plan else { return Ok(Arc::new(Hub::new(cluster).join(server))) };
    let listen = own_address(&plan.listen).await;
    if let Some(warning) = loopback_warning(plan, listen) {
        tracing::warn!("{warning}");
    }
    let is_dual_stack = listen.is_ipv6() && plan.listen.host == "0.0.0.0";
    let _guard = thread.enter();
    let config_with = |security| TcpConfig::new(cluster, server, listen, plan.addresses.clone(), security);
    let bind = |security| {
        let mut config = config_with(security);
        config.limits.idle_timeout = config.limits.idle_timeout.max(node.peer.timing.sync_timeout());
        let transport =
            if is_dual_stack { listen_on_both_stacks(config) } else { TcpTransport::bind(config) };
        Ok::<_, RunError>(Arc::new(transport?))
    };
    let Some(stores) = plan.security.stores() else { return Ok(bind(security(plan)?)?) };
    // The check replaces the security of this configuration with the certificates that it tries.
    let trust_check = TrustCheck(config_with(Security::LoopbackOnly));
    let transport = certificates.add("the other servers", stores, Some(trust_check), |pem| {
        let transport = bind(Security::MutualTls(pem.for_peers()))?;
        // A weak reference, so that the port does not stay open after the node drops the transport.
        let weak = Arc::downgrade(&transport);
        let replace = move |pem: Pem| {
            weak.upgrade().map_or(Ok(()), |open| Ok(open.replace_certificates(&pem.for_peers())?))
        };
        Ok((transport, replace))
    });
    Ok(transport?)
}

/// Opens the transport at every IPv4 and IPv6 address.
fn listen_on_both_stacks(config: TcpConfig) -> Result<TcpTransport, TransportError> {
    config.validate()?;
    let address = config.listen;
    let listen = || bind_dual_stack(address.port())?.listen(BACKLOG)?.into_std();
    let listener = listen().map_err(|source| TransportError::Listen { address, source })?;
    TcpTransport::from_listener(listener, config)
}

/// Reads the TLS files, if there are any.
pub(crate) fn security(plan: &PeerPlan) -> Result<Security, RunError> {
    Ok(match &plan.security {
        PeerSecurity::Unspecified => Security::LoopbackOnly,
        PeerSecurity::TrustedNetwork => Security::InsecureTrustedNetwork,
        PeerSecurity::Tls(stores) => Security::MutualTls(Pem::read(stores)?.for_peers()),
    })
}

/// Returns the address to listen at. Waits until a name resolves to this machine: a new pod's name does that only after a while.
async fn own_address(HostPort { host, port }: &HostPort) -> SocketAddr {
    match host.parse::<IpAddr>() {
        // As in Java, the wildcard of IPv4 includes IPv6.
        Ok(ip) if ip.is_unspecified() && is_own(Ipv6Addr::UNSPECIFIED.into()) => {
            return (Ipv6Addr::UNSPECIFIED, *port).into();
        }
        Ok(ip) => return (ip, *port).into(),
        Err(_) => {}
    }
    let mut attempts = 0;
    loop {
        let found = tokio::net::lookup_host((host.as_str(), *port)).await;
        let elsewhere = || io::Error::other("it resolves only to addresses that this machine does not have");
        match found.and_then(|mut found| found.find(|address| is_own(address.ip())).ok_or_else(elsewhere)) {
            Ok(address) => return address,
            Err(error) if attempts % LOOKUPS_PER_WARNING == 0 => tracing::warn!(
                "waiting until this server's name {host:?} resolves to a local address: {error}; check its `server.` line, or write \
                 quorumListenOnAllIPs=true"
            ),
            Err(_) => {}
        }
        attempts += 1;
        sleep(LOOKUP_INTERVAL).await;
    }
}

fn is_own(ip: IpAddr) -> bool {
    TcpListener::bind((ip, 0)).is_ok()
}

/// Returns the warning about its address that the server would log at startup. Does not wait for a slow name service.
pub(crate) async fn check_own_name(plan: &PeerPlan) -> Option<String> {
    let name = (plan.listen.host.clone(), plan.listen.port);
    let (sender, found) = oneshot::channel();
    // Unlike tokio's own lookup, a detached thread does not delay the exit.
    std::thread::Builder::new().spawn(move || drop(sender.send(name.to_socket_addrs()))).ok()?;
    let Ok(Ok(Ok(mut found))) = timeout(LOOKUP_INTERVAL, found).await else { return None };
    loopback_warning(plan, found.find(|address| is_own(address.ip()))?)
}

/// Returns a warning if the server's name resolves to a loopback address, although other servers seem to be on other machines.
/// Debian and Ubuntu give a machine's own name the address 127.0.1.1.
fn loopback_warning(plan: &PeerPlan, listen: SocketAddr) -> Option<String> {
    let own = plan.listen.host.as_str();
    let is_local = |host: &str| host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
    let mut hosts = plan.addresses.values().map(|address| AddressParts::of(address).bare_host());
    let is_hidden =
        listen.ip().is_loopback() && !is_local(own) && hosts.any(|host| host != own && !is_local(host));
    is_hidden.then(|| {
        format!(
            "this server listens for the other servers only at {listen}, because its name {own:?} resolves to that loopback address. \
             If they run on other machines, correct /etc/hosts, or write quorumListenOnAllIPs=true"
        )
    })
}

#[cfg(test)]
mod tests {
    use quorate::ServerId;

    use super::*;

    #[test]
    fn own_name_on_loopback_is_reported_only_if_other_servers_may_be_elsewhere() {
        for (own, listen, other, is_reported) in [
            ("zk1", "127.0.1.1:2888", "zk2:2888", true),
            ("zk1", "[::1]:2888", "192.0.2.2:2888", true),
            ("zk1", "192.0.2.1:2888", "zk2:2888", false),
            ("zk1", "127.0.1.1:2888", "zk1:2889", false),
            ("zk1", "127.0.1.1:2888", "[::1]:2889", false),
            ("localhost", "127.0.0.1:2888", "zk2:2888", false),
        ] {
            let plan = PeerPlan {
                listen: HostPort::new(own, 2888),
                addresses: [(ServerId::new(2), other.to_owned())].into(),
                security: PeerSecurity::TrustedNetwork,
            };
            let warning = loopback_warning(&plan, listen.parse().unwrap());
            assert_eq!(
                warning.is_some_and(|text| text.contains(listen)),
                is_reported,
                "{own} beside {other}"
            );
        }
    }
}
