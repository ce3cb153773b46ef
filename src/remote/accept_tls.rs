use std::fmt;
use std::io;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::RwLock;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use rustls::{RootCertStore, ServerConfig};
use thiserror::Error;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

use super::x509;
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
/// If clients may present certificates, TLS sessions are not resumed. So every connection needs a certificate that is
/// valid when the connection is opened.
///
/// Handshakes run on separate threads, half as many as there are processors, so that a burst of handshakes does not
/// delay the node.
pub struct ClientTls {
    current: RwLock<Arc<ServerConfig>>,
    threads: HandshakeThreads,
}

impl ClientTls {
    /// Sets up TLS with these certificates.
    ///
    /// # Errors
    ///
    /// Returns an error if a certificate or the key cannot be used, or the threads for the handshakes cannot be started.
    pub fn new(config: &ClientTlsConfig) -> Result<Self, TlsError> {
        let threads = HandshakeThreads::start().map_err(unusable("the threads for handshakes"))?;
        Ok(Self { current: RwLock::new(Arc::new(server_config(config)?)), threads })
    }

    /// Uses these certificates for new connections. Existing connections are not affected.
    ///
    /// # Errors
    ///
    /// Returns an error if a certificate or the key cannot be used. Then nothing changes.
    pub fn replace(&self, config: &ClientTlsConfig) -> Result<(), TlsError> {
        let config = Arc::new(server_config(config)?);
        *self.current.write() = config;
        Ok(())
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

    pub(super) async fn accept_any<S: AsyncRead + AsyncWrite + Send + Unpin + 'static>(
        &self,
        stream: S,
    ) -> io::Result<(Box<TlsStream<S>>, Option<Identity>)> {
        let config = Arc::clone(&self.current.read());
        let stream = self.threads.run(TlsAcceptor::from(config).accept(stream)).await??;
        let certificate = stream.get_ref().1.peer_certificates().and_then(<[_]>::first);
        let identity = certificate
            .and_then(|certificate| x509::subject(certificate))
            // Ignore an empty subject. Otherwise all clients without a subject would share one identity.
            .filter(|subject| !subject.is_empty())
            .map(|subject| Identity::new("x509", &subject));
        Ok((Box::new(stream), identity))
    }
}

impl fmt::Debug for ClientTls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ClientTls")
    }
}

fn server_config(config: &ClientTlsConfig) -> Result<ServerConfig, TlsError> {
    let provider = crypto_provider();
    let builder = ServerConfig::builder_with_provider(Arc::clone(&provider))
        .with_safe_default_protocol_versions()
        .map_err(unusable("the protocol versions"))?;
    let builder = match &config.client_authorities {
        None if config.require_client_certificate => {
            return Err(TlsError {
                part: "mandatory client certificates",
                cause: "no certificate authorities are configured to verify them".to_owned(),
            });
        }
        None => builder.with_no_client_auth(),
        Some(authorities) => {
            let mut roots = RootCertStore::empty();
            for certificate in certificates("the client authorities", authorities)? {
                roots.add(certificate).map_err(unusable("the client authorities"))?;
            }
            let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider);
            let verifier =
                if config.require_client_certificate { verifier } else { verifier.allow_unauthenticated() };
            builder.with_client_cert_verifier(verifier.build().map_err(unusable("the client authorities"))?)
        }
    };
    let chain = certificates("the certificate chain", &config.chain)?;
    let key = PrivateKeyDer::from_pem_slice(&config.key).map_err(unusable("the private key"))?;
    let mut server =
        builder.with_single_cert(chain, key).map_err(unusable("the certificate with this private key"))?;
    if config.client_authorities.is_some() {
        // A resumed session keeps the client certificate of its first handshake, which may have expired since then.
        server.session_storage = Arc::new(NoServerSessionStorage {});
        server.send_tls13_tickets = 0;
    }
    Ok(server)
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
    use rustls::ClientConfig;
    use rustls::server::{ClientHello, ResolvesServerCert};
    use rustls::sign::CertifiedKey;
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
        let server = ServerConfig::builder().with_no_client_auth().with_cert_resolver(name.clone());
        let tls =
            ClientTls { current: RwLock::new(Arc::new(server)), threads: HandshakeThreads::start().unwrap() };
        let client =
            ClientConfig::builder().with_root_certificates(RootCertStore::empty()).with_no_client_auth();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let stream = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let connect = TlsConnector::from(Arc::new(client)).connect("one.test".try_into().unwrap(), stream);
        let (_, accepted) = tokio::join!(connect, tls.accept(listener.accept().await.unwrap().0));
        assert!(accepted.is_err());
        assert_eq!(name.0.lock().as_deref(), Some("quorate-tls"));
    }
}
