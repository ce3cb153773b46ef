//! Facts about a server's own certificates.

use jiff::Timestamp;
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::GeneralName;
use x509_parser::parse_x509_certificate;

/// When a certificate became valid and when it expires, in seconds since 1970.
pub(crate) type Validity = (i64, i64);

pub(super) fn parse(der: &[u8]) -> Option<X509Certificate<'_>> {
    parse_x509_certificate(der).ok().map(|(_, certificate)| certificate)
}

fn validity(certificate: &X509Certificate<'_>) -> Validity {
    (certificate.validity().not_before.timestamp(), certificate.validity().not_after.timestamp())
}

pub(super) fn is_valid_now(der: &[u8]) -> bool {
    parse(der)
        .map(|own| validity(&own))
        .is_some_and(|(from, until)| (from..=until).contains(&Timestamp::now().as_second()))
}

/// Returns the validity of the certificate that expires first, on the way from the first of `chain` to its authority. Of several
/// certificates for one issuer, the one that lasts longest counts.
pub(super) fn shortest_validity(chain: &[Vec<u8>], authorities: &[Vec<u8>]) -> Option<Validity> {
    let mut current = parse(chain.first()?)?;
    let mut others: Vec<_> = chain.iter().skip(1).chain(authorities).filter_map(|der| parse(der)).collect();
    let mut shortest = validity(&current);
    while current.issuer() != current.subject() {
        let issuers = others.extract_if(.., |other| other.subject() == current.issuer());
        let Some(issuer) = issuers.max_by_key(|issuer| validity(issuer).1) else { break };
        shortest = std::cmp::min_by_key(shortest, validity(&issuer), |(_, until)| *until);
        current = issuer;
    }
    Some(shortest)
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
