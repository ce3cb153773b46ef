//! A transport on QUIC. A server opens one connection to each peer for each lane, and only sends on it. Two streams of one
//! connection would share its window, so that urgent frames could wait for bulk ones.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::{Bytes, BytesMut};
use futures::TryFutureExt as _;
use parking_lot::Mutex;
use quinn::{Endpoint, Incoming};
use quorate::transport::{FrameQueue, Transport};
use quorate::{Lane, ServerId, codec};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::runtime::Handle;
use tokio::task::JoinSet;
use tokio::time::timeout;
use tokio_util::task::AbortOnDropHandle;

use crate::dial::connect_to_any;
use crate::{Result, tls};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
const RETRY_DELAY: Duration = Duration::from_millis(100);

pub struct QuicTransport {
    server: ServerId,
    endpoint: Endpoint,
    runtime: Handle,
    inbox: Arc<FrameQueue>,
    links: Mutex<BTreeMap<(ServerId, Lane), Link>>,
    _accepting: AbortOnDropHandle<()>,
}

struct Link {
    address: String,
    outbox: Arc<FrameQueue>,
    _sending: AbortOnDropHandle<()>,
}

impl QuicTransport {
    /// Starts the transport of `server`, on an endpoint from [`tls::endpoint`]. Call it within a tokio runtime.
    pub fn start(server: ServerId, endpoint: Endpoint) -> Self {
        let inbox = Arc::<FrameQueue>::default();
        let _accepting = AbortOnDropHandle::new(tokio::spawn(accept(endpoint.clone(), inbox.clone())));
        Self { server, endpoint, runtime: Handle::current(), inbox, links: Mutex::default(), _accepting }
    }

    fn link(&self, to: ServerId, lane: Lane, address: &str) -> Link {
        let (from, endpoint, outbox) = (self.server, self.endpoint.clone(), Arc::<FrameQueue>::default());
        let (target, queue) = (address.to_owned(), outbox.clone());
        let sending = self.runtime.spawn(async move {
            let mut logged = String::new();
            while let Err(error) = send_all(&endpoint, (from, to, lane), &target, &queue, &mut logged).await {
                if logged != error.to_string() {
                    tracing::warn!(%to, target, ?lane, %error, "no connection; trying again");
                    logged = error.to_string();
                }
                // The frames that have waited are outdated.
                let _ = timeout(RETRY_DELAY, async { while queue.recv().await.is_some() {} }).await;
            }
        });
        Link { address: address.to_owned(), outbox, _sending: AbortOnDropHandle::new(sending) }
    }
}

#[async_trait]
impl Transport for QuicTransport {
    fn send(&self, to: ServerId, lane: Lane, frame: Bytes) {
        if let Some(link) = self.links.lock().get(&(to, lane)) {
            link.outbox.offer(to, lane, frame);
        }
    }

    async fn recv(&self) -> Option<(ServerId, Bytes)> {
        self.inbox.recv().await
    }

    fn set_peers(&self, peers: &BTreeMap<ServerId, String>) {
        let mut links = self.links.lock();
        links.retain(|(peer, _), link| peers.get(peer) == Some(&link.address));
        for (&peer, address) in peers.iter().filter(|(peer, _)| **peer != self.server) {
            for lane in [Lane::Urgent, Lane::Bulk] {
                links.entry((peer, lane)).or_insert_with(|| self.link(peer, lane, address));
            }
        }
    }
}

/// Connects, and sends frames until the connection breaks. A connection clears the error that was `logged` last.
async fn send_all(
    endpoint: &Endpoint,
    (from, to, lane): (ServerId, ServerId, Lane),
    address: &str,
    outbox: &FrameQueue,
    logged: &mut String,
) -> Result<()> {
    let addresses = tokio::net::lookup_host(address).await?;
    let connection =
        timeout(CONNECT_TIMEOUT, connect_to_any(endpoint, addresses, &tls::name_of(to))).await??;
    logged.clear();
    let mut stream = connection.open_uni().await?;
    stream.write_u64(from.number()).await?;
    stream.write_u8((lane == Lane::Urgent).into()).await?;
    loop {
        tokio::select! {
            Some((_, frame)) = outbox.recv() => stream.write_chunk(frame).await?,
            error = connection.closed() => return Err(error.into()),
        }
    }
}

async fn accept(endpoint: Endpoint, inbox: Arc<FrameQueue>) {
    let mut receiving = JoinSet::new();
    while let Some(incoming) = endpoint.accept().await {
        let from = incoming.remote_address();
        let received = receive_all(incoming, inbox.clone());
        receiving.spawn(
            received.inspect_err(move |error| tracing::info!(%from, %error, "a connection has ended")),
        );
        while receiving.try_join_next().is_some() {}
    }
}

/// Receives frames until the connection breaks. Its sender then connects again.
async fn receive_all(incoming: Incoming, inbox: Arc<FrameQueue>) -> Result<()> {
    let connection = incoming.await?;
    let mut stream = connection.accept_uni().await?;
    let from = ServerId::new(stream.read_u64().await?);
    tls::verify(&connection, from)?;
    let lane = if stream.read_u8().await? == 1 { Lane::Urgent } else { Lane::Bulk };
    loop {
        let mut frame = BytesMut::zeroed(codec::HEADER_LEN);
        stream.read_exact(&mut frame).await?;
        frame.resize(codec::frame_len(&frame)?, 0);
        stream.read_exact(&mut frame[codec::HEADER_LEN..]).await?;
        inbox.put(from, lane, frame.freeze()).await;
    }
}
