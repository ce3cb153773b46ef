//! The connections between client processes and the world's own servers, in-process or by the remote protocol.

mod connector;
#[cfg(feature = "tokio-no-provider")]
mod remote;

use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use futures::StreamExt as _;
use futures::future::{AbortHandle, Abortable, join};
use parking_lot::Mutex;

use quorate::hooks::relay_direct_reads;
use quorate::hooks::relay_limits;
use quorate::node::{
    Connection, Deliveries, Delivery, Inbound, Node, OpenError, Outbound, Requests, ServerEnd,
};
use quorate::peer::{Request, SessionRequest};
use quorate::types::{ClientId, SeededRng, ServerId, SessionId};

use crate::checks::SessionCheck;
#[cfg(feature = "tokio-no-provider")]
use crate::env::executor::TokioTimers;
use crate::env::report::hash_value;
use crate::{Actor, Executor, Latency, SimClock, Trace};

/// The maximum number of requests, and of deliveries, in flight on one connection.
const WINDOW: usize = 512;

/// The simulated connections between one client process and the servers. They have latency, and can be broken or blocked.
#[derive(Clone)]
pub(crate) struct ClientLinks {
    pub(super) client: u64,
    pub(super) executor: Executor,
    /// The clocks of the process.
    pub(crate) clock: SimClock,
    trace: Trace,
    check: SessionCheck,
    state: Arc<Mutex<ClientLinksState>>,
    /// The timers for the remote client protocol. `None` if the clients connect in-process.
    #[cfg(feature = "tokio-no-provider")]
    pub(super) timers: Option<Arc<TokioTimers>>,
    /// Holds up the traffic of one connection while a partition separates its ends.
    gate: Option<Arc<Gate>>,
}

type Gate = dyn Fn(&Waker) -> Poll<()> + Send + Sync;

struct ClientLinksState {
    rng: SeededRng,
    latency: Latency,
    blocked: bool,
    /// Whether the clients read directly, as they do in the process of a server.
    reads_directly: bool,
    waiting: Vec<Waker>,
    nodes: BTreeMap<ServerId, Node>,
    connections: Vec<AbortHandle>,
    /// All sessions that servers have created for the client, including those that the client does not know yet.
    sessions: BTreeSet<SessionId>,
}

impl ClientLinksState {
    fn new(latency: Latency, rng: SeededRng) -> Self {
        Self {
            rng,
            latency,
            blocked: false,
            reads_directly: false,
            waiting: Vec::new(),
            nodes: BTreeMap::new(),
            connections: Vec::new(),
            sessions: BTreeSet::new(),
        }
    }
}

impl ClientLinks {
    pub(crate) fn new(
        client: u64,
        executor: Executor,
        trace: Trace,
        check: SessionCheck,
        latency: Latency,
        rng: SeededRng,
    ) -> Self {
        let state = Arc::new(Mutex::new(ClientLinksState::new(latency, rng)));
        Self {
            client,
            clock: SimClock::new(executor.clone()),
            executor,
            trace,
            check,
            state,
            #[cfg(feature = "tokio-no-provider")]
            timers: None,
            gate: None,
        }
    }

    /// Makes the clients use the remote client protocol instead of in-process connections.
    #[cfg(feature = "tokio-no-provider")]
    pub(crate) fn with_remote_clients(self, timers: TokioTimers) -> Self {
        Self { timers: Some(Arc::new(timers)), ..self }
    }

    /// Returns a second set of links for the same client. The new links have no latency and are never broken or blocked.
    #[cfg(feature = "tokio-no-provider")]
    pub(super) fn perfect(&self) -> Self {
        let state =
            ClientLinksState::new(Latency::fixed(std::time::Duration::ZERO), SeededRng::seed_from_u64(0));
        Self { state: Arc::new(Mutex::new(state)), ..self.clone() }
    }

    /// Sets the node of a running server, or `None` for a stopped one.
    pub(crate) fn set_node(&self, server: ServerId, node: Option<Node>) {
        let mut state = self.state.lock();
        match node {
            Some(node) => drop(state.nodes.insert(server, node)),
            None => drop(state.nodes.remove(&server)),
        }
    }

    /// Lets the clients of later connections read directly. Such a read passes no link, so it also works while the links
    /// are blocked. Remote clients never read directly.
    pub(crate) fn set_direct_reads(&self, is_allowed: bool) {
        self.state.lock().reads_directly = is_allowed;
    }

    /// Breaks all connections. Both the client and the server see each connection close.
    pub(crate) fn disconnect(&self) {
        let connections = std::mem::take(&mut self.state.lock().connections);
        for handle in connections.iter() {
            handle.abort();
        }
    }

    /// Blocks all traffic, or unblocks it. While traffic is blocked, open connections stay open but deliver nothing.
    pub(crate) fn set_blocked(&self, blocked: bool) {
        let mut state = self.state.lock();
        state.blocked = blocked;
        if !blocked {
            for waker in std::mem::take(&mut state.waiting) {
                waker.wake();
            }
        }
    }

    /// Returns all sessions that servers have created for the client, including those that the client does not know yet.
    pub(crate) fn sessions(&self) -> BTreeSet<SessionId> {
        self.state.lock().sessions.clone()
    }

    pub(super) fn open(&self, server: ServerId, request: SessionRequest) -> Result<Connection, OpenError> {
        let node = self.reachable_node(server).ok_or(OpenError::Stopped)?;
        self.connect(server, request, |request| node.open(request))
    }

    /// Like [`open`](Self::open), for a server on a host.
    #[cfg(feature = "tokio-no-provider")]
    pub(crate) fn open_through(
        self,
        gate: Arc<Gate>,
        server: ServerId,
        request: SessionRequest,
        connector: &dyn quorate::node::Connector,
    ) -> Result<Connection, OpenError> {
        if self.state.lock().blocked {
            return Err(OpenError::Stopped);
        }
        Self { gate: Some(gate), ..self }.connect(server, request, |request| connector.open(request))
    }

    /// Returns the node of a server, unless it is down or the links are blocked.
    pub(super) fn reachable_node(&self, server: ServerId) -> Option<Node> {
        let node = {
            let state = self.state.lock();
            if state.blocked { None } else { state.nodes.get(&server).cloned() }
        };
        self.note("open", &[server.number(), u64::from(node.is_some())], || format!("to S{server}"));
        node
    }

    /// Opens a connection with `open`, puts a simulated link in front of it, and returns the client's end of that link.
    pub(super) fn connect<E>(
        &self,
        server: ServerId,
        request: SessionRequest,
        open: impl FnOnce(SessionRequest) -> Result<Connection, E>,
    ) -> Result<Connection, E> {
        let number = self.check.connection(self.client, &request);
        let inner = open(request)?;
        let (outer, end) = connection_pair(inner.client());
        let (requests, deliveries) = inner.split();
        let outer = relay_limits(&requests, outer);
        let outer =
            if self.state.lock().reads_directly { relay_direct_reads(&requests, outer) } else { outer };
        self.spawn_link(
            Actor::Client(self.client),
            self.clone().forward(server, number, (requests, deliveries), end),
        );
        Ok(outer)
    }

    /// Passes requests and deliveries between the client's `end` and the connection with this `number`, and checks them.
    async fn forward(
        self,
        server: ServerId,
        number: u64,
        (requests, deliveries): (Requests, Deliveries),
        end: ServerEnd,
    ) {
        let up = self.clone().forward_requests(number, end.inbound, requests);
        join(up, self.forward_deliveries(server, number, deliveries, end.outbound)).await;
    }

    /// Runs a link until it ends or is [broken](Self::disconnect).
    pub(super) fn spawn_link(&self, actor: Actor, link: impl Future<Output = ()> + Send + 'static) {
        let (abort, registration) = AbortHandle::new_pair();
        {
            let mut state = self.state.lock();
            state.connections.retain(|connection| !connection.is_aborted());
            state.connections.push(abort.clone());
        }
        let link = Abortable::new(link, registration);
        self.executor.spawn(actor, "connection", async move {
            let _completed_or_aborted = link.await;
            abort.abort();
        });
    }

    async fn forward_requests(self, number: u64, inbound: Inbound, mut requests: Requests) {
        let sent = inbound.inspect(|(tag, request)| self.check.request_sent(number, *tag, request));
        let mut delayed = sent.map(|item| self.delay(item)).buffered(WINDOW);
        while let Some((tag, request)) = delayed.next().await {
            self.note("request", &[tag, hash_value(&request)], || format!("#{tag} {request:?}"));
            if request == Request::Heartbeat {
                let _sent = requests.send_heartbeat(tag);
            } else if requests.send(tag, request).await.is_err() {
                return;
            }
        }
        // The server notices a closed connection only when the link is not blocked.
        Unblocked { links: &self }.await;
    }

    async fn forward_deliveries(
        self,
        server: ServerId,
        number: u64,
        deliveries: Deliveries,
        mut outbound: Outbound,
    ) {
        let deliveries = deliveries.inspect(|item| {
            if let Delivery::Connected(connected) = item {
                self.add_session(connected.session);
            }
        });
        let mut delayed = deliveries.map(|item| self.delay(item)).buffered(WINDOW);
        while let Some(delivery) = delayed.next().await {
            self.note_delivery(server, &delivery);
            self.check.delivered(self.executor.now(), self.client, number, &delivery);
            if let Delivery::Closed(reason) = delivery {
                return outbound.close(reason);
            }
            if outbound.deliver(delivery).is_err() {
                return;
            }
        }
    }

    #[cfg(feature = "tokio-no-provider")]
    pub(super) fn fork_rng(&self) -> SeededRng {
        self.state.lock().rng.fork()
    }

    /// Records a session that a server has created.
    pub(super) fn add_session(&self, session: SessionId) {
        self.state.lock().sessions.insert(session);
    }

    /// Waits for the link's latency and then until the link is unblocked, and returns `item`. The order is kept if the
    /// caller awaits the results in order.
    pub(super) fn delay<T>(&self, item: T) -> impl Future<Output = T> {
        let duration = {
            let mut state = self.state.lock();
            let ClientLinksState { rng, latency, .. } = &mut *state;
            latency.draw(rng)
        };
        let sleep = self.executor.sleep(duration);
        async move {
            sleep.await;
            Unblocked { links: self }.await;
            item
        }
    }

    fn note_delivery(&self, server: ServerId, delivery: &Delivery) {
        self.note("delivery", &[hash_value(delivery)], || format!("from S{server} {delivery:?}"));
    }

    fn note(&self, kind: &'static str, numbers: &[u64], detail: impl FnOnce() -> String) {
        self.trace.note(self.executor.now(), Actor::Client(self.client), kind, numbers, detail);
    }
}

fn connection_pair(client: ClientId) -> (Connection, ServerEnd) {
    Connection::pair(client, WINDOW, WINDOW * 8)
}

struct Unblocked<'a> {
    links: &'a ClientLinks,
}

impl Future for Unblocked<'_> {
    type Output = ();

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        let mut state = self.links.state.lock();
        if state.blocked {
            state.waiting.push(context.waker().clone());
            return Poll::Pending;
        }
        self.links.gate.as_ref().map_or(Poll::Ready(()), |gate| gate(context.waker()))
    }
}
