//! Warns of the ports and operations that a configuration opens in quorate, but keeps closed in ZooKeeper.
//!
//! `flags.rs` has such warnings for Java properties, and `security/differences.rs` for log-ins.

use std::net::IpAddr;

use super::{ClientAuth, Clients, Listen, ServerSettings, printable};

/// Returns the warnings for a server that opens the ports in `clients`.
pub(super) fn warnings(settings: &ServerSettings, clients: &Clients) -> impl Iterator<Item = String> {
    admin_server(settings, clients).into_iter()
}

/// The admin page shows the nodes that everyone may read. ZooKeeper shows data only to those who can connect as clients.
fn admin_server(settings: &ServerSettings, clients: &Clients) -> Option<String> {
    let (admin, address) = (&settings.admin, settings.admin.address.as_ref()?);
    let needs_certificate = admin.tls.as_ref().is_some_and(|tls| tls.client_auth == ClientAuth::Need);
    if needs_certificate || !admin.users.is_empty() || !settings.login.required_schemes.is_empty() {
        return None;
    }
    let is_optional = settings.tls.clients.as_ref().is_some_and(|tls| tls.client_auth != ClientAuth::Need);
    let secure = if is_optional { clients.secure.as_ref() } else { None };
    let mut without_certificate = clients.plain.iter().chain(secure);
    let is_as_open = |port: &Listen| {
        address.is_loopback() || is_on_all_addresses(port) || port.host.as_ref() == Some(&address.host)
    };
    (!without_certificate.any(is_as_open)).then(|| {
        format!(
            "the admin server at {} shows the data of nodes without a log-in, even to callers that cannot connect as clients, whereas \
             ZooKeeper's shows no data. Set admin.users",
            printable(&address.to_string())
        )
    })
}

fn is_on_all_addresses(port: &Listen) -> bool {
    port.host.as_deref().is_none_or(is_wildcard)
}

fn is_wildcard(host: &str) -> bool {
    host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok_and(|address| address.is_unspecified())
}
