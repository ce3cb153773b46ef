//! A connection between two processes. Like TCP, it keeps the order, and delivers what a partition has held up once that ends.

use std::collections::VecDeque;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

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
    has_reader: bool,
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
    incoming: Arc<Mutex<Pipe>>,
    outgoing: Arc<Mutex<Pipe>>,
}

/// Returns the ends for the two processes with these `pumps`.
pub(super) fn pair(route: Route, pumps: [Arc<Signal>; 2], rng: &mut SeededRng) -> (End, End) {
    let waiter = |pump: &Arc<Signal>| Waiter { waker: None, pump: Arc::clone(pump) };
    let mut pipe = |from, to| {
        let (pieces, reader, writer) = (VecDeque::new(), waiter(to), waiter(from));
        Arc::new(Mutex::new(Pipe {
            pieces,
            len: 0,
            is_shut_down: false,
            has_reader: true,
            reader,
            writer,
            rng: rng.fork(),
        }))
    };
    let (there, back, route) = (pipe(&pumps[0], &pumps[1]), pipe(&pumps[1], &pumps[0]), Arc::new(route));
    let near = End { route: Arc::clone(&route), incoming: Arc::clone(&back), outgoing: Arc::clone(&there) };
    (near, End { route, incoming: there, outgoing: back })
}

impl End {
    fn send(&self, pipe: &mut Pipe, piece: Bytes) {
        let sent = self.route.executor.now() + self.route.latency.draw(&mut pipe.rng);
        let arrival = pipe.pieces.back().map_or(sent, |(before, _)| sent.max(*before));
        pipe.len += piece.len();
        pipe.pieces.push_back((arrival, piece));
        let outgoing = Arc::clone(&self.outgoing);
        self.route.executor.at(arrival, move || outgoing.lock().reader.wake());
    }

    fn shut_down(&self) {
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
        let (pipe, now) = (&mut *self.incoming.lock(), self.route.executor.now());
        let arrived = pipe
            .pieces
            .front_mut()
            .filter(|(arrival, _)| *arrival <= now && self.route.is_open(context.waker()));
        let Some((_, piece)) = arrived else {
            pipe.reader.waker = Some(context.waker().clone());
            return Poll::Pending;
        };
        let len = piece.len().min(buffer.remaining());
        buffer.put_slice(&piece.split_to(len));
        if len > 0 && !piece.has_remaining() {
            pipe.pieces.pop_front();
        }
        pipe.len -= len;
        pipe.writer.wake();
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for End {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let mut pipe = self.outgoing.lock();
        let len = bytes.len().min(WINDOW - pipe.len);
        // Until the window is full, the writer does not notice that the other end is closed.
        if pipe.is_shut_down || len == 0 && !pipe.has_reader && self.route.is_open(context.waker()) {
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
        self.shut_down();
        self.outgoing.lock().writer.waker = None;
        let mut incoming = self.incoming.lock();
        (incoming.has_reader, incoming.reader.waker) = (false, None);
        incoming.writer.wake();
    }
}
