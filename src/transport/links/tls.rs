use std::net::SocketAddr;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::RwLock;
use rustls::client::Resumption;
use rustls::client::danger::ServerCertVerifier as _;
use rustls::pki_types::pem::{self, PemObject as _};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::danger::ClientCertVerifier as _;
use rustls::version::TLS13;
use rustls::{ClientConfig, ServerConfig};
use tokio_rustls::{TlsAcceptor, TlsConnector};

use super::frames::Stream;
use super::names::{Addresses, Names};
use super::recheck::CurrentTrust;
use super::secret::{PublicKey, ServerSide};
use super::trust::{Trust, explain_io, is_wrong_purpose, own_certificate};
use super::validity::Validity;
use super::visitors::Rank;
use super::{CallError, HandshakeThreads, LinkError, TlsConfig, TransportError, crypto_provider};
use crate::types::ServerId;

/// TLS for all connections of a server. Certificates can be replaced while it is in use.
///
/// TLS sessions are never resumed. Each connection presents its certificates, so an expired certificate is detected.
pub(crate) struct Tls {
    /// `None` with a shared secret.
    names: Option<Names>,
    /// With a shared secret: the keys that are accepted, but prove no server.
    workers: Vec<PublicKey>,
    addresses: RwLock<Addresses>,
    current: RwLock<TlsMaterial>,
    /// For the connections that are open.
    trusted: Arc<CurrentTrust>,
    /// Dedicated threads for incoming handshakes, so that a flood of handshakes cannot block the runtime.
    threads: Option<HandshakeThreads>,
}

/// A connector and an acceptor.
struct TlsMaterial {
    /// The certificates that they were built from.
    config: Option<TlsConfig>,
    /// `None` with a shared secret.
    trust: Option<Arc<Trust>>,
    /// `None` with a shared secret.
    validity: Option<Validity>,
    connector: TlsConnector,
    acceptor: TlsAcceptor,
}

impl Tls {
    pub(crate) fn with_certificates(
        config: &TlsConfig,
        names: Names,
        addresses: Addresses,
    ) -> Result<Self, TransportError> {
        let credentials = TlsMaterial::checked(config, names, &addresses)?;
        Ok(Self { addresses: RwLock::new(addresses), ..Self::new(Some(names), credentials) })
    }

    fn new(names: Option<Names>, credentials: TlsMaterial) -> Self {
        let trusted = Arc::<CurrentTrust>::default();
        trusted.set(credentials.trust.clone());
        Self {
            names,
            workers: Vec::new(),
            addresses: RwLock::default(),
            current: RwLock::new(credentials),
            trusted,
            threads: None,
        }
    }

    /// Replaces the addresses of the other servers, whose hosts their certificates may name.
    pub(crate) fn set_addresses(&self, others: &Addresses) {
        let mut addresses = self.addresses.write();
        addresses.retain(|server, _| matches!(self.names, Some(Names::PerServer(_, own)) if own == *server));
        for (server, address) in others {
            addresses.entry(*server).or_insert_with(|| address.clone());
        }
    }

    /// Returns whether the other side of an incoming connection may be `server`.
    pub(super) fn proves(&self, identity: &PeerCertificate, server: ServerId) -> bool {
        self.check_names(identity, server).is_ok()
    }

    /// Returns which secret the other side of an incoming connection has, or `None` if there are certificates.
    pub(super) fn visitor_rank(&self, identity: &PeerCertificate) -> Option<Rank> {
        if self.names.is_some() {
            return None;
        }
        let key = identity.certificate.as_ref()?;
        Some(if self.workers.iter().any(|worker| **key == **worker) { Rank::Worker } else { Rank::Operator })
    }

    fn check_names(
        &self,
        PeerCertificate { certificate, is_constrained }: &PeerCertificate,
        server: ServerId,
    ) -> Result<(), String> {
        let check =
            |names: Names| names.check(certificate.as_ref(), *is_constrained, server, &self.addresses.read());
        self.names.map_or(Ok(()), check)
    }

    /// Returns who has presented `chain`, and the stream that stays open while that chain is trusted.
    fn identify(
        &self,
        chain: Vec<CertificateDer<'static>>,
        stream: impl Stream + 'static,
    ) -> (Box<dyn Stream>, PeerCertificate) {
        let trust = self.current.read().trust.clone();
        let certificate = chain.first().cloned();
        let Some((trust, (own, rest))) = trust.zip(chain.split_first()) else {
            return (Box::new(stream), PeerCertificate { certificate, is_constrained: true });
        };
        let is_constrained = trust.is_constrained(own, rest);
        (Box::new(self.trusted.watch(chain, stream)), PeerCertificate { certificate, is_constrained })
    }

    /// Runs a handshake in memory, with this server on both sides. Returns why it fails.
    pub(crate) async fn try_with_itself(&self) -> Result<(), String> {
        let (near, far) = tokio::io::duplex(1 << 20);
        let (connecting, accepting) = {
            let TlsMaterial { connector, acceptor, .. } = &*self.current.read();
            (connector.connect(server_name(TlsConfig::REPLICA_NAME.to_owned())?, near), acceptor.accept(far))
        };
        let (connected, accepted) = tokio::join!(connecting, accepting);
        connected.map(drop).and(accepted.map(drop)).map_err(|error| explain_io(&error))
    }

    /// Uses `secret`, and also accepts `other`.
    pub(crate) fn with_secret(secret: &[u8], other: Option<&[u8]>) -> Result<Self, TransportError> {
        let ServerSide { client, server, workers } = ServerSide::new(secret, other)?;
        Ok(Self { workers, ..Self::new(None, TlsMaterial::new(None, client, server)) })
    }

    /// Moves incoming handshakes to threads of their own.
    pub(crate) fn on_threads(self) -> Result<Self, TransportError> {
        let threads = HandshakeThreads::start().map_err(unusable("the handshake threads"))?;
        Ok(Self { threads: Some(threads), ..self })
    }

    /// Uses these certificates from now on. Returns whether they differ from the previous certificates. After an error
    /// nothing has changed.
    pub(super) fn replace(&self, config: &TlsConfig) -> Result<bool, TransportError> {
        let new =
            TlsMaterial::checked(config, self.names.ok_or(TransportError::NoTls)?, &self.addresses.read())?;
        let mut current = self.current.write();
        self.trusted.set(new.trust.clone());
        let old = std::mem::replace(&mut *current, new);
        Ok(old.config.as_ref() != Some(config))
    }

    /// Returns the validity of the chain that is in use, or `None` with a shared secret.
    pub(crate) fn validity(&self) -> Option<Validity> {
        self.current.read().validity
    }

    /// Like `with_certificates`, but does not check that the certificate is valid for this server.
    #[cfg(test)]
    pub(crate) fn unchecked(config: &TlsConfig, cluster: crate::types::ClusterId) -> Self {
        let chain = certificates("", &config.chain).unwrap();
        Self::new(
            Some(Names::PerServer(cluster, ServerId::new(0))),
            TlsMaterial::with_chain(config, chain).unwrap(),
        )
    }

    /// Encrypts an outgoing connection, and verifies that the other side is `peer`.
    pub(crate) async fn connect(
        &self,
        stream: Box<dyn Stream>,
        peer: ServerId,
    ) -> Result<Box<dyn Stream>, LinkError> {
        self.try_connect(stream, peer).await.map_err(|failed| failed.error)
    }

    /// Like [`connect`](Self::connect), but also reports whether the other side is a stranger.
    pub(super) async fn try_connect(
        &self,
        stream: Box<dyn Stream>,
        peer: ServerId,
    ) -> Result<Box<dyn Stream>, CallError> {
        let name = server_name(self.names.unwrap_or(Names::Replicas).of(peer)).map_err(LinkError::Tls)?;
        let connector = self.current.read().connector.clone();
        let stream = connector
            .connect(name, stream)
            .await
            .map_err(|error| CallError::of(&error, LinkError::Tls(explain_io(&error))))?;
        let (stream, identity) =
            self.identify(stream.get_ref().1.peer_certificates().unwrap_or_default().to_vec(), stream);
        self.check_names(&identity, peer).map_err(|reason| {
            CallError::stranger(LinkError::Tls(format!(
                "its certificate does not belong to server {peer}: {reason}"
            )))
        })?;
        Ok(stream)
    }

    /// Encrypts an incoming connection. Verifies only that the other side has the secret, or a certificate of a trusted
    /// authority. Use [`proves`](Self::proves) to check which server the certificate belongs to.
    pub(crate) async fn accept(
        &self,
        stream: Box<dyn Stream>,
    ) -> Result<(Box<dyn Stream>, PeerCertificate), LinkError> {
        let handshake = self.current.read().acceptor.accept(stream);
        let stream = match &self.threads {
            Some(threads) => threads.run(handshake).await.flatten(),
            None => handshake.await,
        };
        let stream =
            stream.map_err(|error| match error.get_ref().and_then(|inner| inner.downcast_ref()) {
                // The connection has broken, or is a probe without TLS. Neither is a matter of credentials.
                None | Some(rustls::Error::InvalidMessage(_)) => LinkError::Closed(explain_io(&error)),
                Some(_) => LinkError::Tls(explain_io(&error)),
            })?;
        Ok(self.identify(stream.get_ref().1.peer_certificates().unwrap_or_default().to_vec(), stream))
    }
}

impl TlsMaterial {
    fn new(config: Option<TlsConfig>, mut client: ClientConfig, mut server: ServerConfig) -> Self {
        client.resumption = Resumption::disabled();
        server.session_storage = Arc::new(rustls::server::NoServerSessionStorage {});
        server.send_tls13_tickets = 0;
        let validity =
            config.as_ref().and_then(|config| Validity::of_chain(&config.chain, &config.authorities));
        Self {
            config,
            trust: None,
            validity,
            connector: Arc::new(client).into(),
            acceptor: Arc::new(server).into(),
        }
    }

    /// Parses `config`, and checks that its certificate is valid for this server.
    fn checked(config: &TlsConfig, names: Names, addresses: &Addresses) -> Result<Self, TransportError> {
        let chain = certificates("the certificate chain", &config.chain)?;
        let own = if let Names::PerServer(_, own) = names { own } else { ServerId::new(0) };
        // A server that lists itself with a wildcard address does not know under which host the others list it.
        let is_anywhere = |at: &String| at.parse::<SocketAddr>().is_ok_and(|at| at.ip().is_unspecified());
        if !addresses.get(&own).is_some_and(is_anywhere) {
            let trust = certificates("", &config.authorities).ok().and_then(|all| Trust::new(all, true).ok());
            let is_constrained = trust
                .zip(chain.split_first())
                .is_some_and(|(trust, (own, rest))| trust.is_constrained(own, rest));
            let wrong = |reason| TransportError::OwnCertificate { expected: names.of(own), reason };
            names.check(chain.first(), is_constrained, own, addresses).map_err(wrong)?;
        }
        Self::with_chain(config, chain)
    }

    fn with_chain(config: &TlsConfig, chain: Vec<CertificateDer<'static>>) -> Result<Self, TransportError> {
        let what = "the CA certificates";
        let trust = Trust::new(certificates(what, &config.authorities)?, true).map_err(unusable(what))?;
        check_purposes(&trust, &chain)?;
        let key = PrivateKeyDer::from_pem_slice(&config.key).map_err(unusable("the private key"))?;
        let own = own_certificate(chain, key).map_err(unusable("the certificate with its key"))?;
        let provider = crypto_provider().map_err(unusable("TLS"))?;
        let client = ClientConfig::builder_with_provider(Arc::clone(&provider))
            .with_protocol_versions(&[&TLS13])
            .map_err(unusable("TLS 1.3"))?
            .dangerous()
            .with_custom_certificate_verifier(trust.clone())
            .with_client_cert_resolver(own.clone());
        let server = ServerConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&TLS13])
            .map_err(unusable("TLS 1.3"))?
            .with_client_cert_verifier(trust.clone())
            .with_cert_resolver(own);
        Ok(Self { trust: Some(trust), ..Self::new(Some(config.clone()), client, server) })
    }
}

/// Checks that a server with the authorities of `config` would accept its chain now.
pub(crate) fn check_issuer(config: &TlsConfig) -> Result<(), TransportError> {
    let what = "the CA certificates";
    let trust = Trust::new(certificates(what, &config.authorities)?, true).map_err(unusable(what))?;
    let what = "the certificate chain";
    if trust.leads_to_authority(&certificates(what, &config.chain)?, UnixTime::now()) {
        return Ok(());
    }
    Err(unusable(what)(
        "it does not verify against any trusted CA; check that `authorities` contains the issuing CA and that `chain` \
        includes all intermediate certificates",
    ))
}

/// Checks that this server's certificate may be used for both sides of a connection.
fn check_purposes(trust: &Trust, chain: &[CertificateDer<'_>]) -> Result<(), TransportError> {
    let (Some((own, rest)), Ok(name)) =
        (chain.split_first(), server_name(TlsConfig::REPLICA_NAME.to_owned()))
    else {
        return Ok(());
    };
    let now = UnixTime::now();
    let errors = [
        trust.verify_client_cert(own, rest, now).err(),
        trust.verify_server_cert(own, rest, &name, &[], now).err(),
    ];
    if errors.iter().flatten().any(is_wrong_purpose) {
        let reason = "its extended key usage must allow both serverAuth and clientAuth, because servers connect to each other";
        return Err(unusable("the certificate of this server")(reason));
    }
    Ok(())
}

/// The identity that the other side of an incoming connection has proven.
pub(crate) struct PeerCertificate {
    certificate: Option<CertificateDer<'static>>,
    /// Whether an authority above the certificate has name constraints.
    is_constrained: bool,
}

fn server_name(name: String) -> Result<ServerName<'static>, String> {
    ServerName::try_from(name).map_err(|error| error.to_string())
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
    use rustls::RootCertStore;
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
        let server = ServerConfig::builder_with_provider(crypto_provider().unwrap())
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_no_client_auth()
            .with_cert_resolver(name.clone());
        let client = ClientConfig::builder_with_provider(crypto_provider().unwrap())
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_root_certificates(RootCertStore::empty())
            .with_no_client_auth();
        let tls = Tls::new(None, TlsMaterial::new(None, client, server)).on_threads().unwrap();
        let (near, far) = tokio::io::duplex(1 << 16);
        let (_, accepted) =
            tokio::join!(tls.connect(Box::new(near), ServerId::new(1)), tls.accept(Box::new(far)));
        assert!(accepted.is_err());
        assert_eq!(name.0.lock().as_deref(), Some("quorate-tls"));
    }
}
