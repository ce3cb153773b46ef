//! Connections as [`DuplexStream`]s, for code that is generic over its streams.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::pin::Pin;
use std::task::{Context, Poll};

use futures::StreamExt as _;
use quorate::hooks::{Incoming, Platform as _, Stream, connect_in_turn};
use tokio::io::{DuplexStream, copy_bidirectional, duplex};

use crate::world::host::machine::Machine;

/// How many bytes a connection buffers on its host, in each direction.
const BUFFER_LEN: usize = 64 << 10;

/// A port of a host: the stream of the connections that others open. Dropping it frees the port.
pub struct Listener {
    incoming: Incoming,
    address: SocketAddr,
}

/// Listens at a port of the current host, for code that takes any stream. `explore` aims no faults at these connections; it does at those
/// of a [`TcpListener`](super::TcpListener).
///
/// # Errors
///
/// Returns an error if the port is in use, or the caller does not run on a host.
pub fn listen(port: u16) -> io::Result<Listener> {
    let address = (Ipv4Addr::UNSPECIFIED, port).into();
    let incoming = Machine::of_caller()?
        .listen(address)
        .map_err(|error| io::Error::new(io::ErrorKind::AddrInUse, error))?;
    Ok(Listener { incoming, address })
}

/// Connects to `name:port` or `ip:port`, for code that takes any stream. Across a partition, this waits until that has healed.
/// `explore` aims no faults at this connection; it does at a [`TcpStream`](super::TcpStream).
///
/// # Errors
///
/// Returns an error if the name is unknown, nothing listens there, or the caller does not run on a host.
pub async fn connect(address: impl AsRef<str>) -> io::Result<DuplexStream> {
    connect_in_turn(&*Machine::of_caller()?.network(), address.as_ref(), 0).await.map(relay)
}

/// Returns a stream that a task of this host connects to `far`. A broken connection ends it.
fn relay(mut far: Box<dyn Stream>) -> DuplexStream {
    let (own, mut near) = duplex(BUFFER_LEN);
    tokio::spawn(async move { copy_bidirectional(&mut near, &mut far).await });
    own
}

impl futures::Stream for Listener {
    type Item = io::Result<DuplexStream>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.incoming.poll_next_unpin(context).map_ok(|(stream, _)| relay(stream))
    }
}

#[cfg(feature = "axum-no-provider")]
impl axum::serve::Listener for Listener {
    type Io = DuplexStream;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (DuplexStream, SocketAddr) {
        match self.incoming.next().await {
            Some(Ok((stream, from))) => (relay(stream), from.parse().unwrap_or(self.address)),
            // The process has ended.
            _ => std::future::pending().await,
        }
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.address)
    }
}

impl std::fmt::Debug for Listener {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Listener({})", self.address)
    }
}
