//! Connects simulated clients through the remote client protocol.

use std::future::Future;
use std::io;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::{BoxFuture, select};
use futures::{FutureExt as _, StreamExt as _, stream};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream, ReadHalf, WriteHalf};

use quorate::hooks::{Attempts, Dial, RemoteConnector, Stream};
use quorate::node::{Connection, Connector, OpenError};
use quorate::peer::SessionRequest;
use quorate::remote::{ConnectError, RemoteClients};
use quorate::types::{SeededRng, ServerId, ZnodePath};

use crate::Actor;
use crate::env::executor::TokioTimers;
use crate::world::connections::ClientLinks;

/// How many bytes each end of a connection buffers.
const BUFFER_LEN: usize = 64 << 10;

/// How many pieces of a stream are in transit at the same time.
const WINDOW: usize = 64;

/// A server as seen by a remote client: requests and deliveries travel as encoded bytes.
pub(crate) struct RemoteServer {
    /// The client's end of the connection. Requests and deliveries are checked at this end, in their decoded form.
    client_end: ClientLinks,
    server: ServerId,
    connector: RemoteConnector,
}

impl RemoteServer {
    pub(super) fn new(links: ClientLinks, server: ServerId, timers: Arc<TokioTimers>) -> Self {
        let client_end = links.perfect();
        let network = Arc::new(ByteNetwork { links, server, timers });
        let connector = RemoteConnector::new(network, ZnodePath::root(), Arc::new(Attempts::default()));
        Self { client_end, server, connector }
    }
}

impl Connector for RemoteServer {
    fn open(&self, request: SessionRequest) -> Result<Connection, OpenError> {
        self.client_end.connect(self.server, request, |request| self.connector.open(request))
    }
}

/// The network path from a client process to a server.
struct ByteNetwork {
    links: ClientLinks,
    server: ServerId,
    timers: Arc<TokioTimers>,
}

impl Dial for ByteNetwork {
    fn address(&self) -> &str {
        "simulated"
    }

    fn dial(&self) -> BoxFuture<'_, Result<Box<dyn Stream>, ConnectError>> {
        async {
            self.links.delay(()).await;
            let Some(node) = self.links.reachable_node(self.server) else {
                let (server, reason) = (self.address().to_owned(), "it is down".to_owned());
                return Err(ConnectError::Unreachable { server, reason });
            };
            let (client, client_wire) = tokio::io::duplex(BUFFER_LEN);
            let (server, server_wire) = tokio::io::duplex(BUFFER_LEN);
            self.links.spawn_link(Actor::World, self.carry(client_wire, server_wire));
            let links = self.links.clone();
            let serving = async move {
                let opened = |connected: &quorate::peer::Connected| links.add_session(connected.session);
                let _ended = RemoteClients::new(&node).serve(server, Vec::new(), opened).await;
            };
            let serving = self.timers.provide_to(serving);
            self.links.executor.spawn(Actor::Server(self.server), "remote client", serving);
            Ok(Box::new(client) as Box<dyn Stream>)
        }
        .boxed()
    }

    fn spawn(&self, connection: BoxFuture<'static, ()>) {
        let actor = Actor::Client(self.links.client);
        self.links.executor.spawn(actor, "remote connection", self.timers.provide_to(connection));
    }
}

impl ByteNetwork {
    /// Moves bytes in both directions until both ends are closed.
    fn carry(&self, client: DuplexStream, server: DuplexStream) -> impl Future<Output = ()> + Send + use<> {
        let (from_client, to_client) = tokio::io::split(client);
        let (from_server, to_server) = tokio::io::split(server);
        let (links, timers) = (self.links.clone(), Arc::clone(&self.timers));
        async move {
            let up = carry_one_way(&links, from_client, to_server);
            let down = carry_one_way(&links, from_server, to_client);
            let both = std::pin::pin!(async { futures::join!(up, down) });
            select(both, std::pin::pin!(timers.keep_advancing())).await;
        }
    }
}

/// Moves bytes in one direction, in pieces of random length. Each piece is delayed by the link latency.
async fn carry_one_way(links: &ClientLinks, from: ReadHalf<DuplexStream>, mut to: WriteHalf<DuplexStream>) {
    let rng = links.fork_rng();
    let pieces = stream::unfold((from, rng), |(mut from, mut rng)| async move {
        let piece = read_piece(&mut from, &mut rng).await.ok().filter(|piece| !piece.is_empty())?;
        Some((piece, (from, rng)))
    });
    let mut delayed = std::pin::pin!(pieces.map(|piece| links.delay(piece)).buffered(WINDOW));
    while let Some(piece) = delayed.next().await {
        if to.write_all(&piece).await.is_err() {
            return;
        }
    }
    // Fails only if the other end is gone.
    let _gone = to.shutdown().await;
}

async fn read_piece(from: &mut ReadHalf<DuplexStream>, rng: &mut SeededRng) -> io::Result<Bytes> {
    let mut piece = vec![0; 16 << rng.below(12)];
    let len = from.read(&mut piece).await?;
    piece.truncate(len);
    Ok(piece.into())
}
