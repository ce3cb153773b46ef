use std::future::poll_fn;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, ready};

use futures::{Stream, StreamExt};
use thiserror::Error;

use crate::peer::{CloseReason, Request, SessionRequest};
use crate::types::{ClientId, WatchEvent};

use super::Delivery;
use super::channel::{Receiver, SendError, Sender, channel};
use super::delivery::{delivery_size, event_size};
use super::direct::DirectReader;
use super::size_limits::SizeLimits;
use super::unsent::{Budget, Unsent};

/// When this many bytes wait to be sent to a client, the server stops reading its requests. It stops earlier if a
/// quarter of `NodeConfig::outbound_len` is less than this.
const PAUSE_REQUESTS_AT: usize = 1 << 20;

/// How many heartbeats of a client may wait for the server. If the server stops processing them, the client disconnects
/// before this queue is full.
const MAX_HEARTBEATS: usize = 4;

/// A server that clients can connect to: a [`Node`](super::Node), or a substitute for one.
pub trait Connector: Send + Sync {
    /// Opens a connection and requests a session. The first delivery is [`Delivery::Connected`] or [`Delivery::Closed`].
    ///
    /// # Errors
    ///
    /// Returns an error if this server cannot accept a connection now. Another server may still accept one.
    fn open(&self, request: SessionRequest) -> Result<Connection, OpenError>;
}

/// Why a server refused a connection. Nothing was started.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Error)]
#[non_exhaustive]
pub enum OpenError {
    /// The server has stopped: its future has ended or was dropped. The connector may be pointed at a restarted server
    /// later; see [`NodeConnector::set_node`](super::NodeConnector::set_node).
    #[error("the server has stopped; connect to a different server, or restart this one")]
    Stopped,
    /// The server has stopped, and this connector can never be pointed at a restarted one. A
    /// [`Client`](crate::client::Client) removes the connector, and ends if that was its last connector.
    #[error(
        "the server has stopped, and this connector cannot reach a restarted one; create a new connector"
    )]
    PermanentlyStopped,
    /// The server has reached its limit of connections.
    #[error("the server has reached its connection limit; connect to a different server, or raise the limit")]
    Full,
    /// The server is still reading its snapshot and log, and cannot resume a session yet.
    #[error(
        "the server is still loading its snapshot and log; connect to a different server, or retry later"
    )]
    Recovering,
}

/// The client's end of a connection to a node. The queues in both directions are bounded.
///
/// Requests are answered in order, except that local reads and heartbeats can overtake others. The first delivery is
/// [`Delivery::Connected`], then replies and watch events follow, and [`Delivery::Closed`] is the last. A refused
/// client receives only `Closed`.
///
/// While too many bytes of deliveries wait for a client, the server does not read its requests. If the queue of
/// deliveries still becomes full, the connection is closed as [`Overloaded`](CloseReason::Overloaded). That can also
/// happen when the deliveries of all clients together exceed their limit.
///
/// Dropping the connection, or its [`Requests`] half, disconnects the client. The session continues until it expires.
#[derive(Debug)]
pub struct Connection {
    requests: Requests,
    deliveries: Deliveries,
}

impl Connection {
    /// Creates a connection and the server's end of it, with queues for `inbound` requests and `outbound` deliveries.
    #[must_use]
    pub fn pair(client: ClientId, inbound: usize, outbound: usize) -> (Self, ServerEnd) {
        Self::pair_with_len(client, inbound, outbound, usize::MAX)
    }

    /// Like [`pair_with_limits`](Self::pair_with_limits), without a budget that other connections share.
    pub(crate) fn pair_with_len(
        client: ClientId,
        inbound: usize,
        outbound: usize,
        outbound_len: usize,
    ) -> (Self, ServerEnd) {
        Self::pair_with_limits(client, inbound, outbound, outbound_len, Budget::new(usize::MAX))
    }

    /// Like [`pair`](Self::pair), but also limits the memory of the waiting deliveries to `outbound_len` bytes. The data of nodes is
    /// not counted, because it is shared with the tree. An empty queue accepts a delivery of any length. All waiting bytes count
    /// towards `budget`.
    pub(super) fn pair_with_limits(
        client: ClientId,
        inbound: usize,
        outbound: usize,
        outbound_len: usize,
        budget: Arc<Budget>,
    ) -> (Self, ServerEnd) {
        let (request_sender, request_receiver) = channel(inbound);
        let (delivery_sender, delivery_receiver) = channel(outbound);
        let (heartbeat_sender, heartbeat_receiver) = channel(MAX_HEARTBEATS);
        let reason = Arc::new(OnceLock::new());
        let unsent = Unsent::new(budget, PAUSE_REQUESTS_AT.min(outbound_len / 4).max(1));
        let connection = Self {
            requests: Requests {
                client,
                queue: request_sender,
                heartbeats: heartbeat_sender,
                limit: usize::MAX,
                sizes: SizeLimits::default(),
                reader: None,
            },
            deliveries: Deliveries {
                queue: Some(delivery_receiver),
                events: None,
                unsent: Arc::clone(&unsent),
                unsent_len: 0,
                reason: Arc::clone(&reason),
            },
        };
        let inbound = Inbound {
            client,
            queue: request_receiver,
            heartbeats: heartbeat_receiver,
            unsent: Arc::clone(&unsent),
        };
        let outbound = Outbound { queue: delivery_sender, unsent, limit: outbound_len, reason, events: 0 };
        (connection, ServerEnd { inbound, outbound })
    }

    /// Records the server's limit on unanswered requests, so that the client can read it with `Requests::limit`. The
    /// connection does not enforce the limit; the server closes a client that exceeds it as
    /// [`Overloaded`](CloseReason::Overloaded).
    #[must_use]
    pub fn with_limit(mut self, unanswered: usize) -> Self {
        self.requests.limit = unanswered;
        self
    }

    /// Sets the limits that the client names when a request is too large.
    pub(crate) fn with_sizes(mut self, sizes: SizeLimits) -> Self {
        self.requests.sizes = sizes;
        self
    }

    pub(crate) fn with_reader(mut self, reader: DirectReader) -> Self {
        self.requests.reader = Some(reader);
        self
    }

    /// Returns the id of this connection at its server.
    #[must_use]
    pub fn client(&self) -> ClientId {
        self.requests.client
    }

    /// Sends a request. The reply repeats `tag`, which the caller chooses. Waits while the queue is full.
    ///
    /// # Errors
    ///
    /// Returns an error if the connection is closed. The final [`Delivery::Closed`] gives the reason.
    pub async fn send(&mut self, tag: u64, request: Request) -> Result<(), Disconnected> {
        self.requests.send(tag, request).await
    }

    /// Returns the next delivery, or `None` after [`Delivery::Closed`].
    pub async fn next(&mut self) -> Option<Delivery> {
        self.deliveries.next().await
    }

    /// Splits the connection into its two directions, for use by two tasks.
    #[must_use]
    pub fn split(self) -> (Requests, Deliveries) {
        (self.requests, self.deliveries)
    }
}

/// The half of a [`Connection`] that sends requests.
#[derive(Debug)]
pub struct Requests {
    client: ClientId,
    queue: Sender<(u64, Request)>,
    heartbeats: Sender<u64>,
    limit: usize,
    reader: Option<DirectReader>,
    pub(crate) sizes: SizeLimits,
}

impl Requests {
    /// Returns the reader of the server's state, if the server is in this process.
    pub(crate) fn reader(&self) -> Option<&DirectReader> {
        self.reader.as_ref()
    }

    /// Returns how many requests may be unanswered. [Local](crate::peer::ReadLevel::Local) reads count too.
    #[must_use]
    pub fn limit(&self) -> usize {
        self.limit
    }

    /// Returns the id of this connection at its server.
    #[must_use]
    pub fn client(&self) -> ClientId {
        self.client
    }

    /// Sends a request. The reply repeats `tag`, which the caller chooses. Waits while the queue is full.
    ///
    /// # Errors
    ///
    /// Returns an error if the connection is closed. The final [`Delivery::Closed`] gives the reason.
    pub async fn send(&mut self, tag: u64, request: Request) -> Result<(), Disconnected> {
        poll_fn(|context| self.poll_ready(context)).await?;
        self.start_send(tag, request)
    }

    /// Returns `Ready` when the queue has space for a request. Otherwise the task is woken as soon as there is space.
    ///
    /// # Errors
    ///
    /// Returns an error if the connection is closed.
    #[doc(hidden)]
    pub fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Disconnected>> {
        self.queue.poll_ready(context).map_err(|_| Disconnected)
    }

    /// Sends a request without waiting. Call [`poll_ready`](Self::poll_ready) first, so that the queue has space.
    ///
    /// # Errors
    ///
    /// Returns an error if the connection is closed or the queue is full.
    #[doc(hidden)]
    pub fn start_send(&mut self, tag: u64, request: Request) -> Result<(), Disconnected> {
        self.queue.try_send((tag, request)).map_err(|_| Disconnected)
    }

    /// Sends a [`Heartbeat`](Request::Heartbeat) ahead of the waiting requests. Returns false, and sends nothing, if the connection is
    /// closed or the server has processed no heartbeats for a long time.
    #[doc(hidden)]
    pub fn send_heartbeat(&mut self, tag: u64) -> bool {
        self.heartbeats.try_send(tag).is_ok()
    }
}

/// The connection is closed. Requests without an answer may or may not have been executed.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Error)]
#[error("the connection to the server is closed; connect again")]
pub struct Disconnected;

/// The half of a [`Connection`] that receives deliveries; also a `Stream`.
#[derive(Debug)]
pub struct Deliveries {
    queue: Option<Receiver<(usize, Queued)>>,
    /// Events that were taken from the queue together, and the index of the next one to return.
    events: Option<(Arc<[WatchEvent]>, usize)>,
    unsent: Arc<Unsent>,
    /// How many bytes of `unsent` were taken from the queue and not sent to the client yet.
    unsent_len: usize,
    reason: Arc<OnceLock<CloseReason>>,
}

impl Deliveries {
    /// Returns the next delivery, or `None` after [`Delivery::Closed`].
    pub async fn next(&mut self) -> Option<Delivery> {
        StreamExt::next(self).await
    }

    /// Sets how many bytes were taken from the queue and not sent to the client yet. They still count towards
    /// backpressure and the memory limits.
    #[doc(hidden)]
    pub fn set_unsent_len(&mut self, len: usize) {
        match len.checked_sub(self.unsent_len) {
            Some(more) => self.unsent.add(more),
            None => self.unsent.remove(self.unsent_len - len),
        }
        self.unsent_len = len;
    }

    /// Waits until the server cuts the client off because its backlog of unsent bytes is too large. After that, nothing
    /// more may be sent to the client.
    #[doc(hidden)]
    pub fn poll_cut_off(&self, context: &mut Context<'_>) -> Poll<()> {
        self.unsent.poll_cut_off(context)
    }

    /// Returns why the server has closed the connection, even while earlier deliveries are still queued.
    #[cfg(feature = "tokio-no-provider")]
    pub(crate) fn close_reason(&self) -> Option<CloseReason> {
        self.reason.get().copied()
    }

    /// Takes a waiting reply with one of these tags out of the queue, ahead of the deliveries before it.
    #[cfg(feature = "tokio-no-provider")]
    pub(crate) fn take_reply(&mut self, tags: &[u64]) -> Option<crate::peer::Reply> {
        if tags.is_empty() || self.unsent.is_cut_off() {
            return None;
        }
        let is_wanted = |(_, queued): &(usize, Queued)| match queued {
            Queued::Delivery(Delivery::Reply(reply)) => tags.contains(&reply.tag),
            _ => false,
        };
        let (size, Queued::Delivery(Delivery::Reply(reply))) = self.queue.as_mut()?.take_first(is_wanted)?
        else {
            return None;
        };
        self.unsent.remove(size);
        Some(reply)
    }

    fn next_event(&mut self) -> Option<WatchEvent> {
        let (events, returned) = self.events.as_mut()?;
        let event = events.get(*returned).cloned();
        *returned += 1;
        if *returned >= events.len() {
            self.events = None;
        }
        event
    }
}

/// Stops receiving. The queued deliveries no longer count towards the memory limits, and no longer keep
/// the server from reading the client's requests.
impl Drop for Deliveries {
    fn drop(&mut self) {
        self.unsent.cut_off();
    }
}

impl Stream for Deliveries {
    type Item = Delivery;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Delivery>> {
        let this = &mut *self;
        loop {
            let is_cut_off = this.unsent.is_cut_off();
            if !is_cut_off && let Some(event) = this.next_event() {
                this.unsent.remove(event_size(&event));
                return Poll::Ready(Some(Delivery::Watch(event)));
            }
            let Some(queue) = &mut this.queue else { return Poll::Ready(None) };
            let next = if is_cut_off { None } else { ready!(queue.poll_next(context)) };
            let Some((size, queued)) = next else {
                this.queue = None;
                // If no reason was set, the node has stopped. The client then tries another server.
                let reason = this.reason.get().copied().unwrap_or(CloseReason::NotServing);
                return Poll::Ready(Some(Delivery::Closed(reason)));
            };
            match queued {
                Queued::Delivery(delivery) => {
                    this.unsent.remove(size);
                    return Poll::Ready(Some(delivery));
                }
                Queued::Events(events) => this.events = Some((events, 0)),
            }
        }
    }
}

/// An entry in the queue of deliveries.
#[derive(Debug)]
enum Queued {
    Delivery(Delivery),
    /// Several events at once: one transaction can fire thousands of watches, and an entry in the queue costs more than an event.
    /// The queues of other clients may share the list.
    Events(Arc<[WatchEvent]>),
}

/// The server's end of a [`Connection`].
#[derive(Debug)]
pub struct ServerEnd {
    /// Receives the client's requests.
    pub inbound: Inbound,
    /// Sends deliveries to the client.
    pub outbound: Outbound,
}

/// The requests of a client, as a `Stream` that ends when the client is gone. While the client's backlog of unsent
/// bytes is too large, or the server holds back its last request, the stream yields only heartbeats.
#[derive(Debug)]
pub struct Inbound {
    client: ClientId,
    queue: Receiver<(u64, Request)>,
    heartbeats: Receiver<u64>,
    unsent: Arc<Unsent>,
}

impl Inbound {
    /// Returns the client that sends these requests.
    #[must_use]
    pub fn client(&self) -> ClientId {
        self.client
    }

    /// Returns the next request with its tag, or `None` when the client is gone.
    pub async fn next(&mut self) -> Option<(u64, Request)> {
        StreamExt::next(self).await
    }
}

impl Stream for Inbound {
    type Item = (u64, Request);

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        if let Poll::Ready(Some(tag)) = self.heartbeats.poll_next(context) {
            return Poll::Ready(Some((tag, Request::Heartbeat)));
        }
        ready!(self.unsent.poll_accepts_requests(context));
        if self.unsent.is_cut_off_while_held() {
            return Poll::Ready(None);
        }
        self.queue.poll_next(context)
    }
}

/// The server's sending half of a connection to a client. Dropping it closes the connection.
#[derive(Debug)]
pub struct Outbound {
    /// Deliveries, each with its size in memory.
    queue: Sender<(usize, Queued)>,
    unsent: Arc<Unsent>,
    limit: usize,
    reason: Arc<OnceLock<CloseReason>>,
    /// How many events `queue_events` has received.
    events: u64,
}

impl Outbound {
    /// Queues a delivery for the client. Do not pass [`Delivery::Closed`]; call [`close`](Self::close) instead.
    ///
    /// # Errors
    ///
    /// Returns an error if the queue is full or the client is gone. In either case, the caller should close the connection.
    pub fn deliver(&mut self, delivery: Delivery) -> Result<(), Undeliverable> {
        self.enqueue(delivery_size(&delivery), Queued::Delivery(delivery), Sender::try_send)
    }

    /// Queues events for the client. Each is delivered as a [`Delivery::Watch`].
    ///
    /// # Errors
    ///
    /// Returns an error if the queue is full or the client is gone. In either case, the caller should close the connection.
    pub fn deliver_events(&mut self, events: Arc<[WatchEvent]>) -> Result<(), Undeliverable> {
        self.queue_events(events).inspect(|()| self.wake())
    }

    /// Like [`deliver_events`](Self::deliver_events), without waking the client.
    pub(super) fn queue_events(&mut self, events: Arc<[WatchEvent]>) -> Result<(), Undeliverable> {
        let size = events.iter().map(event_size).sum();
        self.events += events.len() as u64;
        if events.is_empty() { Ok(()) } else { self.enqueue(size, Queued::Events(events), Sender::try_queue) }
    }

    /// Wakes the client if it waits for a delivery.
    pub(super) fn wake(&self) {
        self.queue.wake();
    }

    fn enqueue(
        &mut self,
        size: usize,
        queued: Queued,
        send: impl FnOnce(&mut Sender<(usize, Queued)>, (usize, Queued)) -> Result<(), SendError>,
    ) -> Result<(), Undeliverable> {
        let unsent = self.unsent.len();
        if unsent > 0 && unsent.saturating_add(size) > self.limit {
            return Err(if self.is_gone() { Undeliverable::Gone } else { Undeliverable::Full });
        }
        self.unsent.add(size);
        send(&mut self.queue, (size, queued)).map_err(|error| {
            self.unsent.remove(size);
            if error == SendError::Full { Undeliverable::Full } else { Undeliverable::Gone }
        })
    }

    /// Closes the connection. The client still receives the waiting deliveries, followed by `reason`, even if the queue
    /// is full. There is one exception: the deliveries are dropped if this client's backlog is large enough to pause
    /// its requests, and all clients together use more than half of their memory budget.
    pub fn close(self, reason: CloseReason) {
        // The reason is set only once, because `close` consumes `self`.
        let _first = self.reason.set(reason);
        self.unsent.cut_off_if_scarce();
    }

    /// Closes the connection as [`Overloaded`](CloseReason::Overloaded), and drops the waiting deliveries.
    pub(super) fn cut_off(self) {
        let _first = self.reason.set(CloseReason::Overloaded);
        self.unsent.cut_off();
    }

    /// Returns whether the client has closed the connection.
    pub(super) fn is_gone(&self) -> bool {
        self.queue.is_closed()
    }

    /// Pauses or resumes reading the client's requests. Heartbeats are still read.
    pub(super) fn hold_requests(&self, is_held: bool) {
        self.unsent.set_held(is_held);
    }

    /// Returns how many watch events were sent on this connection.
    pub(super) fn events(&self) -> u64 {
        self.events
    }

    /// Returns how many bytes wait to be sent to the client.
    pub(super) fn unsent(&self) -> usize {
        self.unsent.len()
    }
}

/// Why a delivery to a client failed.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Error)]
pub enum Undeliverable {
    /// The queue is full, because the client does not read its deliveries.
    #[error("the client reads its replies and events too slowly")]
    Full,
    /// The client is gone.
    #[error("the client has disconnected")]
    Gone,
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;
    use futures::executor::block_on;

    use super::*;
    use crate::peer::Reply;
    use crate::types::{ReadResult, ZnodePath, Zxid};

    fn pair(inbound: usize, outbound: usize) -> (Connection, ServerEnd) {
        Connection::pair(ClientId::new(1), inbound, outbound)
    }

    fn reply(tag: u64) -> Delivery {
        Delivery::Reply(Reply {
            client: ClientId::new(1),
            tag,
            zxid: Zxid::ZERO,
            result: Ok(crate::peer::Answer::Done),
        })
    }

    #[test]
    fn deliveries_before_the_close_still_arrive() {
        let (mut connection, mut server) = pair(1, 4);
        server.outbound.deliver(reply(1)).unwrap();
        server.outbound.close(CloseReason::Expired);
        block_on(async {
            assert_eq!(connection.next().await, Some(reply(1)));
            assert_eq!(connection.next().await, Some(Delivery::Closed(CloseReason::Expired)));
            assert_eq!(connection.next().await, None);
        });
    }

    #[test]
    fn heartbeat_overtakes_held_requests() {
        let (mut connection, mut server) = pair(1, 1);
        connection.requests.start_send(1, Request::Sync).unwrap();
        server.outbound.hold_requests(true);
        assert!(connection.requests.send_heartbeat(2));
        assert_eq!(block_on(server.inbound.next()), Some((2, Request::Heartbeat)));
        assert_eq!(server.inbound.next().now_or_never(), None);
        server.outbound.hold_requests(false);
        assert_eq!(block_on(server.inbound.next()), Some((1, Request::Sync)));
    }

    #[test]
    fn requests_behind_a_held_one_are_dropped_when_the_client_disconnects() {
        let (mut connection, mut server) = pair(1, 1);
        connection.requests.start_send(2, Request::Sync).unwrap();
        server.outbound.hold_requests(true);
        drop(connection);
        assert_eq!(block_on(server.inbound.next()), None);
    }

    #[test]
    fn reason_of_the_close_arrives_even_if_the_queue_is_full() {
        let (mut connection, mut server) = pair(1, 1);
        let mut taken = 0;
        while server.outbound.deliver(reply(taken)) != Err(Undeliverable::Full) {
            taken += 1;
            assert!(taken <= 2, "the queue accepted more deliveries than its capacity");
        }
        server.outbound.close(CloseReason::Overloaded);
        block_on(async {
            for tag in 0..taken {
                assert_eq!(connection.next().await, Some(reply(tag)));
            }
            assert_eq!(connection.next().await, Some(Delivery::Closed(CloseReason::Overloaded)));
        });
    }

    #[test]
    fn waiting_bytes_are_bounded_unless_the_queue_is_empty() {
        let list = |tag| {
            let paths = (0..10).map(|number| ZnodePath::parse(format!("/{number:01000}")).unwrap());
            let found = ReadResult::Multi(vec![
                Ok(ReadResult::Count(1)),
                Ok(ReadResult::Ephemerals(paths.collect())),
            ]);
            let result = Ok(crate::peer::Answer::Found(found));
            Delivery::Reply(Reply { client: ClientId::new(1), tag, zxid: Zxid::ZERO, result })
        };
        for (limit, fit) in [(1, 1), (10_000, 1), (35_000, 3)] {
            let (mut connection, mut server) =
                Connection::pair_with_limits(ClientId::new(1), 1, 100, limit, Budget::new(usize::MAX));
            // Repeat, to check that neither received nor refused deliveries still count towards the limit.
            for _ in 0..3 {
                for tag in 0..fit {
                    assert_eq!(server.outbound.deliver(list(tag)), Ok(()), "{limit}");
                }
                assert_eq!(server.outbound.deliver(list(fit)), Err(Undeliverable::Full), "{limit}");
                for tag in 0..fit {
                    assert_eq!(block_on(connection.next()), Some(list(tag)), "{limit}");
                }
            }
            drop(connection);
            assert_eq!(server.outbound.deliver(list(0)), Err(Undeliverable::Gone));
        }
    }

    #[test]
    fn events_count_as_waiting_until_the_client_takes_them() {
        let event = |number: u32| WatchEvent {
            zxid: Zxid::ZERO,
            kind: crate::types::WatchEventKind::Created,
            path: ZnodePath::parse(format!("/{number:0100}")).unwrap(),
        };
        let (mut connection, mut server) = pair(1, 4);
        server.outbound.deliver_events((0..3).map(event).collect()).unwrap();
        server.outbound.deliver(reply(1)).unwrap();
        let mut unsent = server.outbound.unsent();
        for number in 0..3 {
            assert_eq!(block_on(connection.next()), Some(Delivery::Watch(event(number))));
            assert!(server.outbound.unsent() < unsent);
            unsent = server.outbound.unsent();
        }
        assert_eq!(block_on(connection.next()), Some(reply(1)));
        assert_eq!(server.outbound.unsent(), 0);
    }

    #[test]
    fn dropped_server_end_closes_the_connection_as_not_serving() {
        let (mut connection, server) = pair(1, 1);
        drop(server);
        assert_eq!(block_on(connection.next()), Some(Delivery::Closed(CloseReason::NotServing)));
        assert_eq!(block_on(connection.send(1, Request::Ping)), Err(Disconnected));
    }

    #[test]
    fn requests_end_when_the_client_disconnects() {
        let (mut connection, mut server) = pair(2, 1);
        block_on(connection.send(7, Request::Ping)).unwrap();
        drop(connection);
        assert_eq!(block_on(server.inbound.next()), Some((7, Request::Ping)));
        assert_eq!(block_on(server.inbound.next()), None);
        assert_eq!(server.outbound.deliver(reply(7)), Err(Undeliverable::Gone));
    }
}
