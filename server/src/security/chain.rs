//! Facts about a server's own certificates.

use jiff::Timestamp;
use quorate::hooks::Validity;
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::GeneralName;
use x509_parser::parse_x509_certificate;

pub(super) fn parse(der: &[u8]) -> Option<X509Certificate<'_>> {
    parse_x509_certificate(der).ok().map(|(_, certificate)| certificate)
}

pub(super) fn validity(der: &[u8]) -> Option<Validity> {
    let certificate = parse(der)?;
    let period = certificate.validity();
    Some(Validity::new(period.not_before.timestamp(), period.not_after.timestamp()))
}

pub(super) fn is_valid_now(der: &[u8]) -> bool {
    validity(der).is_some_and(|validity| validity.contains(Timestamp::now().as_second()))
}

/// Returns the host names and addresses for which a certificate is valid.
pub(super) fn hosts(certificate: &X509Certificate<'_>) -> Vec<String> {
    let names = certificate.subject_alternative_name().ok().flatten().into_iter();
    let host = |name: &GeneralName<'_>| match name {
        GeneralName::DNSName(name) => Some((*name).to_owned()),
        GeneralName::IPAddress(bytes) => {
            let v4 = <[u8; 4]>::try_from(*bytes).map(std::net::IpAddr::from);
            v4.or_else(|_| <[u8; 16]>::try_from(*bytes).map(Into::into))
                .ok()
                .map(|address| address.to_string())
        }
        _ => None,
    };
    let hosts: Vec<_> = names.flat_map(|names| &names.value.general_names).filter_map(host).collect();
    let common = certificate.subject().iter_common_name().last().and_then(|name| name.as_str().ok());
    if hosts.is_empty() { Vec::from_iter(common.map(str::to_owned)) } else { hosts }
}
