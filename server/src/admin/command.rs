use std::error::Error;
use std::io::{self, BufRead as _, BufReader, Read, Write as _};
use std::net::{IpAddr, TcpStream};
use std::time::Duration;

use super::Key;
use crate::config::{HostPort, ServerSettings};

/// The read timeout for the admin server's response.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(60);
/// The maximum length in bytes of a response's headers, and of a body that is read as text.
const MAX_TEXT: u64 = 64 << 10;

/// Sends a request from a `quorate` subcommand to the admin server that `settings` describe. `request` is a method and a path.
/// Returns the status code and the body of the response.
pub(crate) fn ask(
    settings: &ServerSettings,
    request: &str,
    body: &[u8],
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
    exchange(address, request, &key, body).map_err(|error| {
        format!("the admin server at {address} does not answer: {error}; is the server running?").into()
    })
}

/// Reads the rest of a response as text.
pub(crate) fn text(body: impl Read) -> io::Result<String> {
    let mut text = String::new();
    body.take(MAX_TEXT).read_to_string(&mut text)?;
    Ok(text.trim_end().to_owned())
}

fn exchange(
    address: &HostPort,
    request: &str,
    key: &Key,
    body: &[u8],
) -> io::Result<(u16, impl Read + use<>)> {
    // If the server listens at the wildcard address, connect over loopback.
    let host = match address.host.parse::<IpAddr>() {
        Ok(IpAddr::V4(ip)) if ip.is_unspecified() => "127.0.0.1",
        Ok(IpAddr::V6(ip)) if ip.is_unspecified() => "::1",
        _ => &address.host,
    };
    let mut stream = TcpStream::connect((host, address.port))?;
    stream.set_read_timeout(Some(ANSWER_TIMEOUT))?;
    // HTTP/1.0 rules out chunked transfer encoding, which this client cannot decode.
    write!(
        stream,
        "{request} HTTP/1.0\r\nHost: localhost\r\nAuthorization: {}\r\nContent-Type: application/json\r\nContent-Length: {}\r\n\r\n",
        key.authorization(),
        body.len()
    )?;
    stream.write_all(body)?;
    let mut response = BufReader::new(stream);
    let mut lines = response.by_ref().take(MAX_TEXT).lines();
    let status = lines.next().transpose()?.unwrap_or_default();
    while lines.next().transpose()?.is_some_and(|line| !line.is_empty()) {}
    match status.split(' ').nth(1).and_then(|code| code.parse().ok()) {
        Some(code) => Ok((code, response)),
        None => Err(io::Error::other("the response is not HTTP")),
    }
}
