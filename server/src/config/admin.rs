//! The settings of the admin server.

use quorate_zookeeper::DigestAlgorithm;

use super::login::check_digest;
use super::settings::Settings;
use super::stores::{self, ClientAuth, ClientTlsSettings, Secret};
use super::{HostPort, Problem};

/// Where the admin server listens, and how it is protected.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct AdminSettings {
    /// `None` if the admin server is disabled.
    pub(crate) address: Option<HostPort>,
    pub(crate) tls: Option<ClientTlsSettings>,
    pub(crate) forces_https: bool,
    /// The digests of those who may log in. If there are none, nobody has to.
    pub(crate) users: Vec<Secret>,
}

impl AdminSettings {
    pub(crate) fn needs_certificate(&self) -> bool {
        self.tls.as_ref().is_some_and(|tls| tls.client_auth == ClientAuth::Need)
    }
}

pub(super) fn parse(settings: &mut Settings, algorithm: DigestAlgorithm) -> AdminSettings {
    let address = address(settings);
    // As in ZooKeeper, the admin server has the certificate for the other servers.
    let stores = stores::parse(settings, "ssl.quorum").or_else(|| stores::parse(settings, "ssl"));
    let forced = settings.enabled("admin.forceHttps");
    let unified = settings.enabled("admin.portUnification");
    let needs_certificate = settings.enabled("admin.needClientAuth");
    let users = settings.list("admin.users");
    if let Some(entry) = settings.entry("admin.users") {
        let _is_valid = users.iter().all(|user| check_digest(settings, &entry, user, algorithm));
    }
    if let Some(entry) = settings.empty("admin.users") {
        settings.problem(Problem::at(&entry, "it names nobody", "write NAME:HASH, or remove the line"));
    }
    let users = users.into_iter().map(Secret).collect();
    if address.is_none() {
        return AdminSettings::default();
    }
    let forces_https = forced.is_some();
    let has_tls = forced.or(unified);
    if let (Some(entry), None) = (&has_tls, &stores) {
        let fix = "write ssl.quorum.keyStore.location=/path/server.pem, or ssl.keyStore.location";
        settings.problem(Problem::at(entry, "there is no certificate for the admin server", fix));
    }
    let has_authorities = stores.as_ref().is_some_and(|stores| stores.trusted.is_some());
    if (!forces_https || !has_authorities)
        && let Some(entry) = needs_certificate.as_ref()
    {
        let fix = "write admin.forceHttps=true, and ssl.quorum.trustStore.location=/path/ca.pem";
        settings.problem(Problem::at(
            entry,
            "client certificates can be required only with HTTPS and a trust store",
            fix,
        ));
    }
    let client_auth = if needs_certificate.is_some() { ClientAuth::Need } else { ClientAuth::None };
    let protocols = settings.list("ssl.enabledProtocols");
    // `ssl.ciphersuites` does not apply, because it may not fit the key of the certificate for the other servers.
    let tls = has_tls.and(stores).map(|stores| ClientTlsSettings {
        stores,
        client_auth,
        protocols,
        suites: Vec::new(),
    });
    AdminSettings { address, tls, forces_https, users }
}

fn address(settings: &mut Settings) -> Option<HostPort> {
    let enabled = settings.flag("admin.enableServer").unwrap_or(true);
    // ZooKeeper opens this port to the network by default. The port gives access to data, so quorate listens on the
    // loopback address unless `admin.serverAddress` is set.
    let host = settings.text("admin.serverAddress").unwrap_or_else(|| "127.0.0.1".to_owned());
    let port = settings.port("admin.serverPort").unwrap_or(8080);
    if let Some(entry) = settings.entry("admin.commandURL").filter(|entry| entry.value != "/commands") {
        settings.warn(&entry, "this setting has no effect: the commands are always at /commands");
    }
    enabled.then(|| HostPort::new(host, port))
}
