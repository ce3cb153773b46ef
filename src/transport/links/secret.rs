//! TLS from one shared secret, without certificates.
//!
//! HKDF-SHA256 derives an Ed25519 key from the secret. Both sides of a TLS 1.3 handshake present it as a raw public key
//! (RFC 7250), and accept no other. So each side proves that it knows the secret, and neither sends it.

use std::sync::Arc;

use ring::hkdf::{HKDF_SHA256, Salt};
use rustls::client::AlwaysResolvesClientRawPublicKeys;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{CryptoProvider, WebPkiSupportedAlgorithms, verify_tls13_signature_with_raw_key};
use rustls::pki_types::{CertificateDer, PrivatePkcs8KeyDer, ServerName, SubjectPublicKeyInfoDer, UnixTime};
use rustls::server::AlwaysResolvesServerRawPublicKeys;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::sign::CertifiedKey;
use rustls::version::TLS13;
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, DistinguishedName, Error, PeerIncompatible,
    ServerConfig, SignatureScheme,
};

use super::{TransportError, crypto_provider};

/// The shortest secret, in bytes. Anyone who reaches the port sees the public key, and can try secrets against it at leisure.
const MIN_LEN: usize = 32;

/// The bytes before the seed in the PKCS #8 encoding of an Ed25519 key (RFC 8410).
const PKCS8_PREFIX: [u8; 16] = [0x30, 0x2e, 2, 1, 0, 0x30, 5, 6, 3, 0x2b, 0x65, 0x70, 4, 0x22, 4, 0x20];

/// Returns the two sides of TLS for this secret.
pub(super) fn configs(secret: &[u8]) -> Result<(ClientConfig, ServerConfig), TransportError> {
    let secret = trimmed(secret);
    if secret.len() < MIN_LEN {
        return Err(TransportError::ShortSecret(secret.len()));
    }
    let provider = crypto_provider();
    let configs = || {
        let key = Arc::new(derive_key(secret, &provider)?);
        let public = key.end_entity_cert()?.to_vec();
        let verifier = Arc::new(SameKey { public, algorithms: provider.signature_verification_algorithms });
        let client = ClientConfig::builder_with_provider(Arc::clone(&provider))
            .with_protocol_versions(&[&TLS13])?
            .dangerous()
            .with_custom_certificate_verifier(Arc::clone(&verifier) as _)
            .with_client_cert_resolver(Arc::new(AlwaysResolvesClientRawPublicKeys::new(Arc::clone(&key))));
        let server = ServerConfig::builder_with_provider(Arc::clone(&provider))
            .with_protocol_versions(&[&TLS13])?
            .with_client_cert_verifier(verifier)
            .with_cert_resolver(Arc::new(AlwaysResolvesServerRawPublicKeys::new(key)));
        Ok((client, server))
    };
    configs().map_err(|error: Error| TransportError::Tls { what: "the secret", reason: error.to_string() })
}

/// Removes what editors and shells put around a text. Any other secret is taken as it is.
fn trimmed(secret: &[u8]) -> &[u8] {
    str::from_utf8(secret).map_or(secret, |text| text.trim_start_matches('\u{feff}').trim().as_bytes())
}

fn derive_key(secret: &[u8], provider: &CryptoProvider) -> Result<CertifiedKey, Error> {
    let mut seed = [0; 32];
    Salt::new(HKDF_SHA256, b"quorate")
        .extract(secret)
        .expand(&[b"Ed25519 key of the links between servers"], HKDF_SHA256)
        .and_then(|derived| derived.fill(&mut seed))
        .map_err(|error| Error::General(error.to_string()))?;
    let private = PrivatePkcs8KeyDer::from([&PKCS8_PREFIX[..], &seed].concat());
    let key = provider.key_provider.load_private_key(private.into())?;
    let public = key.public_key().ok_or(Error::NoCertificatesPresented)?.to_vec();
    Ok(CertifiedKey::new(vec![public.into()], key))
}

/// Accepts only the holder of one key.
#[derive(Debug)]
struct SameKey {
    public: Vec<u8>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl SameKey {
    fn check(&self, presented: &CertificateDer<'_>) -> Result<(), Error> {
        if **presented == *self.public { Ok(()) } else { Err(CertificateError::UnknownIssuer.into()) }
    }

    fn verify(
        &self,
        message: &[u8],
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let public = SubjectPublicKeyInfoDer::from(self.public.as_slice());
        verify_tls13_signature_with_raw_key(message, &public, signed, &self.algorithms)
    }
}

/// Writes the methods that the verifiers of both sides have.
macro_rules! signature_methods {
    () => {
        fn verify_tls12_signature(
            &self,
            _: &[u8],
            _: &CertificateDer<'_>,
            _: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            Err(PeerIncompatible::Tls12NotOffered.into())
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            _: &CertificateDer<'_>,
            signed: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            self.verify(message, signed)
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            vec![SignatureScheme::ED25519]
        }

        fn requires_raw_public_keys(&self) -> bool {
            true
        }
    };
}

impl ServerCertVerifier for SameKey {
    fn verify_server_cert(
        &self,
        presented: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.check(presented).map(|()| ServerCertVerified::assertion())
    }

    signature_methods!();
}

impl ClientCertVerifier for SameKey {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        presented: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.check(presented).map(|()| ClientCertVerified::assertion())
    }

    signature_methods!();
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio_rustls::{TlsAcceptor, TlsConnector};

    use super::*;

    const SECRET: &str = "0123456789abcdef0123456789abcdef";

    /// Returns whether the server reads a byte from the client.
    async fn is_heard(client: ClientConfig, server: ServerConfig) -> bool {
        let (near, far) = tokio::io::duplex(1 << 16);
        let send = async {
            let name = ServerName::try_from("replicas.quorate").unwrap();
            let mut stream = TlsConnector::from(Arc::new(client)).connect(name, near).await?;
            stream.write_all(&[7]).await?;
            stream.flush().await.map(|()| stream)
        };
        let receive = async { TlsAcceptor::from(Arc::new(server)).accept(far).await?.read_u8().await };
        tokio::join!(send, receive).1.is_ok()
    }

    #[tokio::test]
    async fn secret_as_people_save_it_is_the_same_secret() {
        for saved in [format!("{SECRET}\n"), format!("\u{feff}{SECRET}\r\n"), format!(" {SECRET}")] {
            assert!(
                is_heard(configs(saved.as_bytes()).unwrap().0, configs(SECRET.as_bytes()).unwrap().1).await
            );
        }
        assert!(matches!(
            configs(format!("{}\n", &SECRET[1..]).as_bytes()),
            Err(TransportError::ShortSecret(31))
        ));
    }

    #[tokio::test]
    async fn each_side_refuses_another_secret() {
        let (right, wrong) = (configs(SECRET.as_bytes()).unwrap(), configs(&[7; 32]).unwrap());
        let mut trusts_but_is_wrong = right.0.clone();
        trusts_but_is_wrong.client_auth_cert_resolver = wrong.0.client_auth_cert_resolver;
        assert!(!is_heard(trusts_but_is_wrong, right.1.clone()).await);
        let mut trusts_but_is_wrong = right.1;
        trusts_but_is_wrong.cert_resolver = wrong.1.cert_resolver;
        assert!(!is_heard(right.0, trusts_but_is_wrong).await);
    }

    #[tokio::test]
    async fn public_key_without_the_secret_is_refused() {
        let provider = crypto_provider();
        let (mut client, server) = configs(SECRET.as_bytes()).unwrap();
        let public = derive_key(SECRET.as_bytes(), &provider).unwrap().cert;
        let mismatched = CertifiedKey::new(public, derive_key(&[7; 32], &provider).unwrap().key);
        client.client_auth_cert_resolver =
            Arc::new(AlwaysResolvesClientRawPublicKeys::new(Arc::new(mismatched)));
        assert!(!is_heard(client, server).await);
    }
}
