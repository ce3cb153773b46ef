//! TLS and SASL for the shell, from a file of zkCli's client properties.

use std::io;
use std::path::Path;
use std::sync::Arc;

use quorate::hooks::{AddressParts, Operator, Stream};
use quorate_zookeeper::DigestResponse;
use quorate_zookeeper::record::{
    Decoder, Frames, Record as _, ReplyHeader, RequestBody, RequestHeader, SaslRequest, SaslResponse,
    encode_frame,
};
use rustls::ClientConfig;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use super::bridge;
use crate::config::{ClientSettings, Secret, Store, Stores};
use crate::embedded;
use crate::error::RunError;
use crate::input::read_properties;
use crate::security::login::read_jaas;
use crate::security::stores::{Pem, read_authorities};

/// The start of an alert of TLS, and its length in bytes.
const TLS_ALERT: [u8; 2] = [21, 3];
const TLS_ALERT_LEN: usize = 7;

/// How a client protects its connections, and who it is. By default it does neither.
#[derive(Clone, Debug, Default)]
pub(crate) struct ClientSecurity {
    tls: Option<Arc<ClientConfig>>,
    login: Option<(String, Secret)>,
    embedded: Embedded,
}

/// Whether the servers are embedded in a service.
#[derive(Clone, Default)]
pub(crate) enum Embedded {
    #[default]
    No,
    /// They are if they refuse ZooKeeper's protocol, and accept quorate's own.
    Maybe,
    Yes {
        url: Option<String>,
        secret: Option<Vec<u8>>,
    },
}

/// A server has answered plain bytes with an alert.
#[derive(Debug, thiserror::Error)]
#[error("the server requires a secret or TLS; use --secret-file, or -client-configuration")]
pub(super) struct NeedsTls;

/// Hides the secret.
impl std::fmt::Debug for Embedded {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Embedded")
    }
}

impl ClientSecurity {
    pub(crate) fn of(embedded: Embedded) -> Self {
        Self { embedded, ..Self::default() }
    }

    pub(crate) fn read(file: &Path) -> Result<Self, RunError> {
        let ClientSettings { trusted, own, jaas } = ClientSettings::parse(file, &read_properties(file)?)?;
        let tls = trusted.map(|trusted| tls(&trusted, own.as_ref())).transpose()?;
        let login = jaas.map(|(file, section)| {
            let mut options = read_jaas(&file, &section, &|_| None)?.unwrap_or_default();
            let cause = format!(
                "it has no section {section:?} with a username and a password; the shell cannot use Kerberos"
            );
            options
                .remove("username")
                .zip(options.remove("password").map(Secret))
                .ok_or(RunError::Unusable { file, cause })
        });
        Ok(Self { tls, login: login.transpose()?, embedded: Embedded::No })
    }

    pub(super) async fn connect(&self, server: &str) -> io::Result<Box<dyn Stream>> {
        if let Embedded::Yes { url, secret } = &self.embedded {
            let operator =
                Operator::new(embedded::builder(url.as_deref().unwrap_or(server), secret.as_deref()));
            return bridge::open(&operator).await.map_err(io::Error::other);
        }
        let stream = TcpStream::connect(server).await?;
        stream.set_nodelay(true)?;
        let Some(tls) = &self.tls else { return Ok(Box::new(stream)) };
        let host = AddressParts::of(server).bare_host();
        let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
        Ok(Box::new(TlsConnector::from(Arc::clone(tls)).connect(name, stream).await?))
    }

    /// Returns the settings for a second attempt, after a server has closed the connection without an answer.
    pub(super) fn as_embedded(&self) -> Option<Self> {
        matches!(self.embedded, Embedded::Maybe).then(|| Self::of(Embedded::Yes { url: None, secret: None }))
    }

    /// Checks that a server with a secret or a URL can be reached. The driver would only report a lost connection.
    pub(crate) fn check(&self, servers: &[String]) -> io::Result<()> {
        let Embedded::Yes { url, secret } = &self.embedded else { return Ok(()) };
        let servers = url.clone().unwrap_or_else(|| servers.join(","));
        let operator = Operator::new(embedded::builder(&servers, secret.as_deref()));
        // The caller may be within a runtime, which it blocks.
        let check = std::thread::spawn(move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
            runtime.block_on(operator.find_server()).map(drop).map_err(io::Error::other)
        });
        check.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    }

    /// Logs in with DIGEST-MD5, if there is a user. Returns `false` if the server refuses, or does not know the password.
    pub(super) async fn log_in(&self, stream: &mut dyn Stream, frames: &mut Frames) -> io::Result<bool> {
        let Some((user, Secret(password))) = &self.login else { return Ok(true) };
        let challenge = exchange(stream, frames, &[]).await?;
        let Some(response) = DigestResponse::new(&challenge, user, password, quorate::node::entropy()?)
        else {
            return Ok(false);
        };
        Ok(response.is_confirmed_by(&exchange(stream, frames, response.token()).await?))
    }
}

fn tls(trusted: &Store, own: Option<&Stores>) -> Result<Arc<ClientConfig>, RunError> {
    let unusable = |store: &Store, cause: &dyn ToString| RunError::Unusable {
        file: store.file.clone(),
        cause: cause.to_string(),
    };
    let authorities = CertificateDer::pem_slice_iter(&read_authorities(trusted)?).flatten().collect();
    let verifier = quorate::hooks::host_verifier(authorities).map_err(|error| unusable(trusted, &error))?;
    let builder = ClientConfig::builder_with_provider(quorate::hooks::crypto_provider())
        .with_safe_default_protocol_versions();
    let builder = builder
        .map_err(|error| unusable(trusted, &error))?
        .dangerous()
        .with_custom_certificate_verifier(verifier);
    let Some(stores) = own else { return Ok(Arc::new(builder.with_no_client_auth())) };
    let pem = Pem::read(stores)?;
    let key = PrivateKeyDer::from_pem_slice(&pem.key).map_err(|error| unusable(&stores.own, &error))?;
    let own =
        quorate::hooks::own_certificate(CertificateDer::pem_slice_iter(&pem.chain).flatten().collect(), key);
    Ok(Arc::new(builder.with_client_cert_resolver(own.map_err(|error| unusable(&stores.own, &error))?)))
}

/// Sends a token, and returns the server's. That of a refusal is empty.
async fn exchange(stream: &mut dyn Stream, frames: &mut Frames, token: &[u8]) -> io::Result<bytes::Bytes> {
    let call = RequestBody::Sasl(SaslRequest { token: Some(token.to_vec().into()) });
    let mut output = bytes::BytesMut::new();
    encode_frame(&mut output, |output| {
        RequestHeader { xid: 0, op: call.op() }.encode(output);
        call.encode(output);
    });
    let mut input = Decoder::new(send_and_receive(stream, frames, &output).await?);
    let response = ReplyHeader::decode(&mut input).and_then(|_| SaslResponse::decode(&mut input));
    Ok(response.ok().and_then(|response| response.token).unwrap_or_default())
}

/// Sends `request`, and returns the next frame.
pub(super) async fn send_and_receive(
    stream: &mut dyn Stream,
    frames: &mut Frames,
    request: &[u8],
) -> io::Result<bytes::Bytes> {
    stream.write_all(request).await?;
    stream.flush().await?;
    let mut chunk = [0; 4096];
    let mut is_first = true;
    loop {
        if let Some(frame) = frames.next_frame().map_err(io::Error::other)? {
            return Ok(frame);
        }
        match stream.read(&mut chunk).await? {
            0 => return Err(io::ErrorKind::UnexpectedEof.into()),
            // No frame begins like an alert of TLS, because it would be too long.
            len if is_first && len <= TLS_ALERT_LEN && chunk.starts_with(&TLS_ALERT) => {
                return Err(io::Error::other(NeedsTls));
            }
            len => frames.push(chunk.get(..len).unwrap_or_default()),
        }
        is_first = false;
    }
}
