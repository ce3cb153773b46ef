//! Connects simulated clients through the remote client protocol.

use std::collections::BTreeSet;
use std::future::Future;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::future::{Either, select};
use futures::{StreamExt as _, stream};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream, ReadHalf, WriteHalf};

use quorate::client::ClientOptions;
use quorate::hooks::{Demand, Dialled, Dialler, NetworkDialler, Spawn, Stream, StreamNetwork};
use quorate::node::{Connection, ServerEnd};
use quorate::peer::{CloseReason, SessionRequest};
use quorate::remote::RemoteClients;
use quorate::types::{ClientId, SeededRng, ServerId};

use crate::Actor;
use crate::env::executor::TokioTimers;
use crate::world::connections::ClientLinks;

/// How many bytes each end of a connection buffers.
const BUFFER_LEN: usize = 64 << 10;

/// How many pieces of a stream are in transit at the same time.
const WINDOW: usize = 64;

/// How long a dial without a client may take. Its caller drops it when it has waited enough.
const DIAL_TIMEOUT: Duration = Duration::from_secs(60 * 60);

/// The library's dialler, on a simulated network. Requests and deliveries travel as encoded bytes.
struct CheckedDialler {
    dialler: NetworkDialler,
    /// The client's end of each connection. Requests and deliveries are checked at this end, in their decoded form.
    client_end: ClientLinks,
    /// The servers in the order of the dialler's list.
    servers: Vec<ServerId>,
}

impl ClientLinks {
    /// Returns a dialler that tries these servers in this order, or `None` if the clients connect in-process.
    pub(super) fn dialler(&self, servers: &[ServerId], options: &ClientOptions) -> Option<Box<dyn Dialler>> {
        // The dialler would drop a repeated address, and number the later ones differently.
        let mut seen = BTreeSet::new();
        let servers: Vec<_> = servers.iter().copied().filter(|server| seen.insert(*server)).collect();
        let dialler = self.network_dialler(&servers, options)?;
        Some(Box::new(CheckedDialler { dialler, client_end: self.perfect(), servers }))
    }

    /// Requests a session at `server` without a client, or returns `None` if the clients connect in-process. The dial continues until
    /// the connection is dropped, so the request can arrive long after its sender has moved on.
    pub(super) fn dial(&self, server: ServerId, request: &SessionRequest) -> Option<Connection> {
        // With one address, the seed decides nothing.
        let mut dialler: Box<dyn Dialler> =
            Box::new(self.network_dialler(&[server], &ClientOptions::new([0; 32]))?);
        let client_end = self.perfect();
        let request = request.clone();
        let number = self.check.connection(self.client, &request);
        let (connection, ServerEnd { mut inbound, outbound }) = super::connection_pair(ClientId::new(0));
        self.executor.spawn(Actor::Client(self.client), "connection", async move {
            // No request is sent before the session is open, so `inbound` completes only if the connection is dropped.
            let opened = match select(pin!(dialler.open(request, DIAL_TIMEOUT)), pin!(inbound.next())).await {
                Either::Left((opened, _)) => opened,
                Either::Right(_) => return,
            };
            drop(dialler);
            match opened {
                Some(inner) => {
                    client_end.forward(server, number, inner.split(), ServerEnd { inbound, outbound }).await
                }
                None => outbound.close(CloseReason::NotServing),
            }
        });
        Some(connection)
    }

    fn network_dialler(&self, servers: &[ServerId], options: &ClientOptions) -> Option<NetworkDialler> {
        let timers = Arc::clone(self.timers.as_ref()?);
        let network = Arc::new(ByteNetwork { links: self.clone(), timers: Arc::clone(&timers) });
        let executor = self.executor.clone();
        let actor = Actor::Client(self.client);
        let spawn: Spawn =
            Arc::new(move |task| drop(executor.spawn(actor, "remote connection", timers.provide_to(task))));
        let addresses = servers.iter().map(|server| server.number().to_string()).collect();
        Some(NetworkDialler::in_order(
            network,
            addresses,
            spawn,
            Arc::new(self.clock.clone()),
            options.clone(),
        ))
    }
}

impl Dialler for CheckedDialler {
    fn len(&self) -> usize {
        self.dialler.len()
    }

    fn has_several_addresses(&self) -> bool {
        self.dialler.has_several_addresses()
    }

    /// A simulated client keeps its servers.
    fn set_servers(&mut self, _: Vec<String>) {}

    fn poll_dial(&mut self, context: &mut Context<'_>, demand: Demand) -> Poll<Dialled> {
        self.dialler.poll_dial(context, demand).map(|dialled| {
            let Dialled::Greeted { server, open } = dialled else { return dialled };
            let Some(&id) = self.servers.get(server) else { return Dialled::Failed };
            let client_end = self.client_end.clone();
            let open = Box::new(move |request| {
                let Ok(connection) = client_end.connect(id, request, |request| Ok::<_, !>(open(request)));
                connection
            });
            Dialled::Greeted { server, open }
        })
    }

    fn handle_connected(&mut self) {
        self.dialler.handle_connected();
    }

    fn handle_disconnected(&mut self) {
        self.dialler.handle_disconnected();
    }
}

/// The network between a client process and the servers. The address of a server is its number.
struct ByteNetwork {
    links: ClientLinks,
    timers: Arc<TokioTimers>,
}

#[async_trait]
impl StreamNetwork for ByteNetwork {
    async fn resolve(&self, address: &str) -> io::Result<Vec<String>> {
        Ok(vec![address.to_owned()])
    }

    async fn connect(&self, address: &str) -> io::Result<Box<dyn Stream>> {
        let id = ServerId::new(address.parse().map_err(io::Error::other)?);
        self.links.delay(()).await;
        let node = self.links.reachable_node(id).ok_or(io::ErrorKind::ConnectionRefused)?;
        let (client, client_wire) = tokio::io::duplex(BUFFER_LEN);
        let (server, server_wire) = tokio::io::duplex(BUFFER_LEN);
        self.links.spawn_link(Actor::World, self.carry(client_wire, server_wire));
        let links = self.links.clone();
        let serving = async move {
            let opened = |connected: &quorate::peer::Connected| links.add_session(connected.session);
            let _ended = RemoteClients::new(&node).serve(server, Vec::new(), opened).await;
        };
        self.links.executor.spawn(Actor::Server(id), "remote client", self.timers.provide_to(serving));
        Ok(Box::new(client))
    }
}

impl ByteNetwork {
    /// Moves bytes in both directions until both ends are closed.
    fn carry(&self, client: DuplexStream, server: DuplexStream) -> impl Future<Output = ()> + Send + use<> {
        let (from_client, to_client) = tokio::io::split(client);
        let (from_server, to_server) = tokio::io::split(server);
        let links = self.links.clone();
        let timers = Arc::clone(&self.timers);
        async move {
            let up = carry_one_way(&links, from_client, to_server);
            let down = carry_one_way(&links, from_server, to_client);
            let both = pin!(async { futures::join!(up, down) });
            select(both, pin!(timers.keep_advancing())).await;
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
    let mut delayed = pin!(pieces.map(|piece| links.delay(piece)).buffered(WINDOW));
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
