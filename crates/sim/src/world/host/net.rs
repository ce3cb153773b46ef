//! Connections for the service's own protocols, on a [host](crate::World::host). Requires the feature `tokio`.
//!
//! They have the world's names, latency, partitions and kills, like the connections between servers. A connection is a
//! [`DuplexStream`], which hyper and tonic take as it is. With the feature `axum`, `axum::serve` takes a [`Listener`].

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures::StreamExt as _;
use quorate::hooks::{Incoming, Platform, Stream, connect_in_turn, simulated_platform};
use tokio::io::{DuplexStream, copy_bidirectional, duplex};

/// How many bytes a connection buffers on its host, in each direction.
const BUFFER_LEN: usize = 64 << 10;

/// A port of a host: the stream of the connections that others open. Dropping it frees the port.
pub struct Listener {
    incoming: Incoming,
    address: SocketAddr,
}

/// Listens at a port of the current host.
///
/// # Errors
///
/// Returns an error if the port is in use, or the caller does not run on a host.
pub fn listen(port: u16) -> io::Result<Listener> {
    let address = (Ipv4Addr::UNSPECIFIED, port).into();
    let incoming =
        host()?.listen(address).map_err(|error| io::Error::new(io::ErrorKind::AddrInUse, error))?;
    Ok(Listener { incoming, address })
}

/// Connects to `name:port` or `ip:port`. Across a partition, this waits until that has healed.
///
/// # Errors
///
/// Returns an error if the name is unknown, nothing listens there, or the caller does not run on a host.
pub async fn connect(address: impl AsRef<str>) -> io::Result<DuplexStream> {
    connect_in_turn(&*host()?.network(), address.as_ref(), 0).await.map(relay)
}

fn host() -> io::Result<Arc<dyn Platform>> {
    simulated_platform().ok_or_else(|| io::Error::other("only code on a host of a world has this network"))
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
