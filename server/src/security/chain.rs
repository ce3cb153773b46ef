//! Facts about a server's own certificates.

use std::net::IpAddr;

use jiff::Timestamp;
use quorate::hooks::Validity;
use x509_cert::certificate::{CertificateInner, Raw, TbsCertificateInner};
use x509_cert::der::Decode as _;
use x509_cert::der::oid::db::rfc4519::COMMON_NAME;
use x509_cert::ext::pkix::SubjectAltName;
use x509_cert::ext::pkix::name::GeneralName;

pub(super) type Fields = TbsCertificateInner<Raw>;

pub(super) fn parse(der: &[u8]) -> Option<Fields> {
    Some(CertificateInner::<Raw>::from_der(der).ok()?.tbs_certificate().clone())
}

pub(super) fn validity(der: &[u8]) -> Option<Validity> {
    let period = *parse(der)?.validity();
    let [from, until] =
        [period.not_before, period.not_after].map(|time| time.to_unix_duration().as_secs().cast_signed());
    Some(Validity::new(from, until))
}

pub(super) fn is_valid_now(der: &[u8]) -> bool {
    validity(der).is_some_and(|validity| validity.contains(Timestamp::now().as_second()))
}

/// Returns the host names and addresses for which a certificate is valid.
pub(super) fn hosts(certificate: &Fields) -> Vec<String> {
    let names = certificate.get_extension::<SubjectAltName>().ok().flatten().into_iter();
    let host = |name| match name {
        GeneralName::DnsName(name) => Some(name.to_string()),
        GeneralName::IpAddress(bytes) => {
            let v4 = <[u8; 4]>::try_from(bytes.as_bytes()).map(IpAddr::from);
            Some(v4.or_else(|_| <[u8; 16]>::try_from(bytes.as_bytes()).map(Into::into)).ok()?.to_string())
        }
        _ => None,
    };
    let hosts: Vec<_> = names.flat_map(|(_, names)| names.0).filter_map(host).collect();
    let common = certificate.subject().iter().filter(|attribute| attribute.oid == COMMON_NAME).last();
    let common = common.and_then(|name| str::from_utf8(name.value.value()).ok());
    if hosts.is_empty() { Vec::from_iter(common.map(str::to_owned)) } else { hosts }
}
