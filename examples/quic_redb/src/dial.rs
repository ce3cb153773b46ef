//! Connects to a name, which may have addresses of both families, and outdated ones.

use std::io;
use std::net::SocketAddr;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use quinn::{Connection, Endpoint};

/// Tries all addresses at once, because UDP does not report that nothing listens. Returns the first connection to a server whose
/// certificate has `name`, or else the last error.
pub async fn connect_to_any(
    endpoint: &Endpoint,
    addresses: impl IntoIterator<Item = SocketAddr>,
    name: &str,
) -> io::Result<Connection> {
    let connect =
        |address| async move { Ok(endpoint.connect(address, name).map_err(io::Error::other)?.await?) };
    let mut attempts: FuturesUnordered<_> = addresses.into_iter().map(connect).collect();
    let mut error = io::Error::other("the name has no address");
    while let Some(attempt) = attempts.next().await {
        match attempt {
            Ok(connection) => return Ok(connection),
            Err(cause) => error = cause,
        }
    }
    Err(error)
}
