use std::fmt;
use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use futures::StreamExt as _;
use parking_lot::Mutex;

use super::stream::Opener;
use super::{TcpStream, ToSocketAddrs, lookup_host};
use crate::world::host::machine::Machine;
use crate::world::host::network::Arrivals;

/// A port of a host, like tokio's `TcpListener`. Dropping it frees the port. With the feature `axum`, `axum::serve` takes it.
pub struct TcpListener {
    machine: Arc<Machine>,
    arrivals: Mutex<Arrivals>,
    /// Lets one of several tasks wait for the next connection.
    turn: futures::lock::Mutex<()>,
    address: SocketAddr,
}

impl TcpListener {
    /// Listens at an address of this host. Other hosts cannot reach a loopback address. For the port 0, a free one is assigned.
    ///
    /// # Errors
    ///
    /// Returns an error if the port is in use, or the address is not one of this host.
    pub async fn bind(address: impl ToSocketAddrs) -> io::Result<Self> {
        let machine = Machine::of_caller()?;
        let mut error = io::ErrorKind::AddrNotAvailable.into();
        for address in lookup_host(address).await? {
            match machine.interface.bind(address) {
                Ok((arrivals, address)) => {
                    return Ok(Self {
                        machine,
                        arrivals: Mutex::new(arrivals),
                        turn: Default::default(),
                        address,
                    });
                }
                Err(cause) => error = cause,
            }
        }
        Err(error)
    }

    /// Waits for the next connection, and returns it with the address of its other end. It is cancel-safe.
    ///
    /// # Errors
    ///
    /// Returns an error only outside the listener's host.
    pub async fn accept(&self) -> io::Result<(TcpStream, SocketAddr)> {
        let _turn = self.turn.lock().await;
        poll_fn(|context| self.poll_accept(context)).await
    }

    /// Polls for the next connection. Only the task that has polled last is woken.
    pub fn poll_accept(&self, context: &mut Context<'_>) -> Poll<io::Result<(TcpStream, SocketAddr)>> {
        self.machine.check_caller()?;
        ready!(self.machine.own_io.poll_running(context));
        // The stream ends only if the process has.
        let Some(end) = ready!(self.arrivals.lock().poll_next_unpin(context)) else { return Poll::Pending };
        let from = end.peer_address();
        Poll::Ready(Ok((TcpStream::new(Arc::clone(&self.machine), end, Opener::Peer), from)))
    }

    /// Returns the address to which the listener is bound.
    ///
    /// # Errors
    ///
    /// Never fails.
    pub const fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.address)
    }
}

#[cfg(feature = "axum-no-provider")]
impl axum::serve::Listener for TcpListener {
    type Io = TcpStream;
    type Addr = SocketAddr;

    #[expect(clippy::expect_used, reason = "the trait has no error, and the test must fail")]
    async fn accept(&mut self) -> (TcpStream, SocketAddr) {
        Self::accept(self).await.expect("the listener is used outside its host")
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.address)
    }
}

impl fmt::Debug for TcpListener {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "TcpListener({})", self.address)
    }
}
