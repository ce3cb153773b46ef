use std::future::Future;
use std::io;
use std::mem::MaybeUninit;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Buf as _;
use futures::future::BoxFuture;
use futures::{FutureExt as _, StreamExt as _};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Instant, Sleep};

use crate::{ClientConnection, ConnectionEvent};
use quorate::node::{Deliveries, Requests, entropy};
use quorate::peer::{Request, SessionRequest};
use quorate::types::{Identity, Now};

use super::Server;
use super::long_requests::MANY_STRINGS;
use super::registry::Registration;

/// How many bytes are read at once. They are read onto the stack, so that an idle connection holds no buffer.
const READ_LEN: usize = 16 << 10;

/// The length of unsent output, in bytes, at which the task stops receiving deliveries from the node. If too many
/// deliveries wait, the node disconnects the client.
const FULL_OUTPUT: usize = 1 << 20;

/// A request of at least this many bytes counts as long. Long requests can be costly to decode, so they are
/// rate-limited. While at least this many unprocessed bytes are buffered, the task reads more only when `LongRequests`
/// allows it. A client is exempt if its previous long request was cheap to decode.
const LONG_REQUEST: usize = 64 << 10;

/// How many rounds (calls of `run_round`) one poll may run before the task yields.
const ROUNDS_PER_POLL: usize = 32;

/// How many bytes of deliveries one round may encode before it writes to the socket. One transaction may cause
/// megabytes of events.
const BYTES_PER_ROUND: usize = 32 << 10;

/// How many bytes one poll may read, encode and write before the task yields. A reply with many children can be
/// megabytes long.
const BYTES_PER_POLL: usize = 256 << 10;

/// How many bytes a closing connection reads and discards while the client still sends. Closing a socket with unread
/// input causes a TCP reset, which can destroy the last replies before the client receives them.
const MAX_DISCARDED: usize = 64 << 10;

/// The connection of one client, as a future. It moves bytes between the socket and the [`ClientConnection`]. It also
/// moves requests and deliveries between the `ClientConnection` and the node.
pub(super) struct ConnectionTask<S> {
    server: Arc<Server>,
    stopping: Arc<AtomicBool>,
    registration: Registration,
    stream: S,
    connection: ClientConnection,
    node: Option<(Requests, Deliveries)>,
    /// A request that the node has no capacity for yet, with its tag.
    delayed: Option<(u64, Request)>,
    /// The pending response to a four-letter word.
    text: Option<BoxFuture<'static, String>>,
    /// Ends the connection if the client does not get a session in time, or if closing takes too long.
    deadline: Option<Pin<Box<Sleep>>>,
    /// Ends the connection if the output is full and the client reads nothing. Without this timer, the connection would
    /// stay open even after its session has ended: the node reports the end of the session in a delivery, and the task
    /// receives no deliveries while the output is full.
    stalled: Option<Pin<Box<Sleep>>>,
    /// Whether the client's last long request was costly to decode, because it had many strings. Initially `true`, so
    /// that the first long request is rate-limited.
    has_costly_requests: bool,
    /// The timer for the pause that follows a costly request of any client; see `LongRequests`.
    pause: Option<Pin<Box<Sleep>>>,
    /// How many bytes the current poll has read, encoded and written.
    transferred: usize,
    /// With TLS, the unsent rest of the current frame, in bytes. Each frame is written by itself, so that it ends a TLS record.
    /// kazoo reads one frame, and then waits for the socket, even if it has already decrypted the next.
    frame_left: Option<usize>,
    needs_flush: bool,
    has_begun_closing: bool,
    is_shut_down: bool,
    /// How many bytes were read and discarded since the socket was shut down.
    discarded: usize,
}

impl<S: AsyncRead + AsyncWrite + Unpin> ConnectionTask<S> {
    pub(super) fn new(
        server: Arc<Server>,
        stopping: Arc<AtomicBool>,
        registration: Registration,
        stream: S,
        identities: Vec<Identity>,
        session_deadline: Instant,
    ) -> io::Result<Self> {
        let mut connection = ClientConnection::new(Arc::clone(&server.options.connection), identities);
        let now = Now { time: server.options.registry.now(), ..server.node.clock().now() };
        connection.set_access(Arc::clone(&server.access), entropy()?, now);
        let deadline = Some(Box::pin(tokio::time::sleep_until(session_deadline)));
        Ok(Self {
            frame_left: registration.is_secure().then_some(0),
            server,
            stopping,
            registration,
            stream,
            connection,
            node: None,
            delayed: None,
            text: None,
            deadline,
            stalled: None,
            has_costly_requests: true,
            pause: None,
            transferred: 0,
            needs_flush: false,
            has_begun_closing: false,
            is_shut_down: false,
            discarded: 0,
        })
    }

    /// Makes one pass over the socket, the deliveries and the events. Returns whether anything was ready. An error ends the
    /// connection at once.
    fn run_round(&mut self, context: &mut Context<'_>) -> io::Result<bool> {
        let mut any = self.read(context)?;
        any |= self.handle_text(context);
        any |= self.handle_deliveries(context);
        any |= self.handle_events(context);
        any |= self.write(context)?;
        Ok(any)
    }

    fn read(&mut self, context: &mut Context<'_>) -> io::Result<bool> {
        // If the outstanding requests of all connections add up to `ServeOptions::outstanding_len` bytes, read only
        // from clients that have no outstanding request. No waker is needed: the next reply wakes the task, which then
        // checks the limit again.
        let must_wait = self.connection.outstanding() > 0
            && self.server.options.registry.outstanding_len() >= self.server.options.outstanding_len;
        if !self.connection.wants_bytes() || self.delayed.is_some() || must_wait {
            return Ok(false);
        }
        let is_long = self.connection.unprocessed_len() >= LONG_REQUEST;
        if is_long && self.has_costly_requests && self.poll_pause(context).is_pending() {
            return Ok(false);
        }
        let mut space = [MaybeUninit::uninit(); READ_LEN];
        let mut buffer = ReadBuf::uninit(&mut space);
        match Pin::new(&mut self.stream).poll_read(context, &mut buffer) {
            Poll::Pending => Ok(false),
            Poll::Ready(Err(error)) => Err(error),
            Poll::Ready(Ok(())) if buffer.filled().is_empty() => Err(io::ErrorKind::UnexpectedEof.into()),
            Poll::Ready(Ok(())) => {
                let now = self.server.options.registry.now();
                self.transferred += buffer.filled().len();
                self.connection.handle_bytes(now, buffer.filled());
                let strings = self.connection.take_decoded_strings();
                if is_long && strings > 0 {
                    self.has_costly_requests = strings >= MANY_STRINGS;
                }
                if strings >= MANY_STRINGS {
                    let registry = &self.server.options.registry;
                    registry.long_requests.record(now, registry.now());
                }
                Ok(true)
            }
        }
    }

    /// Completes when the rate limit in `LongRequests` allows the next long request to be decoded.
    fn poll_pause(&mut self, context: &mut Context<'_>) -> Poll<()> {
        loop {
            if let Some(pause) = &mut self.pause {
                ready!(pause.poll_unpin(context));
                self.pause = None;
            }
            let registry = &self.server.options.registry;
            let Some(pause) = registry.long_requests.pause(registry.now()) else { return Poll::Ready(()) };
            self.pause = Some(Box::pin(tokio::time::sleep(pause)));
        }
    }

    fn handle_text(&mut self, context: &mut Context<'_>) -> bool {
        let Some(text) = &mut self.text else { return false };
        let Poll::Ready(text) = text.poll_unpin(context) else { return false };
        self.text = None;
        self.connection.handle_text(&text);
        true
    }

    fn handle_deliveries(&mut self, context: &mut Context<'_>) -> bool {
        let mut any = false;
        let now = self.server.options.registry.now();
        let before = self.connection.unsent_len();
        while self.connection.unsent_len() < FULL_OUTPUT.min(before + BYTES_PER_ROUND)
            && let Some((_, deliveries)) = &mut self.node
            && let Poll::Ready(delivery) = deliveries.poll_next_unpin(context)
        {
            any = true;
            match delivery {
                Some(delivery) => self.connection.handle_delivery(now, delivery),
                None => self.node = None,
            }
        }
        self.transferred += (self.connection.unsent_len() - before).min(BYTES_PER_ROUND);
        any
    }

    fn handle_events(&mut self, context: &mut Context<'_>) -> bool {
        let mut any = false;
        loop {
            if let Some((tag, request)) = self.delayed.take() {
                let Some((requests, _)) = &mut self.node else { return any };
                if request == Request::Heartbeat && requests.send_heartbeat(tag) {
                    any = true;
                    continue;
                }
                match requests.poll_ready(context) {
                    Poll::Pending => {
                        self.delayed = Some((tag, request));
                        return any;
                    }
                    // The node has stopped. Ignore the error: the connection's last delivery reports the stop.
                    Poll::Ready(Err(_)) => {}
                    Poll::Ready(Ok(())) => {
                        // The socket was not read while this request waited. The next round reads it.
                        any = true;
                        let _last_delivery_reports_a_stop = requests.start_send(tag, request);
                    }
                }
            }
            let Some(event) = self.connection.poll_event() else { return any };
            any = true;
            match event {
                ConnectionEvent::Word(word) => {
                    let server = Arc::clone(&self.server);
                    self.text = Some(async move { server.word(word).await }.boxed());
                }
                ConnectionEvent::SessionRequest(request) => self.attach(request),
                ConnectionEvent::Request { tag, request } => self.delayed = Some((tag, request)),
            }
        }
    }

    fn attach(&mut self, request: SessionRequest) {
        match self.server.node.open(request) {
            Ok(connection) => self.node = Some(connection.split()),
            Err(error) => {
                tracing::info!(%error, "cannot connect a client to the node");
                self.connection.close();
            }
        }
    }

    fn write(&mut self, context: &mut Context<'_>) -> io::Result<bool> {
        let any = self.write_output(context)?;
        if any {
            self.stalled = None;
            // Requests may have waited for this output to be sent.
            self.connection.handle_sent(self.server.options.registry.now());
        }
        Ok(any)
    }

    fn write_output(&mut self, context: &mut Context<'_>) -> io::Result<bool> {
        let mut any = false;
        while !self.connection.output().is_empty() {
            let mut budget = BYTES_PER_POLL.saturating_sub(self.transferred);
            // Without a session, the output is one frame, or the text for a four-letter word.
            let has_frames = self.connection.timeout_millis() > 0;
            let output = self.connection.output();
            if has_frames && let Some(left) = self.frame_left.as_mut() {
                if *left == 0 {
                    *left = output
                        .first_chunk()
                        .map_or(output.len(), |len| len.len() + u32::from_be_bytes(*len) as usize);
                }
                budget = budget.min(*left);
            }
            let piece = output.get(..budget).unwrap_or(output);
            if piece.is_empty() {
                return Ok(true);
            }
            match Pin::new(&mut self.stream).poll_write(context, piece) {
                Poll::Pending => return Ok(any),
                Poll::Ready(Ok(0)) => return Err(io::ErrorKind::WriteZero.into()),
                Poll::Ready(Ok(written)) => {
                    output.advance(written);
                    self.frame_left = self.frame_left.map(|left| left.saturating_sub(written));
                    self.transferred += written;
                    any = true;
                    self.needs_flush = true;
                }
                Poll::Ready(Err(error)) => return Err(error),
            }
        }
        if any {
            // Free the output buffer, so that an idle connection does not hold on to the memory.
            *self.connection.output() = bytes::BytesMut::new();
        }
        if self.needs_flush
            && let Poll::Ready(flushed) = Pin::new(&mut self.stream).poll_flush(context)
        {
            flushed?;
            self.needs_flush = false;
        }
        Ok(any)
    }

    /// Completes when the client has read nothing for a whole session timeout while the output was full.
    fn poll_stalled(&mut self, context: &mut Context<'_>) -> Poll<()> {
        if self.connection.unsent_len() < FULL_OUTPUT {
            self.stalled = None;
            return Poll::Pending;
        }
        let timeout = Duration::from_millis(self.connection.timeout_millis().into());
        self.stalled.get_or_insert_with(|| Box::pin(tokio::time::sleep(timeout))).poll_unpin(context)
    }

    /// Shuts down the socket once all output is sent, and then discards input. Completes when the client closes its
    /// side, or when `MAX_DISCARDED` bytes have been discarded.
    fn poll_close(&mut self, context: &mut Context<'_>) -> Poll<()> {
        if !self.connection.output().is_empty() || self.needs_flush {
            return Poll::Pending;
        }
        if !self.is_shut_down {
            match Pin::new(&mut self.stream).poll_shutdown(context) {
                Poll::Pending => return Poll::Pending,
                Poll::Ready(Ok(())) => self.is_shut_down = true,
                Poll::Ready(Err(_)) => return Poll::Ready(()),
            }
        }
        let mut space = [MaybeUninit::uninit(); READ_LEN];
        while self.discarded < MAX_DISCARDED {
            let mut buffer = ReadBuf::uninit(&mut space);
            match Pin::new(&mut self.stream).poll_read(context, &mut buffer) {
                Poll::Pending => return Poll::Pending,
                Poll::Ready(Ok(())) if !buffer.filled().is_empty() => self.discarded += buffer.filled().len(),
                Poll::Ready(_) => break,
            }
        }
        Poll::Ready(())
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> Future for ConnectionTask<S> {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        let this = &mut *self;
        this.registration.entry.waker.register(context.waker());
        let mut is_idle = false;
        this.transferred = 0;
        for _ in 0..ROUNDS_PER_POLL {
            if this.transferred >= BYTES_PER_POLL {
                break;
            }
            if this.stopping.load(Ordering::Acquire) && !this.connection.is_closing() {
                this.connection.close();
            }
            match this.run_round(context) {
                Ok(true) => {}
                Ok(false) => {
                    is_idle = true;
                    break;
                }
                Err(error) => {
                    tracing::trace!(%error, "a client's connection ended");
                    return Poll::Ready(());
                }
            }
        }
        this.registration.update(&mut this.connection);
        if let Some((_, deliveries)) = &mut this.node {
            deliveries.set_unsent_len(this.connection.unsent_len());
            if deliveries.poll_cut_off(context).is_ready() {
                return Poll::Ready(());
            }
        }
        if !is_idle {
            context.waker().wake_by_ref();
            return Poll::Pending;
        }
        if this.connection.is_open() {
            this.deadline = None;
            if this.poll_stalled(context).is_ready() {
                tracing::debug!("disconnecting a client that does not read its replies");
                return Poll::Ready(());
            }
        } else if this.connection.is_closing() {
            if !this.has_begun_closing {
                this.has_begun_closing = true;
                this.node = None;
                this.delayed = None;
                this.text = None;
                this.deadline = Some(Box::pin(tokio::time::sleep(this.server.options.close_timeout)));
            }
            if this.poll_close(context).is_ready() {
                return Poll::Ready(());
            }
        }
        match &mut this.deadline {
            Some(deadline) => deadline.poll_unpin(context),
            None => Poll::Pending,
        }
    }
}

#[cfg(test)]
#[path = "connection_tests.rs"]
mod tests;
