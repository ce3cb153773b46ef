//! TLS and SASL for the shell, from a file of zkCli's client properties.

use std::io;
use std::path::Path;
use std::sync::Arc;

use quorate::hooks::Stream;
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

use crate::config::{ClientSettings, Secret, Store, Stores};
use crate::run::{RunError, read_properties};
use crate::security::login::read_jaas;
use crate::security::stores::{Pem, read_authorities};

/// How a client protects its connections, and who it is. By default it does neither.
#[derive(Clone, Debug, Default)]
pub(crate) struct ClientSecurity {
    tls: Option<Arc<ClientConfig>>,
    login: Option<(String, Secret)>,
}

impl ClientSecurity {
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
        Ok(Self { tls, login: login.transpose()? })
    }

    pub(super) async fn connect(&self, server: &str) -> io::Result<Box<dyn Stream>> {
        let stream = TcpStream::connect(server).await?;
        stream.set_nodelay(true)?;
        let Some(tls) = &self.tls else { return Ok(Box::new(stream)) };
        let host = server.rsplit_once(':').map_or(server, |(host, _)| host).trim_matches(['[', ']']);
        let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
        Ok(Box::new(TlsConnector::from(Arc::clone(tls)).connect(name, stream).await?))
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
    let (call, mut output) =
        (RequestBody::Sasl(SaslRequest { token: Some(token.to_vec().into()) }), bytes::BytesMut::new());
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
    loop {
        if let Some(frame) = frames.next_frame().map_err(io::Error::other)? {
            return Ok(frame);
        }
        match stream.read(&mut chunk).await? {
            0 => return Err(io::ErrorKind::UnexpectedEof.into()),
            len => frames.push(chunk.get(..len).unwrap_or_default()),
        }
    }
}
