//! Mutual TLS for QUIC. Each server has a certificate with its own name, so none can send in the name of another.

use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use quinn::crypto::rustls::{QuicClientConfig, QuicServerConfig};
use quinn::rustls::pki_types::{CertificateDer, PrivateKeyDer};
use quinn::rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use quinn::{ClientConfig, Connection, Endpoint, ServerConfig, TransportConfig, rustls};
use quorate::ServerId;
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair};

use crate::Result;

/// The name that all servers have too.
pub const ANY_SERVER: &str = "any-server";

pub fn name_of(server: ServerId) -> String {
    format!("server-{server}")
}

/// Writes a certificate authority into `dir`, and a certificate and a key for each server.
pub fn issue(dir: &Path, servers: u64) -> Result<()> {
    let mut authority = CertificateParams::default();
    authority.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let authority = CertifiedIssuer::self_signed(authority, KeyPair::generate()?)?;
    for server in (1..=servers).map(ServerId::new) {
        let key = KeyPair::generate()?;
        let certificate =
            CertificateParams::new([name_of(server), ANY_SERVER.to_owned()])?.signed_by(&key, &authority)?;
        fs::write(dir.join(format!("{server}.der")), certificate.der())?;
        fs::write(dir.join(format!("{server}.key")), key.serialize_der())?;
    }
    Ok(fs::write(dir.join("authority.der"), authority.der())?)
}

/// Binds the endpoint of a server, with its files from `dir`.
pub fn endpoint(dir: &Path, server: ServerId, address: SocketAddr) -> Result<Endpoint> {
    let mut roots = rustls::RootCertStore::empty();
    roots.add(fs::read(dir.join("authority.der"))?.into())?;
    let chain = vec![CertificateDer::from(fs::read(dir.join(format!("{server}.der")))?)];
    let key = PrivateKeyDer::try_from(fs::read(dir.join(format!("{server}.key")))?)?;
    #[expect(deprecated, reason = "ring has no post-quantum key exchange, but quorate uses it already")]
    let ring = Arc::new(rustls::crypto::ring::default_provider());
    let verifier = WebPkiClientVerifier::builder_with_provider(roots.clone().into(), ring.clone()).build()?;
    let accepting = rustls::ServerConfig::builder_with_provider(ring.clone())
        .with_safe_default_protocol_versions()?
        .with_client_cert_verifier(verifier);
    let accepting = QuicServerConfig::try_from(accepting.with_single_cert(chain.clone(), key.clone_key())?)?;
    let connecting = rustls::ClientConfig::builder_with_provider(ring)
        .with_safe_default_protocol_versions()?
        .with_root_certificates(roots)
        .with_client_auth_cert(chain, key)?;

    // A process that is killed closes no connection. By default, its peers would notice that only after 30 seconds.
    let mut timeouts = TransportConfig::default();
    timeouts
        .keep_alive_interval(Some(Duration::from_millis(500)))
        .max_idle_timeout(Some(Duration::from_secs(3).try_into()?));
    let mut connecting = ClientConfig::new(Arc::new(QuicClientConfig::try_from(connecting)?));
    connecting.transport_config(timeouts.into());
    let mut endpoint = Endpoint::server(ServerConfig::with_crypto(Arc::new(accepting)), address)?;
    endpoint.set_default_client_config(connecting);
    Ok(endpoint)
}

/// Checks that the other end has the certificate of `server`.
pub fn verify(connection: &Connection, server: ServerId) -> Result<()> {
    let chain =
        connection.peer_identity().and_then(|identity| identity.downcast::<Vec<CertificateDer>>().ok());
    let certificate = chain.as_ref().and_then(|chain| chain.first()).ok_or("the peer has no certificate")?;
    Ok(rustls::client::verify_server_name(
        &ParsedCertificate::try_from(certificate)?,
        &name_of(server).try_into()?,
    )?)
}
