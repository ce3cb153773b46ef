//! A transport over requests and responses, such as unary gRPC or HTTP. Implement [`Rpc`] with your client, and call
//! [`Requests::handle`] from your server's handler.
//!
//! Each peer and lane has one request in flight, which keeps the frames in order. The frames that are sent meanwhile all go into
//! the next request. With a request for each frame, a lane would carry only 12 frames a second at a round trip of 80 ms, and the
//! servers need more than that even when they are idle.

use std::collections::BTreeMap;
use std::error::Error;
use std::sync::{Arc, Mutex};

use async_trait::async_trait;
use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::{BoxFuture, RemoteHandle};
use quorate::transport::{FrameQueue, Transport};
use quorate::{Lane, ServerId};

/// A request takes no further frames once it has this many bytes. Its last frame can add up to 16 MiB, so raise the message limit of
/// your RPC library, or wrap the transport in `Fragmenting`.
const FULL_REQUEST: usize = 1 << 20;

/// Your RPC client, and the executor that it runs on.
#[async_trait]
pub trait Rpc: Send + Sync + 'static {
    /// Sends one request, and waits for its empty response. Set a timeout, because the lane waits until this returns. Give each lane
    /// a separate connection, so that a large request does not delay heartbeats.
    async fn call(
        &self,
        to: ServerId,
        lane: Lane,
        frames: Vec<Bytes>,
    ) -> Result<(), Box<dyn Error + Send + Sync>>;

    fn spawn(&self, task: BoxFuture<'static, ()>);
}

pub struct Requests {
    rpc: Arc<dyn Rpc>,
    inbox: FrameQueue,
    outboxes: Mutex<BTreeMap<(ServerId, Lane), Outbox>>,
}

/// The frames that wait for one peer in one lane.
struct Outbox {
    queue: Arc<FrameQueue>,
    /// Dropping this cancels the task that sends them.
    _task: RemoteHandle<()>,
}

impl Requests {
    pub fn new(rpc: impl Rpc) -> Self {
        Self { rpc: Arc::new(rpc), inbox: FrameQueue::default(), outboxes: Mutex::default() }
    }

    /// Handles a request of another server. Take `from` from the caller's credentials, because whoever can impersonate a server can
    /// change all data.
    pub fn handle(&self, from: ServerId, lane: Lane, frames: Vec<Bytes>) {
        for frame in frames {
            self.inbox.offer(from, lane, frame);
        }
    }

    fn open_outbox(&self, to: ServerId, lane: Lane) -> Outbox {
        let queue = Arc::new(FrameQueue::default());
        let (task, handle) = send_batches(self.rpc.clone(), to, lane, queue.clone()).remote_handle();
        self.rpc.spawn(task.boxed());
        Outbox { queue, _task: handle }
    }
}

#[async_trait]
impl Transport for Requests {
    fn send(&self, to: ServerId, lane: Lane, frame: Bytes) {
        let mut outboxes = self.outboxes.lock().unwrap();
        let outbox = outboxes.entry((to, lane)).or_insert_with(|| self.open_outbox(to, lane));
        // A full queue drops the frame, so this never waits.
        outbox.queue.offer(to, lane, frame);
    }

    async fn recv(&self) -> Option<(ServerId, Bytes)> {
        self.inbox.recv().await
    }
}

async fn send_batches(rpc: Arc<dyn Rpc>, to: ServerId, lane: Lane, queue: Arc<FrameQueue>) {
    while let Some((_, first)) = queue.recv().await {
        let mut len = first.len();
        let mut frames = vec![first];
        while len < FULL_REQUEST
            && let Some((_, frame)) = queue.recv().now_or_never().flatten()
        {
            len += frame.len();
            frames.push(frame);
        }
        // Do not retry a failed request. The servers retransmit the frames that they still need.
        let _lost = rpc.call(to, lane, frames).await.is_err();
    }
}
