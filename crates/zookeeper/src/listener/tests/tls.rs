use std::sync::Arc;

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use rustls::pki_types::ServerName;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::version::{TLS12, TLS13};
use rustls::{ClientConfig, HandshakeKind, RootCertStore, SupportedProtocolVersion};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use crate::record::{AuthPacket, Record, RequestBody, WhoAmIResponse};
use crate::{ClientTls, ClientTlsConfig, ServeOptions};
use quorate::types::Identity;

use super::ensemble::{Client, Servers, connect_request};

struct Authority(CertifiedIssuer<'static, KeyPair>);

impl Authority {
    fn new() -> Self {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        Self(CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap())
    }

    /// Returns a newly issued certificate and its private key, both in PEM format.
    fn issue(&self, names: &[(DnType, &str)], host: &str) -> (String, String) {
        let key = KeyPair::generate().unwrap();
        let mut params = CertificateParams::new(vec![host.to_owned()]).unwrap();
        params.distinguished_name = rcgen::DistinguishedName::new();
        for (kind, name) in names {
            params.distinguished_name.push(kind.clone(), *name);
        }
        (params.signed_by(&key, &self.0).unwrap().pem(), key.serialize_pem())
    }

    fn tls_config(&self, host: &str, required: bool) -> ClientTlsConfig {
        let (chain, key) = self.issue(&[(DnType::CommonName, host)], host);
        ClientTlsConfig {
            chain: chain.into(),
            key: key.into(),
            client_authorities: Some(self.0.pem().into()),
            require_client_certificate: required,
        }
    }
}

async fn dial(
    servers: &Servers,
    authority: &Authority,
    certificate: Option<&(String, String)>,
    host: &'static str,
) -> std::io::Result<Client<TlsStream<TcpStream>>> {
    dial_with(servers, client_config(authority, certificate, &[&TLS12, &TLS13]), host).await
}

async fn dial_with(
    servers: &Servers,
    config: Arc<ClientConfig>,
    host: &'static str,
) -> std::io::Result<Client<TlsStream<TcpStream>>> {
    let stream = TcpStream::connect(servers.address(0)).await?;
    let stream = TlsConnector::from(config).connect(ServerName::try_from(host).unwrap(), stream).await?;
    Ok(Client::over(stream))
}

fn client_config(
    authority: &Authority,
    certificate: Option<&(String, String)>,
    versions: &[&'static SupportedProtocolVersion],
) -> Arc<ClientConfig> {
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_slice(authority.0.pem().as_bytes()).unwrap()).unwrap();
    let builder = ClientConfig::builder_with_provider(quorate::hooks::crypto_provider())
        .with_protocol_versions(versions)
        .unwrap()
        .with_root_certificates(roots);
    Arc::new(match certificate {
        None => builder.with_no_client_auth(),
        Some((chain, key)) => builder
            .with_client_auth_cert(
                vec![CertificateDer::from_pem_slice(chain.as_bytes()).unwrap()],
                PrivateKeyDer::from_pem_slice(key.as_bytes()).unwrap(),
            )
            .unwrap(),
    })
}

#[tokio::test]
async fn client_certificate_is_an_identity_and_server_certificate_can_be_replaced() {
    let authority = Authority::new();
    let tls = Arc::new(ClientTls::new(&authority.tls_config("one.test", false)).unwrap());
    let servers =
        Servers::start(1, || ServeOptions { tls: Some(Arc::clone(&tls)), ..ServeOptions::default() }).await;
    let names = [(DnType::OrganizationName, "Example, Inc."), (DnType::CommonName, "ann")];
    let certificate = authority.issue(&names, "ann.test");

    let mut ann = dial(&servers, &authority, Some(&certificate), "one.test").await.unwrap();
    ann.connect(&connect_request()).await.unwrap();
    let (_, mut body) = ann.call(&RequestBody::WhoAmI).await;
    let identities = WhoAmIResponse::decode(&mut body).unwrap().identities;
    let subject = Identity::new("x509", "CN=ann,O=Example\\, Inc.");
    assert_eq!(identities, [Identity::new("ip", "127.0.0.1"), subject]);
    let x509 = RequestBody::Auth(AuthPacket { kind: 0, scheme: "x509".into(), auth: None });
    assert_eq!(ann.error_of(&x509).await, 0);

    tls.replace(&authority.tls_config("two.test", true)).unwrap();
    assert!(
        tls.replace(&ClientTlsConfig { key: "none".into(), ..authority.tls_config("three.test", true) })
            .is_err()
    );
    assert_eq!(ann.error_of(&RequestBody::Ping).await, 0, "existing connections are not affected");
    assert!(dial(&servers, &authority, Some(&certificate), "one.test").await.is_err());
    let mut again = dial(&servers, &authority, Some(&certificate), "two.test").await.unwrap();
    assert!(again.connect(&connect_request()).await.is_some());
    // A client without a certificate can no longer get a session. The TLS version decides whether the handshake fails or the
    // connection closes later.
    if let Ok(mut nobody) = dial(&servers, &authority, None, "two.test").await {
        assert!(nobody.connect(&connect_request()).await.is_none());
    }
}

#[tokio::test]
async fn client_of_a_removed_authority_is_disconnected() {
    let authority = Authority::new();
    let tls = Arc::new(ClientTls::new(&authority.tls_config("one.test", true)).unwrap());
    let servers =
        Servers::start(1, || ServeOptions { tls: Some(Arc::clone(&tls)), ..ServeOptions::default() }).await;
    let certificate = authority.issue(&[(DnType::CommonName, "ann")], "ann.test");
    let mut ann = dial(&servers, &authority, Some(&certificate), "one.test").await.unwrap();
    tls.replace(&Authority::new().tls_config("one.test", true)).unwrap();
    assert!(ann.connect(&connect_request()).await.is_none());
}

#[tokio::test]
async fn only_the_configured_subject_is_superuser() {
    let authority = Authority::new();
    let tls = Arc::new(ClientTls::new(&authority.tls_config("one.test", true)).unwrap());
    let servers = Servers::start(1, || ServeOptions {
        tls: Some(Arc::clone(&tls)),
        super_subject: Some("CN=root".into()),
        ..ServeOptions::default()
    })
    .await;
    for (name, is_super) in [("root", true), ("toor", false)] {
        let certificate = authority.issue(&[(DnType::CommonName, name)], "any.test");
        let mut client = dial(&servers, &authority, Some(&certificate), "one.test").await.unwrap();
        client.connect(&connect_request()).await.unwrap();
        let (_, mut body) = client.call(&RequestBody::WhoAmI).await;
        let identities = WhoAmIResponse::decode(&mut body).unwrap().identities;
        assert_eq!(identities.iter().any(Identity::is_super), is_super, "{name}");
    }
}

#[tokio::test]
async fn secure_port_gives_no_session_without_tls() {
    let authority = Authority::new();
    let tls = Arc::new(ClientTls::new(&authority.tls_config("one.test", false)).unwrap());
    let servers =
        Servers::start(1, || ServeOptions { tls: Some(Arc::clone(&tls)), ..ServeOptions::default() }).await;
    let mut plain = Client::dial(servers.address(0)).await;
    // The server sends a TLS alert or nothing, but never grants a session.
    plain.stream.write_all(&crate::record::frame_of(&connect_request())).await.unwrap();
    let mut answer = Vec::new();
    let _closed_or_reset = plain.stream.read_to_end(&mut answer).await;
    assert!(answer.len() < 20, "{answer:?}");
}

#[test]
fn required_client_certificates_need_an_authority() {
    let authority = Authority::new();
    let tls_config = ClientTlsConfig { client_authorities: None, ..authority.tls_config("one.test", true) };
    assert!(ClientTls::new(&tls_config).is_err());
    assert!(!format!("{tls_config:?}").contains("PRIVATE"));
}

#[tokio::test]
async fn certificate_without_a_subject_gives_no_identity() {
    let authority = Authority::new();
    let tls = Arc::new(ClientTls::new(&authority.tls_config("one.test", true)).unwrap());
    let servers =
        Servers::start(1, || ServeOptions { tls: Some(Arc::clone(&tls)), ..ServeOptions::default() }).await;
    let certificate = authority.issue(&[], "spiffe.test");
    let mut client = dial(&servers, &authority, Some(&certificate), "one.test").await.unwrap();
    client.connect(&connect_request()).await.unwrap();
    let (_, mut body) = client.call(&RequestBody::WhoAmI).await;
    let identities = WhoAmIResponse::decode(&mut body).unwrap().identities;
    assert_eq!(identities, [Identity::new("ip", "127.0.0.1")]);
}

#[tokio::test]
async fn tls_sessions_are_resumed_only_without_client_certificates() {
    let authority = Authority::new();
    let certificate = authority.issue(&[(DnType::CommonName, "ann")], "ann.test");
    for (authorities, kind) in [(true, HandshakeKind::Full), (false, HandshakeKind::Resumed)] {
        let mut tls_config = authority.tls_config("one.test", false);
        if !authorities {
            tls_config.client_authorities = None;
        }
        let tls = Arc::new(ClientTls::new(&tls_config).unwrap());
        let servers =
            Servers::start(1, || ServeOptions { tls: Some(Arc::clone(&tls)), ..ServeOptions::default() })
                .await;
        for version in [&TLS12, &TLS13] {
            // Use the same configuration for both connections, because it caches the TLS session for resumption.
            let config = client_config(&authority, Some(&certificate), &[version]);
            for expected in [HandshakeKind::Full, kind] {
                let mut client = dial_with(&servers, Arc::clone(&config), "one.test").await.unwrap();
                client.connect(&connect_request()).await.unwrap();
                let (_, connection) = client.stream.get_ref();
                assert_eq!(connection.handshake_kind(), Some(expected), "{version:?}, {authorities}");
            }
        }
    }
}
