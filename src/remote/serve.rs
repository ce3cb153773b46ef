use std::collections::{BTreeSet, VecDeque};
use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures::{FutureExt as _, StreamExt as _};
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt as _};
use tokio::net::TcpListener;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::footprint::Footprint;
use super::message::{ClientMessage, MAX_ITEMS, refuse_if_too_long};
use super::unanswered::Unanswered;
use super::{ClientTls, ServeError, receive_greeting};
use crate::codec;
use crate::load::Throttle;
use crate::load::limits::REMOTE_DECODING;
use crate::node::{Deliveries, Delivery, Node, OpenError, Requests};
use crate::peer::{CloseReason, Connected, Reply, Request};
use crate::transport::links::frames::{FrameReader, Stream};
use crate::transport::links::{self, Incoming, LinkError};
use crate::transport::streams;
use crate::types::{ErrorCode, Identity, Zxid, items};

/// The maximum size of a request in bytes. A server has to keep a request in memory until all of it has arrived.
pub(super) const MAX_REQUEST_LEN: usize = (1 << 20) + (64 << 10);

/// The maximum size, in bytes, of a client's first message, which opens the session.
const MAX_OPEN_LEN: usize = 4 << 10;

/// How long a client may take to greet the server and to request a session.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// How many clients are served at once by default. Each needs a file descriptor, and a process often has only 1,024.
pub(crate) const CONNECTIONS: usize = 500;

/// The memory of a decoded operation, path or ACL entry without its text, in bytes.
const ITEM_LEN: usize = 64;

/// A request of at least this many bytes counts as long. Decoding it may take milliseconds.
const LONG_REQUEST: usize = 64 << 10;

/// How many bytes of deliveries are encoded before they are sent.
const BATCH_LEN: usize = 64 << 10;

/// A request that takes this long to decode is slow.
const SLOW: Duration = Duration::from_millis(1);

/// How long a client with a session may be silent. This is only a fallback: the session expires much earlier.
const IDLE_TIMEOUT: Duration = Duration::from_secs(24 * 60 * 60);

/// How long to wait after the system has failed to accept a connection, for example because no file descriptor is left.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// The least time between two warnings of a full server. Each refused client retries about once a second.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// Serves clients in other processes.
///
/// ```no_run
/// use quorate::Node;
/// use quorate::remote::RemoteClients;
///
/// async fn serve(node: &Node) -> std::io::Result<()> {
///     let listener = tokio::net::TcpListener::bind("0.0.0.0:2181").await?;
///     RemoteClients::new(node).accept(listener).await;
///     Ok(())
/// }
/// ```
///
/// To serve ZooKeeper's clients at the same port, use `quorate-zookeeper`.
#[derive(Debug)]
pub struct RemoteClients {
    node: Node,
    connections: usize,
    tls: Option<Arc<ClientTls>>,
    /// Whether the accepted streams have proved that they come from an operator.
    are_superusers: bool,
    /// Throttles requests that are slow to decode. After one such request, a client holds this lock while its next long
    /// request is decoded, and during the pause that follows. The pause is three times the decoding time, up to
    /// `LONGEST_PAUSE`. So these clients together use about a quarter of one thread for decoding.
    long_requests: tokio::sync::Mutex<()>,
    /// When a refused connection was last logged.
    warnings: Mutex<Throttle>,
}

impl RemoteClients {
    /// Creates a service for the clients of `node`.
    #[must_use]
    pub fn new(node: &Node) -> Self {
        let long_requests = tokio::sync::Mutex::default();
        Self {
            node: node.clone(),
            connections: CONNECTIONS,
            tls: None,
            are_superusers: false,
            long_requests,
            warnings: Mutex::default(),
        }
    }

    /// Sets how many clients [`accept`](Self::accept) serves at once; 500 by default. Each client needs a file
    /// descriptor, so leave enough for the storage. A server stops if its storage cannot create a file for the log.
    #[must_use]
    pub fn with_limit(self, connections: usize) -> Self {
        Self { connections, ..self }
    }

    /// Encrypts the connections that [`accept`](Self::accept) accepts. Without this, they are not encrypted. To
    /// [replace](ClientTls::replace) the certificates later, pass an `Arc` and keep a clone.
    #[must_use]
    pub fn with_tls(self, tls: impl Into<Arc<ClientTls>>) -> Self {
        Self { tls: Some(tls.into()), ..self }
    }

    pub(crate) fn of_superusers(self) -> Self {
        Self { are_superusers: true, ..self }
    }

    /// Accepts clients at `listener` until the future is dropped. Dropping it disconnects the clients; their sessions
    /// continue.
    pub async fn accept(self, listener: TcpListener) {
        self.accept_from(links::incoming(listener)).await;
    }

    pub(crate) async fn accept_from(self, mut incoming: Incoming) {
        let service = Arc::new(self);
        let mut tasks = JoinSet::new();
        let mut pending = VecDeque::new();
        loop {
            let accepted = tokio::select! {
                biased;
                Some(_) = tasks.join_next() => continue,
                accepted = incoming.next() => accepted,
            };
            let (stream, address) = match accepted {
                None => return,
                Some(Ok(accepted)) => accepted,
                Some(Err(error)) => {
                    tracing::warn!(%error, "failed to accept a client connection; retrying");
                    for Pending { task, .. } in pending.drain(..) {
                        task.abort();
                    }
                    sleep(ACCEPT_PAUSE).await;
                    continue;
                }
            };
            pending
                .retain(|client| !client.has_session.load(Ordering::Relaxed) && !client.task.is_finished());
            while tasks.try_join_next().is_some() {}
            if tasks.len() >= service.connections {
                service.record_rejection("`ServerBuilder::connections` or `RemoteClients::with_limit`");
                let Some(oldest) = pending.pop_front() else { continue };
                oldest.task.abort();
            }
            let has_session = Arc::new(AtomicBool::new(false));
            let service = Arc::clone(&service);
            let opened = Arc::clone(&has_session);
            let task = tasks.spawn(async move {
                let opened = |_: &Connected| opened.store(true, Ordering::Relaxed);
                if let Err(error) = service.serve_accepted(stream, &address, opened).await {
                    tracing::debug!(%address, %error, "the connection of a client ended");
                }
            });
            pending.push_back(Pending { task, has_session });
        }
    }

    /// Serves one client on a stream of the host's own port, which the client has opened for
    /// [`Client::connect_over`](crate::Client::connect_over). `identities` are those that the host has verified.
    ///
    /// # Errors
    ///
    /// Returns an error if the connection did not end in an orderly way.
    pub async fn serve_stream(
        &self,
        stream: impl futures::AsyncRead + futures::AsyncWrite + Send + 'static,
        identities: Vec<Identity>,
    ) -> Result<(), ServeError> {
        self.serve(streams::lingering(stream), identities, |_| ()).await
    }

    async fn serve_accepted(
        &self,
        stream: Box<dyn Stream>,
        address: &str,
        opened: impl FnOnce(&Connected),
    ) -> Result<(), ServeError> {
        let identity = |address: SocketAddr| Identity::ip(address.ip().to_canonical());
        let mut identities = Vec::from_iter(address.parse().map(identity));
        identities.extend(self.are_superusers.then(|| Identity::new("super", "")));
        let Some(tls) = &self.tls else { return self.serve(stream, identities, opened).await };
        let encrypted = timeout(HANDSHAKE_TIMEOUT, tls.accept_any(stream)).await;
        let (stream, identity) = encrypted.map_err(|_| ServeError::Silent)??;
        identities.extend(identity);
        self.serve(stream, identities, opened).await
    }

    /// Serves one client. `identities` are the identities that its connection proves, for example with a TLS
    /// certificate. Calls `opened` once the client has a session.
    ///
    /// # Errors
    ///
    /// Returns an error if the connection did not end in an orderly way.
    pub async fn serve(
        &self,
        stream: impl AsyncRead + AsyncWrite + Unpin,
        identities: Vec<Identity>,
        opened: impl FnOnce(&Connected),
    ) -> Result<(), ServeError> {
        self.serve_counted(stream, identities, opened, |_, _| ()).await
    }

    /// Like [`serve`](Self::serve). Before it sends anything, it calls `count` with the numbers of further replies and events.
    ///
    /// # Errors
    ///
    /// Returns an error if the connection did not end in an orderly way.
    #[doc(hidden)]
    pub async fn serve_counted(
        &self,
        mut stream: impl AsyncRead + AsyncWrite + Unpin,
        identities: Vec<Identity>,
        opened: impl FnOnce(&Connected),
        count: impl FnMut(u64, u64),
    ) -> Result<(), ServeError> {
        let deadline = Instant::now() + HANDSHAKE_TIMEOUT;
        let greeted = timeout_at(deadline, receive_greeting(&mut stream, self.node.limits().data_len)).await;
        if let Ok(Err(ServeError::Refused(reason))) = &greeted
            && self.is_warning_due()
        {
            tracing::warn!("refused a remote client: {reason}");
        }
        greeted.map_err(|_| ServeError::Silent)??;
        let (read, mut write) = tokio::io::split(stream);
        let mut frames = FrameReader::new(read, HANDSHAKE_TIMEOUT).with_max_len(MAX_OPEN_LEN);
        let first = timeout_at(deadline, frames.next()).await.map_err(|_| ServeError::Silent)??;
        let (ClientMessage::Open(mut request), _) = decode(first)? else {
            return Err(ServeError::Invalid("a request without a session".to_owned()));
        };
        request.identities = identities;
        let last_seen = request.last_seen;
        let connection = self.node.open(request);
        if matches!(connection, Err(OpenError::Full)) {
            self.record_rejection("`NodeConfig::connections`");
        }
        let Ok(connection) = connection else {
            write.write_all(&encode(&Delivery::Closed(CloseReason::NotServing))?).await?;
            return Ok(write.flush().await?);
        };
        let (requests, deliveries) = connection.split();
        let unanswered = Unanswered::new(self.node.limits().requests_per_client);
        let frames = frames.with_max_len(MAX_REQUEST_LEN);
        tokio::select! {
            biased;
            ended = self.receive(frames, requests, &unanswered) => ended,
            ended = send(write, deliveries, &unanswered, last_seen, opened, count) => ended,
        }
    }

    /// Counts a connection that is closed because of the limit in `setting`, and warns of that from time to time.
    fn record_rejection(&self, setting: &str) {
        let rejected = self.node.host_state().rejected_connections.fetch_add(1, Ordering::Relaxed) + 1;
        if self.is_warning_due() {
            tracing::warn!(
                rejected,
                "the server is refusing remote clients, because it has reached its connection limit; raise the limit with {setting}, \
                 or add servers"
            );
        }
    }

    /// Returns whether a refused client may be logged again, and starts the next interval if so.
    fn is_warning_due(&self) -> bool {
        self.warnings.lock().allows(self.node.clock().now().time, WARNING_INTERVAL)
    }

    /// Passes the client's requests to the node.
    async fn receive(
        &self,
        mut frames: FrameReader<impl AsyncRead + Unpin>,
        mut requests: Requests,
        unanswered: &Unanswered,
    ) -> Result<(), ServeError> {
        // No short timeout is needed: when a silent client's session expires, the node closes the connection.
        frames.set_idle_timeout(IDLE_TIMEOUT);
        let mut is_slow = false;
        loop {
            let frame = match frames.next().await {
                // The client has closed the connection.
                Err(LinkError::Closed(_)) => return Ok(()),
                frame => frame?,
            };
            let message = if frame.len() < LONG_REQUEST {
                decode(frame)
            } else {
                self.decode_long(frame, &mut is_slow).await
            };
            let (ClientMessage::Request { tag, request }, len) = message? else {
                return Err(ServeError::Invalid("a second session".to_owned()));
            };
            match request {
                Request::Heartbeat => {
                    // If the node's queue of heartbeats is full, this heartbeat is dropped and the client gets no
                    // answer.
                    if requests.send_heartbeat(tag) {
                        unanswered.heartbeats.lock().push(tag);
                    }
                }
                // This request adds an identity without proof, so a remote client must not send it.
                Request::AddIdentity(_) if !self.are_superusers => {
                    return Err(ServeError::Invalid("an identity without credentials".to_owned()));
                }
                mut request => {
                    unanswered.add(tag, len, Footprint::of(&request)).await?;
                    if matches!(request, Request::ChangeMembers(_))
                        && !self.node.allows_remote_member_changes()
                    {
                        // The ping gives the refusal its place among the replies.
                        unanswered.disabled.lock().insert(tag);
                        request = Request::Ping;
                    }
                    if requests.send(tag, request).await.is_err() {
                        // The node has closed the connection. Keep waiting, so that `send` can still write the last
                        // delivery, which contains the reason.
                        return std::future::pending().await;
                    }
                }
            }
        }
    }

    /// Decodes a long request. `is_slow` is whether the client's previous long request was slow to decode. If so, this
    /// call first waits for the `long_requests` lock, so that other clients are not delayed.
    async fn decode_long(
        &self,
        frame: Bytes,
        is_slow: &mut bool,
    ) -> Result<(ClientMessage, usize), ServeError> {
        let _turn = if *is_slow { Some(self.long_requests.lock().await) } else { None };
        let began = Instant::now();
        let message = decode(frame);
        let took = began.elapsed();
        *is_slow = took >= SLOW;
        if *is_slow {
            sleep(REMOTE_DECODING.pause_after(took)).await;
        }
        message
    }
}

/// A connection whose client has no session yet.
struct Pending {
    task: AbortHandle,
    has_session: Arc<AtomicBool>,
}

/// Sends deliveries to the client until the connection is closed. `shown` is the largest zxid that the client has seen.
async fn send(
    mut write: impl AsyncWrite + Unpin,
    mut deliveries: Deliveries,
    unanswered: &Unanswered,
    mut shown: Zxid,
    opened: impl FnOnce(&Connected),
    mut count: impl FnMut(u64, u64),
) -> Result<(), ServeError> {
    let mut opened = Some(opened);
    let mut write_timeout = HANDSHAKE_TIMEOUT;
    let mut batch = BytesMut::new();
    // Once this is set, the replies with other tags are discarded.
    let mut kept_tags: Option<BTreeSet<u64>> = None;
    loop {
        let mut next = deliveries.next().await;
        let mut is_closed = false;
        let mut replies = 0;
        let mut events = 0;
        let shown_before_batch = shown;
        while let Some(mut delivery) = next {
            if let (Delivery::Reply(reply), Some(kept)) = (&delivery, &kept_tags)
                && !kept.contains(&reply.tag)
            {
                next = deliveries.next().await;
                continue;
            }
            refuse_if_too_long(&mut delivery);
            match &mut delivery {
                Delivery::Connected(connected) => {
                    write_timeout = Duration::from_millis(connected.timeout_millis.into());
                    if let Some(opened) = opened.take() {
                        opened(connected);
                    }
                }
                Delivery::Reply(reply) => {
                    if unanswered.disabled.lock().remove(&reply.tag) {
                        reply.result = Err(ErrorCode::ReconfigDisabled.into());
                    }
                    unanswered.remove(reply.tag);
                    shown = shown.max(reply.zxid);
                    replies += 1;
                }
                Delivery::Closed(_) => is_closed = true,
                Delivery::Watch(_) => events += 1,
            }
            batch.extend_from_slice(&encode(&delivery)?);
            next = if batch.len() < BATCH_LEN { deliveries.next().now_or_never().flatten() } else { None };
        }
        // A full batch is the start of a backlog, which may take longer to send than the client's lease lasts.
        if batch.len() >= BATCH_LEN {
            // No further heartbeat will be answered here, and the client retries its requests at a different server. It
            // still gets its watch events, because that server may no longer remember them.
            if deliveries.close_reason() == Some(CloseReason::NotServing) {
                kept_tags.get_or_insert_with(|| unanswered.indispensable());
            }
            let heartbeats = take_heartbeats(&mut deliveries, unanswered, shown_before_batch)?;
            if !heartbeats.is_empty() {
                replies += heartbeats.len() as u64;
                batch = Bytes::from([&heartbeats.concat(), &batch[..]].concat()).into();
            }
        }
        count(replies, events);
        while !batch.is_empty() {
            deliveries.set_unsent_len(batch.len());
            if wait_for_client(write.write_buf(&mut batch), write_timeout, &deliveries).await? == 0 {
                return Err(io::Error::from(io::ErrorKind::WriteZero).into());
            }
        }
        deliveries.set_unsent_len(0);
        // An idle connection holds no buffer.
        batch = BytesMut::new();
        // TLS buffers what it cannot send, so these two calls also wait for the client.
        wait_for_client(write.flush(), write_timeout, &deliveries).await?;
        if is_closed {
            return wait_for_client(write.shutdown(), write_timeout, &deliveries).await;
        }
    }
}

/// Takes the responses to heartbeats out of the backlog, and returns their frames.
///
/// The zxid of a reply promises that all watch events up to it have been sent, and a client that reconnects resumes its
/// watches from there. These responses bypass events, so they repeat `shown`, which promises nothing new.
fn take_heartbeats(
    deliveries: &mut Deliveries,
    unanswered: &Unanswered,
    shown: Zxid,
) -> Result<Vec<Bytes>, ServeError> {
    let mut frames = Vec::new();
    loop {
        let Some(reply) = deliveries.take_reply(&unanswered.heartbeats.lock()) else { return Ok(frames) };
        unanswered.remove(reply.tag);
        frames.push(encode(&Delivery::Reply(Reply { zxid: shown, ..reply }))?);
    }
}

/// Awaits `output`, which waits until the client reads. Fails after `limit`, or when the server cuts the client off.
async fn wait_for_client<T>(
    output: impl Future<Output = io::Result<T>>,
    limit: Duration,
    deliveries: &Deliveries,
) -> Result<T, ServeError> {
    tokio::select! {
        biased;
        done = timeout(limit, output) => Ok(done.map_err(|_| ServeError::Silent)??),
        () = poll_fn(|context| deliveries.poll_cut_off(context)) => Err(ServeError::Silent),
    }
}

/// Decodes a message. Returns it with an estimate of its memory in bytes.
fn decode(frame: Bytes) -> Result<(ClientMessage, usize), ServeError> {
    let len = frame.len();
    let (message, items) = items::decode_at_most(MAX_ITEMS, || codec::decode_frame_shared(frame));
    Ok((message.map_err(|error| ServeError::Invalid(error.to_string()))?, len + items * ITEM_LEN))
}

fn encode(delivery: &Delivery) -> Result<Bytes, ServeError> {
    codec::encode_frame(delivery).map_err(|error| ServeError::Invalid(error.to_string()))
}

impl From<LinkError> for ServeError {
    fn from(error: LinkError) -> Self {
        match error {
            LinkError::Silent => Self::Silent,
            LinkError::Closed(cause) => Self::Lost(io::Error::new(io::ErrorKind::UnexpectedEof, cause)),
            error => Self::Invalid(error.to_string()),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use tokio::io::BufWriter;

    use super::*;
    use crate::node::Connection;
    use crate::peer::{Answer, SessionRequest};
    use crate::remote::footprint::tests::footprint;
    use crate::remote::greet;
    use crate::remote::tests::run;
    use crate::remote::unanswered::WAITING_KIB;
    use crate::types::{ClientId, ExpectedVersion, WatchEvent, WatchEventKind, Write};
    use crate::{LocalEnsemble, Zxid};

    #[test]
    fn client_that_does_not_read_a_buffered_stream_is_disconnected() {
        run(async {
            let ensemble = LocalEnsemble::start(1).unwrap();
            let node = &ensemble.nodes()[0];
            node.until(|status| status.serving).await.unwrap();
            let (mut client, server) = tokio::io::duplex(1);
            let open = ClientMessage::Open(SessionRequest {
                resume: None,
                timeout_millis: 1,
                last_seen: Zxid::ZERO,
                identities: Vec::new(),
                accepts_read_only: false,
            });
            let open_session = async {
                greet(&mut client, "server", "it is closed").await.unwrap();
                client.write_all(&codec::encode_frame(&open).unwrap()).await.unwrap();
            };
            let service = RemoteClients::new(node);
            // Like TLS, a `BufWriter` accepts a write at once, and waits only when it is flushed.
            let serve = service.serve(BufWriter::new(server), Vec::new(), |_| ());
            let (ended, ()) = tokio::join!(serve, open_session);
            assert_matches!(ended, Err(ServeError::Silent));
        });
    }

    fn reply(tag: u64, zxid: u64, len: usize) -> Delivery {
        let result = Ok(Answer::Identities(vec![Identity::new("digest", &"x".repeat(len))]));
        Delivery::Reply(Reply { client: ClientId::new(1), tag, zxid: Zxid::from_u64(zxid), result })
    }

    /// Queues these deliveries, and closes the connection. Returns what is sent before the close.
    async fn sent(queued: Vec<Delivery>, heartbeat: u64, reason: CloseReason) -> Vec<Delivery> {
        let (connection, mut end) = Connection::pair(ClientId::new(1), 1, 16);
        for delivery in queued {
            end.outbound.deliver(delivery).unwrap();
        }
        end.outbound.close(reason);
        let unanswered = Unanswered::new(10);
        let mut bytes = Vec::new();
        unanswered.heartbeats.lock().push(heartbeat);
        send(&mut bytes, connection.split().1, &unanswered, Zxid::from_u64(5), |_| (), |_, _| ())
            .await
            .unwrap();
        let mut frames = FrameReader::new(&bytes[..], IDLE_TIMEOUT);
        let mut sent = Vec::new();
        loop {
            match codec::decode_frame_shared(frames.next().await.unwrap()).unwrap() {
                Delivery::Closed(_) => return sent,
                delivery => sent.push(delivery),
            }
        }
    }

    #[test]
    fn response_to_a_heartbeat_bypasses_only_a_backlog_and_then_shows_no_new_zxid() {
        run(async {
            let behind = |len| vec![reply(1, 6, len), reply(2, 7, len), reply(3, 8, 0)];
            assert_eq!(sent(behind(10), 3, CloseReason::Moved).await, behind(10));
            let bypassed = [reply(3, 5, 0), reply(1, 6, BATCH_LEN), reply(2, 7, BATCH_LEN)];
            assert!(sent(behind(BATCH_LEN), 3, CloseReason::Moved).await == bypassed);
        });
    }

    #[test]
    fn server_that_has_stopped_serving_sends_the_events_of_a_backlog_but_not_its_replies() {
        run(async {
            let path = "/a".parse().unwrap();
            let event = WatchEvent { kind: WatchEventKind::Created, path, zxid: Zxid::from_u64(7) };
            let first = reply(1, 6, BATCH_LEN);
            let event = Delivery::Watch(event);
            let queued = vec![first.clone(), reply(2, 6, 0), event.clone(), reply(3, 7, 0)];
            assert_eq!(sent(queued, 4, CloseReason::NotServing).await, [first, event]);
        });
    }

    #[test]
    fn request_of_many_tiny_items_counts_with_its_decoded_size() {
        run(async {
            let check = Write::Check { path: "".into(), expected: ExpectedVersion::Any };
            let request = Request::Write { write: Write::Multi(vec![check; 70_000]), number: None };
            let (_, len) =
                decode(codec::encode_frame(&ClientMessage::Request { tag: 1, request }).unwrap()).unwrap();
            let unanswered = Unanswered::new(10);
            unanswered.add(1, len, footprint("check /a")).await.unwrap();
            assert_eq!(unanswered.memory.available_permits(), 0);
        });
    }

    #[test]
    fn tag_can_be_used_again_only_after_its_reply() {
        run(async {
            let unanswered = Unanswered::new(10);
            unanswered.add(7, 1 << 20, footprint("set /a")).await.unwrap();
            assert_matches!(
                unanswered.add(7, 1 << 20, footprint("set /a")).await,
                Err(ServeError::Invalid(_))
            );
            unanswered.remove(7);
            assert_eq!(unanswered.memory.available_permits(), WAITING_KIB);
            unanswered.add(7, 1 << 20, footprint("set /a")).await.unwrap();
        });
    }
}
