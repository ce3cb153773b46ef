//! Where byte streams come from: TCP, the host's own connections, or the simulator.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use async_trait::async_trait;
use futures::StreamExt as _;
use futures::stream::{BoxStream, poll_fn};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::runtime::Handle;

use super::TransportError;
use super::frames::Stream;
use super::name_service::look_up;
use crate::types::address::AddressParts;

/// How many connections may wait to be accepted.
const BACKLOG: u32 = 1024;

/// Opens byte streams.
#[async_trait]
pub trait StreamNetwork: Send + Sync {
    /// Returns the addresses at which to look for the one server that `address` names.
    async fn resolve(&self, address: &str) -> io::Result<Vec<String>>;

    /// Returns the addresses of all the servers that `address` names.
    async fn resolve_each(&self, address: &str) -> io::Result<Vec<String>> {
        self.resolve(address).await
    }

    /// Opens a stream to a resolved address. It looks up no name, so the timeout for a connection does not include a lookup.
    async fn connect(&self, resolved: &str) -> io::Result<Box<dyn Stream>>;
}

/// Connects to the first address of a name that accepts. Each `turn` begins at the next one, because the last one may lead to a
/// server that accepts connections and does not serve.
///
/// # Errors
///
/// Returns the error of the last address.
pub async fn connect_in_turn(
    network: &dyn StreamNetwork,
    name: &str,
    turn: usize,
) -> io::Result<Box<dyn Stream>> {
    connect_to_one(network, network.resolve(name).await?, turn).await
}

/// Like [`connect_in_turn`], for addresses that are resolved already.
pub(crate) async fn connect_to_one(
    network: &dyn StreamNetwork,
    mut addresses: Vec<String>,
    turn: usize,
) -> io::Result<Box<dyn Stream>> {
    addresses.sort_unstable();
    let first = turn.checked_rem(addresses.len()).unwrap_or(0);
    addresses.rotate_left(first);
    connect_to_first(network, addresses).await
}

/// Connects to the first of these resolved addresses that accepts.
pub(crate) async fn connect_to_first(
    network: &dyn StreamNetwork,
    addresses: Vec<String>,
) -> io::Result<Box<dyn Stream>> {
    let mut error = io::Error::new(io::ErrorKind::NotFound, "the name has no address");
    for address in addresses {
        match network.connect(&address).await {
            Ok(stream) => return Ok(stream),
            Err(cause) => error = cause,
        }
    }
    Err(error)
}

/// The streams that others open, each with the address that it comes from.
pub type Incoming = BoxStream<'static, io::Result<(Box<dyn Stream>, String)>>;

/// TCP, and the name service of the operating system.
pub(crate) struct TcpNetwork;

#[async_trait]
impl StreamNetwork for TcpNetwork {
    async fn resolve(&self, address: &str) -> io::Result<Vec<String>> {
        Ok(look_up(address).await?.iter().map(SocketAddr::to_string).collect())
    }

    async fn connect(&self, resolved: &str) -> io::Result<Box<dyn Stream>> {
        let stream = TcpStream::connect(resolved).await?;
        stream.set_nodelay(true)?;
        Ok(Box::new(stream))
    }
}

/// Binds a TCP port.
pub(crate) fn listen(address: SocketAddr) -> Result<TcpListener, TransportError> {
    let listen = || {
        let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
        // `SO_REUSEADDR` lets a restarted server bind its port while old connections are in `TIME_WAIT`. On Windows
        // the option has another meaning, and is not needed.
        #[cfg(not(windows))]
        socket.set_reuseaddr(true)?;
        socket.bind(address)?;
        socket.listen(BACKLOG)
    };
    with_runtime(listen)?.map_err(|source| TransportError::Listen { address, source })
}

/// Returns the connections of a listener.
pub(crate) fn incoming(listener: TcpListener) -> Incoming {
    let accepted = |(stream, address): (TcpStream, SocketAddr)| {
        // Nagle's algorithm would delay small frames. This fails only for a broken connection, which its first read reports.
        drop(stream.set_nodelay(true));
        (Box::new(stream) as Box<dyn Stream>, address.to_string())
    };
    poll_fn(move |context| listener.poll_accept(context).map_ok(accepted).map(Some)).boxed()
}

/// Returns where a server listens that others reach at `address`, or `None` if that is not of the form `host:port`.
///
/// For a host name, that is every IPv4 address of the machine: the name may not resolve yet, or to another address later.
pub(crate) fn listen_address(address: &str) -> Option<SocketAddr> {
    if let Ok(listen) = address.parse() {
        return Some(listen);
    }
    let parts @ AddressParts { host, .. } = AddressParts::of(address);
    // A malformed IP address must not pass as a host name.
    let is_name = !host.is_empty() && !host.contains([':', '[', ']']);
    if !is_name {
        return None;
    }
    let port = parts.port_number()?;
    let ip = if host == "localhost" { Ipv4Addr::LOCALHOST } else { Ipv4Addr::UNSPECIFIED };
    Some((ip, port).into())
}

/// Checks that the caller is within a tokio runtime that has time enabled.
pub(crate) fn check_runtime() -> Result<(), TransportError> {
    with_runtime(|| drop(tokio::time::sleep(Duration::ZERO)))
}

/// Calls `act`, which needs the runtime's I/O or timers. Tokio panics if they are disabled and offers no way to check
/// first, so this catches the panic.
pub(crate) fn with_runtime<T>(act: impl FnOnce() -> T) -> Result<T, TransportError> {
    Handle::try_current().map_err(|_| TransportError::NoRuntime)?;
    catch_unwind(AssertUnwindSafe(act)).map_err(|_| TransportError::NoRuntime)
}
