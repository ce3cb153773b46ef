use std::fmt;
use std::io;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::RwLock;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::NoServerSessionStorage;
use rustls::{ServerConfig, SupportedCipherSuite};
use thiserror::Error;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

use super::x509;
use crate::transport::links::recheck::{CurrentTrust, Rechecked};
use crate::transport::links::trust::{Trust, explain_io, own_certificate};
use crate::transport::links::validity::Validity;
use crate::transport::links::{HandshakeThreads, crypto_provider};
use crate::types::Identity;

/// Why TLS cannot be set up. Certificates that were in use before stay in use.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
#[error("{part} cannot be used for TLS: {cause}")]
pub struct TlsError {
    /// The part of the configuration that is wrong.
    pub part: &'static str,
    /// Why it cannot be used.
    pub cause: String,
}

/// The certificates and the key of a server for TLS with its clients, in PEM.
#[derive(Clone)]
pub struct ClientTlsConfig {
    /// This server's certificate, followed by the intermediate certificates.
    pub chain: Bytes,
    /// The private key of this server's certificate.
    pub key: Bytes,
    /// The certificate authorities (CAs) that may issue client certificates. `None` if clients are not asked for a
    /// certificate.
    pub client_authorities: Option<Bytes>,
    /// Whether clients must present a certificate. Otherwise it is optional.
    pub require_client_certificate: bool,
}

impl ClientTlsConfig {
    fn validity(&self) -> Option<Validity> {
        Validity::of_chain(&self.chain, self.client_authorities.as_deref().unwrap_or_default())
    }
}

/// Hides the key.
impl fmt::Debug for ClientTlsConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClientTlsConfig")
            .field("client_authorities", &self.client_authorities.is_some())
            .field("require_client_certificate", &self.require_client_certificate)
            .finish_non_exhaustive()
    }
}

/// A server's side of TLS 1.2 and 1.3 with its clients. The certificates can be replaced while it is in use.
///
/// A client with a certificate from a trusted CA gets the identity `x509:`, followed by the certificate's subject. As
/// in ZooKeeper, the subject has the format of RFC 2253: `CN=ann,OU=dev,O=example`. A certificate without a subject
/// gives no identity.
///
/// A client may also present a certificate of version 1, or one that is itself among the authorities.
///
/// If clients may present certificates, TLS sessions are not resumed. So every connection needs a certificate that is
/// valid when the connection is opened.
///
/// Handshakes run on separate threads, half as many as there are processors, so that a burst of handshakes does not
/// delay the node.
pub struct ClientTls {
    current: RwLock<CurrentCertificates>,
    /// For the connections that are open.
    trusted: Arc<CurrentTrust>,
    suites: Vec<SupportedCipherSuite>,
    threads: HandshakeThreads,
}

/// The certificates that are in use.
struct CurrentCertificates {
    server: Arc<ServerConfig>,
    validity: Option<Validity>,
}

impl ClientTls {
    /// Sets up TLS with these certificates.
    ///
    /// # Errors
    ///
    /// Returns an error if a certificate or the key cannot be used, or the threads for the handshakes cannot be started.
    pub fn new(config: &ClientTlsConfig) -> Result<Self, TlsError> {
        Self::with_cipher_suites(config, |_, _| true)
    }

    /// Like [`new`](Self::new), with only some cipher suites. `is_allowed` gets the version and the name of each, as Java writes
    /// them: `TLSv1.3` and `TLS_AES_128_GCM_SHA256`.
    ///
    /// # Errors
    ///
    /// Also returns an error if no cipher suite is allowed.
    #[doc(hidden)]
    pub fn with_cipher_suites(
        config: &ClientTlsConfig,
        is_allowed: impl Fn(&str, &str) -> bool,
    ) -> Result<Self, TlsError> {
        let mut suites = crypto_provider().map_err(unusable("TLS"))?.cipher_suites.clone();
        suites.retain(|suite| {
            let name = suite.suite().as_str().unwrap_or_default().replace("TLS13_", "TLS_");
            is_allowed(if suite.tls13().is_some() { "TLSv1.3" } else { "TLSv1.2" }, &name)
        });
        let (server, trust) = server_config(config, &suites)?;
        let trusted = Arc::<CurrentTrust>::default();
        trusted.set(trust);
        let threads = HandshakeThreads::start().map_err(unusable("the handshake threads"))?;
        let current =
            RwLock::new(CurrentCertificates { server: Arc::new(server), validity: config.validity() });
        Ok(Self { current, trusted, suites, threads })
    }

    /// Uses these certificates for new connections. If an authority was removed, the open connections of its clients fail at
    /// their next read or write.
    ///
    /// # Errors
    ///
    /// Returns an error if a certificate or the key cannot be used. Then nothing changes.
    pub fn replace(&self, config: &ClientTlsConfig) -> Result<(), TlsError> {
        let (server, trust) = server_config(config, &self.suites)?;
        let mut current = self.current.write();
        self.trusted.set(trust);
        *current = CurrentCertificates { server: Arc::new(server), validity: config.validity() };
        Ok(())
    }

    /// Returns the validity of the chain that is in use.
    pub(crate) fn validity(&self) -> Option<Validity> {
        self.current.read().validity
    }

    /// Performs the handshake. Returns the encrypted stream, and the identity that the client's certificate proves.
    ///
    /// # Errors
    ///
    /// Returns an error if the handshake fails, for example because of the client's certificate. The handshake has no
    /// timeout.
    pub async fn accept(
        &self,
        stream: TcpStream,
    ) -> io::Result<(impl AsyncRead + AsyncWrite + Send + Unpin + use<>, Option<Identity>)> {
        self.accept_any(stream).await
    }

    pub(crate) async fn accept_any<S: AsyncRead + AsyncWrite + Send + Unpin + 'static>(
        &self,
        stream: S,
    ) -> io::Result<(Box<Rechecked<TlsStream<S>>>, Option<Identity>)> {
        let config = Arc::clone(&self.current.read().server);
        let stream = self.threads.run(TlsAcceptor::from(config).accept(stream)).await?;
        let stream = stream.map_err(|error| io::Error::new(error.kind(), explain_io(&error)))?;
        let chain = stream.get_ref().1.peer_certificates().unwrap_or_default().to_vec();
        let identity = chain
            .first()
            .and_then(|certificate| x509::subject(certificate))
            // Ignore an empty subject. Otherwise all clients without a subject would share one identity.
            .filter(|subject| !subject.is_empty())
            .map(|subject| Identity::new("x509", &subject));
        Ok((Box::new(self.trusted.watch(chain, stream)), identity))
    }
}

impl fmt::Debug for ClientTls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ClientTls")
    }
}

fn server_config(
    config: &ClientTlsConfig,
    suites: &[SupportedCipherSuite],
) -> Result<(ServerConfig, Option<Arc<Trust>>), TlsError> {
    let mut provider = Arc::unwrap_or_clone(crypto_provider().map_err(unusable("TLS"))?);
    provider.cipher_suites = suites.to_vec();
    let versions: Vec<_> = suites.iter().map(SupportedCipherSuite::version).collect();
    let builder = ServerConfig::builder_with_provider(Arc::new(provider)).with_protocol_versions(&versions);
    let none = "only TLS 1.2 and 1.3 are supported, with ECDHE, and with AES-GCM or ChaCha20";
    let builder = builder.map_err(|_| unusable("the allowed cipher suites")(none))?;
    let (builder, trust) = match &config.client_authorities {
        None if config.require_client_certificate => {
            return Err(TlsError {
                part: "mandatory client certificates",
                cause: "no certificate authorities are configured to verify them".to_owned(),
            });
        }
        None => (builder.with_no_client_auth(), None),
        Some(authorities) => {
            let what = "the client CA certificates";
            let trust = Trust::new(certificates(what, authorities)?, config.require_client_certificate);
            let trust = trust.map_err(unusable(what))?;
            (builder.with_client_cert_verifier(trust.clone()), Some(trust))
        }
    };
    let chain = certificates("the certificate chain", &config.chain)?;
    let key = PrivateKeyDer::from_pem_slice(&config.key).map_err(unusable("the private key"))?;
    let own = own_certificate(chain, key).map_err(unusable("the certificate with this private key"))?;
    let mut server = builder.with_cert_resolver(own);
    if config.client_authorities.is_some() {
        // A resumed session keeps the client certificate of its first handshake, which may have expired since then.
        server.session_storage = Arc::new(NoServerSessionStorage {});
        server.send_tls13_tickets = 0;
    }
    Ok((server, trust))
}

fn certificates(part: &'static str, pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let certificates: Vec<_> =
        CertificateDer::pem_slice_iter(pem).collect::<Result<_, _>>().map_err(unusable(part))?;
    if certificates.is_empty() {
        return Err(TlsError { part, cause: "it contains no certificate".to_owned() });
    }
    Ok(certificates)
}

fn unusable<E: fmt::Display>(part: &'static str) -> impl FnOnce(E) -> TlsError {
    move |cause| TlsError { part, cause: cause.to_string() }
}

#[cfg(test)]
mod tests {
    use std::thread;

    use parking_lot::Mutex;
    use rustls::server::{ClientHello, ResolvesServerCert};
    use rustls::sign::CertifiedKey;
    use rustls::{ClientConfig, RootCertStore};
    use tokio::net::TcpListener;
    use tokio_rustls::TlsConnector;

    use super::*;

    /// Records the name of the thread that handles a client's first message, and ends the handshake.
    #[derive(Debug, Default)]
    struct ThreadName(Mutex<Option<String>>);

    impl ResolvesServerCert for ThreadName {
        fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
            *self.0.lock() = thread::current().name().map(str::to_owned);
            None
        }
    }

    #[tokio::test]
    async fn handshake_with_a_client_does_not_run_on_the_thread_of_its_caller() {
        let name = Arc::new(ThreadName::default());
        let server = ServerConfig::builder_with_provider(crypto_provider().unwrap())
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_no_client_auth()
            .with_cert_resolver(name.clone());
        let tls = ClientTls {
            current: RwLock::new(CurrentCertificates { server: Arc::new(server), validity: None }),
            trusted: Arc::default(),
            suites: Vec::new(),
            threads: HandshakeThreads::start().unwrap(),
        };
        let client = ClientConfig::builder_with_provider(crypto_provider().unwrap())
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_root_certificates(RootCertStore::empty())
            .with_no_client_auth();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let stream = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let connect = TlsConnector::from(Arc::new(client)).connect("one.test".try_into().unwrap(), stream);
        let (_, accepted) = tokio::join!(connect, tls.accept(listener.accept().await.unwrap().0));
        assert!(accepted.is_err());
        assert_eq!(name.0.lock().as_deref(), Some("quorate-tls"));
    }
}
