//! A connection between two processes. Like TCP, it keeps the order, and delivers what a partition has held up once that ends.

use std::collections::VecDeque;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::{Buf as _, Bytes};
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use quorate::types::{SeededRng, Time};

use super::network::Route;
use super::runtime::Signal;

/// How many bytes may be written and not yet read.
const WINDOW: usize = 256 << 10;

/// One direction.
struct Pipe {
    /// Each piece with the time of its arrival. An empty piece is the end of the stream.
    pieces: VecDeque<(Time, Bytes)>,
    len: usize,
    is_shut_down: bool,
    /// Whether the stream ends with an error, because the writer was dropped with data that it had not read.
    is_reset: bool,
    has_reader: bool,
    /// When the writer can learn that the reader is gone.
    refused_from: Option<Time>,
    /// When the link has sent all pieces, if its bandwidth is limited.
    busy_until: Time,
    reader: Waiter,
    writer: Waiter,
    rng: SeededRng,
}

/// The task at one end of a pipe.
struct Waiter {
    waker: Option<Waker>,
    pump: Arc<Signal>,
}

impl Waiter {
    fn wake(&mut self) {
        if let Some(waker) = self.waker.take() {
            waker.wake();
            self.pump.set();
        }
    }
}

pub(super) struct End {
    route: Arc<Route>,
    /// Its index in the route.
    index: usize,
    incoming: Arc<Mutex<Pipe>>,
    outgoing: Arc<Mutex<Pipe>>,
}

/// Returns the ends for the two processes with these `pumps`.
pub(super) fn pair(route: Route, pumps: [Arc<Signal>; 2], rng: &mut SeededRng) -> (End, End) {
    let waiter = |pump: &Arc<Signal>| Waiter { waker: None, pump: Arc::clone(pump) };
    let mut pipe = |from, to| {
        let pieces = VecDeque::new();
        let reader = waiter(to);
        let writer = waiter(from);
        Arc::new(Mutex::new(Pipe {
            pieces,
            len: 0,
            is_shut_down: false,
            is_reset: false,
            has_reader: true,
            refused_from: None,
            busy_until: Time::ZERO,
            reader,
            writer,
            rng: rng.fork(),
        }))
    };
    let there = pipe(&pumps[0], &pumps[1]);
    let back = pipe(&pumps[1], &pumps[0]);
    let route = Arc::new(route);
    let near = End {
        route: Arc::clone(&route),
        index: 0,
        incoming: Arc::clone(&back),
        outgoing: Arc::clone(&there),
    };
    (near, End { route, index: 1, incoming: there, outgoing: back })
}

impl End {
    pub(super) fn local_address(&self) -> SocketAddr {
        let [first, second] = self.route.addresses;
        if self.index == 0 { first } else { second }
    }

    pub(super) fn peer_address(&self) -> SocketAddr {
        let [first, second] = self.route.addresses;
        if self.index == 0 { second } else { first }
    }

    pub(super) fn peer_name(&self) -> String {
        self.route.name_of(1 - self.index)
    }

    /// Returns whether the other end has refused data. By itself, a write fails only once the window is full.
    pub(super) fn is_refused(&self, waker: &Waker) -> bool {
        let is_due = self.outgoing.lock().refused_from.is_some_and(|from| from <= self.route.executor.now());
        is_due && self.hears_peer(waker)
    }

    /// Returns, once, whether the end of the stream is an error.
    pub(super) fn take_reset(&self) -> bool {
        std::mem::take(&mut self.incoming.lock().is_reset)
    }

    /// Reads as many of the available bytes as `limit` returns, and returns that number.
    pub(super) fn poll_read_part(
        &self,
        context: &Context<'_>,
        buffer: &mut ReadBuf<'_>,
        limit: impl FnOnce(usize) -> usize,
    ) -> Poll<usize> {
        let pipe = &mut *self.incoming.lock();
        let now = self.route.executor.now();
        let arrived = pipe
            .pieces
            .front_mut()
            .filter(|(arrival, _)| *arrival <= now && self.hears_peer(context.waker()));
        let Some((_, piece)) = arrived else {
            pipe.reader.waker = Some(context.waker().clone());
            return Poll::Pending;
        };
        let len = match piece.len().min(buffer.remaining()) {
            0 => 0,
            available => limit(available),
        };
        buffer.put_slice(&piece.split_to(len));
        if len > 0 && !piece.has_remaining() {
            pipe.pieces.pop_front();
        }
        pipe.len -= len;
        pipe.writer.wake();
        Poll::Ready(len)
    }

    fn hears_peer(&self, waker: &Waker) -> bool {
        self.route.carries_from(1 - self.index, waker)
    }

    fn send(&self, pipe: &mut Pipe, piece: Bytes) {
        let links = &self.route.links;
        let transfer = (piece.len() as u64 * 1_000).checked_div(links.bytes_per_milli).unwrap_or(0);
        pipe.busy_until = pipe.busy_until.max(self.route.executor.now()) + Duration::from_micros(transfer);
        let sent = pipe.busy_until + links.latency.draw(&mut pipe.rng);
        if !pipe.has_reader {
            pipe.refused_from.get_or_insert(sent + links.latency.min);
        }
        let arrival = pipe.pieces.back().map_or(sent, |(before, _)| sent.max(*before));
        pipe.len += piece.len();
        pipe.pieces.push_back((arrival, piece));
        let outgoing = Arc::clone(&self.outgoing);
        self.route.executor.at(arrival, move || outgoing.lock().reader.wake());
    }

    pub(super) fn shut_down(&self) {
        let mut pipe = self.outgoing.lock();
        if !std::mem::replace(&mut pipe.is_shut_down, true) {
            self.send(&mut pipe, Bytes::new());
        }
    }
}

impl AsyncRead for End {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.poll_read_part(context, buffer, |available| available).map(|_| Ok(()))
    }
}

impl AsyncWrite for End {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let mut pipe = self.outgoing.lock();
        let len = bytes.len().min(WINDOW - pipe.len);
        // Until the window is full, the writer does not notice that the other end is closed.
        if pipe.is_shut_down || len == 0 && !pipe.has_reader && self.hears_peer(context.waker()) {
            return Poll::Ready(Err(io::ErrorKind::BrokenPipe.into()));
        }
        match bytes.get(..len) {
            Some(piece) if len > 0 => self.send(&mut pipe, Bytes::copy_from_slice(piece)),
            _ if bytes.is_empty() => {}
            _ => {
                pipe.writer.waker = Some(context.waker().clone());
                return Poll::Pending;
            }
        }
        Poll::Ready(Ok(len))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.shut_down();
        Poll::Ready(Ok(()))
    }
}

impl Drop for End {
    fn drop(&mut self) {
        let has_unread = self.incoming.lock().len > 0;
        let mut outgoing = self.outgoing.lock();
        outgoing.is_reset = has_unread && !outgoing.is_shut_down;
        outgoing.writer.waker = None;
        drop(outgoing);
        self.shut_down();
        let mut incoming = self.incoming.lock();
        incoming.has_reader = false;
        incoming.refused_from = has_unread.then(|| self.route.executor.now() + self.route.links.latency.min);
        incoming.reader.waker = None;
        incoming.writer.wake();
    }
}
