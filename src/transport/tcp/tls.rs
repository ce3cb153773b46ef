use std::sync::Arc;

use bytes::Bytes;
use parking_lot::RwLock;
use rustls::client::{Resumption, WebPkiServerVerifier, verify_server_name};
use rustls::pki_types::pem::{self, PemObject as _};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::version::TLS13;
use rustls::{ClientConfig, RootCertStore, ServerConfig};
use tokio::net::TcpStream;
use tokio_rustls::{TlsAcceptor, TlsConnector};

use super::link::Stream;
use super::{HandshakeThreads, LinkError, TlsConfig, TransportError};
use crate::types::{ClusterId, ServerId};

/// TLS for all connections of a transport. The certificates can be replaced while it is in use.
///
/// TLS sessions are never resumed. Each connection presents its certificates, so an expired certificate is detected.
pub(super) struct Tls {
    cluster: ClusterId,
    current: RwLock<Certificates>,
    /// Dedicated threads for incoming handshakes, so that a flood of handshakes cannot block the runtime.
    threads: HandshakeThreads,
}

/// The configured certificates of a transport, with the connector and the acceptor built from them.
struct Certificates {
    config: TlsConfig,
    connector: TlsConnector,
    acceptor: TlsAcceptor,
}

impl Tls {
    pub(super) fn new(
        config: &TlsConfig,
        cluster: ClusterId,
        server: ServerId,
    ) -> Result<Self, TransportError> {
        let current = RwLock::new(Certificates::of_server(config, cluster, server)?);
        let threads = HandshakeThreads::start().map_err(unusable("the threads for handshakes"))?;
        Ok(Self { cluster, current, threads })
    }

    /// Uses these certificates from now on. Returns whether they differ from the previous certificates. After an error
    /// nothing has changed.
    pub(super) fn replace(&self, config: &TlsConfig, server: ServerId) -> Result<bool, TransportError> {
        let new = Certificates::of_server(config, self.cluster, server)?;
        let old = std::mem::replace(&mut *self.current.write(), new);
        Ok(old.config != *config)
    }

    /// Like `new`, but does not check that the certificate is valid for this server.
    #[cfg(test)]
    pub(super) fn unchecked(config: &TlsConfig, cluster: ClusterId) -> Self {
        let chain = certificates("", &config.chain).unwrap();
        let current = RwLock::new(Certificates::with_chain(config, chain).unwrap());
        Self { cluster, current, threads: HandshakeThreads::start().unwrap() }
    }

    /// Encrypts an outgoing connection, and verifies that the other side is `peer`.
    pub(super) async fn connect(
        &self,
        stream: TcpStream,
        peer: ServerId,
    ) -> Result<Box<dyn Stream>, LinkError> {
        let name = server_name(TlsConfig::server_name(self.cluster, peer))
            .map_err(|error| LinkError::Tls(error.to_string()))?;
        let connector = self.current.read().connector.clone();
        let stream =
            connector.connect(name, stream).await.map_err(|error| LinkError::Tls(error.to_string()))?;
        check_identity(end_entity(stream.get_ref().1.peer_certificates()), self.cluster, peer)
            .map_err(LinkError::Tls)?;
        Ok(Box::new(stream))
    }

    /// Encrypts an incoming connection. Verifies only that a trusted authority issued the other side's certificate. Use
    /// the returned [`Identity`] to check which server the certificate belongs to.
    pub(super) async fn accept(&self, stream: TcpStream) -> Result<(Box<dyn Stream>, Identity), LinkError> {
        let failed = |error: std::io::Error| LinkError::Tls(error.to_string());
        let acceptor = self.current.read().acceptor.clone();
        let stream = self.threads.run(acceptor.accept(stream)).await.flatten().map_err(failed)?;
        let certificate =
            end_entity(stream.get_ref().1.peer_certificates()).map(|der| der.clone().into_owned());
        Ok((Box::new(stream), Identity { cluster: self.cluster, certificate }))
    }
}

impl Certificates {
    /// Parses `config`, and checks that its certificate is valid for `server`.
    fn of_server(config: &TlsConfig, cluster: ClusterId, server: ServerId) -> Result<Self, TransportError> {
        let chain = certificates("the chain of certificates", &config.chain)?;
        check_own(&chain, cluster, server)?;
        Self::with_chain(config, chain)
    }

    fn with_chain(config: &TlsConfig, chain: Vec<CertificateDer<'static>>) -> Result<Self, TransportError> {
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let roots = Arc::new(authorities(&config.authorities)?);
        let key = PrivateKeyDer::from_pem_slice(&config.key).map_err(unusable("the private key"))?;

        let verifier = WebPkiServerVerifier::builder_with_provider(Arc::clone(&roots), Arc::clone(&provider))
            .build()
            .map_err(unusable("the authorities"))?;
        let mut client = ClientConfig::builder_with_provider(Arc::clone(&provider))
            .with_protocol_versions(&[&TLS13])
            .map_err(unusable("TLS 1.3"))?
            .with_webpki_verifier(verifier)
            .with_client_auth_cert(chain.clone(), key.clone_key())
            .map_err(unusable("the certificate with its key"))?;
        client.resumption = Resumption::disabled();

        let verifier = WebPkiClientVerifier::builder_with_provider(roots, Arc::clone(&provider))
            .build()
            .map_err(unusable("the authorities"))?;
        let mut server = ServerConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&TLS13])
            .map_err(unusable("TLS 1.3"))?
            .with_client_cert_verifier(verifier)
            .with_single_cert(chain, key)
            .map_err(unusable("the certificate with its key"))?;
        server.session_storage = Arc::new(rustls::server::NoServerSessionStorage {});
        server.send_tls13_tickets = 0;

        Ok(Self {
            config: config.clone(),
            connector: Arc::new(client).into(),
            acceptor: Arc::new(server).into(),
        })
    }
}

/// The identity that the other side of an incoming connection has proven.
pub(super) struct Identity {
    cluster: ClusterId,
    certificate: Option<CertificateDer<'static>>,
}

impl Identity {
    /// Returns whether the certificate is valid for `server`.
    pub(super) fn is(&self, server: ServerId) -> bool {
        check_identity(self.certificate.as_ref(), self.cluster, server).is_ok()
    }
}

fn end_entity<'a>(chain: Option<&'a [CertificateDer<'static>]>) -> Option<&'a CertificateDer<'static>> {
    chain.and_then(<[_]>::first)
}

/// Checks that a certificate is valid for `server`, and has no wildcard that matches every server.
fn check_identity(
    certificate: Option<&CertificateDer<'_>>,
    cluster: ClusterId,
    server: ServerId,
) -> Result<(), String> {
    let certificate = certificate.ok_or("there is no certificate")?;
    let parsed = ParsedCertificate::try_from(certificate).map_err(|error| error.to_string())?;
    let name = server_name(TlsConfig::server_name(cluster, server)).map_err(|error| error.to_string())?;
    verify_server_name(&parsed, &name).map_err(|error| error.to_string())?;
    // No server has this name, so only a wildcard matches it.
    let unused = format!("server-any.{:016x}.quorate", cluster.number());
    let unused = server_name(unused).map_err(|error| error.to_string())?;
    if verify_server_name(&parsed, &unused).is_ok() {
        return Err("it has a wildcard".to_owned());
    }
    Ok(())
}

fn check_own(
    chain: &[CertificateDer<'static>],
    cluster: ClusterId,
    server: ServerId,
) -> Result<(), TransportError> {
    check_identity(chain.first(), cluster, server).map_err(|reason| TransportError::OwnCertificate {
        expected: TlsConfig::server_name(cluster, server),
        reason,
    })
}

fn server_name(name: String) -> Result<ServerName<'static>, impl std::error::Error> {
    ServerName::try_from(name)
}

fn authorities(pem: &Bytes) -> Result<RootCertStore, TransportError> {
    let what = "the certificates of the authorities";
    let mut roots = RootCertStore::empty();
    for certificate in certificates(what, pem)? {
        roots.add(certificate).map_err(unusable(what))?;
    }
    Ok(roots)
}

fn certificates(what: &'static str, pem: &Bytes) -> Result<Vec<CertificateDer<'static>>, TransportError> {
    let certificates: Vec<_> =
        CertificateDer::pem_slice_iter(pem).collect::<Result<_, _>>().map_err(unusable(what))?;
    if certificates.is_empty() {
        return Err(unusable(what)(pem::Error::NoItemsFound));
    }
    Ok(certificates)
}

fn unusable<E: std::fmt::Display>(what: &'static str) -> impl FnOnce(E) -> TransportError {
    move |error| TransportError::Tls { what, reason: error.to_string() }
}

#[cfg(test)]
mod tests {
    use std::thread;

    use parking_lot::Mutex;
    use rustls::server::{ClientHello, ResolvesServerCert};
    use rustls::sign::CertifiedKey;
    use tokio::net::TcpListener;

    use super::*;

    /// Records the name of the thread that handles a peer's first message, and ends the handshake.
    #[derive(Debug, Default)]
    struct ThreadName(Mutex<Option<String>>);

    impl ResolvesServerCert for ThreadName {
        fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
            *self.0.lock() = thread::current().name().map(str::to_owned);
            None
        }
    }

    #[tokio::test]
    async fn handshake_with_a_peer_does_not_run_on_the_thread_of_its_caller() {
        let name = Arc::new(ThreadName::default());
        let server = ServerConfig::builder().with_no_client_auth().with_cert_resolver(name.clone());
        let client =
            ClientConfig::builder().with_root_certificates(RootCertStore::empty()).with_no_client_auth();
        let current = RwLock::new(Certificates {
            config: TlsConfig { authorities: Bytes::new(), chain: Bytes::new(), key: Bytes::new() },
            connector: Arc::new(client).into(),
            acceptor: Arc::new(server).into(),
        });
        let tls = Tls { cluster: ClusterId::new(1), current, threads: HandshakeThreads::start().unwrap() };
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let stream = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let (incoming, _) = listener.accept().await.unwrap();
        let (_, accepted) = tokio::join!(tls.connect(stream, ServerId::new(1)), tls.accept(incoming));
        assert!(accepted.is_err());
        assert_eq!(name.0.lock().as_deref(), Some("quorate-tls"));
    }
}
