use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::{ToSocketAddrs, lookup_host};
use crate::env::fault::Traffic;
use crate::env::report::timeline::EntryKind;
use crate::world::chaos::{IoPoint, Place};
use crate::world::host::machine::Machine;
use crate::world::host::pipe::End;

/// One in this many reads returns only a part of what has arrived.
const SHORT_READS: u64 = 16;

/// A connection between two hosts, like tokio's `TcpStream`.
#[derive(Debug)]
pub struct TcpStream(Socket);

/// The reading half of a [`TcpStream`], from [`into_split`](TcpStream::into_split).
#[derive(Debug)]
pub struct OwnedReadHalf(Arc<Socket>);

/// The writing half of a [`TcpStream`], from [`into_split`](TcpStream::into_split). Dropping it ends the stream in its direction.
#[derive(Debug)]
pub struct OwnedWriteHalf(Arc<Socket>);

/// The reading half of a [`TcpStream`], from [`split`](TcpStream::split).
#[derive(Debug)]
pub struct ReadHalf<'a>(&'a Socket);

/// The writing half of a [`TcpStream`], from [`split`](TcpStream::split).
#[derive(Debug)]
pub struct WriteHalf<'a>(&'a Socket);

/// Who has opened a connection.
#[derive(Clone, Copy)]
pub(super) enum Opener {
    ThisHost,
    Peer,
}

impl TcpStream {
    /// Connects to the first address of a host that accepts. Across a partition, this waits until that has healed.
    ///
    /// # Errors
    ///
    /// Returns an error if the name is unknown, or nothing listens there.
    pub async fn connect(address: impl ToSocketAddrs) -> io::Result<Self> {
        let machine = Machine::of_caller()?;
        machine.own_io.running().await;
        let mut error = io::ErrorKind::InvalidInput.into();
        for address in lookup_host(address).await? {
            match machine.interface.open(address, Traffic::Own).await {
                Ok(end) => return Ok(Self::new(machine, end, Opener::ThisHost)),
                Err(cause) => error = cause,
            }
        }
        Err(error)
    }

    pub(super) fn new(machine: Arc<Machine>, end: End, opener: Opener) -> Self {
        let peer = end.peer_name();
        let name = match opener {
            Opener::ThisHost => format!("its connection to {peer}:{}", end.peer_address().port()),
            Opener::Peer => format!("the connection from {peer}"),
        };
        if let Opener::ThisHost = opener {
            machine
                .own_io
                .report(EntryKind::Socket, || format!("connects to {peer}:{}", end.peer_address().port()));
            machine.own_io.trace("connect", end.peer_address().port().into());
        }
        // The first messages are usually a handshake, which has its own bugs.
        let points = |place, verb| {
            ["first ", ""]
                .map(|first| IoPoint::new(place, format!("after it has {first}{verb} data on {name}")))
        };
        let state = State {
            end,
            has_no_delay: false,
            sent: Direction { bytes: 0, points: points(Place::Sent, "sent") },
            received: Direction { bytes: 0, points: points(Place::Received, "received") },
        };
        Self(Socket { machine, name, opener, state: Mutex::new(state) })
    }

    /// Splits the stream into two halves that borrow it.
    pub const fn split(&mut self) -> (ReadHalf<'_>, WriteHalf<'_>) {
        (ReadHalf(&self.0), WriteHalf(&self.0))
    }

    /// Splits the stream into two halves for different tasks.
    #[must_use]
    pub fn into_split(self) -> (OwnedReadHalf, OwnedWriteHalf) {
        let socket = Arc::new(self.0);
        (OwnedReadHalf(Arc::clone(&socket)), OwnedWriteHalf(socket))
    }

    /// Sets the option `TCP_NODELAY`. A simulated connection never delays data, so this has no effect.
    ///
    /// # Errors
    ///
    /// Never fails.
    pub fn set_nodelay(&self, has_no_delay: bool) -> io::Result<()> {
        self.0.state.lock().has_no_delay = has_no_delay;
        Ok(())
    }

    /// Returns that option.
    ///
    /// # Errors
    ///
    /// Never fails.
    pub fn nodelay(&self) -> io::Result<bool> {
        Ok(self.0.state.lock().has_no_delay)
    }
}

impl Drop for OwnedWriteHalf {
    fn drop(&mut self) {
        self.0.state.lock().end.shut_down();
    }
}

struct Socket {
    machine: Arc<Machine>,
    /// Its name in a report.
    name: String,
    opener: Opener,
    state: Mutex<State>,
}

struct State {
    end: End,
    has_no_delay: bool,
    sent: Direction,
    received: Direction,
}

struct Direction {
    bytes: usize,
    /// The point of the first data, and that of all later data.
    points: [IoPoint; 2],
}

impl Direction {
    fn count(&mut self, len: usize) -> &IoPoint {
        let [first, later] = &self.points;
        let point = if self.bytes == 0 { first } else { later };
        self.bytes += len;
        point
    }
}

impl Socket {
    fn poll_read(&self, context: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        self.machine.check_caller()?;
        let io = &self.machine.own_io;
        ready!(io.poll_running(context));
        let mut state = self.state.lock();
        let limit = |available: usize| {
            let mut rng = io.rng.lock();
            if rng.chance(1, SHORT_READS) { 1 + rng.below(available as u64) as usize } else { available }
        };
        match ready!(state.end.poll_read_part(context, buffer, limit)) {
            0 if buffer.remaining() > 0 && state.end.take_reset() => {
                return Poll::Ready(Err(io::ErrorKind::ConnectionReset.into()));
            }
            0 => {}
            len => io.pass(state.received.count(len)),
        }
        Poll::Ready(Ok(()))
    }

    fn poll_write(&self, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.machine.check_caller()?;
        let io = &self.machine.own_io;
        ready!(io.poll_running(context));
        let mut state = self.state.lock();
        if state.end.is_refused(context.waker()) {
            let kind = if state.end.take_reset() {
                io::ErrorKind::ConnectionReset
            } else {
                io::ErrorKind::BrokenPipe
            };
            return Poll::Ready(Err(kind.into()));
        }
        let len = ready!(Pin::new(&mut state.end).poll_write(context, bytes))?;
        io.pass(state.sent.count(len));
        Poll::Ready(Ok(len))
    }

    fn shut_down(&self) -> io::Result<()> {
        self.machine.check_caller()?;
        self.state.lock().end.shut_down();
        Ok(())
    }
}

impl Drop for Socket {
    fn drop(&mut self) {
        // The report already has the end of a process, and one line for both ends is enough.
        if let Opener::ThisHost = self.opener
            && self.machine.check_caller().is_ok()
        {
            let State { sent, received, .. } = self.state.get_mut();
            let text = || {
                format!(
                    "closes {}, after {} bytes sent and {} received",
                    self.name, sent.bytes, received.bytes
                )
            };
            self.machine.own_io.report(EntryKind::Socket, text);
        }
    }
}

impl fmt::Debug for Socket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let end = &self.state.lock().end;
        write!(f, "{} to {}", end.local_address(), end.peer_address())
    }
}

macro_rules! with_addresses {
    ($($half:ty),+) => {$(
        impl $half {
            /// Returns the address of this end.
            ///
            /// # Errors
            ///
            /// Never fails.
            pub fn local_addr(&self) -> io::Result<SocketAddr> {
                Ok(self.0.state.lock().end.local_address())
            }

            /// Returns the address of the other end.
            ///
            /// # Errors
            ///
            /// Never fails.
            pub fn peer_addr(&self) -> io::Result<SocketAddr> {
                Ok(self.0.state.lock().end.peer_address())
            }
        }
    )+};
}

macro_rules! readable {
    ($($half:ty),+) => {$(
        impl AsyncRead for $half {
            fn poll_read(self: Pin<&mut Self>, context: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
                self.0.poll_read(context, buffer)
            }
        }
    )+};
}

macro_rules! writable {
    ($($half:ty),+) => {$(
        impl AsyncWrite for $half {
            fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
                self.0.poll_write(context, bytes)
            }

            fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
                Poll::Ready(Ok(()))
            }

            fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
                Poll::Ready(self.0.shut_down())
            }
        }
    )+};
}

with_addresses!(TcpStream, OwnedReadHalf, OwnedWriteHalf, ReadHalf<'_>, WriteHalf<'_>);
readable!(TcpStream, OwnedReadHalf, ReadHalf<'_>);
writable!(TcpStream, OwnedWriteHalf, WriteHalf<'_>);
