//! Decides which certificates are trusted. `names` decides whom they belong to.
//!
//! webpki refuses two kinds that Java accepts, and that `openssl` makes by default. They are trusted too:
//!
//! * a certificate that is itself among the authorities, even if it is marked as one;
//! * a certificate of version 1 that one of the authorities has signed directly. It has no extensions that could restrict it.
//!
//! A listed certificate that is marked as no authority is trusted itself, but what its owner signs is not.

use std::io;
use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, RootCertStore, SignatureScheme,
};

use super::certificate::Certificate;
use super::crypto_provider;
use super::names::is_for_host;

const UNSUPPORTED_SIGNATURE: &str = if cfg!(feature = "ecdsa-sha512") {
    "its certificate has a signature that is not supported, such as one with SHA-1; issue it again with SHA-256"
} else {
    "its certificate has a signature that is not supported; issue it again with SHA-256. ECDSA with SHA-512 or P-521 needs the \
     feature `ecdsa-sha512`"
};

/// A verifier for both sides of a connection.
#[derive(Clone, Debug)]
pub(crate) struct Trust {
    authorities: Vec<CertificateDer<'static>>,
    all: Anchors,
    /// Those that may issue certificates, if there are any.
    issuers: Option<Anchors>,
    /// The issuers whose certificates a client is asked for.
    hints: Vec<DistinguishedName>,
    algorithms: WebPkiSupportedAlgorithms,
    is_mandatory: bool,
    checks_host: bool,
}

#[derive(Clone, Debug)]
struct Anchors {
    roots: Arc<RootCertStore>,
    of_clients: Arc<dyn ClientCertVerifier>,
}

impl Anchors {
    fn new<'a>(certificates: impl Iterator<Item = &'a CertificateDer<'static>>) -> Result<Self, String> {
        let mut roots = RootCertStore::empty();
        for certificate in certificates {
            roots.add(certificate.clone()).map_err(|error| explain(&error))?;
        }
        let roots = Arc::new(roots);
        let verifier = WebPkiClientVerifier::builder_with_provider(Arc::clone(&roots), crypto_provider()?);
        Ok(Self { roots, of_clients: verifier.build().map_err(|error| error.to_string())? })
    }
}

impl Trust {
    /// Trusts these authorities. `is_mandatory` is whether a client must present a certificate.
    pub(crate) fn new(
        authorities: Vec<CertificateDer<'static>>,
        is_mandatory: bool,
    ) -> Result<Arc<Self>, String> {
        let may_issue =
            |der: &&CertificateDer<'_>| Certificate::parse(der).is_some_and(|own| !own.is_end_entity());
        let all = Anchors::new(authorities.iter())?;
        let issuers = Anchors::new(authorities.iter().filter(may_issue)).ok();
        let algorithms = crypto_provider()?.signature_verification_algorithms;
        let mut hints = all.of_clients.root_hint_subjects().to_vec();
        if is_mandatory {
            // Java presents a certificate only if it is asked for one of that issuer, even if the certificate itself is listed.
            let listed = authorities.iter().filter_map(|der| Certificate::parse(der));
            hints.extend(listed.filter_map(|own| own.issuer_of_leaf()).map(DistinguishedName::from));
        }
        Ok(Arc::new(Self { authorities, all, issuers, hints, algorithms, is_mandatory, checks_host: false }))
    }

    /// Returns whether this has every authority of `other`.
    pub(super) fn has_all_of(&self, other: &Self) -> bool {
        other.authorities.iter().all(|authority| self.is_listed(authority))
    }

    /// Returns whether a chain was trusted at that time, for either side of a connection.
    pub(super) fn leads_to_authority(&self, chain: &[CertificateDer<'_>], at: UnixTime) -> bool {
        chain.split_first().is_some_and(|(own, rest)| {
            self.verify_client_cert(own, rest, at).is_ok() || self.verify_server_chain(own, rest, at).is_ok()
        })
    }

    /// Returns whether an authority that may be above the certificate `own` has name constraints. One that cannot be read counts
    /// as such.
    pub(super) fn is_constrained(
        &self,
        own: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
    ) -> bool {
        let chain: Option<Vec<_>> =
            [own].into_iter().chain(intermediates).map(|der| Certificate::parse(der)).collect();
        let Some(chain) = chain else { return true };
        let mut roots = self.authorities.iter().filter_map(|der| Certificate::parse(der));
        chain.iter().skip(1).any(Certificate::has_name_constraints)
            || roots
                .any(|root| root.has_name_constraints() && chain.iter().any(|own| own.names_as_issuer(&root)))
    }

    fn verify_server_chain(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Error> {
        let verified = ParsedCertificate::try_from(certificate).and_then(|parsed| {
            let roots = &self.anchors(certificate)?.roots;
            verify_server_cert_signed_by_trust_anchor(&parsed, roots, intermediates, now, self.algorithms.all)
        });
        verified.or_else(|error| self.reconsider(certificate, now, error))
    }

    fn is_listed(&self, der: &CertificateDer<'_>) -> bool {
        self.authorities.iter().any(|authority| authority == der)
    }

    /// Returns where the chain of a certificate may end.
    fn anchors(&self, der: &CertificateDer<'_>) -> Result<&Anchors, Error> {
        let anchors = if self.is_listed(der) { Some(&self.all) } else { self.issuers.as_ref() };
        anchors.ok_or(CertificateError::UnknownIssuer.into())
    }

    /// Decides on a certificate that webpki has refused with `error`.
    fn reconsider(&self, der: &CertificateDer<'_>, now: UnixTime, error: Error) -> Result<(), Error> {
        let is_listed = self.is_listed(der);
        let Some(certificate) = Certificate::parse(der).filter(|parsed| is_listed || parsed.is_version_1())
        else {
            return Err(error);
        };
        let is_issuer = |root: &Certificate| {
            certificate.names_as_issuer(root) && !root.is_end_entity() && !root.has_name_constraints()
        };
        let mut issuers =
            self.authorities.iter().filter_map(|der| Certificate::parse(der)).filter(is_issuer).peekable();
        let (valid_from, valid_until) = certificate.validity();
        let problem = if now.as_secs() > valid_until {
            CertificateError::Expired
        } else if now.as_secs() < valid_from {
            CertificateError::NotValidYet
        } else if is_listed {
            return if is_wrong_purpose(&error) { Err(error) } else { Ok(()) };
        } else if issuers.peek().is_none() {
            CertificateError::UnknownIssuer
        } else if issuers.any(|issuer| certificate.is_signed_by(&issuer, self.algorithms.all)) {
            return Ok(());
        } else {
            CertificateError::BadSignature
        };
        Err(problem.into())
    }

    /// Checks that the other side has the key of its certificate. `verify` does that for a certificate that webpki can read.
    fn check_handshake(
        &self,
        (message, der, signed): (&[u8], &CertificateDer<'_>, &DigitallySignedStruct),
        verify: HandshakeCheck,
    ) -> Result<HandshakeSignatureValid, Error> {
        let Some(certificate) = Certificate::parse(der).filter(Certificate::is_version_1) else {
            return verify(message, der, signed, &self.algorithms);
        };
        let schemes = self.algorithms.mapping.iter().filter(|(scheme, _)| *scheme == signed.scheme);
        let algorithms = schemes.flat_map(|(_, algorithms)| *algorithms);
        let is_valid = certificate.has_signed(algorithms, message, signed.signature());
        is_valid.then(HandshakeSignatureValid::assertion).ok_or(CertificateError::BadSignature.into())
    }
}

type HandshakeCheck = fn(
    &[u8],
    &CertificateDer<'_>,
    &DigitallySignedStruct,
    &WebPkiSupportedAlgorithms,
) -> Result<HandshakeSignatureValid, Error>;

pub(super) fn is_wrong_purpose(error: &Error) -> bool {
    matches!(
        error,
        Error::InvalidCertificate(
            CertificateError::InvalidPurpose | CertificateError::InvalidPurposeContext { .. }
        )
    )
}

macro_rules! handshake_checks {
    () => {
        fn verify_tls12_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signed: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            self.check_handshake((message, certificate, signed), verify_tls12_signature)
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signed: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            self.check_handshake((message, certificate, signed), verify_tls13_signature)
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            self.algorithms.supported_schemes()
        }
    };
}

impl ClientCertVerifier for Trust {
    fn client_auth_mandatory(&self) -> bool {
        self.is_mandatory
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.hints
    }

    fn verify_client_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let verified =
            self.anchors(certificate)?.of_clients.verify_client_cert(certificate, intermediates, now);
        verified.or_else(|error| {
            self.reconsider(certificate, now, error).map(|()| ClientCertVerified::assertion())
        })
    }

    handshake_checks!();
}

impl ServerCertVerifier for Trust {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.verify_server_chain(certificate, intermediates, now)?;
        let is_constrained = || self.is_constrained(certificate, intermediates);
        if self.checks_host && !is_for_host(certificate, is_constrained(), &name.to_str()) {
            return Err(CertificateError::NotValidForName.into());
        }
        Ok(ServerCertVerified::assertion())
    }

    handshake_checks!();
}

/// Returns a verifier for a client, which also checks the server's host name.
///
/// # Errors
///
/// Returns why the authorities cannot be used.
pub fn host_verifier(
    authorities: Vec<CertificateDer<'static>>,
) -> Result<Arc<dyn ServerCertVerifier>, String> {
    Ok(Arc::new(Trust { checks_host: true, ..Arc::unwrap_or_clone(Trust::new(authorities, true)?) }))
}

/// Joins a chain and its key. Unlike rustls, this accepts a certificate of version 1.
///
/// # Errors
///
/// Returns why they cannot be used together.
pub fn own_certificate(
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
) -> Result<Arc<SingleCertAndKey>, String> {
    let key = crypto_provider()?.key_provider.load_private_key(key).map_err(|_| {
        "the key is not RSA with 2,048 bits or more, ECDSA with P-256 or P-384, or Ed25519".to_owned()
    })?;
    let key_info = |der: &CertificateDer<'_>| match ParsedCertificate::try_from(der) {
        Ok(parsed) => Some(parsed.subject_public_key_info().to_vec()),
        Err(_) => Certificate::parse(der)?.key_info(),
    };
    let key_info = chain.first().and_then(key_info).ok_or("the certificate is malformed")?;
    if key.public_key().is_some_and(|public| *public != *key_info) {
        return Err("the key does not belong to the first certificate".to_owned());
    }
    Ok(Arc::new(CertifiedKey::new(chain, key).into()))
}

/// Returns why a handshake has failed, in an operator's words.
#[must_use]
pub fn explain_io(error: &io::Error) -> String {
    match error.get_ref().and_then(|inner| inner.downcast_ref()) {
        Some(error) => explain(error),
        None if error.kind() == io::ErrorKind::UnexpectedEof => {
            "the other side closed the connection during the handshake".to_owned()
        }
        None => error.to_string(),
    }
}

fn explain(error: &Error) -> String {
    use CertificateError as Bad;
    let text = match error {
        Error::InvalidCertificate(Bad::Expired | Bad::ExpiredContext { .. }) => "its certificate has expired",
        Error::InvalidCertificate(Bad::NotValidYet | Bad::NotValidYetContext { .. }) => {
            "its certificate is not valid yet; check the clocks"
        }
        Error::InvalidCertificate(Bad::UnknownIssuer) => "no trusted authority has issued its certificate",
        Error::InvalidCertificate(Bad::BadSignature) => {
            "a signature is wrong: its certificate was altered, or is from another authority of the same name, or that \
             authority has an RSA key of less than 2,048 bits"
        }
        Error::InvalidCertificate(
            Bad::UnsupportedSignatureAlgorithmContext { .. }
            | Bad::UnsupportedSignatureAlgorithmForPublicKeyContext { .. },
        ) => UNSUPPORTED_SIGNATURE,
        Error::InvalidCertificate(Bad::Other(cause)) if cause.to_string() == "NameConstraintViolation" => {
            "its certificate has a name that the name constraints of its CA do not permit"
        }
        Error::InvalidCertificate(Bad::BadEncoding) => "a certificate is malformed",
        _ if is_wrong_purpose(error) => {
            "the extended key usage of its certificate does not allow this side of TLS"
        }
        Error::InvalidCertificate(Bad::Other(cause)) => {
            return format!(
                "its certificate cannot be used ({cause}); check that it is not a CA certificate"
            );
        }
        Error::NoCertificatesPresented => "it has presented no certificate",
        Error::InvalidMessage(_) => "the other side does not speak TLS",
        Error::PeerIncompatible(_) => "the two sides have no TLS version or no cipher suite in common",
        Error::AlertReceived(alert) => {
            return format!(
                "the other side has refused the handshake ({alert:?}); does it trust this certificate?"
            );
        }
        other => return other.to_string(),
    };
    text.to_owned()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair};

    use super::*;

    fn self_signed(is_ca: IsCa) -> CertifiedIssuer<'static, KeyPair> {
        let mut params = CertificateParams::default();
        params.is_ca = is_ca;
        CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap()
    }

    #[test]
    fn listed_certificate_is_trusted_but_issues_others_unless_it_is_marked_as_no_authority() {
        for (is_ca, issues) in [
            (IsCa::Ca(BasicConstraints::Unconstrained), true),
            (IsCa::NoCa, true),
            (IsCa::ExplicitNoCa, false),
        ] {
            let listed = self_signed(is_ca);
            let issued =
                CertificateParams::default().signed_by(&KeyPair::generate().unwrap(), &listed).unwrap();
            let trust = Trust::new(vec![listed.der().clone()], true).unwrap();
            let name = ServerName::try_from("any").unwrap();
            let early = UnixTime::since_unix_epoch(Duration::ZERO);
            let later = UnixTime::since_unix_epoch(Duration::from_secs(1_800_000_000));
            for (der, expected) in [(listed.der(), true), (issued.der(), issues)] {
                assert_eq!(trust.verify_client_cert(der, &[], later).is_ok(), expected, "{is_ca:?}");
                assert_eq!(
                    trust.verify_server_cert(der, &[], &name, &[], later).is_ok(),
                    expected,
                    "{is_ca:?}"
                );
                assert!(trust.verify_client_cert(der, &[], early).is_err(), "it was not valid in 1970");
            }
        }
    }
}
