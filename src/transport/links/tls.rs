use std::sync::Arc;

use bytes::Bytes;
use parking_lot::RwLock;
use rustls::client::{Resumption, WebPkiServerVerifier, verify_server_name};
use rustls::pki_types::pem::{self, PemObject as _};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::version::TLS13;
use rustls::{ClientConfig, RootCertStore, ServerConfig};
use tokio_rustls::{TlsAcceptor, TlsConnector};

use super::frames::Stream;
use super::{HandshakeThreads, LinkError, TlsConfig, TransportError, crypto_provider, secret};
use crate::types::{ClusterId, ServerId};

/// TLS for all connections of a server. Certificates can be replaced while it is in use.
///
/// TLS sessions are never resumed. Each connection presents its certificates, so an expired certificate is detected.
pub(crate) struct Tls {
    /// `None` with a shared secret.
    names: Option<Names>,
    current: RwLock<Credentials>,
    /// Dedicated threads for incoming handshakes, so that a flood of handshakes cannot block the runtime.
    threads: Option<HandshakeThreads>,
}

/// The names that the certificates must have.
#[derive(Clone, Copy)]
pub(crate) enum Names {
    /// Each server of this cluster has its own name. The id is that of this server.
    PerServer(ClusterId, ServerId),
    /// All have [`TlsConfig::REPLICA_NAME`].
    Replicas,
}

/// A connector and an acceptor.
struct Credentials {
    /// The certificates that they were built from.
    config: Option<TlsConfig>,
    connector: TlsConnector,
    acceptor: TlsAcceptor,
}

impl Tls {
    pub(crate) fn with_certificates(config: &TlsConfig, names: Names) -> Result<Self, TransportError> {
        Ok(Self {
            names: Some(names),
            current: RwLock::new(Credentials::checked(config, names)?),
            threads: None,
        })
    }

    pub(crate) fn with_secret(secret: &[u8]) -> Result<Self, TransportError> {
        let (client, server) = secret::configs(secret)?;
        Ok(Self { names: None, current: RwLock::new(Credentials::new(None, client, server)), threads: None })
    }

    /// Moves incoming handshakes to threads of their own.
    pub(crate) fn on_threads(self) -> Result<Self, TransportError> {
        let threads = HandshakeThreads::start().map_err(unusable("the threads for handshakes"))?;
        Ok(Self { threads: Some(threads), ..self })
    }

    /// Uses these certificates from now on. Returns whether they differ from the previous certificates. After an error
    /// nothing has changed.
    pub(super) fn replace(&self, config: &TlsConfig) -> Result<bool, TransportError> {
        let new = Credentials::checked(config, self.names.ok_or(TransportError::NoTls)?)?;
        let old = std::mem::replace(&mut *self.current.write(), new);
        Ok(old.config.as_ref() != Some(config))
    }

    /// Like `with_certificates`, but does not check that the certificate is valid for this server.
    #[cfg(test)]
    pub(crate) fn unchecked(config: &TlsConfig, cluster: ClusterId) -> Self {
        let chain = certificates("", &config.chain).unwrap();
        let current = RwLock::new(Credentials::with_chain(config, chain).unwrap());
        Self { names: Some(Names::PerServer(cluster, ServerId::new(0))), current, threads: None }
    }

    /// Encrypts an outgoing connection, and verifies that the other side is `peer`.
    pub(crate) async fn connect(
        &self,
        stream: Box<dyn Stream>,
        peer: ServerId,
    ) -> Result<Box<dyn Stream>, LinkError> {
        let name = server_name(self.names.unwrap_or(Names::Replicas).of(peer)).map_err(LinkError::Tls)?;
        let connector = self.current.read().connector.clone();
        let stream =
            connector.connect(name, stream).await.map_err(|error| LinkError::Tls(error.to_string()))?;
        if let Some(names) = self.names {
            names.check(end_entity(stream.get_ref().1.peer_certificates()), peer).map_err(LinkError::Tls)?;
        }
        Ok(Box::new(stream))
    }

    /// Encrypts an incoming connection. Verifies only that the other side has the secret, or a certificate of a trusted
    /// authority. Use the returned [`Identity`] to check which server the certificate belongs to.
    pub(crate) async fn accept(
        &self,
        stream: Box<dyn Stream>,
    ) -> Result<(Box<dyn Stream>, Identity), LinkError> {
        let handshake = self.current.read().acceptor.accept(stream);
        let stream = match &self.threads {
            Some(threads) => threads.run(handshake).await.flatten(),
            None => handshake.await,
        };
        let stream = stream.map_err(|error| LinkError::Tls(error.to_string()))?;
        let certificate =
            end_entity(stream.get_ref().1.peer_certificates()).map(|der| der.clone().into_owned());
        Ok((Box::new(stream), Identity { names: self.names, certificate }))
    }
}

impl Credentials {
    fn new(config: Option<TlsConfig>, mut client: ClientConfig, mut server: ServerConfig) -> Self {
        client.resumption = Resumption::disabled();
        server.session_storage = Arc::new(rustls::server::NoServerSessionStorage {});
        server.send_tls13_tickets = 0;
        Self { config, connector: Arc::new(client).into(), acceptor: Arc::new(server).into() }
    }

    /// Parses `config`, and checks that its certificate is valid for this server.
    fn checked(config: &TlsConfig, names: Names) -> Result<Self, TransportError> {
        let chain = certificates("the chain of certificates", &config.chain)?;
        let own = if let Names::PerServer(_, own) = names { own } else { ServerId::new(0) };
        names
            .check(chain.first(), own)
            .map_err(|reason| TransportError::OwnCertificate { expected: names.of(own), reason })?;
        Self::with_chain(config, chain)
    }

    fn with_chain(config: &TlsConfig, chain: Vec<CertificateDer<'static>>) -> Result<Self, TransportError> {
        let provider = crypto_provider();
        let roots = Arc::new(authorities(&config.authorities)?);
        let key = PrivateKeyDer::from_pem_slice(&config.key).map_err(unusable("the private key"))?;

        let verifier = WebPkiServerVerifier::builder_with_provider(Arc::clone(&roots), Arc::clone(&provider))
            .build()
            .map_err(unusable("the authorities"))?;
        let client = ClientConfig::builder_with_provider(Arc::clone(&provider))
            .with_protocol_versions(&[&TLS13])
            .map_err(unusable("TLS 1.3"))?
            .with_webpki_verifier(verifier)
            .with_client_auth_cert(chain.clone(), key.clone_key())
            .map_err(unusable("the certificate with its key"))?;

        let verifier = WebPkiClientVerifier::builder_with_provider(roots, Arc::clone(&provider))
            .build()
            .map_err(unusable("the authorities"))?;
        let server = ServerConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&TLS13])
            .map_err(unusable("TLS 1.3"))?
            .with_client_cert_verifier(verifier)
            .with_single_cert(chain, key)
            .map_err(unusable("the certificate with its key"))?;
        Ok(Self::new(Some(config.clone()), client, server))
    }
}

impl Names {
    fn of(self, server: ServerId) -> String {
        match self {
            Self::PerServer(cluster, _) => TlsConfig::server_name(cluster, server),
            Self::Replicas => TlsConfig::REPLICA_NAME.to_owned(),
        }
    }

    /// Checks that a certificate is valid for `server`, and has no wildcard that matches every server.
    fn check(self, certificate: Option<&CertificateDer<'_>>, server: ServerId) -> Result<(), String> {
        let certificate = certificate.ok_or("there is no certificate")?;
        let parsed = ParsedCertificate::try_from(certificate).map_err(|error| error.to_string())?;
        verify_server_name(&parsed, &server_name(self.of(server))?).map_err(|error| error.to_string())?;
        let Self::PerServer(cluster, _) = self else { return Ok(()) };
        // No server has this name, so only a wildcard matches it.
        let unused = server_name(format!("server-any.{:016x}.quorate", cluster.number()))?;
        if verify_server_name(&parsed, &unused).is_ok() {
            return Err("it has a wildcard".to_owned());
        }
        Ok(())
    }
}

/// The identity that the other side of an incoming connection has proven.
pub(crate) struct Identity {
    names: Option<Names>,
    certificate: Option<CertificateDer<'static>>,
}

impl Identity {
    /// Returns whether the other side may be `server`.
    pub(super) fn is(&self, server: ServerId) -> bool {
        self.names.is_none_or(|names| names.check(self.certificate.as_ref(), server).is_ok())
    }
}

fn end_entity<'a>(chain: Option<&'a [CertificateDer<'static>]>) -> Option<&'a CertificateDer<'static>> {
    chain.and_then(<[_]>::first)
}

fn server_name(name: String) -> Result<ServerName<'static>, String> {
    ServerName::try_from(name).map_err(|error| error.to_string())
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
        let current = RwLock::new(Credentials::new(None, client, server));
        let tls = Tls { names: None, current, threads: None }.on_threads().unwrap();
        let (near, far) = tokio::io::duplex(1 << 16);
        let (_, accepted) =
            tokio::join!(tls.connect(Box::new(near), ServerId::new(1)), tls.accept(Box::new(far)));
        assert!(accepted.is_err());
        assert_eq!(name.0.lock().as_deref(), Some("quorate-tls"));
    }
}
