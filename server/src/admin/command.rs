use std::error::Error;
use std::io::{self, Read};
use std::net::IpAddr;
use std::time::Duration;

use axum::body::Body;
use axum::http::{Method, Request, header};
use futures::TryStreamExt as _;
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;
use tokio::runtime::Handle;
use tokio_io_timeout::TimeoutStream;
use tokio_util::io::{StreamReader, SyncIoBridge};

use super::Key;
use crate::config::{HostPort, ServerSettings};

/// The read timeout for the admin server's response.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(60);
/// The maximum length in bytes of a body that is read as text.
const MAX_TEXT: u64 = 64 << 10;

/// Sends a request from a `quorate` subcommand to the admin server that `settings` describe. A request with a `body` is a POST.
/// Returns the status code and the body of the response. Both block, so call this on a thread that may.
pub(crate) fn ask(
    settings: &ServerSettings,
    path: &str,
    body: Option<&[u8]>,
) -> Result<(u16, impl Read + use<>), Box<dyn Error>> {
    let address = settings
        .admin
        .address
        .as_ref()
        .ok_or(
            "this command needs the admin server, but the admin server is off; remove admin.enableServer=false and restart the \
             server")?;
    let key = Key::read(&settings.data_dir).map_err(|error| {
        format!(
            "the key in {} cannot be read: {error}; is the server running, and are you the user who runs it?",
            settings.data_dir.display()
        )
    })?;
    let request = Request::builder()
        .method(if body.is_some() { Method::POST } else { Method::GET })
        .uri(path)
        .header(header::HOST, "localhost")
        .header(header::AUTHORIZATION, key.authorization())
        .header(header::CONTENT_TYPE, "application/json")
        .body(body.unwrap_or_default().to_vec().into())?;
    Handle::current().block_on(exchange(address, request)).map_err(|error| {
        format!("the admin server at {address} does not answer: {error}; is the server running?").into()
    })
}

/// Reads the rest of a response as text.
pub(crate) fn text(body: impl Read) -> io::Result<String> {
    let mut text = String::new();
    body.take(MAX_TEXT).read_to_string(&mut text)?;
    Ok(text.trim_end().to_owned())
}

async fn exchange(
    address: &HostPort,
    request: Request<Body>,
) -> Result<(u16, impl Read + use<>), Box<dyn Error>> {
    // If the server listens at the wildcard address, connect over loopback.
    let host = match address.host.parse::<IpAddr>() {
        Ok(IpAddr::V4(ip)) if ip.is_unspecified() => "127.0.0.1",
        Ok(IpAddr::V6(ip)) if ip.is_unspecified() => "::1",
        _ => &address.host,
    };
    let mut stream = TimeoutStream::new(TcpStream::connect((host, address.port)).await?);
    stream.set_read_timeout(Some(ANSWER_TIMEOUT));
    let (mut sender, connection) = http1::handshake(TokioIo::new(Box::pin(stream))).await?;
    tokio::spawn(connection);
    let (head, body) = sender.send_request(request).await?.into_parts();
    let chunks = Body::new(body).into_data_stream().map_err(io::Error::other);
    Ok((head.status.as_u16(), SyncIoBridge::new(StreamReader::new(chunks))))
}
