use std::collections::VecDeque;
use std::future::poll_fn;
use std::io;
use std::ops::ControlFlow;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::{Buf as _, Bytes, BytesMut};
use quorate::hooks::Stream;
use quorate_zookeeper::record::{ConnectResponse, Decoder, Frames, Record as _, RequestBody};
use tokio::io::{AsyncRead as _, AsyncReadExt as _, AsyncWrite as _, AsyncWriteExt as _, ReadBuf};
use tokio::sync::mpsc::UnboundedReceiver;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::code::KeeperCode;
use super::event::{ConnectionState, Event};
use super::security::{ClientSecurity, NeedsTls, send_and_receive};
use super::status::{ClientState, Status};
use super::watches::WatchTarget;
use super::wire::{AnswerSender, ConnectOutcome, ProtocolError, Wire};
use crate::console::errln;

/// The largest answer that the client accepts, in bytes. An answer that lists many children can exceed the size limit for
/// requests.
const MAX_FRAME_LEN: usize = 64 << 20;
/// How long to wait when no server could be reached: the first delay, and the longest. The delay doubles each time.
const BACKOFF: (Duration, Duration) = (Duration::from_millis(50), Duration::from_secs(1));
/// How long to wait until the server confirms the end of a session.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

/// A request from a client to its driver.
pub(super) enum DriverRequest {
    Call(RequestBody, AnswerSender),
    RemoveWatches {
        call: RequestBody,
        target: WatchTarget,
        local: bool,
        answer: AnswerSender,
    },
    /// Close the session and end the driver. Without a connection, this acts like `Abandon`.
    Close,
    /// End the driver, and leave the session to time out.
    Abandon,
}

impl DriverRequest {
    fn refuse(self, code: KeeperCode) {
        if let Self::Call(_, answer) | Self::RemoveWatches { answer, .. } = self {
            // This fails if the caller has stopped waiting.
            let _ = answer.send(Err(code));
        }
    }
}

/// The servers of a client, and the parameters of its session.
pub(super) struct Settings {
    pub(super) servers: Vec<String>,
    pub(super) session_timeout: Duration,
    pub(super) read_only: bool,
    pub(super) security: ClientSecurity,
}

/// Keeps one session alive. Connects to any server that can be reached.
pub(super) struct Driver {
    settings: Settings,
    requests: UnboundedReceiver<DriverRequest>,
    /// The requests that were received while there was no connection.
    queued_requests: VecDeque<DriverRequest>,
    wire: Wire,
    status: Status,
    next_server: usize,
}

/// Why a connection has ended.
enum ConnectionEnd {
    /// The connection is lost. The session can continue on another connection.
    Lost,
    /// The session has ended, in this final state.
    SessionEnded(ConnectionState),
}

struct Connection {
    stream: Box<dyn Stream>,
    frames: Frames,
    /// The negotiated session timeout.
    timeout: Duration,
    last_received: Instant,
    last_sent: Instant,
}

impl Driver {
    pub(super) fn new(
        settings: Settings,
        requests: UnboundedReceiver<DriverRequest>,
        status: Status,
    ) -> Self {
        Self {
            settings,
            requests,
            queued_requests: VecDeque::new(),
            wire: Wire::new(),
            status,
            next_server: 0,
        }
    }

    /// Runs until the session has ended or was abandoned. Then fails all remaining calls.
    pub(super) async fn run(mut self) {
        let state = loop {
            let connection = match self.connect().await {
                ControlFlow::Continue(connection) => connection,
                ControlFlow::Break(state) => break state,
            };
            match self.serve(connection).await {
                ConnectionEnd::Lost => {
                    self.status.set_state(
                        &Event::Connection(ConnectionState::Disconnected),
                        ClientState::Connecting,
                    );
                    self.wire.fail(KeeperCode::CONNECTION_LOSS);
                }
                ConnectionEnd::SessionEnded(state) => break state,
            }
        };
        let (code, ended) = match state {
            ConnectionState::Expired => (KeeperCode::SESSION_EXPIRED, ClientState::Closed),
            ConnectionState::AuthFailed => (KeeperCode::AUTH_FAILED, ClientState::AuthFailed),
            _ => (KeeperCode::CONNECTION_LOSS, ClientState::Closed),
        };
        self.status.set_state(&Event::Connection(state), ended);
        self.wire.fail(code);
        self.requests.close();
        for request in self.queued_requests.drain(..) {
            request.refuse(code);
        }
        while let Some(request) = self.requests.recv().await {
            request.refuse(code);
        }
    }

    /// Tries the servers one after the other, without a time limit, until one accepts the session.
    async fn connect(&mut self) -> ControlFlow<ConnectionState, Connection> {
        let mut backoff = BACKOFF.0;
        loop {
            for _ in 0..self.settings.servers.len() {
                let index = self.next_server;
                self.next_server = (index + 1) % self.settings.servers.len().max(1);
                let Some(server) = self.settings.servers.get(index).cloned() else { continue };
                self.wire.start_connection(millis(self.settings.session_timeout), self.settings.read_only);
                let connect_request = self.wire.output().split();
                let connect_timeout = self.connect_timeout();
                let security = self.settings.security.clone();
                let connected = match self
                    .queue_requests_during(timeout(
                        connect_timeout,
                        handshake(&security, &server, &connect_request),
                    ))
                    .await?
                {
                    Ok(Ok(connected)) => connected,
                    // The error of rustls. Trying again would not help.
                    Ok(Err(error)) if error.get_ref().is_some_and(|inner| inner.is::<rustls::Error>()) => {
                        errln!("TLS with {server} has failed: {error}");
                        return ControlFlow::Break(ConnectionState::AuthFailed);
                    }
                    Ok(Err(error)) if error.get_ref().is_some_and(|inner| inner.is::<NeedsTls>()) => {
                        errln!("{server}: {error}");
                        return ControlFlow::Break(ConnectionState::AuthFailed);
                    }
                    Ok(Err(error)) => {
                        tracing::debug!(%server, %error, "cannot connect to the server");
                        continue;
                    }
                    Err(_) => {
                        tracing::debug!(%server, "the server did not answer in time");
                        continue;
                    }
                };
                let (stream, frames, Some(response)) = connected else {
                    return ControlFlow::Break(ConnectionState::AuthFailed);
                };
                match self.wire.handle_connect_response(response) {
                    Ok(ConnectOutcome::Connected { timeout, read_only }) => {
                        let (connection_state, state) = if read_only {
                            (ConnectionState::ConnectedReadOnly, ClientState::ConnectedReadOnly)
                        } else {
                            (ConnectionState::SyncConnected, ClientState::Connected)
                        };
                        self.status.set_state(&Event::Connection(connection_state), state);
                        let timeout = Duration::from_millis(timeout.unsigned_abs().into());
                        let now = Instant::now();
                        return ControlFlow::Continue(Connection {
                            stream,
                            frames,
                            timeout,
                            last_received: now,
                            last_sent: now,
                        });
                    }
                    Ok(ConnectOutcome::Expired) => return ControlFlow::Break(ConnectionState::Expired),
                    Err(error) => tracing::debug!(%server, %error, "cannot connect to the server"),
                }
            }
            // No server could be reached. Waiting calls fail now, as with ZooKeeper's own clients.
            for request in self.queued_requests.drain(..) {
                request.refuse(KeeperCode::CONNECTION_LOSS);
            }
            self.queue_requests_during(sleep(backoff)).await?;
            backoff = (backoff * 2).min(BACKOFF.1);
        }
    }

    /// Waits for `future`, and queues the requests that arrive meanwhile. Returns `Break` if the client is closed.
    async fn queue_requests_during<T>(
        &mut self,
        future: impl Future<Output = T>,
    ) -> ControlFlow<ConnectionState, T> {
        let mut future = std::pin::pin!(future);
        loop {
            tokio::select! {
                done = &mut future => return ControlFlow::Continue(done),
                request = self.requests.recv() => match request {
                    Some(DriverRequest::Close | DriverRequest::Abandon) | None => return ControlFlow::Break(ConnectionState::Closed),
                    Some(request) => self.queued_requests.push_back(request),
                },
            }
        }
    }

    /// Sends calls and heartbeats and handles answers, until the connection or the session ends.
    async fn serve(&mut self, mut connection: Connection) -> ConnectionEnd {
        let read_timeout = connection.timeout * 2 / 3;
        let ping_after = (read_timeout / 2).min(Duration::from_secs(10));
        while let Some(request) = self.queued_requests.pop_front() {
            if let Some(end) = self.handle_request(request, &mut connection).await {
                return end;
            }
        }
        loop {
            // Frames may have arrived together with the connect response.
            match self.handle_frames(&mut connection) {
                Ok(None) => {}
                Ok(Some(end)) => return end,
                Err(ProtocolError) => return ConnectionEnd::Lost,
            }
            let ping_at = connection.last_sent + ping_after;
            let timeout_at = connection.last_received + read_timeout;
            tokio::select! {
                done = poll_fn(|context| connection.poll_transfer(context, self.wire.output())) => if done.is_err() {
                    return ConnectionEnd::Lost;
                },
                request = self.requests.recv() => {
                    if let Some(end) = self.handle_request(request.unwrap_or(DriverRequest::Abandon), &mut connection).await {
                        return end;
                    }
                }
                () = sleep_until(ping_at.min(timeout_at)) => {
                    if Instant::now() >= timeout_at {
                        return ConnectionEnd::Lost;
                    }
                    self.wire.ping();
                    connection.last_sent = Instant::now();
                }
            }
        }
    }

    async fn handle_request(
        &mut self,
        request: DriverRequest,
        connection: &mut Connection,
    ) -> Option<ConnectionEnd> {
        match request {
            DriverRequest::Call(call, answer) => self.wire.submit(call, answer),
            DriverRequest::RemoveWatches { call, target, local, answer } => {
                for event in self.wire.remove_watches(call, target, local, answer) {
                    self.status.notify(&event);
                }
                self.wire.deliver_answers();
            }
            DriverRequest::Close => {
                self.wire.close_session();
                // The server closes the connection after its answer. If it does not answer, the session times out at the server.
                let _ = timeout(CLOSE_TIMEOUT, self.await_close(connection)).await;
                return Some(ConnectionEnd::SessionEnded(ConnectionState::Closed));
            }
            DriverRequest::Abandon => return Some(ConnectionEnd::SessionEnded(ConnectionState::Closed)),
        }
        None
    }

    async fn await_close(&mut self, connection: &mut Connection) -> io::Result<()> {
        connection.stream.write_all_buf(self.wire.output()).await?;
        connection.stream.flush().await?;
        let mut chunk = [0; 4096];
        loop {
            match connection.stream.read(&mut chunk).await? {
                0 => return Ok(()),
                len => connection.frames.push(chunk.get(..len).unwrap_or_default()),
            }
            if !matches!(self.handle_frames(connection), Ok(None)) {
                return Ok(());
            }
        }
    }

    /// Handles the complete frames that have arrived.
    fn handle_frames(&mut self, connection: &mut Connection) -> Result<Option<ConnectionEnd>, ProtocolError> {
        while let Some(frame) = connection.frames.next_frame().map_err(|_| ProtocolError)? {
            for event in self.wire.handle_frame(frame)? {
                if event == Event::Connection(ConnectionState::AuthFailed) {
                    return Ok(Some(ConnectionEnd::SessionEnded(ConnectionState::AuthFailed)));
                }
                self.status.notify(&event);
            }
            self.wire.deliver_answers();
        }
        Ok(None)
    }

    /// Returns how long to wait for the connect response of one server.
    fn connect_timeout(&self) -> Duration {
        let servers = u32::try_from(self.settings.servers.len()).unwrap_or(u32::MAX).max(1);
        (self.settings.session_timeout / servers).max(Duration::from_secs(1))
    }
}

impl Connection {
    /// Completes when something was read or written. Fails at the end of the stream.
    fn poll_transfer(&mut self, context: &mut Context<'_>, output: &mut BytesMut) -> Poll<io::Result<()>> {
        let mut chunk = [0; 16 << 10];
        let mut chunk = ReadBuf::new(&mut chunk);
        if Pin::new(&mut self.stream).poll_read(context, &mut chunk)?.is_ready() {
            self.last_received = Instant::now();
            self.frames.push(chunk.filled());
            return Poll::Ready(if chunk.filled().is_empty() {
                Err(io::ErrorKind::UnexpectedEof.into())
            } else {
                Ok(())
            });
        }
        if output.is_empty() {
            ready!(Pin::new(&mut self.stream).poll_flush(context))?;
            return Poll::Pending;
        }
        let len = ready!(Pin::new(&mut self.stream).poll_write(context, output))?;
        self.last_sent = Instant::now();
        output.advance(len);
        Poll::Ready(Ok(()))
    }
}

/// Connects, sends the connect request, and logs in. Returns the response, or `None` in its place if the log-in has failed.
async fn handshake(
    security: &ClientSecurity,
    server: &str,
    connect_request: &[u8],
) -> io::Result<(Box<dyn Stream>, Frames, Option<Bytes>)> {
    let open = async |security: &ClientSecurity| {
        let mut stream = security.connect(server).await?;
        let mut frames = Frames::new(MAX_FRAME_LEN);
        let response = send_and_receive(&mut *stream, &mut frames, connect_request).await?;
        Ok::<_, io::Error>((stream, frames, response))
    };
    let was_closed = |error: &io::Error| {
        [io::ErrorKind::UnexpectedEof, io::ErrorKind::ConnectionReset].contains(&error.kind())
    };
    let (mut stream, mut frames, response) = match (open(security).await, security.as_embedded()) {
        (Err(error), Some(embedded)) if was_closed(&error) => open(&embedded).await?,
        (opened, _) => opened?,
    };
    let has_session = ConnectResponse::decode(&mut Decoder::new(response.clone()))
        .is_ok_and(|response| response.timeout > 0);
    let is_accepted = !has_session || security.log_in(&mut *stream, &mut frames).await?;
    Ok((stream, frames, is_accepted.then_some(response)))
}

fn millis(duration: Duration) -> i32 {
    i32::try_from(duration.as_millis()).unwrap_or(i32::MAX)
}
