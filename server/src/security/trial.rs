//! Tries the TLS of a port for clients, with handshakes in memory.

use std::net::IpAddr;
use std::sync::Arc;

use quorate::hooks::{accept_stream, crypto_provider, explain_tls, host_verifier, own_certificate};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::{CertificateError, ClientConfig, DigitallySignedStruct, Error, SignatureScheme};
use tokio_rustls::TlsConnector;
use x509_cert::der::Decode as _;
use x509_cert::der::asn1::UintRef;
use x509_cert::der::oid::db::rfc5280::{ANY_EXTENDED_KEY_USAGE, ID_KP_CLIENT_AUTH, ID_KP_SERVER_AUTH};
use x509_cert::der::oid::db::rfc5912::{ID_EC_PUBLIC_KEY, RSA_ENCRYPTION};
use x509_cert::der::oid::db::rfc8410::ID_ED_25519;
use x509_cert::ext::pkix::{ExtendedKeyUsage, KeyUsage};

use super::chain;
use super::stores::Pem;
use crate::config::{ClientAuth, ClientTlsSettings};

/// What the handshakes have shown.
#[derive(Default)]
pub(crate) struct Trial {
    pub(crate) problems: Vec<String>,
    pub(crate) notes: Vec<String>,
    /// The names under which clients accept the server's certificate.
    pub(crate) hosts: Vec<String>,
}

/// Connects to the port as a client. The stores of the real clients are not known. So this client trusts the port's own
/// authorities, and presents the port's own certificate if those authorities have issued it.
pub(crate) async fn run(pem: &Pem, settings: &ClientTlsSettings) -> Trial {
    let chain = certificates(&pem.chain);
    let authorities = certificates(pem.authorities.as_deref().unwrap_or_default());
    let mut trial = Trial::default();
    let store = &settings.stores.own.name;
    let Some((own, parsed)) = chain.first().and_then(|own| Some((own, chain::parse(own)?))) else {
        return trial;
    };
    trial.hosts = chain::hosts(&parsed);
    if parsed.get_extension::<KeyUsage>().ok().flatten().is_some_and(|(_, usage)| !usage.digital_signature())
    {
        trial.problems.push(format!(
            "the key usage of the certificate in {store} lacks digitalSignature; reissue the certificate with that usage"
        ));
    }
    let purposes = parsed.get_extension::<ExtendedKeyUsage>().ok().flatten();
    let lacks = |purpose| purposes.as_ref().is_some_and(|(_, purposes)| !purposes.0.contains(&purpose));
    if lacks(ID_KP_SERVER_AUTH) && lacks(ANY_EXTENDED_KEY_USAGE) {
        trial.problems.push(format!(
            "the extended key usage of the certificate in {store} lacks serverAuth; reissue the certificate with that usage"
        ));
    }
    let anonymous = ClientTlsSettings { client_auth: ClientAuth::None, ..settings.clone() };
    if let Err(reason) = handshake(pem, &anonymous, false).await {
        let fix = "check that the key type is compatible with ssl.ciphersuites and ssl.enabledProtocols";
        trial.problems.push(format!("a handshake with {store} fails: {reason}; {fix}"));
        return trial;
    }
    if settings.client_auth == ClientAuth::None {
        return trial;
    }
    let findings =
        if settings.client_auth == ClientAuth::Need { &mut trial.problems } else { &mut trial.notes };
    let unusable: Vec<_> = authorities.iter().filter_map(|der| unusable_authority(der)).collect();
    let text = |name| {
        format!(
            "clients with a certificate from the CA {name:?} are refused, because the CA's key is too weak or of an unsupported type"
        )
    };
    if unusable.len() == authorities.len() {
        findings.extend(unusable.iter().map(|name| format!("{}; replace it", text(name))));
        return trial;
    }
    let issuers: Vec<_> = chain.iter().filter_map(|der| Some(chain::parse(der)?.issuer().clone())).collect();
    let is_issuer = |der: &CertificateDer<'_>| {
        der == own || chain::parse(der).is_some_and(|root| issuers.contains(root.subject()))
    };
    if !authorities.iter().any(is_issuer) || lacks(ID_KP_CLIENT_AUTH) {
        let issuer = parsed.issuer().to_string();
        trial.notes.push(format!(
            "no client certificate was tried, because the certificate in {store} cannot be used as one; clients must trust {issuer:?}"
        ));
    } else if let Err(reason) = handshake(pem, settings, true).await {
        findings
            .push(format!("a test client that presented the certificate in {store} is refused: {reason}"));
    }
    trial.notes.extend(unusable.iter().map(text));
    trial
}

/// Returns the subject of an authority whose signatures cannot be verified.
fn unusable_authority(der: &[u8]) -> Option<String> {
    let authority = chain::parse(der)?;
    let key = authority.subject_public_key_info();
    let is_usable = match key.algorithm.oid {
        // The modulus comes first, and must have 2,048 to 8,192 bits.
        RSA_ENCRYPTION => {
            Vec::<UintRef<'_>>::from_der(key.subject_public_key.raw_bytes()).is_ok_and(|numbers| {
                numbers.first().is_some_and(|modulus| (256..=1_024).contains(&modulus.as_bytes().len()))
            })
        }
        other => [ID_EC_PUBLIC_KEY, ID_ED_25519].contains(&other),
    };
    (!is_usable).then(|| authority.subject().to_string())
}

async fn handshake(
    pem: &Pem,
    settings: &ClientTlsSettings,
    presents_certificate: bool,
) -> Result<(), String> {
    let server = pem.clone().acceptor(settings).map_err(|error| error.to_string())?;
    let verifier = Arc::new(AnyCertificate(host_verifier(certificates(&pem.chain))?));
    let builder =
        ClientConfig::builder_with_provider(crypto_provider()).with_safe_default_protocol_versions();
    let builder =
        builder.map_err(|error| error.to_string())?.dangerous().with_custom_certificate_verifier(verifier);
    let client = if presents_certificate {
        let key = PrivateKeyDer::from_pem_slice(&pem.key).map_err(|error| error.to_string())?;
        builder.with_client_cert_resolver(own_certificate(certificates(&pem.chain), key)?)
    } else {
        builder.with_no_client_auth()
    };
    let (near, far) = tokio::io::duplex(1 << 20);
    let connecting = TlsConnector::from(Arc::new(client)).connect(IpAddr::from([0; 4]).into(), near);
    let (connected, accepted) = tokio::join!(connecting, accept_stream(&server, Box::new(far)));
    accepted.map_err(|error| error.to_string())?;
    connected.map(drop).map_err(|error| explain_tls(&error))
}

fn certificates(pem: &[u8]) -> Vec<CertificateDer<'static>> {
    CertificateDer::pem_slice_iter(pem).flatten().collect()
}

/// The verifier of a client that knows the server's certificate. It only checks that the server has the key.
#[derive(Debug)]
struct AnyCertificate(Arc<dyn ServerCertVerifier>);

impl ServerCertVerifier for AnyCertificate {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        chain::parse(certificate)
            .map(|_| ServerCertVerified::assertion())
            .ok_or(CertificateError::BadEncoding.into())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.0.verify_tls12_signature(message, certificate, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.0.verify_tls13_signature(message, certificate, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.supported_verify_schemes()
    }
}
