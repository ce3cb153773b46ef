//! Decides which server a certificate belongs to.

use std::collections::BTreeMap;

use rustls::pki_types::{CertificateDer, ServerName};
use webpki::EndEntityCert;

use super::TlsConfig;
use super::certificate::Certificate;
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
    pub(super) fn check(
        self,
        certificate: Option<&CertificateDer<'_>>,
        server: ServerId,
        addresses: &Addresses,
    ) -> Result<(), String> {
        let der = certificate.ok_or("there is no certificate")?;
        let (own, mut names) = (self.of(server), dns_names(der));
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
        if hosts.iter().any(|host| is_for_host(der, host)) {
            return Ok(());
        }
        names.extend(common_name(der));
        Err(format!("it is for {names:?}, not for {:?}", hosts.first().copied().unwrap_or(&own)))
    }
}

pub(super) fn is_for_host(der: &CertificateDer<'_>, host: &str) -> bool {
    covers(der, host) || common_name(der).is_some_and(|name| name.eq_ignore_ascii_case(host))
}

fn covers(der: &CertificateDer<'_>, name: &str) -> bool {
    let parsed = EndEntityCert::try_from(der).ok().zip(ServerName::try_from(name).ok());
    parsed.is_some_and(|(parsed, name)| parsed.verify_is_valid_for_subject_name(&name).is_ok())
}

/// Returns no names for version 1, which has only a subject.
fn dns_names<'a>(der: &'a CertificateDer<'_>) -> Vec<&'a str> {
    EndEntityCert::try_from(der).map_or_else(|_| Vec::new(), |parsed| parsed.valid_dns_names().collect())
}

/// As in Java, the common name counts only if there are no others.
fn common_name<'a>(der: &'a CertificateDer<'_>) -> Option<&'a str> {
    Certificate::parse(der)?.common_name().filter(|_| dns_names(der).is_empty())
}

fn host(address: &str) -> &str {
    address.rsplit_once(':').map_or(address, |(host, _)| host).trim_matches(['[', ']']).trim_end_matches('.')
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
                |id: &u64| rule.check(Some(certificate.der()), ServerId::new(*id), &addresses).is_ok();
            assert_eq!(Vec::from_iter((1..=4).filter(is_valid)), servers, "{names:?}");
        }
    }
}
