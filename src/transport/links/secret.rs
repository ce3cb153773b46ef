//! TLS from one shared secret, without certificates.
//!
//! HKDF-SHA256 derives two Ed25519 keys from the secret: the replicas' and the workers'. Both sides of a TLS 1.3 handshake present
//! a raw public key (RFC 7250), and accept only those that they expect. So each side proves what it knows, and neither sends it.
//!
//! A worker's secret has the workers' private key and the replicas' public key. So a worker cannot pose as a replica, not even to
//! another worker. While the secret changes, a server has two. Workers and tools name the one that they know as the server's name.

use std::io;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{AlwaysResolvesClientRawPublicKeys, Resumption};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls13_signature_with_raw_key};
use rustls::pki_types::{CertificateDer, PrivatePkcs8KeyDer, ServerName, SubjectPublicKeyInfoDer, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use rustls::version::TLS13;
use rustls::{
    CertificateError, CipherSuite, ClientConfig, DigitallySignedStruct, DistinguishedName, Error,
    PeerIncompatible, ServerConfig, SignatureScheme,
};

use tokio_rustls::TlsConnector;

use super::frames::Stream;
use super::{TransportError, crypto_provider};
use crate::types::hash::xxh3;

/// The shortest secret, in bytes. Anyone who reaches the port sees the public key, and can try secrets against it at leisure.
const MIN_LEN: usize = 32;

/// The bytes before the seed in the PKCS #8 encoding of an Ed25519 key (RFC 8410).
const PKCS8_PREFIX: [u8; 16] = [0x30, 0x2e, 2, 1, 0, 0x30, 5, 6, 3, 0x2b, 0x65, 0x70, 4, 0x22, 4, 0x20];

/// The start of a worker's secret.
const WORKER_PREFIX: &str = "quorate-worker-";

/// What the two keys are derived for.
const REPLICAS: &[u8] = b"Ed25519 key of the links between servers";
const WORKERS: &[u8] = b"Ed25519 key of the workers";

/// The length of a private key, in bytes.
const SEED_LEN: usize = 32;

/// The bytes of a public key.
pub(super) type PublicKey = Vec<u8>;

/// TLS for a server.
pub(super) struct ServerSide {
    pub(super) client: ClientConfig,
    pub(super) server: ServerConfig,
    /// The accepted keys that do not prove a replica.
    pub(super) workers: Vec<PublicKey>,
}

/// TLS for a worker or a tool.
#[derive(Clone)]
pub(crate) struct CallerSide {
    connector: TlsConnector,
    name: ServerName<'static>,
    pub(crate) is_worker: bool,
}

#[derive(Clone, Debug)]
struct Key {
    signer: Arc<CertifiedKey>,
    public: PublicKey,
}

/// Returns the secret for workers that belongs to the replicas' [`secret`](crate::ServerBuilder::secret).
///
/// With it, a [client](crate::remote::ClientBuilder::secret) can read and write data at the address of any replica. It cannot join
/// the quorum, save a backup or change the members, and the replicas' secret cannot be computed from it.
///
/// # Errors
///
/// Returns an error if the secret is too short, or is a worker's.
pub fn worker_secret(secret: impl AsRef<[u8]>) -> Result<String, TransportError> {
    let secret = secret.as_ref();
    let parts = [&seed(secret, WORKERS)?[..], &Key::derived(secret, REPLICAS)?.public].concat();
    Ok(format!("{WORKER_PREFIX}{}", URL_SAFE_NO_PAD.encode(parts)))
}

impl ServerSide {
    /// The server uses `secret`, and also accepts `other`.
    pub(super) fn new(secret: &[u8], other: Option<&[u8]>) -> Result<Self, TransportError> {
        let keys = |purpose| [secret].into_iter().chain(other).map(move |it| Key::derived(it, purpose));
        let public =
            |purpose| keys(purpose).map(|key| Ok(key?.public)).collect::<Result<Vec<_>, TransportError>>();
        let replicas = public(REPLICAS)?;
        let workers = public(WORKERS)?;
        let server = ServerConfig::builder_with_provider(crypto_provider().map_err(unusable)?)
            .with_protocol_versions(&[&TLS13])
            .map_err(unusable)?
            .with_client_cert_verifier(KnownKeys::new([&replicas[..], &workers].concat())?)
            .with_cert_resolver(Arc::new(OwnKeys(keys(REPLICAS).collect::<Result<_, _>>()?)));
        Ok(Self { client: client_config(Key::derived(secret, REPLICAS)?, replicas)?, server, workers })
    }
}

impl CallerSide {
    /// `secret` is a worker's, or the replicas'.
    pub(crate) fn new(secret: &[u8]) -> Result<Self, TransportError> {
        let of_worker = trimmed(secret).strip_prefix(WORKER_PREFIX.as_bytes());
        let (own, expected) = match of_worker {
            None => Key::derived(secret, REPLICAS).map(|key| (key.clone(), key.public))?,
            Some(text) => {
                let parts = URL_SAFE_NO_PAD.decode(text).unwrap_or_default();
                let damaged =
                    || unusable("this worker's secret is truncated or corrupt; copy the complete secret");
                let (seed, expected) = parts.split_first_chunk().ok_or_else(damaged)?;
                let own = Key::new(seed)?;
                (expected.len() == own.public.len()).then(|| (own, expected.to_vec())).ok_or_else(damaged)?
            }
        };
        let name = ServerName::try_from(name_of(&expected)).map_err(unusable)?;
        let mut config = client_config(own, vec![expected])?;
        config.resumption = Resumption::disabled();
        Ok(Self { connector: Arc::new(config).into(), name, is_worker: of_worker.is_some() })
    }

    /// Encrypts a connection, and verifies that the other side is a replica.
    pub(crate) async fn connect(&self, stream: Box<dyn Stream>) -> io::Result<Box<dyn Stream>> {
        Ok(Box::new(self.connector.connect(self.name.clone(), stream).await?))
    }
}

fn client_config(own: Key, expected: Vec<PublicKey>) -> Result<ClientConfig, TransportError> {
    Ok(ClientConfig::builder_with_provider(crypto_provider().map_err(unusable)?)
        .with_protocol_versions(&[&TLS13])
        .map_err(unusable)?
        .dangerous()
        .with_custom_certificate_verifier(KnownKeys::new(expected)?)
        .with_client_cert_resolver(Arc::new(AlwaysResolvesClientRawPublicKeys::new(own.signer))))
}

/// Returns the name by which a caller asks for this key.
fn name_of(public: &[u8]) -> String {
    format!("key-{:016x}.quorate", xxh3(public))
}

/// Removes what editors and shells put around a text. Any other secret is taken as it is.
fn trimmed(secret: &[u8]) -> &[u8] {
    str::from_utf8(secret).map_or(secret, |text| text.trim_start_matches('\u{feff}').trim().as_bytes())
}

/// Derives a private key from the replicas' secret.
fn seed(secret: &[u8], purpose: &[u8]) -> Result<[u8; SEED_LEN], TransportError> {
    let secret = trimmed(secret);
    let mut seed = [0; SEED_LEN];
    if secret.len() < MIN_LEN {
        return Err(TransportError::ShortSecret(secret.len()));
    } else if secret.starts_with(WORKER_PREFIX.as_bytes()) {
        return Err(unusable("it is a worker's secret; use the replicas' own"));
    }
    // Each implementation of TLS 1.3 must have this suite (RFC 8446, section 9.1), and with it HKDF-SHA256.
    let provider = crypto_provider().map_err(unusable)?;
    let suite = provider.cipher_suites.iter().find(|it| it.suite() == CipherSuite::TLS13_AES_128_GCM_SHA256);
    let suite = suite
        .and_then(|it| it.tls13())
        .ok_or_else(|| unusable("the crypto provider lacks TLS13_AES_128_GCM_SHA256"))?;
    let key = suite.hkdf_provider.extract_from_secret(Some(b"quorate"), secret);
    key.expand_slice(&[purpose], &mut seed).map_err(|_| unusable("no key can be derived"))?;
    Ok(seed)
}

fn unusable(reason: impl ToString) -> TransportError {
    TransportError::Tls { what: "the secret", reason: reason.to_string() }
}

impl Key {
    fn new(seed: &[u8; SEED_LEN]) -> Result<Self, TransportError> {
        let private = PrivatePkcs8KeyDer::from([&PKCS8_PREFIX[..], seed].concat());
        let key = crypto_provider()
            .map_err(unusable)?
            .key_provider
            .load_private_key(private.into())
            .map_err(unusable)?;
        let public = key.public_key().ok_or_else(|| unusable("it has no public key"))?.to_vec();
        Ok(Self { signer: Arc::new(CertifiedKey::new(vec![public.clone().into()], key)), public })
    }

    fn derived(secret: &[u8], purpose: &[u8]) -> Result<Self, TransportError> {
        Self::new(&seed(secret, purpose)?)
    }
}

/// Presents the key that the caller names, or else the first.
#[derive(Debug)]
struct OwnKeys(Vec<Key>);

impl ResolvesServerCert for OwnKeys {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let named = self.0.iter().find(|key| hello.server_name() == Some(&name_of(&key.public)));
        named.or(self.0.first()).map(|key| Arc::clone(&key.signer))
    }

    fn only_raw_public_keys(&self) -> bool {
        true
    }
}

/// Accepts only the holders of some keys.
#[derive(Debug)]
struct KnownKeys {
    keys: Vec<PublicKey>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl KnownKeys {
    fn new(keys: Vec<PublicKey>) -> Result<Arc<Self>, TransportError> {
        let algorithms = crypto_provider().map_err(unusable)?.signature_verification_algorithms;
        Ok(Arc::new(Self { keys, algorithms }))
    }

    fn check(&self, presented: &CertificateDer<'_>) -> Result<(), Error> {
        let is_known = self.keys.iter().any(|key| **presented == **key);
        is_known.ok_or_else(|| CertificateError::UnknownIssuer.into())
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
            presented: &CertificateDer<'_>,
            signed: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            let public = SubjectPublicKeyInfoDer::from(&**presented);
            verify_tls13_signature_with_raw_key(message, &public, signed, &self.algorithms)
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            vec![SignatureScheme::ED25519]
        }

        fn requires_raw_public_keys(&self) -> bool {
            true
        }
    };
}

impl ServerCertVerifier for KnownKeys {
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

impl ClientCertVerifier for KnownKeys {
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
    use std::assert_matches;

    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio_rustls::{TlsAcceptor, TlsConnector};

    use super::*;

    const SECRET: &str = "0123456789abcdef0123456789abcdef";

    fn configs(secret: &[u8]) -> Result<(ClientConfig, ServerConfig), TransportError> {
        ServerSide::new(secret, None).map(|side| (side.client, side.server))
    }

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

    #[test]
    fn key_is_that_of_earlier_releases() {
        assert_eq!(
            URL_SAFE_NO_PAD.encode(seed(&[7; 32], REPLICAS).unwrap()),
            "fqHwSajVgt73jzWOWUcMAwqSedG8-dTvc4qiMmU-Sxg"
        );
    }

    #[tokio::test]
    async fn secret_as_people_save_it_is_the_same_secret() {
        for saved in [format!("{SECRET}\n"), format!("\u{feff}{SECRET}\r\n"), format!(" {SECRET}")] {
            assert!(
                is_heard(configs(saved.as_bytes()).unwrap().0, configs(SECRET.as_bytes()).unwrap().1).await
            );
        }
        assert_matches!(
            configs(format!("{}\n", &SECRET[1..]).as_bytes()),
            Err(TransportError::ShortSecret(31))
        );
    }

    #[tokio::test]
    async fn each_side_refuses_another_secret() {
        let right = configs(SECRET.as_bytes()).unwrap();
        let wrong = configs(&[7; 32]).unwrap();
        let mut trusts_but_is_wrong = right.0.clone();
        trusts_but_is_wrong.client_auth_cert_resolver = wrong.0.client_auth_cert_resolver;
        assert!(!is_heard(trusts_but_is_wrong, right.1.clone()).await);
        let mut trusts_but_is_wrong = right.1;
        trusts_but_is_wrong.cert_resolver = wrong.1.cert_resolver;
        assert!(!is_heard(right.0, trusts_but_is_wrong).await);
    }

    #[tokio::test]
    async fn public_key_without_the_secret_is_refused() {
        let (mut client, server) = configs(SECRET.as_bytes()).unwrap();
        let [right, wrong] =
            [SECRET.as_bytes(), &[7; 32]].map(|it| Key::derived(it, REPLICAS).unwrap().signer);
        let mismatched = CertifiedKey::new(right.cert.clone(), wrong.key.clone());
        client.client_auth_cert_resolver =
            Arc::new(AlwaysResolvesClientRawPublicKeys::new(Arc::new(mismatched)));
        assert!(!is_heard(client, server).await);
    }

    #[tokio::test]
    async fn worker_cannot_pose_as_a_server() {
        let (client, mut server) = configs(SECRET.as_bytes()).unwrap();
        server.cert_resolver = Arc::new(OwnKeys(vec![Key::derived(SECRET.as_bytes(), WORKERS).unwrap()]));
        assert!(!is_heard(client, server).await);
    }

    #[test]
    fn secret_of_a_worker_is_refused_for_a_server_and_if_it_is_cut() {
        let secret = worker_secret(SECRET).unwrap();
        assert!(CallerSide::new(format!("\u{feff}{secret}\r\n").as_bytes()).unwrap().is_worker);
        assert!(configs(secret.as_bytes()).unwrap_err().to_string().contains("a worker's secret"));
        for len in [WORKER_PREFIX.len(), secret.len() - 2] {
            let error = CallerSide::new(&secret.as_bytes()[..len]).map(drop).unwrap_err().to_string();
            assert!(error.contains("corrupt") && !error.contains(&secret[..len]), "{error}");
        }
    }
}
