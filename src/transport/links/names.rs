//! Decides which server a certificate belongs to.
//!
//! webpki verifies certificates, and `x509-cert` parses them. Our own code only matches the names that ZooKeeper accepts
//! and webpki ignores: a common name, and a wildcard such as `*.zk`. webpki checks no name constraints for those, so they
//! count only in a chain without any. The `quorate` binary also uses `x509-parser`, to inspect its own certificates.

use std::collections::BTreeMap;
use std::net::IpAddr;

use rustls::pki_types::{CertificateDer, ServerName};
use webpki::EndEntityCert;

use super::TlsConfig;
use super::certificate::Certificate;
use crate::types::address::AddressParts;
use crate::types::{ClusterId, ServerId};

/// The names that the certificates must have.
#[derive(Clone, Copy)]
pub(crate) enum Names {
    /// Each server of this cluster has its own name, or that of its host. The id is that of this server.
    PerServer(ClusterId, ServerId),
    /// All have [`TlsConfig::REPLICA_NAME`].
    Replicas,
}

/// The addresses of the listed servers, as `host:port`.
pub(super) type Addresses = BTreeMap<ServerId, String>;

impl Names {
    pub(super) fn of(self, server: ServerId) -> String {
        match self {
            Self::PerServer(cluster, _) => TlsConfig::server_name(cluster, server),
            Self::Replicas => TlsConfig::REPLICA_NAME.to_owned(),
        }
    }

    /// Checks that a certificate is valid for `server`. One with a name below `.quorate` is valid only for the servers that it
    /// names. Any other must be for the server's host. If the server is not listed, it must be for the host of one that is.
    /// `is_constrained` is whether an authority above the certificate has name constraints.
    pub(super) fn check(
        self,
        certificate: Option<&CertificateDer<'_>>,
        is_constrained: bool,
        server: ServerId,
        addresses: &Addresses,
    ) -> Result<(), String> {
        let der = certificate.ok_or("there is no certificate")?;
        let own = self.of(server);
        let mut names = dns_names(der);
        if names.iter().any(|name| name.eq_ignore_ascii_case(&own))
            || matches!(self, Self::Replicas) && covers(der, &own)
        {
            return Ok(());
        }
        let is_per_host =
            matches!(self, Self::PerServer(..)) && !names.iter().any(|name| name.ends_with(".quorate"));
        let may_be_at =
            |listed: &ServerId| is_per_host && (*listed == server || !addresses.contains_key(&server));
        let hosts: Vec<_> =
            addresses.iter().filter(|(listed, _)| may_be_at(listed)).map(|(_, at)| host(at)).collect();
        if hosts.iter().any(|host| is_for_host(der, is_constrained, host)) {
            return Ok(());
        }
        let common = common_name(der);
        let wanted = hosts.first().copied().unwrap_or(&own);
        if is_constrained && common.is_some() {
            return Err(format!(
                "its CA has name constraints, so it needs {wanted:?} as a subject alternative name"
            ));
        }
        names.extend(common);
        Err(format!("it is for {names:?}, not for {wanted:?}"))
    }
}

/// Returns whether a certificate is valid for `host`. webpki decides first. It ignores common names, and wildcards such as
/// `*.service` and `zk*.example`, which ZooKeeper accepts. Name constraints do not cover these, so they count only without any.
pub(super) fn is_for_host(der: &CertificateDer<'_>, is_constrained: bool, host: &str) -> bool {
    let wildcards = || dns_names(der).into_iter().filter(|name| name.contains('*'));
    covers(der, host)
        || !is_constrained && wildcards().chain(common_name(der)).any(|name| matches(&name, host))
}

/// Compares as ZooKeeper's `ZKHostnameVerifier` does: one `*` stands for any text without a dot. An address needs its exact text.
fn matches(name: &str, host: &str) -> bool {
    let name = name.to_ascii_lowercase();
    let host = host.to_ascii_lowercase();
    match name.split_once('*') {
        Some((start, end)) if host.parse::<IpAddr>().is_err() => host
            .strip_prefix(start)
            .and_then(|rest| rest.strip_suffix(end))
            .is_some_and(|rest| !rest.contains('.')),
        _ => name == host,
    }
}

fn covers(der: &CertificateDer<'_>, name: &str) -> bool {
    let parsed = EndEntityCert::try_from(der).ok().zip(ServerName::try_from(name).ok());
    parsed.is_some_and(|(parsed, name)| parsed.verify_is_valid_for_subject_name(&name).is_ok())
}

fn dns_names(der: &CertificateDer<'_>) -> Vec<String> {
    let valid = || Some(EndEntityCert::try_from(der).ok()?.valid_dns_names().map(str::to_owned).collect());
    Certificate::parse(der).and_then(|parsed| parsed.dns_names()).or_else(valid).unwrap_or_default()
}

/// As in Java, the common name counts only if there are no others.
fn common_name(der: &CertificateDer<'_>) -> Option<String> {
    let parsed = Certificate::parse(der)?;
    if parsed.dns_names().is_some_and(|names| names.is_empty()) { parsed.common_name() } else { None }
}

fn host(address: &str) -> &str {
    AddressParts::of(address).bare_host().trim_end_matches('.')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn certificate_belongs_to_the_servers_that_it_names_or_else_to_those_on_its_hosts() {
        let addresses = [(1, "zk1.a.test:1"), (2, "zk2.a.test:1"), (3, "[fd00::3]:1")];
        let addresses = addresses.map(|(id, address)| (ServerId::new(id), address.to_owned())).into();
        // Server 4 is a guest.
        for (names, common, servers) in [
            (&["zk1.a.test"][..], "zk2.a.test", &[1, 4][..]),
            (&["*.a.test"], "", &[1, 2, 4]),
            (&["fd00::3"], "", &[3, 4]),
            (&[], "ZK2.a.test", &[2, 4]),
            (&[], "*.a.test", &[1, 2, 4]),
            (&[], "*.test", &[]),
            (&["worker.a.test"], "", &[]),
            (&["server-2.0000000000000001.quorate", "zk1.a.test"], "", &[2]),
            (&["server-1.0000000000000002.quorate", "zk1.a.test"], "", &[]),
            (&["*.0000000000000001.quorate"], "", &[]),
        ] {
            let mut params =
                rcgen::CertificateParams::new(Vec::from_iter(names.iter().map(ToString::to_string))).unwrap();
            params.distinguished_name.push(rcgen::DnType::CommonName, common);
            let certificate = params.self_signed(&rcgen::KeyPair::generate().unwrap()).unwrap();
            let rule = Names::PerServer(ClusterId::new(1), ServerId::new(1));
            let is_valid =
                |id: &u64| rule.check(Some(certificate.der()), false, ServerId::new(*id), &addresses).is_ok();
            assert_eq!(Vec::from_iter((1..=4).filter(is_valid)), servers, "{names:?}");
        }
    }
}
